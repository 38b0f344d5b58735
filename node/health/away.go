package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"headroom/node/partition"
	"headroom/node/status"
)

// Each node reports where the copies of the records are (package copies). This file adds what only a poll of all nodes
// shows, and is the one place that decides whether a remedy may give up data.

// expectedRebootTime is how long a node may be down before the advice considers that it may be permanently lost.
const expectedRebootTime = 10 * time.Minute

// replaceDeviceAdvice is the advice for a device that may hold the last copy of a record.
const replaceDeviceAdvice = "replace the device once headroom-node safe-to-stop succeeds on its node"

// recoveryAdvice returns how to bring back the replicas of a namespace that are out of service, or lastResort if there are
// none. lastResort is an action that gives up data. The advice leaves it out while a replica is expected to return.
func (r *PollRound) recoveryAdvice(namespace, lastResort string) string {
	var steps []string
	down, shortestDowntime := r.downNodes()
	if len(down) > 0 {
		steps = append(steps, "start "+strings.Join(down, ", "))
	}
	expectsReturn := len(down) > 0 && shortestDowntime < expectedRebootTime

	away := r.awayNodes()
	for _, node := range slices.Sorted(maps.Keys(away)) {
		if !slices.Contains(down, node) {
			steps = append(steps, "get "+node+" back into the cluster")
			expectsReturn = true
		}
	}

	for resp := range r.respondingNodes() {
		hasFailed := func(d status.Device) bool { return d.Namespace == namespace && d.Error != "" }
		switch ns := namespaceOf(resp, namespace); {
		case slices.ContainsFunc(resp.Status.Devices, hasFailed):
			steps = append(steps, "wait for the stalled device of "+resp.Node+", or repair it and restart the node")
			expectsReturn = true
		case ns != nil && ns.OfflineReplicas > 0:
			steps = append(steps, "a device of "+resp.Node+" was missing or empty at startup: check its path and mount, and restart the node")
		}
	}

	switch {
	case len(steps) == 0:
		return lastResort
	case expectsReturn:
		return strings.Join(steps, "; ") + "; the records may return with those replicas"
	}
	return strings.Join(steps, "; ") + "; only if that data is permanently lost, " + lastResort
}

// awayNodes returns the nodes that may hold replicas, but are out of service or outside some node's view. Each value
// is how long the node has been away. It is zero for a running node with a local fault.
func (r *PollRound) awayNodes() map[string]time.Duration {
	away := map[string]time.Duration{}
	for resp := range r.nodesInService() {
		// AbsentS lists only the departures within MaxAbsence, so any other node has been away at least that long.
		for _, node := range resp.Status.Away {
			if _, isRecent := resp.Status.AbsentS[node]; !isRecent {
				away[node] = partition.MaxAbsence
			}
		}
		for node, seconds := range resp.Status.AbsentS {
			away[node] = max(away[node], time.Duration(seconds)*time.Second)
		}

		// The reporting node has awaited these nodes only since its own start, so its uptime is the known minimum.
		for _, ns := range resp.Status.Namespaces {
			for _, node := range ns.Awaited {
				away[node] = time.Duration(max(resp.Status.AbsentS[node], resp.Status.Process.UptimeS)) * time.Second
			}
		}
	}

	for i := range r.Responses {
		resp := &r.Responses[i]
		if !r.isRunning(resp) {
			away[resp.Node] = r.At.Sub(resp.At)
		} else if resp.Status != nil && stateFaults[resp.Status.State] != (stateFault{}) {
			away[resp.Node] = 0
		}
	}
	return away
}

// downNodes returns the nodes that are known not to run, and the shortest time for which one of
// them has been down.
func (r *PollRound) downNodes() (nodes []string, shortest time.Duration) {
	down := r.awayNodes()
	maps.DeleteFunc(down, func(node string, _ time.Duration) bool {
		return r.responseOf(node) != nil || r.isRunning(&Response{Node: node})
	})
	if len(down) == 0 {
		return nil, 0
	}
	return slices.Sorted(maps.Keys(down)), slices.Min(slices.Collect(maps.Values(down)))
}

// startNodesAdvice returns "start NODES" followed by separator, or "" if no node is known to be down.
func (r *PollRound) startNodesAdvice(separator string) string {
	nodes, _ := r.downNodes()
	if len(nodes) == 0 {
		return ""
	}
	return "start " + strings.Join(nodes, ", ") + separator
}

// WhyUnconfirmed returns why a node's answer to safe-to-stop may be outdated, or "". The node may not have noticed yet that a
// member of its view has failed or restarted.
func WhyUnconfirmed(now PollRound, node string) string {
	self := now.responseOf(node)
	if self == nil {
		return node + " did not respond again"
	}

	if self.Status.State == status.MemberRemoved {
		return ""
	}

	if err := now.CheckReleases(); err != nil {
		return err.Error()
	}

	for _, m := range self.Status.Members {
		switch resp := now.responseOf(m.Node); {
		case resp == nil:
			return fmt.Sprintf("%s did not respond at %s, so it may be unable to take over", m.Node, m.Addr)
		case resp.Status.ClusterKey != self.Status.ClusterKey:
			return m.Node + " is in another view, so it may lack replicas; try again in a second"
		case resp != self && resp.Status.Stopping && holdsRecords(resp) && holdsRecords(self):
			return m.Node + " is stopping too, and may count on this node's replicas"
		}
	}
	return ""
}

func holdsRecords(resp *Response) bool {
	return slices.ContainsFunc(resp.Status.Namespaces, func(ns status.Namespace) bool { return ns.Records > 0 })
}
