package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"headroom/node/status"
)

// Finding is one problem, with its remedy.
type Finding struct {
	Urgency  string `json:"urgency"`        // now, soon or note
	Cause    string `json:"cause"`          // an identifier for scripts, such as slow-device or silent-node
	Node     string `json:"node,omitempty"` // the node that the finding concerns, if there is one
	Text     string `json:"text"`           // the problem, in words
	Evidence string `json:"evidence,omitempty"`
	Remedy   string `json:"next"` // the remedy

	urgencyWeight       int        // the urgency, from 0 to 99; see minWeightNow and minWeightSoon
	layer               causeLayer // the finding's place in a chain of cause and effect
	nodes               []string   // the nodes that are out of service, or the two ends of a link
	remedyAlwaysApplies bool       // Remedy is valid even while another fault is unresolved
	// resource is the status.SlowMember.Cause that the finding concerns, if any. peer is the other end of a link of Node.
	resource, peer string
}

// checks lists the checks. Each gives its findings a weight, and a layer if they can explain
// other findings or be explained by them.
var checks = []func(before, now *PollRound) []Finding{
	findForeignNodes, findUnreachedSeeds, findSlowMembers,
	findOutOfServiceNodes, findHungDataDirs, findDuplicateIDs, findRejectedNodes, findExcludedNodes, findExpiringCertificates,
	findSilentNodes, findFailedDevices, findUnreadableRecords, findRolledBackPartitions,
	findBlockedLinks, findBrokenLinks, findNetworkPartitions, findNonServingNodes,
	findUnavailablePartitions, findLostQuorums, findUnderReplication, findDelayedReplication, findSetAsideReplicas,
	findFullNamespaces,
	findLossyLinks, findHungConnections, findTransportFallbacks, findSlowDevices, findCPUStarvation, findClockSkew, findHotKeys,
	findDifferingRevocations, findRevocationErrors, findSmallUDPBuffers, findRejectedConnections,
	findHashTagSkews, findUnevenUsage, findMismatchedNodes, findCapacityShortfalls, findStalledXDRLinks, findUnsavedSettings,
	findStalledMigrations, findHangingDevices, findMemberChanges, findOverruledSettings,
	findPendingRestarts, findDifferentLogins,
}

func runChecks(before, now PollRound) []Finding {
	var list []Finding
	for _, f := range checks {
		list = append(list, f(&before, &now)...)
	}
	return rankFindings(addOverload(mergeIntoSlowMembers(list), &now))
}

// forEachNode calls f for each node that responded, and collects the findings. was is the node's
// response in the previous round, or nil.
func forEachNode(before, now *PollRound, f func(was, resp *Response) []Finding) (list []Finding) {
	for resp := range now.respondingNodes() {
		list = append(list, f(before.responseOf(resp.Node), resp)...)
	}
	return list
}

// findFullNamespaces finds namespaces that are full or nearly full, or whose eviction is stalled.
func findFullNamespaces(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(was, resp *Response) (list []Finding) {
		for i := range resp.Status.Namespaces {
			ns := &resp.Status.Namespaces[i]
			f := Finding{
				urgencyWeight: 50,
				Cause:         "nearly-full",
				Node:          resp.Node,
				Text:          fmt.Sprintf("namespace %s is nearly full on %s: writes will stop", ns.Name, resp.Node),
				Evidence:      describeUsage(was, resp, i),
				Remedy:        "add a node, raise memory-limit with `headroom-node set`, or raise device-size and restart",
			}

			if ns.Log != nil && ns.Log.CannotGrow {
				f.Evidence = fmt.Sprintf("usage is %.0f %% of the stop-writes threshold", ns.FilledPct)
				f.Remedy = "free space in the file system of " + ns.Log.Path + ", which cannot grow; or delete records, or add a node"
			}

			stopped := ns.StopWrites || ns.Capacity == "stopped"
			if ns.Eviction == "stalled" || ns.EvictionHeldBack {
				list = append(list, asStalledEviction(f, ns, stopped))
			}

			switch {
			case stopped:
				f.urgencyWeight = 94
				f.Cause = "full"
				f.Text = fmt.Sprintf("namespace %s is full on %s: writes are rejected", ns.Name, resp.Node)
			case ns.Capacity != "nearly full" || ns.Eviction == "stalled":
				continue
			}
			list = append(list, f)
		}
		return list
	})
}

