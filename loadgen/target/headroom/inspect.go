package headroom

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/target"
	"headroom/node/cluster"
	"headroom/node/health"
	"headroom/node/sizing"
	"headroom/node/status"
)

// bodyOverheadBytes is the size of the encoding of the generator's records, beside their value and set name.
const bodyOverheadBytes = 7

// inspectTimeout bounds the wait for each node.
const inspectTimeout = 10 * time.Second

// Inspect implements target.Inspector. It queries every member of the cluster.
func (t *Target) Inspect(ctx context.Context) (in target.Inspection, err error) {
	if t.poller == nil {
		var seeds []string // the current members come first, because a seed may have died
		for _, m := range t.client.Members() {
			seeds = append(seeds, m.Addr)
		}
		if t.poller, err = NewPoller(t.cfg, append(seeds, t.cfg.Seeds...), inspectTimeout); err != nil {
			return in, err
		}
	}
	round := t.poller.PollAll(ctx)
	if err := cmp.Or(t.poller.SeedError(), round.CheckReleases()); err != nil {
		return in, err
	}

	var records, partitions float64
	for _, m := range t.client.Members() {
		at := slices.IndexFunc(round.Responses, func(r health.Response) bool { return r.Node == m.Node.String() && r.Status != nil })
		if at < 0 {
			return in, fmt.Errorf("the node at %s does not report its status", m.Addr)
		}
		s := round.Responses[at].Status
		if i := slices.IndexFunc(s.Namespaces, func(ns status.Namespace) bool { return ns.Name == t.namespace }); i >= 0 {
			ns := &s.Namespaces[i]
			records += float64(ns.Records)
			partitions += float64(ns.Copies[s.Node])
			addLimits(s, ns, len(t.set), &in)
		}
	}

	// Each record was counted once per replica, so the sum is divided by the mean number of replicas of a
	// partition, which is taken to be at least 1.
	in.Records = int64(math.Ceil(records * cluster.Partitions / max(partitions, cluster.Partitions)))
	return in, nil
}

// addLimits adds the limits that apply to ns on the node that reported s.
func addLimits(s *status.Status, ns *status.Namespace, setLen int, in *target.Inspection) {
	limits := ns.Limits
	evictPct := float64(limits.EvictUsedPct)

	partitions := float64(ns.Copies[s.Node])
	share := partitions / cluster.Partitions
	inMemory := func(d target.DataToAdd) int64 {
		have := float64(ns.Records)
		added := share * d.Records
		need := sizing.IndexBytes(have+added, partitions) - sizing.IndexBytes(have, partitions)
		if d.Expires {
			need += added * sizing.IndexExpiryBytes
		}
		if limits.DataInMemory {
			bodies := d.Bytes(func(value int) int { return sizing.SlotBytes(bodyOverheadBytes + setLen + value) })
			need += share * (d.Counters*target.CounterBinSize + bodies)
		}
		return int64(need)
	}
	if limits.MemoryLimitBytes > 0 {
		l := target.Limit{Server: s.Node, Used: limits.MemoryUsedBytes, BytesNeeded: inMemory}
		in.Limits = append(in.Limits, l.WithThreshold("memory-limit", limits.MemoryLimitBytes, sizing.MemoryStopWritesPct, evictPct))
	}

	// All namespaces share the machine's memory.
	machine := target.Limit{
		Server:      s.Node,
		Name:        "machine memory",
		Effect:      target.ExhaustsMemory,
		Max:         s.Process.MemoryBytes,
		BytesNeeded: inMemory,
	}
	for i := range s.Namespaces {
		other := &s.Namespaces[i]
		machine.Used += other.Limits.MemoryUsedBytes
		if other != ns {
			machine.OtherNamespaceRecords += int64(other.Records)
		}
	}
	if machine.Max > 0 {
		in.Limits = append(in.Limits, machine)
	}

	devices := slices.DeleteFunc(slices.Clone(s.Devices), func(d status.Device) bool {
		return strings.HasPrefix(d.Path, "memory:") || d.State == "failed" || d.SizeBytes == 0 || d.Namespace != ns.Name
	})
	for _, d := range devices {
		l := target.Limit{Server: s.Node, Used: d.UsedBytes, BytesNeeded: func(toAdd target.DataToAdd) int64 {
			stored := toAdd.Bytes(func(value int) int { return sizing.DeviceBytes(bodyOverheadBytes + setLen + value) })
			return int64(share * (stored + toAdd.Counters*target.CounterBinSize) / float64(len(devices)))
		}}
		in.Limits = append(in.Limits, l.WithThreshold("device "+d.Path, d.SizeBytes, float64(limits.StopWritesUsedPct), evictPct))
	}
}
