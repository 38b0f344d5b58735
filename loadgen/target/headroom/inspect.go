package headroom

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/target"
	"headroom/node/cluster"
)

// The storage layout of a Headroom node; package storage has the details.
const (
	bodyOverheadBytes    = 7   // a record's encoding beside its value and set name
	deviceHeaderSize     = 64  // the header of a record on a device
	bucketBytesPerRecord = 8   // a record's share of its partition's hash table in older releases
	minTableSize         = 512 // the smallest index of a partition
	memoryStopPct        = 90  // the percentage of memory-limit at which a node stops writes
)

// storageStatus is the part of a node's status that describes its storage.
type storageStatus struct {
	Node       string            `json:"node"`
	Namespaces []namespaceStatus `json:"namespaces"`
	Devices    []deviceStatus    `json:"devices"`
	Process    struct {
		Memory int64 `json:"memory_bytes"`
	} `json:"process"`
}

type deviceStatus struct {
	Path      string `json:"path"`
	Namespace string `json:"namespace"` // empty in older releases
	State     string `json:"state"`
	Used      int64  `json:"used_bytes"`
	Size      int64  `json:"size_bytes"`
}

type namespaceStatus struct {
	Name      string           `json:"name"`
	Copies    map[string]int   `json:"copies"`
	Records   int64            `json:"records"`
	UsedPct   float64          `json:"used_pct"`
	FilledPct float64          `json:"filled_pct"`
	Eviction  string           `json:"eviction"`
	Limits    *namespaceLimits `json:"limits"` // nil in older releases
}

type namespaceLimits struct {
	MemoryUsed   int64   `json:"memory_used_bytes"`
	MemoryLimit  int64   `json:"memory_limit_bytes"`
	DataInMemory bool    `json:"data_in_memory"`
	StopPct      float64 `json:"stop_writes_used_pct"`
	EvictPct     float64 `json:"evict_used_pct"`
}

// Inspect implements target.Inspector. It queries every member of the cluster.
func (t *Target) Inspect(ctx context.Context) (in target.Inspection, err error) {
	if t.statusClient == nil {
		if t.statusClient, err = NewStatusClient(t.cfg); err != nil {
			return in, err
		}
	}
	var records, partitions float64
	for _, m := range t.client.Members() {
		text, err := t.statusClient.FetchStatus(ctx, m.Addr)
		if err != nil {
			return in, err
		}
		var s storageStatus
		if err := json.Unmarshal(text, &s); err != nil {
			return in, fmt.Errorf("status of %s: %w", m.Addr, err)
		}
		if i := slices.IndexFunc(s.Namespaces, func(ns namespaceStatus) bool { return ns.Name == t.namespace }); i >= 0 {
			ns := &s.Namespaces[i]
			records += float64(ns.Records)
			partitions += float64(ns.Copies[s.Node])
			s.addLimits(ns, len(t.set), &in)
		}
	}
	in.Records = int64(math.Ceil(records * cluster.Partitions / max(partitions, cluster.Partitions)))
	return in, nil
}

// limitsOf returns the limits of a namespace. For a node of an older release it derives
// them from other fields.
func (s *storageStatus) limitsOf(ns *namespaceStatus) namespaceLimits {
	if ns.Limits != nil {
		return *ns.Limits
	}
	l := namespaceLimits{StopPct: 70}
	if ns.FilledPct > 0 {
		l.StopPct = 100 * ns.UsedPct / ns.FilledPct
	}
	for _, d := range s.Devices {
		if d.Path == "memory:"+ns.Name {
			l.MemoryUsed, l.MemoryLimit, l.DataInMemory = d.Used, d.Size, true
		}
	}
	return l
}

// addLimits adds the limits that apply to ns on this node.
func (s *storageStatus) addLimits(ns *namespaceStatus, setLen int, in *target.Inspection) {
	limits, partitions := s.limitsOf(ns), float64(ns.Copies[s.Node])
	if ns.Limits == nil && ns.Eviction != "off" {
		in.UnknownLimit = s.Node + " runs an older release, which does not report evict-used"
	}
	share := partitions / cluster.Partitions
	inMemory := func(d target.DataToAdd) int64 {
		have := float64(ns.Records)
		newTables := min(partitions, have+share*d.Records) - min(partitions, have)
		need := share*d.Records*(target.IndexEntrySize+bucketBytesPerRecord) + minTableSize*newTables
		if limits.DataInMemory {
			bodies := d.Bytes(func(value int) int { return slotSize(bodyOverheadBytes + setLen + value) })
			need += share * (d.Counters*target.CounterBinSize + bodies)
		}
		return int64(need)
	}
	if limits.MemoryLimit > 0 {
		l := target.Limit{Server: s.Node, Used: limits.MemoryUsed, BytesNeeded: inMemory}
		in.Limits = append(in.Limits, l.WithThreshold("memory-limit", limits.MemoryLimit, memoryStopPct, limits.EvictPct))
	}
	machine := target.Limit{
		Server:      s.Node,
		Name:        "machine memory",
		Effect:      target.ExhaustsMemory,
		Max:         s.Process.Memory,
		BytesNeeded: inMemory,
	}
	for i := range s.Namespaces {
		other := &s.Namespaces[i]
		machine.Used += s.limitsOf(other).MemoryUsed
		if other != ns {
			machine.OtherNamespaceRecords += other.Records
		}
	}
	if machine.Max > 0 {
		in.Limits = append(in.Limits, machine)
	}
	devices := slices.DeleteFunc(slices.Clone(s.Devices), func(d deviceStatus) bool {
		otherNamespace := d.Namespace != ns.Name && (d.Namespace != "" || limits.DataInMemory)
		return strings.HasPrefix(d.Path, "memory:") || d.State == "failed" || d.Size == 0 || otherNamespace
	})
	for _, d := range devices {
		l := target.Limit{Server: s.Node, Used: d.Used, BytesNeeded: func(d target.DataToAdd) int64 {
			stored := d.Bytes(func(value int) int { return (deviceHeaderSize + bodyOverheadBytes + setLen + value + 15) &^ 15 })
			return int64(share * (stored + d.Counters*target.CounterBinSize) / float64(len(devices)))
		}}
		in.Limits = append(in.Limits, l.WithThreshold("device "+d.Path, d.Size, limits.StopPct, limits.EvictPct))
	}
}

// slotSize returns the memory that a node allocates for a record body of n bytes.
func slotSize(n int) int {
	if n <= 1<<10 {
		return (n + 15) &^ 15
	}
	return target.SizeClass(n, 8)
}