// describeUsage describes how full a node's i-th namespace is, and any known causes.
func describeUsage(was, resp *Response, i int) string {
	ns := &resp.Status.Namespaces[i]
	used := fmt.Sprintf("%.0f %% used", ns.UsedPct)
	if when, ok := estimateFullTime(was, resp, i); ok {
		used += "; at the current growth rate, writes stop on " + when.Format("2 January 2006, 15:04 MST")
	}
	if ns.TombstoneCause != "" {
		used += "; " + ns.TombstoneCause
	}
	if resp.Status.Clock.ExpiryHeld && ns.DeadRecords > 0 {
		used += fmt.Sprintf("; %d expired records stay until the node trusts its clock, as after a restart of all nodes", ns.DeadRecords)
	}
	return used
}

// WhyEvictionIsStalled returns the likely cause of a namespace's stalled eviction.
func WhyEvictionIsStalled(ns *status.Namespace) string {
	if ns.EvictionHeldBack {
		return "the limit of this node is far below that of the others"
	}
	if ns.Limits.EvictPolicy == "lru" { // this policy also evicts records without a TTL
		return "a node may be overloaded"
	}
	return "records without a TTL and tombstones keep the usage above evict-used"
}

// asStalledEviction turns the nearly-full finding f into a finding about the namespace's eviction.
func asStalledEviction(f Finding, ns *status.Namespace, writesStopped bool) Finding {
	f.Cause = "eviction-stalled"
	f.urgencyWeight = 60
	if writesStopped {
		f.urgencyWeight = 95 // rank the stalled eviction above the full namespace (94), which it causes
	}

	f.Text = fmt.Sprintf("eviction cannot free enough of namespace %s on %s: %s", ns.Name, f.Node, WhyEvictionIsStalled(ns))
	if ns.EvictionHeldBack {
		f.Text = fmt.Sprintf("%s does not evict from namespace %s, because that would remove most records from all nodes",
			f.Node, ns.Name)
		f.Remedy = "correct memory-limit, device-size or evict-used on this node, or lower them with `headroom-node set --all`"
	}
	return f
}

// estimateFullTime extrapolates when writes to a namespace will stop.
func estimateFullTime(was, resp *Response, nsIndex int) (time.Time, bool) {
	seconds := secondsBetween(was, resp)
	if seconds == 0 || nsIndex >= len(was.Status.Namespaces) {
		return time.Time{}, false
	}
	filledPct := resp.Status.Namespaces[nsIndex].FilledPct
	grownPct := filledPct - was.Status.Namespaces[nsIndex].FilledPct

	// Writes stop at 100 %.
	const tenYears = 10 * 365 * 86400
	secondsLeft := (100 - filledPct) / grownPct * seconds
	if grownPct <= 0 || secondsLeft < 0 || secondsLeft > tenYears {
		return time.Time{}, false
	}
	return resp.At.Add(time.Duration(secondsLeft * float64(time.Second))), true
}

// findLossyLinks finds links on which heartbeats get lost.
func findLossyLinks(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(was, resp *Response) (list []Finding) {
		if secondsBetween(was, resp) == 0 || was.Vitals == nil || resp.Vitals == nil {
			return nil
		}
		for _, link := range resp.Vitals.Links {
			i := slices.IndexFunc(was.Vitals.Links, func(old status.VitalsLink) bool { return old.From == link.From })
			if i < 0 || now.responseOf(link.From) == nil {
				continue
			}
			old := was.Vitals.Links[i]
			sent := link.Sent - old.Sent
			lost := int64(sent) - int64(link.Heard-old.Heard)
			if lost < minLostHeartbeats || float64(lost) < minLostShare*float64(sent) {
				continue
			}
			list = append(list, Finding{
				urgencyWeight: 75,
				resource:      status.SlowNetwork,
				peer:          link.From,
				Cause:         "lossy-link",
				Node:          resp.Node,
				Text:          fmt.Sprintf("packets from %s to %s are being lost", link.From, resp.Node),
				Evidence:      fmt.Sprintf("%d of the last %d heartbeats", lost, sent),
				Remedy:        "check the network cards, cables and switches between the two",
			})
		}
		return list
	})
}

