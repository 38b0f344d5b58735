// Package device tests whether a storage device meets latency limits under the load of a
// log-structured engine: small random reads, large-block writes and defragmentation reads. It
// evaluates each time slice separately, fits a device profile, and imports results of fio and
// ACT. It does not open devices or print.
//
// The load is open loop: latency is measured from each request's intended start, and a failed
// request exceeds every limit.
//
// Start reading at Load, then Run.
package device

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"headroom/workloads/units"
)

// Request types, as named in files and output.
const (
	Reads       = "read"
	BlockWrites = "block-write"
	BlockReads  = "block-read"
)

// requestKinds lists the request types in output order.
var requestKinds = [...]string{Reads, BlockWrites, BlockReads}

// Kinds returns the names of the three request types, in output order.
func Kinds() []string { return requestKinds[:] }

// Load describes a workload of record reads and writes, and how the storage engine lays out the records.
type Load struct {
	Rate      float64 // record reads plus writes per second
	ReadShare float64 // fraction of Rate that is reads, 0 to 1
	Record    int     // size of a record on the device, in bytes
	Block     int     // size of a write block in bytes, at most 8 MiB
	LowWater  float64 // fraction of live bytes below which a block is defragmented, 0 to below 0.95
	Align     int     // the device's block size; reads are multiples of it
}

// These define ACT's unit of load ("1x"): 2,000 reads and 1,000 writes of 1.5 KiB per second per device, with
// defragmentation at 50 %.
const (
	ACTRate      = 3000.0
	ACTReadShare = 2.0 / 3
	ACTRecord    = 1536
	ACTBlock     = 128 << 10
	ACTLowWater  = 0.5
)

// Validate returns an error for the first invalid field of l.
func (l *Load) Validate() error {
	switch {
	case !(l.Rate > 0) || l.Rate > 10e6:
		return fmt.Errorf("rate %g: want above zero and at most 10M/s", l.Rate)
	case !(l.ReadShare >= 0 && l.ReadShare <= 1):
		return fmt.Errorf("share of reads %g: want 0 to 1", l.ReadShare)
	case l.Record < 1 || l.Record > l.Block:
		return fmt.Errorf("records of %d bytes: want 1 to the block's %d", l.Record, l.Block)
	case l.Align < 1 || l.Block < l.Align || l.Block > 8<<20 || l.Block%l.Align != 0:
		return fmt.Errorf("blocks of %d bytes: want a multiple of the device's %d, at most 8 MiB", l.Block, l.Align)
	case !(l.LowWater >= 0 && l.LowWater < 0.95):
		return fmt.Errorf("low-water mark %g: want 0 to below 0.95", l.LowWater)
	}
	return nil
}

// ReadSize returns the size of a small read: the record size, rounded up to a multiple of Align.
func (l *Load) ReadSize() int { return (l.Record + l.Align - 1) / l.Align * l.Align }

// Rates returns the requests per second for each of Kinds. A block holds whole records, each padded to a
// multiple of 16 bytes. Defragmentation rewrites a block's live records, so each block of new records causes
// 1/(1 - LowWater) block writes, and as many block reads.
func (l *Load) Rates() [3]float64 {
	stored := (l.Record + 15) / 16 * 16
	perBlock := max(l.Block/stored, 1)
	blocks := l.Rate * (1 - l.ReadShare) / float64(perBlock) / (1 - l.LowWater)
	return [3]float64{l.Rate * l.ReadShare, blocks, blocks}
}

// X returns the load as a multiple of ACT's "1x". The result is meaningful only for ACT's workload mix.
func (l *Load) X() float64 { return l.Rate / ACTRate }

// Limit is a latency requirement: in every slice, the fraction of small reads that take longer than Over must
// be below Share.
type Limit struct {
	Over  time.Duration
	Share float64
}

// ACTLimits returns ACT's limits: in every slice, fewer than 5 % of reads exceed 1 ms, fewer than 1 % exceed
// 8 ms, and fewer than 0.1 % exceed 64 ms.
func ACTLimits() []Limit {
	return []Limit{{time.Millisecond, 0.05}, {8 * time.Millisecond, 0.01}, {64 * time.Millisecond, 0.001}}
}

// String formats the limit in the syntax of ParseLimit.
func (l Limit) String() string {
	return strconv.FormatFloat(100*l.Share, 'g', 6, 64) + "%>" + l.Over.String()
}

// ParseLimit parses a limit such as "5%>1ms", which means that fewer than 5 % of reads exceed 1 ms.
func ParseLimit(text string) (Limit, error) {
	percent, over, ok := strings.Cut(strings.ReplaceAll(text, " ", ""), "%>")
	v, err := units.ParseNumber(percent)
	d, err2 := units.ParseDuration(over)
	if !ok || errors.Join(err, err2) != nil || !(v > 0 && v <= 100) || d <= 0 {
		return Limit{}, fmt.Errorf("limit %q: want PERCENT%%>TIME, such as 5%%>1ms: fewer than 5 %% of the reads take longer than 1 ms", text)
	}
	return Limit{Over: d, Share: v / 100}, nil
}
