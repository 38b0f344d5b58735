package health

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/node/status"
)

// stateFault holds the explanation and the remedy for a node state in which a local fault keeps the node out
// of the cluster.
type stateFault struct{ why, remedy string }

const clockRemedy = "correct the machine's clock, and run an NTP client on it; the node rejoins by itself"

// stateFaults has the explanation and remedy for each status.Status.State that indicates a local fault.
var stateFaults = map[string]stateFault{
	"unstored":    {"it cannot write to its data-dir", "repair its file system, or free space on it; the node rejoins by itself"},
	"slow":        {"it is too slow", "see its status"},
	"wrong-clock": {"its clock is wrong", clockRemedy},
	"revoked":     {"its certificate is revoked", "install a new certificate from headroom-node certs node, or undo the revocation"},
	"removed":     {"an operator has removed it", "stop it, or run `headroom-node add` with the address of a member"},
	"duplicate":   {"another process has its node ID", "give each node its own node-id, credentials and data-dir"},
	"rejected":    {"its configuration or release conflicts with the cluster's", "resolve the conflict, and start it again"},
}

// nodesInService yields the responses of the nodes that are in service. It skips nodes that a local fault keeps out of
// the cluster, because they report the view and the partitions as they were when the fault began.
func (r *PollRound) nodesInService() iter.Seq[*Response] {
	return func(yield func(*Response) bool) {
		for resp := range r.respondingNodes() {
			if _, faulty := stateFaults[resp.Status.State]; !faulty && !yield(resp) {
				return
			}
		}
	}
}

// findOutOfServiceNodes finds the nodes that a local fault keeps out of the cluster. If the nodes' clocks disagree, the
// node whose clock is furthest from this machine's clock comes first.
func findOutOfServiceNodes(_, now *PollRound) (list []Finding) {
	responses := slices.SortedStableFunc(now.respondingNodes(), func(a, b *Response) int {
		return cmp.Compare(b.ClockOffset.Abs().Truncate(time.Second), a.ClockOffset.Abs().Truncate(time.Second))
	})
	for _, resp := range responses {
		fault, ok := stateFaults[resp.Status.State]
		isForeign := resp.Status.State == "rejected" && len(resp.Status.Foreign) > 0 // findForeignNodes reports it
		isSlow := resp.Status.State == status.StateSlow                              // findSlowMembers reports it
		if !ok || isForeign || isSlow {
			continue
		}

		if resp.Status.State == "wrong-clock" && resp.Status.Clock.State == "disputed" {
			fault.why = "its clock disagrees with others, and is " + describeOffset(resp.ClockOffset.Round(time.Second)) + " this machine's"
			fault.remedy = "correct the clock that is wrong, and run an NTP client on every machine"
		}
		list = append(list, Finding{
			urgencyWeight: 90,
			layer:         layerNode,
			nodes:         []string{resp.Node},
			Cause:         "not-serving",
			Node:          resp.Node,
			Text:          resp.Node + " is running but not serving: " + fault.why,
			Evidence:      resp.Status.Problem,
			Remedy:        fault.remedy,
		})
	}
	return list
}

func describeOffset(ahead time.Duration) string {
	if ahead < 0 {
		return fmt.Sprint(-ahead, " behind")
	}
	return fmt.Sprint(ahead, " ahead of")
}

// findHungDataDirs finds nodes whose data-dir hangs, but that are still in service because they have not yet had to
// wait for the directory.
func findHungDataDirs(_, now *PollRound) (list []Finding) {
	for resp := range now.nodesInService() {
		if resp.Status.DataDirError != "" {
			list = append(list, Finding{
				urgencyWeight: 90,
				layer:         layerNode,
				nodes:         []string{resp.Node},
				resource:      status.SlowDisk,
				Cause:         "data-dir",
				Node:          resp.Node,
				Text:          "the data-dir of " + resp.Node + " does not respond",
				Evidence:      resp.Status.DataDirError,
				Remedy:        "repair the file system of data-dir; otherwise the node stops serving at the next view change",
			})
		}
	}
	return list
}

// findDuplicateIDs finds node IDs that two processes have used at the same time.
func findDuplicateIDs(_, now *PollRound) (list []Finding) {
	seen := map[string]bool{}
	for x := range now.heartbeats() {
		if x.Duplicates[0] != "" && !seen[x.From] {
			seen[x.From] = true
			list = append(list, Finding{
				urgencyWeight: 90,
				layer:         layerNode,
				nodes:         []string{x.From},
				Cause:         "duplicate-id",
				Node:          x.From,
				Text:          "two processes use the node ID of " + x.From,
				Evidence:      "both sent heartbeats in the last minute, from " + strings.Join(x.Duplicates[:], " and "),
				Remedy:        stateFaults["duplicate"].remedy + "; the process that started later exits",
			})
		}
	}
	return list
}