// findHotKeys finds records that take a large share of a node's requests.
func findHotKeys(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(was, resp *Response) (list []Finding) {
		if secondsBetween(was, resp) == 0 || resp.Vitals == nil {
			return nil
		}
		rate := ratePerSecond(requestCount(was.Status), requestCount(resp.Status), secondsBetween(was, resp))
		for _, h := range resp.Vitals.Hottest {
			share := float64(h.Requests) / float64(max(h.Samples, 1))
			if h.Samples < minHotKeySamples || share < minHotKeyShare || rate < minHotKeyNodeRate {
				continue
			}
			list = append(list, Finding{
				urgencyWeight: 58,
				Cause:         "hot-key",
				Node:          resp.Node,
				Text:          fmt.Sprintf("hot key: one record receives %.0f %% of the requests to %s", 100*share, resp.Node),
				Evidence:      fmt.Sprintf("%d of the last %d sampled, at %.0f requests a second", h.Requests, h.Samples, rate),
				Remedy:        "headroom-node get digest:" + h.Digest + " --namespace " + h.Namespace + " shows the record; cache it in the clients, or spread it over several keys",
			})
		}
		return list
	})
}

// requestCount returns the number of requests that a node has served or forwarded. Forwarded ones count in findHotKeys,
// because the node that receives a request samples its key. For Redis clients, that node is usually not the master.
func requestCount(s *status.Status) uint64 {
	reads, writes := operationCounts(s)
	n := reads + writes
	for i := range s.Namespaces {
		n += s.Namespaces[i].Forwarded
	}
	return n
}

// findExpiringCertificates finds certificates and certificate authorities that have expired or expire soon.
func findExpiringCertificates(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(_, resp *Response) []Finding {
		when, expired := resp.Status.CertificateExpiry(now.At)
		if when == "" {
			return nil
		}
		what, remedy := resp.Status.CertificateAdvice()
		f := Finding{
			urgencyWeight: 54,
			Cause:         "certificate",
			Node:          resp.Node,
			Text:          fmt.Sprintf("%s of %s %s", what, resp.Node, when),
			Remedy:        remedy,
		}
		if expired {
			f.urgencyWeight, f.Evidence = 96, "new connections fail"
		}
		if expired && resp.Status.CertOfLink == "" {
			f.layer, f.nodes = layerNode, []string{resp.Node}
		}
		return []Finding{f}
	})
}

// findRevocationErrors finds nodes that cannot read or store all revocations.
func findRevocationErrors(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(_, resp *Response) []Finding {
		if resp.Status.RevocationError == "" {
			return nil
		}
		return []Finding{{
			urgencyWeight: 61,
			Cause:         "revocation-file",
			Node:          resp.Node,
			Text:          resp.Node + " cannot read or store all revocations",
			Evidence:      resp.Status.RevocationError,
			Remedy:        "correct the file: an invalid line revokes nothing, and keeps the node from starting again",
		}}
	})
}

// The thresholds of the checks.
const (
	// A link is lossy if it loses at least minLostHeartbeats heartbeats, and minLostShare of those sent.
	minLostHeartbeats = 3
	minLostShare      = 0.05
	// A key is hot if it has minHotKeyShare of at least minHotKeySamples samples, on a node that handles at
	// least minHotKeyNodeRate requests per second.
	minHotKeySamples  = 200
	minHotKeyShare    = 0.2
	minHotKeyNodeRate = 500.0
	// A device is slow if, over at least minDeviceRequests requests, its mean latency exceeds both
	// slowDeviceFactor times the median device's and minSlowDeviceSeconds.
	slowDeviceFactor     = 10.0
	minSlowDeviceSeconds = 0.005
	minDeviceRequests    = 10
	// minClockSkew is the smallest clock difference that is reported.
	minClockSkew = 250 * time.Millisecond
	// minUsageGapPoints is the smallest reported difference in usage between nodes, in percentage points.
	minUsageGapPoints = 25.0
)

// MinUDPBufferBytes is the smallest UDP receive buffer that causes no warning, in bytes.
const MinUDPBufferBytes = 4 << 20

// deviceLatency is the mean duration of a device's requests between two rounds.
type deviceLatency struct {
	node, path string
	seconds    float64
}

// findSlowDevices finds devices that are much slower than the median device.
func findSlowDevices(before, now *PollRound) (list []Finding) {
	var all []deviceLatency
	for resp := range now.respondingNodes() {
		all = append(all, deviceLatencies(before.responseOf(resp.Node), resp)...)
	}
	if len(all) < 2 {
		return nil
	}

	slices.SortFunc(all, func(a, b deviceLatency) int { return cmp.Compare(a.seconds, b.seconds) })
	median := all[(len(all)-1)/2].seconds
	for _, s := range all {
		if s.seconds > minSlowDeviceSeconds && s.seconds > slowDeviceFactor*median {
			list = append(list, Finding{
				urgencyWeight: 80,
				resource:      status.SlowDisk,
				Cause:         "slow-device",
				Node:          s.node,
				Text:          fmt.Sprintf("device %s of %s is slow", s.path, s.node),
				Evidence:      fmt.Sprintf("a request takes %.1f ms, compared with %.1f ms on the median device", 1000*s.seconds, 1000*median),
				Remedy:        "it may be failing: check its SMART data and replace it; quiesce the node until then",
			})
		}
	}
	return list
}

