package headroom

import (
	"slices"
	"strconv"

	"headroom/loadgen/target/headroom"
	"headroom/node/cluster"
	"headroom/node/health"
	"headroom/node/health/poll"
	"headroom/node/status"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// NewPoller returns a poller for the cluster of cfg.Target. The caller must close it.
func NewPoller(cfg *observe.Config) (*poll.Poller, error) {
	dialer, err := headroom.NewDialer(cfg.Headroom)
	if err != nil {
		return nil, err
	}
	return poll.New(dialer, cfg.Target.Addrs[0], observe.RequestTimeout), nil
}

// Findings returns the problems for which headroom-node diagnose would fail, the most urgent first.
func Findings(before, now health.PollRound) (list []requirements.Finding) {
	for _, f := range health.Diagnose(before, now).Findings {
		if f.Urgency != "note" {
			list = append(list, requirements.Finding{Cause: f.Cause, IsUrgent: f.Urgency == "now",
				Text: display.Printable(f.Text), Remedy: display.Printable(f.Remedy)})
		}
	}
	return list
}

// Statuses returns the status of each node that responded in a round.
func Statuses(round *health.PollRound) (list []*status.Status) {
	for _, r := range round.Responses {
		if r.Status != nil {
			list = append(list, r.Status)
		}
	}
	return list
}

// IsMember reports whether any node of a round has the given node in its view.
func IsMember(round *health.PollRound, node string) bool {
	return slices.ContainsFunc(Statuses(round), func(s *status.Status) bool {
		return slices.ContainsFunc(s.Members, func(m status.Member) bool { return m.Node == node })
	})
}

// IsWitness reports whether a node only votes.
func IsWitness(s *status.Status) bool {
	return slices.ContainsFunc(s.Members, func(m status.Member) bool { return m.Node == s.Node && m.Witness })
}

// CopiesOn returns how many replicas of an average record of a namespace the nodes are assigned. That is less than the
// replication factor if nodes are missing or have no working device. The result is positive.
func CopiesOn(nodes []*status.Status, namespace string) float64 {
	replicas := 0
	for _, s := range nodes {
		for i := range s.Namespaces {
			if ns := &s.Namespaces[i]; ns.Name == namespace {
				replicas += ns.Copies[s.Node]
			}
		}
	}
	if replicas == 0 { // no node has a view, so each may hold any part of the records
		return 1
	}
	return float64(replicas) / cluster.Partitions
}

// RejectsRequests reports whether a node cannot serve a namespace, because it lacks a lease or a quorum.
func RejectsRequests(s *status.Status, ns *status.Namespace) bool {
	isServing := s.State == "serving" || s.State == "leaving"
	lacksQuorum := ns.Strong != nil && !ns.Strong.Open
	return !isServing || lacksQuorum
}

// onFlash reports whether a namespace is stored on devices. The status lists an in-memory namespace as one device with
// the path "memory:NAME".
func onFlash(s *status.Status, namespace string) bool {
	return !slices.ContainsFunc(s.Devices, func(d status.Device) bool { return d.Path == "memory:"+namespace })
}

// snapshotOf returns a node's counters, and the gauges of the node and the tracked namespace.
func snapshotOf(s *status.Status, tracked string) observe.Snapshot {
	counts := observe.Counts{}
	gauges := observe.Gauges{InstanceID: strconv.FormatUint(s.Incarnation, 10), ResidentBytes: float64(s.Process.RSSBytes)}
	if s.Process.CPUS > 0 {
		counts[observe.CPUTime] = s.Process.CPUS
	}
	if s.Network.OwnSentBytes > 0 {
		counts[observe.BytesSent] = float64(s.Network.OwnSentBytes)
		counts[observe.BytesReceived] = float64(s.Network.OwnReceivedBytes)
	}

	for i := range s.Namespaces {
		ns := &s.Namespaces[i]
		counts[observe.ClassRead.Counter(ns.Name)] = float64(ns.Reads)

		// A node's count of writes includes its updates and deletes.
		counts[observe.ClassWrite.Counter(ns.Name)] = float64(ns.Writes) - float64(ns.Updates+ns.Deletes)
		counts[observe.ClassUpdate.Counter(ns.Name)] = float64(ns.Updates)
		counts[observe.ClassRemove.Counter(ns.Name)] = float64(ns.Deletes)
		counts[observe.Evictions] += float64(ns.Evicted)

		// The findings describe the end of the watch. These faults count even if they are over by then.
		if ns.StopWrites {
			gauges.Faults = append(gauges.Faults, requirements.WritesStopped)
		}
		if ns.Unavailable > 0 || RejectsRequests(s, ns) {
			gauges.Faults = append(gauges.Faults, requirements.Unavailable)
		}
		if ns.Name != tracked {
			continue
		}

		gauges.UsedBytes = float64(ns.MemoryBytes)
		gauges.Keys = float64(ns.Records)
		gauges.HasEvicted = ns.Evicted > 0
		if onFlash(s, ns.Name) {
			gauges.UsedBytes = float64(ns.RecordBytes)
		}
		if ns.FilledPct > 0 {
			gauges.LimitBytes = gauges.UsedBytes * 100 / ns.FilledPct
		}
	}
	return observe.Snapshot{Counts: counts, Gauges: gauges}
}