// findRejectedNodes finds nodes that have exited because they conflict with the cluster.
func findRejectedNodes(_, now *PollRound) (list []Finding) {
	seen := map[string]bool{}
	for resp := range now.nodesInService() {
		for _, node := range slices.Sorted(maps.Keys(resp.Status.Rejected)) {
			if !seen[node] && now.responseOf(node) == nil {
				seen[node] = true
				list = append(list, Finding{
					urgencyWeight: 90,
					layer:         layerNode,
					nodes:         []string{node},
					Cause:         "rejected-node",
					Node:          node,
					Text:          node + " cannot join the cluster, and has exited",
					Evidence:      resp.Node + " reports: " + resp.Status.Rejected[node],
					Remedy:        "resolve the conflict, which the node's log describes, and start it again",
				})
			}
		}
	}
	return list
}

// heartbeats yields each node's record of the heartbeats from each other node.
func (r *PollRound) heartbeats() iter.Seq[*status.VitalsLink] {
	return func(yield func(*status.VitalsLink) bool) {
		for resp := range r.respondingNodes() {
			for i := 0; resp.Vitals != nil && i < len(resp.Vitals.Links); i++ {
				if !yield(&resp.Vitals.Links[i]) {
					return
				}
			}
		}
	}
}

// lastHeartbeat returns the most recent record of a heartbeat from node, or nil.
func (r *PollRound) lastHeartbeat(node string) (last *status.VitalsLink) {
	for x := range r.heartbeats() {
		if x.From == node && (last == nil || x.SilentS < last.SilentS) {
			last = x
		}
	}
	return last
}

const (
	// maxHeartbeatAge is the age up to which a heartbeat shows that its sender is running.
	maxHeartbeatAge = time.Second
	// wrongClockOffset is the smallest clock offset that is reported as the reason why a node is out of
	// service. It is half of the nodes' clock tolerance.
	wrongClockOffset = 5 * time.Second
)

// findSilentNodes finds the nodes that did not respond, unless they are known to be slow.
func findSilentNodes(before, now *PollRound) (list []Finding) {
	if !now.AnyResponded() {
		list = append(list, Finding{
			urgencyWeight: 93,
			Cause:         "silent-node",
			Text:          "no node responds, so the state of the cluster is unknown",
			Remedy:        "check the nodes and the network to them; on a slow link, raise --timeout",
		})
	}

	for i := range now.Responses {
		if resp := &now.Responses[i]; resp.Status == nil && !now.isSlow(resp.Node) {
			list = append(list, describeSilence(before, now, resp))
		}
	}
	return list
}

// describeSilence uses the heartbeats that other nodes receive to distinguish a node that is down
// from one that only this machine cannot connect to.
func describeSilence(before, now *PollRound, resp *Response) Finding {
	gone := now.At.Sub(resp.At)
	f := Finding{
		urgencyWeight: 93,
		layer:         layerAbsent,
		nodes:         []string{resp.Node},
		Cause:         "silent-node",
		Node:          resp.Node,
		Text:          resp.Node + " does not respond",
		Evidence:      "it last responded " + formatAgo(gone),
		Remedy:        "check the node's process and log, the machine " + resp.Addr + ", and the network to it",
	}

	beat := now.lastHeartbeat(resp.Node)
	switch {
	case resp.TooOld != nil:
		f.layer, f.Cause = layerNode, "old-release"
		f.Text = resp.Node + " runs a release that this program cannot diagnose"
		f.Evidence = resp.TooOld.Error()
		f.Remedy = "upgrade it"
	case resp.AnnouncedShutdown:
		f.urgencyWeight, f.Cause = 20, "stopped-node"
		f.Text = resp.Node + " was stopped"
		f.Evidence = "it shut down cleanly " + formatAgo(gone)
		f.Remedy = "start it again when its machine is ready"
	// The node is down, or has only just stopped responding, in which case recent heartbeats do not show that it
	// runs.
	case !now.isRunning(resp), before.responseOf(resp.Node) != nil:
	case beat.Withdrawn && math.Abs(beat.ClockOffsetS) >= wrongClockOffset.Seconds():
		// With a wrong clock, the node may consider all certificates invalid.
		offset := time.Duration(beat.ClockOffsetS) * time.Second
		f.layer, f.Cause = layerNode, "not-serving"
		f.Text = resp.Node + " is running but not serving: its clock is wrong"
		f.Evidence = "its heartbeats show a clock that is " + describeOffset(offset) + " another node's"
		f.Remedy = clockRemedy
	default:
		f.layer, f.Text = layerNode, resp.Node+" is running, but does not respond to this machine"
		f.Evidence = "other nodes receive its heartbeats"
		f.Remedy = "check the firewalls between this machine and " + resp.Addr + ", and the node's log for certificate errors"
		if now.isMemberEverywhere(resp.Node) { // the node is still a member, so this fault causes no other finding
			f.layer = layerNone
		}
	}

	if f.layer == layerAbsent && gone >= expectedRebootTime && now.hasMajority() {
		f.Remedy += "; if it will not return, run `headroom-node remove " + resp.Node + "`"
	}
	return f
}