// deviceLatencies returns the mean latency of a node's devices between two responses. It omits devices with fewer than
// minDeviceRequests requests.
func deviceLatencies(was, resp *Response) (list []deviceLatency) {
	if secondsBetween(was, resp) == 0 {
		return nil
	}

	earlier := was.Status.Devices
	for i, d := range resp.Status.Devices {
		sameDevice := i < len(earlier) && earlier[i].Path == d.Path
		if !sameDevice || d.Load == nil || earlier[i].Load == nil {
			continue
		}

		old := earlier[i].Load
		requests := d.Load.Reads + d.Load.Writes + d.Load.Syncs - old.Reads - old.Writes - old.Syncs
		totalUS := d.Load.ReadUS + d.Load.WriteUS + d.Load.SyncUS - old.ReadUS - old.WriteUS - old.SyncUS
		if requests >= minDeviceRequests {
			list = append(list, deviceLatency{resp.Node, d.Path, float64(totalUS) / float64(requests) / 1e6})
		}
	}
	return list
}

// findCPUStarvation finds nodes whose threads wait for a CPU longer than they run.
func findCPUStarvation(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(was, resp *Response) []Finding {
		seconds := secondsBetween(was, resp)
		if seconds == 0 || was.Vitals == nil || resp.Vitals == nil {
			return nil
		}

		// Both values are seconds per second, which is a number of cores. Waiting for less than half a core is
		// ignored.
		waited := (resp.Vitals.CPUWaitedS - was.Vitals.CPUWaitedS) / seconds
		used := (resp.Vitals.CPUS - was.Vitals.CPUS) / seconds
		if waited < 0.5 || waited < used {
			return nil
		}
		return []Finding{{
			urgencyWeight: 70,
			resource:      status.SlowCPU,
			Cause:         "cpu",
			Node:          resp.Node,
			Text:          fmt.Sprintf("%s is short of CPU", resp.Node),
			Evidence: fmt.Sprintf("per second, its threads ran for %.2f s and waited %.2f s for a core; it may use %.3g cores",
				used, waited, resp.Status.Process.Cores),
			Remedy: "check what else runs on " + resp.Addr + ", or raise the CPU limit of its control group",
		}}
	})
}

// findClockSkew finds the two clocks that are furthest apart, if they differ by minClockSkew or more.
func findClockSkew(_, now *PollRound) []Finding {
	responses := slices.DeleteFunc(slices.Clone(now.Responses), func(resp Response) bool { return resp.Vitals == nil })
	if len(responses) == 0 {
		return nil
	}

	// An offset is uncertain by half of its round trip.
	slices.SortStableFunc(responses, func(a, b Response) int { return cmp.Compare(a.ClockOffset, b.ClockOffset) })
	first, last := responses[0], responses[len(responses)-1]
	skew := last.ClockOffset - first.ClockOffset
	uncertainty := (last.RoundTrip + first.RoundTrip) / 2
	if skew-uncertainty < minClockSkew {
		return nil
	}

	// The wrong clock is the one further from the median, which includes this machine's clock.
	offsets := []time.Duration{0}
	for _, resp := range responses {
		offsets = append(offsets, resp.ClockOffset)
	}
	slices.Sort(offsets)
	wrong, other := last, first
	if median := offsets[len(offsets)/2]; median-first.ClockOffset > last.ClockOffset-median {
		wrong, other = first, last
	}

	return []Finding{{
		urgencyWeight: 60,
		Cause:         "clocks",
		Node:          wrong.Node,
		Text: fmt.Sprintf("the clocks of %s and %s are %v apart",
			wrong.Node, other.Node, skew.Round(time.Millisecond)),
		Remedy: "run an NTP client on every machine, because last-write-wins depends on these clocks",
	}}
}

