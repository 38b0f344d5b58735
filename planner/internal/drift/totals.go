package drift

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/node/health"
	"headroom/node/server"
	"headroom/planner/analysis"
	"headroom/planner/internal/observe/headroom"
)

// sumRounds adds up the nodes that responded in the second round. Rates are measured between the two responses of each.
func sumRounds(first, second health.PollRound) (analysis.ObservedCluster, error) {
	nodes := headroom.Statuses(&second)
	o := analysis.ObservedCluster{
		Nodes:      len(nodes),
		Members:    len(nodes[0].Members),
		Namespaces: map[string]analysis.ObservedNamespace{},
		Findings:   headroom.Findings(first, second),
	}

	for _, now := range second.Responses {
		if now.Status == nil {
			continue
		}
		i := slices.IndexFunc(first.Responses, func(r health.Response) bool {
			return r.Node == now.Node && r.Status != nil && r.Status.Incarnation == now.Status.Incarnation
		})
		if i < 0 {
			return o, fmt.Errorf("%s restarted or joined between the two readings, so its rates are unknown; run drift again", now.Node)
		}
		addNode(&o, &first.Responses[i], &now)
	}

	for name, total := range o.Namespaces {
		total.Records /= headroom.CopiesOn(nodes, name)
		o.Namespaces[name] = total
	}
	return o, nil
}

// addNode adds two responses of one process to the totals.
func addNode(o *analysis.ObservedCluster, before, now *health.Response) {
	s := now.Status
	o.Members = min(o.Members, len(s.Members))
	if s.Quiesced {
		o.Quiesced++
	}

	// Memory is also listed as a device, but is counted with its namespace.
	var deviceBytes int64
	memoryBytes := map[string]int64{}
	for _, d := range s.Devices {
		if d.Class == "dram" {
			memoryBytes[d.Path] = d.UsedBytes
		} else {
			deviceBytes += d.UsedBytes
		}
	}
	o.DeviceBytes = max(o.DeviceBytes, float64(deviceBytes))

	seconds := now.At.Sub(before.At).Seconds()
	for i := range s.Namespaces {
		ns := &s.Namespaces[i]
		total := o.Namespaces[ns.Name]
		if k := slices.IndexFunc(before.Status.Namespaces, func(x server.StatusNamespace) bool { return x.Name == ns.Name }); k >= 0 {
			total.ReadsPerSec += float64(ns.Reads-before.Status.Namespaces[k].Reads) / seconds
			total.WritesPerSec += float64(ns.Writes-before.Status.Namespaces[k].Writes) / seconds
		}

		total.Records += float64(ns.Records - ns.DeadRecords + ns.Tombstones)
		usedBytes := cmp.Or(ns.MemoryBytes, memoryBytes["memory:"+ns.Name]) // early releases report only the latter
		total.MaxNodeBytes = max(total.MaxNodeBytes, float64(usedBytes))
		total.UnavailablePartitions = max(total.UnavailablePartitions, float64(ns.Unavailable))
		total.MigratingPartitions += float64(ns.Migrations.PartitionsLeft)
		if ns.StopWrites || headroom.RejectsRequests(s, ns) {
			total.RejectingNodes++
		}
		o.Namespaces[ns.Name] = total
	}
}
