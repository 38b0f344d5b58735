package drift

import (
	"fmt"
	"slices"

	"headroom/node/health"
	"headroom/node/status"
	"headroom/planner/analysis"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/headroom"
)

// sumStatuses is like sumRounds for complete statuses, which also give the findings and the number of replicas.
func sumStatuses(first, second health.PollRound) (analysis.ObservedCluster, error) {
	o, err := sumRounds(first, second)
	o.Findings = headroom.Findings(first, second)
	for name, total := range o.Namespaces {
		total.Records /= headroom.CopiesOn(headroom.Statuses(&second), name)
		o.Namespaces[name] = total
	}
	return o, err
}

// sumRounds adds up the nodes that responded in the second round, and counts each replica as a record. Rates are measured
// between the two responses of each node.
func sumRounds(first, second health.PollRound) (analysis.ObservedCluster, error) {
	nodes := headroom.Statuses(&second)
	o := analysis.ObservedCluster{
		Nodes:      len(nodes),
		Members:    len(nodes[0].Members),
		Namespaces: map[string]analysis.ObservedNamespace{},
	}

	for _, now := range second.Responses {
		if now.Status == nil {
			continue
		}
		i := slices.IndexFunc(first.Responses, func(r health.Response) bool {
			return r.Node == now.Node && r.Status != nil && isSameProcess(r.Status, now.Status)
		})
		if i < 0 {
			return o, fmt.Errorf("%s restarted or joined between the two readings, so its rates are unknown; run drift again", now.Node)
		}
		addNode(&o, &first.Responses[i], &now)
	}
	return o, nil
}

// isSameProcess reports whether a node has kept running. Metrics have no incarnation, but a restart resets their counters.
func isSameProcess(before, now *status.Status) bool {
	hasFallen := func(ns status.Namespace) bool {
		old := namespaceOf(before, ns.Name)
		return old != nil && (ns.Reads < old.Reads || ns.Writes < old.Writes)
	}
	return before.Incarnation == now.Incarnation && !slices.ContainsFunc(now.Namespaces, hasFallen)
}

func namespaceOf(s *status.Status, name string) *status.Namespace {
	if i := slices.IndexFunc(s.Namespaces, func(ns status.Namespace) bool { return ns.Name == name }); i >= 0 {
		return &s.Namespaces[i]
	}
	return nil
}

// addNode adds two responses of one process to the totals.
func addNode(cluster *analysis.ObservedCluster, before, now *health.Response) {
	node := now.Status
	cluster.Members = min(cluster.Members, len(node.Members))
	if headroom.IsWitness(node) {
		cluster.Witnesses++
	} else if node.Quiesced {
		cluster.Quiesced++
	}

	// Memory is also listed as a device, but is counted with its namespace.
	var deviceBytes, deviceSize int64
	for _, d := range node.Devices {
		if d.Class != "dram" {
			deviceBytes += d.UsedBytes
			deviceSize += d.SizeBytes
		}
	}
	cluster.DeviceBytes = max(cluster.DeviceBytes, float64(deviceBytes))

	seconds := now.At.Sub(before.At).Seconds()
	for i := range node.Namespaces {
		ns := &node.Namespaces[i]
		total := cluster.Namespaces[ns.Name]
		if old := namespaceOf(before.Status, ns.Name); old != nil {
			total.ReadsPerSec += float64(ns.Reads-old.Reads) / seconds
			total.WritesPerSec += float64(ns.Writes-old.Writes) / seconds
		}
		if ns.Masters[node.Node] > 0 { // a witness needs no space
			total.MinMemoryLimit = observe.LowestPositive(total.MinMemoryLimit, float64(ns.Limits.MemoryLimitBytes))
			cluster.MinDeviceSize = observe.LowestPositive(cluster.MinDeviceSize, float64(deviceSize))
		}

		total.Records += float64(ns.Records - ns.DeadRecords + ns.Tombstones)
		total.MaxNodeBytes = max(total.MaxNodeBytes, float64(ns.MemoryBytes))
		total.UnavailablePartitions = max(total.UnavailablePartitions, float64(ns.Unavailable))
		total.MigratingPartitions += float64(ns.Migrations.PartitionsLeft)
		if ns.StopWrites || headroom.RejectsRequests(node, ns) {
			total.RejectingNodes++
		}
		if !headroom.IsWitness(node) {
			total.IsAP = total.IsAP || ns.Mode == "ap"
			total.IsBuffered = total.IsBuffered || ns.RestartLoses == status.LosesLastWrites
			total.IsMemoryOnly = total.IsMemoryOnly || ns.RestartLoses == status.LosesAllRecords
		}
		cluster.Namespaces[ns.Name] = total
	}
}