// findRejectedConnections finds the nodes that reject connections.
func findRejectedConnections(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(was, resp *Response) []Finding {
		n := resp.Status.Network
		f := Finding{urgencyWeight: 68, Node: resp.Node, Evidence: fmt.Sprintf("%d rejected since the node started", n.RejectedConns)}
		switch {
		case n.ExhaustedFileLimit > 0:
			f.Cause = "open-files"
			f.Text = fmt.Sprintf("%s rejects TCP connections: its limit on open files is %d", resp.Node, n.ExhaustedFileLimit)
			f.Remedy = "raise the limit of the running process with prlimit --nofile, and LimitNOFILE= in its systemd unit"
		case secondsBetween(was, resp) > 0 && n.RejectedConns > was.Status.Network.RejectedConns:
			f.Cause, f.Text = "connection-limit", fmt.Sprintf("%s rejects connections: it has the maximum number of clients", resp.Node)
			f.Remedy = "use one SDK client for each application process"
		default:
			return nil
		}
		return []Finding{f}
	})
}

// findSmallUDPBuffers finds nodes that drop datagrams because their receive buffer is too small.
func findSmallUDPBuffers(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(was, resp *Response) []Finding {
		n := resp.Status.Network
		if n.ReceiveBuffer == 0 || n.ReceiveBuffer >= MinUDPBufferBytes || secondsBetween(was, resp) == 0 ||
			n.Dropped <= was.Status.Network.Dropped {
			return nil
		}
		return []Finding{{
			urgencyWeight: 65,
			Cause:         "udp-buffers",
			Node:          resp.Node,
			Text:          fmt.Sprintf("the UDP buffers of %s are too small: it loses packets", resp.Node),
			Evidence: fmt.Sprintf("%d packets dropped, %d of them recently, with a buffer of %d KiB",
				n.Dropped, n.Dropped-was.Status.Network.Dropped, n.ReceiveBuffer>>10),
			Remedy: "install hack/deploy/90-headroom.conf as /etc/sysctl.d/90-headroom.conf, run sysctl --system, and restart the node",
		}}
	})
}

