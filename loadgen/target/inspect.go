package target

import (
	"context"
	"fmt"

	"headroom/workloads/units"
)

// Inspector is a Target that can report how much data it holds and how much more fits.
type Inspector interface {
	// Inspect queries the servers' statistics. It must not be called concurrently.
	Inspect(ctx context.Context) (Inspection, error)
}

// Inspection is the state of a target's storage.
type Inspection struct {
	// Records counts the records that compete with the generator's for space, including the
	// generator's own: those of the namespace, or all keys of a Redis or memcached server.
	Records int64
	// CountAll is set if Records may omit the records of other nodes. It counts them too, which is too slow for polling.
	CountAll func(ctx context.Context) (int64, error)
	Limits   []Limit
	// UnknownLimit names a limit that the servers do not report; empty if there is none.
	UnknownLimit string
}

// Limit is a level of usage at which one server starts to evict records or rejects writes.
type Limit struct {
	Server    string
	Name      string // the setting, in the server's own terms
	Used, Max int64  // bytes
	// Reserve is the part of the configured limit that is left for connection buffers. Max excludes it.
	Reserve int64
	Effect  string // what happens beyond Max: Evicts, StopsWrites or ExhaustsMemory
	// OtherNamespaceRecords counts the records of other namespaces that are subject to the limit.
	OtherNamespaceRecords int64
	// BytesNeeded estimates by how many bytes Used grows when the cluster receives d.
	BytesNeeded func(d DataToAdd) int64
}

// DescribeUse describes the usage of a limit, its configured size, and the part of it that is reserved.
func (l Limit) DescribeUse() string {
	text := fmt.Sprintf("%s of %s are in use (%s)", units.Bytes(l.Used).Human(), units.Bytes(l.Max+l.Reserve).Human(), l.Name)
	if l.Reserve > 0 {
		text += fmt.Sprintf(" and a reserve of %s is left for connection buffers", units.Bytes(l.Reserve).Human())
	}
	return text
}

// The effects of exceeding a Limit.
const (
	Evicts         = "evict records"
	StopsWrites    = "stop accepting writes"
	ExhaustsMemory = "run out of memory"
)

// DataToAdd is data that is added to a target.
type DataToAdd struct {
	Records  float64
	Sizes    []int // equally likely sizes of their values
	Fields   int   // the number of fields that share a record's value; zero for a plain value
	Counters float64
	Expires  bool // the records have a TTL
}

// Bytes returns the total space that the records need. cost returns the bytes that one record needs for a value of the given size.
func (d DataToAdd) Bytes(cost func(value int) int) float64 {
	const fieldOverhead = 16 // bounds the name and the framing of a bin
	sum := 0.0
	for _, size := range d.Sizes {
		sum += float64(cost(size + d.Fields*fieldOverhead))
	}
	return d.Records * sum / float64(max(1, len(d.Sizes)))
}

// CounterBinSize bounds the bin that the first increment adds to a record.
const CounterBinSize = 16

// WithThreshold returns l with Max set to stopPct or evictPct percent of total, whichever is lower, and with Name and Effect to
// match. An evictPct of zero means that eviction is off.
func (l Limit) WithThreshold(name string, total int64, stopPct, evictPct float64) Limit {
	pct := stopPct
	l.Effect = StopsWrites
	if evictPct > 0 && evictPct < stopPct {
		pct = evictPct
		l.Effect = Evicts
	}
	l.Name = fmt.Sprintf("%.0f %% of %s", pct, name)
	l.Max = int64(float64(total) * pct / 100)
	return l
}