// isRunning reports whether a node responded, or other nodes still receive its heartbeats.
func (r *PollRound) isRunning(resp *Response) bool {
	if resp.Status != nil || r.isSlow(resp.Node) {
		return true
	}
	beat := r.lastHeartbeat(resp.Node)
	return beat != nil && !beat.Left && beat.SilentS < maxHeartbeatAge.Seconds()
}

func (r *PollRound) isMemberEverywhere(node string) bool {
	for resp := range r.nodesInService() {
		if !hasMember(resp.Status, node) {
			return false
		}
	}
	return true
}

func hasMember(s *status.Status, node string) bool {
	return slices.ContainsFunc(s.Members, func(m status.Member) bool { return m.Node == node && m.Up })
}

func formatAgo(d time.Duration) string {
	if d < time.Minute {
		return fmt.Sprintf("%.0f s ago", math.Ceil(d.Seconds()))
	}
	return d.Round(time.Second).String() + " ago"
}

// findNetworkPartitions finds running nodes that disagree about the members. The finding is about the nodes
// outside the largest group.
func findNetworkPartitions(before, now *PollRound) []Finding {
	views := map[string][]string{}
	for resp := range now.nodesInService() {
		if was := before.responseOf(resp.Node); was != nil && was.Status.ClusterKey == resp.Status.ClusterKey { // the view is stable
			views[resp.Status.ClusterKey] = append(views[resp.Status.ClusterKey], resp.Node)
		}
	}
	if len(views) < 2 {
		return nil
	}
	groups := slices.SortedFunc(maps.Values(views), func(a, b []string) int { return cmp.Or(len(b)-len(a), slices.Compare(a, b)) })
	return []Finding{{
		urgencyWeight: 92,
		layer:         layerView,
		nodes:         slices.Concat(groups[1:]...),
		Cause:         "split",
		Text:          "network partition: the nodes disagree about the cluster's membership",
		Evidence:      joinGroups(views, " and ", "; separated from "),
		Remedy:        "check the network between them; the sides rejoin automatically",
	}}
}

// waitingStateReasons explains the states in which a node needs the other nodes before it can serve.
var waitingStateReasons = map[string]string{
	"waiting": "the other members have not confirmed it",
	"joining": "it is looking for other nodes",
	"frozen":  "the nodes have not agreed on a view",
}

// findNonServingNodes finds nodes that have no local fault, but were in the same non-serving state in both rounds.
func findNonServingNodes(before, now *PollRound) (list []Finding) {
	for resp := range now.nodesInService() {
		s, was := resp.Status, before.responseOf(resp.Node)
		if s.State == "serving" || s.State == "leaving" || s.AwaitsSeeds || was == nil || was.Status.State != s.State {
			continue
		}
		list = append(list, Finding{
			urgencyWeight: 90,
			layer:         layerView,
			nodes:         []string{resp.Node},
			Cause:         "not-serving",
			Node:          resp.Node,
			Text:          resp.Node + " is running but not serving: " + cmp.Or(waitingStateReasons[s.State], s.State),
			Evidence:      cmp.Or(s.Problem, "its state is "+s.State),
			Remedy:        "headroom-node status --addr " + resp.Addr,
		})
	}
	return list
}

// findBrokenLinks finds broken links between running nodes.
func findBrokenLinks(_, now *PollRound) (list []Finding) {
	seen := map[status.LinkFault]bool{}
	for resp := range now.nodesInService() {
		for _, f := range resp.Status.LinkFaults {
			if !seen[f] && !now.isLinkBlocked(f.From, f.To) {
				seen[f] = true
				list = append(list, Finding{
					urgencyWeight: 91,
					layer:         layerLink,
					nodes:         []string{f.From, f.To},
					Cause:         "broken-link",
					Node:          f.From,
					Text:          fmt.Sprintf("%s receives no heartbeats from %s, although both are running", f.From, f.To),
					Remedy:        "check the firewalls, routes and network cards between the two: UDP must pass in both directions",
				})
			}
		}
	}
	return list
}