// findUnevenUsage finds one node that is much fuller than another.
func findUnevenUsage(_, now *PollRound) (list []Finding) {
	type usage struct {
		node string
		used float64
	}
	namespaces := map[string][]usage{}
	for resp := range now.respondingNodes() {
		if resp.Status.PartsLeft == 0 && !resp.Status.Quiesced {
			for _, ns := range resp.Status.Namespaces {
				if !slices.Contains(ns.WithoutDevice, resp.Node) {
					namespaces[ns.Name] = append(namespaces[ns.Name], usage{resp.Node, ns.UsedPct})
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(namespaces)) {
		all := namespaces[name]
		slices.SortFunc(all, func(a, b usage) int { return cmp.Compare(a.used, b.used) })
		emptiest, fullest := all[0], all[len(all)-1]
		if fullest.used-emptiest.used >= minUsageGapPoints {
			list = append(list, Finding{
				urgencyWeight: 40,
				Cause:         "uneven",
				Node:          fullest.node,
				Text:          fmt.Sprintf("%s is much fuller than %s in namespace %s", fullest.node, emptiest.node, name),
				Evidence:      fmt.Sprintf("%.0f %% and %.0f %% used", fullest.used, emptiest.used),
				Remedy:        "give all nodes the same memory-limit and device-size: each gets an equal share of the partitions",
			})
		}
	}
	return list
}

// findDifferingRevocations finds nodes whose revocation lists differ.
func findDifferingRevocations(_, now *PollRound) []Finding {
	lists := map[string][]string{}
	for _, resp := range now.Responses {
		if resp.Vitals != nil && resp.Vitals.Revoked != "" {
			count, _, _ := strings.Cut(resp.Vitals.Revoked, ":")
			lists[resp.Vitals.Revoked] = append(lists[resp.Vitals.Revoked], resp.Node+" with "+count)
		}
	}
	if len(lists) < 2 {
		return nil
	}
	return []Finding{{
		urgencyWeight: 57,
		Cause:         "revocations",
		Text:          "the nodes have different lists of revoked credentials",
		Evidence:      joinGroups(lists, ", ", "; "),
		Remedy:        "check that the nodes reach each other, so that they exchange their lists; until then, repeat headroom-node certs revoke",
	}}
}

// findExcludedNodes finds nodes that keep another node out of the cluster because of that node's configuration.
func findExcludedNodes(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(_, resp *Response) (list []Finding) {
		for _, why := range resp.Status.Excluded {
			list = append(list, Finding{
				urgencyWeight: 93,
				layer:         layerNode,
				nodes:         []string{resp.Node},
				Cause:         "excluded",
				Node:          resp.Node,
				Text:          resp.Node + " has excluded a node whose configuration or release conflicts with its own",
				Evidence:      why,
				Remedy:        "stop the other node, correct its configuration or upgrade it, and start it again",
			})
		}
		return list
	})
}

// findMismatchedNodes finds nodes that differ from each other in their software version or their namespaces.
func findMismatchedNodes(_, now *PollRound) (list []Finding) {
	versions, namespaces := map[string][]string{}, map[string][]string{}
	for resp := range now.respondingNodes() {
		version := resp.Status.Process.Version
		if resp.Status.Load == nil {
			version += ", which does not report overload"
		}
		versions[version] = append(versions[version], resp.Node)
		var has []string
		for _, ns := range resp.Status.Namespaces {
			has = append(has, fmt.Sprintf("%s with %d replicas", ns.Name, ns.RF))
		}
		text := strings.Join(has, ", ")
		namespaces[text] = append(namespaces[text], resp.Node)
	}
	if len(namespaces) > 1 {
		list = append(list, Finding{
			urgencyWeight: 45,
			Cause:         "namespaces",
			Text:          "the nodes are configured with different namespaces",
			Evidence:      describeGroups(namespaces),
			Remedy:        "give all nodes the same namespaces, and restart them one by one",
		})
	}
	if len(versions) > 1 {
		list = append(list, Finding{
			urgencyWeight: 25,
			Cause:         "versions",
			Text:          "the nodes run different versions",
			Evidence:      describeGroups(versions),
			Remedy:        "finish the upgrade",
		})
	}
	return list
}

// describeGroups lists each group of nodes, followed by its key.
func describeGroups(groups map[string][]string) string {
	var list []string
	for what, nodes := range groups {
		list = append(list, strings.Join(nodes, ", ")+": "+what)
	}
	slices.Sort(list)
	return strings.Join(list, "; ")
}

// joinGroups formats groups of nodes. The separator within joins the nodes of a group, and the separator between joins
// the groups.
func joinGroups(groups map[string][]string, within, between string) string {
	var list []string
	for _, nodes := range groups {
		list = append(list, strings.Join(nodes, within))
	}
	slices.Sort(list)
	return strings.Join(list, between)
}

// findUnderReplication finds partitions that have too few replicas.
func findUnderReplication(before, now *PollRound) []Finding {
	var worst *Response
	for resp := range now.nodesInService() {
		if resp.Status.PartsLeft > 0 && (worst == nil || resp.Status.PartsLeft > worst.Status.PartsLeft) {
			worst = resp
		}
	}
	if worst == nil {
		return findTooFewNodes(now)
	}
	s := worst.Status
	if s.Waiting != "" {
		return nil // findDelayedReplication reports migrations that are waiting
	}

	f := Finding{
		urgencyWeight:       35,
		layer:               layerData,
		remedyAlwaysApplies: true,
		Cause:               "under-replicated",
		Text:                fmt.Sprintf("%d partitions are under-replicated and are being copied", s.PartsLeft),
		Evidence:            fmt.Sprintf("%.1f MB left", float64(s.BytesLeft)/1e6),
		Remedy:              "do not stop another node until headroom-node safe-to-stop succeeds",
	}
	if s.Shortfall == status.ShortfallRebalancing {
		f.urgencyWeight, f.Cause = 15, "rebalancing"
		f.Text = fmt.Sprintf("%d partitions are moving to other nodes, and keep all their replicas meanwhile", s.PartsLeft)
	}

	was := before.responseOf(worst.Node)
	isStalled := secondsBetween(was, worst) >= 5 && was.Status.PartsLeft == s.PartsLeft && was.Status.BytesLeft == s.BytesLeft
	if isStalled {
		f.urgencyWeight = 62
		f.Text += ", but migration is making no progress"
		f.remedyAlwaysApplies = false
		f.Remedy = "check the other findings for full or failed devices and broken links, and read the nodes' logs"
	}
	return []Finding{f}
}

// findTooFewNodes finds namespaces that have fewer nodes than replicas. findCapacityShortfalls reports the planned failures.
func findTooFewNodes(now *PollRound) []Finding {
	for resp := range now.nodesInService() {
		for i := range resp.Status.Namespaces {
			if v := status.CheckPresent(resp.Status, &resp.Status.Namespaces[i]); v.MissingReplicas > 0 {
				return []Finding{{
					urgencyWeight: 32,
					layer:         layerData,
					Cause:         "under-replicated",
					Remedy:        now.startNodesAdvice(", or ") + "add nodes, or lower replication-factor",
					Text:          v.Reason,
				}}
			}
		}
	}
	return nil
}
