// Package device tests whether a storage device keeps up with the load of a log-structured engine, within latency
// limits: small random reads, large-block writes, defragmentation reads and syncs. It evaluates each time slice
// separately, fits a device profile, and imports the results of fio and of ACT (the Aerospike Certification Tool), and
// ACT's configuration. It does not print.
//
// The load is open loop: latency is measured from the time at which a request was due. A request
// that fails or never completes exceeds every limit.
//
// # Patterns
//
// The act pattern reads records in the device's smallest sectors, and writes and defragments blocks of 128 KiB, one
// at a time, with O_DSYNC. The engine pattern reads 4 KiB blocks, writes up to four blocks of 1 MiB at a time, and
// syncs every second. Both write (record writes per second) / (records per block) / (1 - low-water mark) blocks a
// second. A run fails if a stream falls 10 s behind, or if it ends behind by more than both 1 s and 2 % of the
// duration.
//
// The table shows the kernel's counters for a loop device in memory, on Linux 7.3 with two cores. act_storage 6.6 and
// "device --act-config FILE --filled --overwrite --fit=false --warmup 0s" ran the same file, at 1x for 20 s.
//
//	load              program          reads   sectors read  writes  sectors written  flushes
//	1x                ACT              40,482  240,607       942     120,576          942
//	                  act              40,393  240,340       942     120,576          942
//	commit-to-device  ACT, 10 threads  40,507  240,682       40,422  120,341          26,903
//	                  ACT, 1 thread    40,484  240,613       40,450  120,383          40,388
//	                  act              40,393  240,340       40,186  119,987          38,927
//
// The kernel merges concurrent flushes, so their number depends on ACT's threads. As root, "go test -v -run
// MatchesTheEngine" compares these counters for the storage engine and the engine pattern, which must agree within
// 5 %. That pattern always defragments whole blocks, whereas a node reads only the live parts of a block of large
// records. A node has no fixed mark: the default --low-water of 50 % matches a device that is about 70 % full, where
// writes stop.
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

// StreamKind identifies a stream of requests.
type StreamKind int

// The streams, in output order.
const (
	Reads        StreamKind = iota
	BlockWrites             // full write blocks
	BlockReads              // the reads of defragmentation
	RecordWrites            // with commit-to-device: a record is written and synced
	Syncs                   // the engine pattern's periodic write and sync of its partly filled blocks
	NumStreamKinds
)

// String returns the stream's name in files and output.
func (k StreamKind) String() string {
	return [NumStreamKinds]string{"read", "block-write", "block-read", "record-write", "sync"}[k]
}

// hasLimits reports whether clients wait for the stream's requests, so that the latency limits apply to them.
func (k StreamKind) hasLimits() bool { return k == Reads || k == RecordWrites }

// Pattern names the program whose requests a load reproduces.
type Pattern string

// The patterns.
const (
	PatternACT    Pattern = "act"    // act_storage of the Aerospike Certification Tool
	PatternEngine Pattern = "engine" // the storage engine of a Headroom node
)

// Load describes a workload of record reads and writes, and how the storage engine lays out the records.
type Load struct {
	Pattern        Pattern // empty means PatternACT
	CommitToDevice bool    // commit-to-device: each write waits until its record is durable
	Rate           float64 // record reads plus writes per second
	ReadShare      float64 // fraction of Rate that is reads, 0 to 1
	RecordBytes    int     // size of a record on the device, in bytes
	BlockBytes     int     // size of a write block in bytes, at most 8 MiB
	DefragLowWater float64 // fraction of live bytes below which a block is defragmented, 0 to below 0.95
	AlignBytes     int     // the device's block size; reads are multiples of it
}

// These define ACT's unit of load ("1x"): 2,000 reads and 1,000 writes of 1.5 KiB per second per device, with
// defragmentation at 50 %.
const (
	ACTRate        = 3000.0
	ACTReadShare   = 2.0 / 3
	ACTRecordBytes = 1536
	ACTBlockBytes  = 128 << 10
	ACTLowWater    = 0.5
)

// EngineBlockBytes is the default size of a node's write blocks.
const EngineBlockBytes = 1 << 20

// recordAlignment is the multiple to which both patterns pad a record.
const recordAlignment = 16

// Validate returns an error for the first invalid field of l.
func (l *Load) Validate() error {
	// The negated comparisons also reject NaN.
	switch {
	case !(l.Rate > 0) || l.Rate > 10e6:
		return fmt.Errorf("rate %g: want above zero and at most 10M/s", l.Rate)
	case !(l.ReadShare >= 0 && l.ReadShare <= 1):
		return fmt.Errorf("share of reads %g: want 0 to 1", l.ReadShare)
	case l.RecordBytes < 1 || l.RecordBytes > l.blockCapacity():
		return fmt.Errorf("records of %d bytes: want 1 to the block's %d", l.RecordBytes, l.blockCapacity())
	case l.AlignBytes < 1 || l.BlockBytes < l.AlignBytes || l.BlockBytes > 8<<20 || l.BlockBytes%l.AlignBytes != 0:
		return fmt.Errorf("blocks of %d bytes: want a multiple of the device's %d, at most 8 MiB", l.BlockBytes, l.AlignBytes)
	case !(l.DefragLowWater >= 0 && l.DefragLowWater < 0.95):
		return fmt.Errorf("low-water mark %g: want 0 to below 0.95", l.DefragLowWater)
	}
	return nil
}

func roundUp(n, multiple int) int { return (n + multiple - 1) / multiple * multiple }

// ReadSize returns the size of a small read: the record size, rounded up to a multiple of AlignBytes. In the engine
// pattern, a read is longer if its record crosses a further boundary.
func (l *Load) ReadSize() int { return roundUp(l.RecordBytes, l.AlignBytes) }

func (l *Load) storedRecordBytes() int { return roundUp(l.RecordBytes, recordAlignment) }

// blockCapacity returns the bytes of a write block that can hold records.
func (l *Load) blockCapacity() int {
	if l.Pattern == PatternEngine {
		return l.BlockBytes - 2*blockHeaderBytes
	}
	return l.BlockBytes
}

// Rates returns the requests per second of each stream, which is zero for a stream that the load lacks.
// Defragmentation rewrites a block's live records, so each block of new records causes 1/(1 - DefragLowWater) block
// writes, and as many block reads. The block rates of the engine pattern are approximate; see engineLog.
func (l *Load) Rates() (rates [NumStreamKinds]float64) {
	writes := l.Rate * (1 - l.ReadShare)
	newBlocks := writes / float64(max(l.blockCapacity()/l.storedRecordBytes(), 1))
	blocks := newBlocks / (1 - l.DefragLowWater)

	rates[Reads] = l.Rate * l.ReadShare
	rates[BlockWrites] = blocks
	rates[BlockReads] = blocks
	if l.CommitToDevice {
		rates[RecordWrites] = writes
		rates[BlockWrites] = blocks - newBlocks // new records are written one by one, so only moved records need block writes
	}
	if l.Pattern != PatternEngine {
		return rates
	}

	if l.liveRecordsAtDefrag() == 0 {
		rates[BlockReads] = 0
	}
	if l.CommitToDevice {
		rates[BlockWrites] = 0 // the commits write the full blocks
	} else {
		rates[Syncs] = min(writes, 1) // one sync per second, if there is anything to write
	}
	return rates
}

// ACTMultiple returns the load as a multiple of ACT's "1x", and whether it is ACT's standard load, which published ratings use.
func (l *Load) ACTMultiple() (x float64, standard bool) {
	hasACTPattern := l.Pattern != PatternEngine && !l.CommitToDevice
	hasACTSizes := l.RecordBytes == ACTRecordBytes && l.BlockBytes == ACTBlockBytes
	standard = hasACTPattern && hasACTSizes && l.ReadShare == ACTReadShare && l.DefragLowWater == ACTLowWater
	return l.Rate / ACTRate, standard
}

// Limit is a latency requirement: in every slice, the fraction of small reads that take longer than Threshold must
// be below MaxShare. The same holds for record writes.
type Limit struct {
	Threshold time.Duration
	MaxShare  float64
}

// ACTLimits returns ACT's limits: in every slice, fewer than 5 % of reads exceed 1 ms, fewer than 1 % exceed
// 8 ms, and fewer than 0.1 % exceed 64 ms.
func ACTLimits() []Limit {
	return []Limit{{time.Millisecond, 0.05}, {8 * time.Millisecond, 0.01}, {64 * time.Millisecond, 0.001}}
}

// String formats the limit in the syntax of ParseLimit.
func (l Limit) String() string {
	return strconv.FormatFloat(100*l.MaxShare, 'g', 6, 64) + "%>" + l.Threshold.String()
}

// ParseLimit parses a limit such as "5%>1ms", which means that fewer than 5 % of reads exceed 1 ms.
func ParseLimit(text string) (Limit, error) {
	percent, over, ok := strings.Cut(strings.ReplaceAll(text, " ", ""), "%>")
	v, err := units.ParseNumber(percent)
	d, err2 := units.ParseDuration(over)
	if !ok || errors.Join(err, err2) != nil || !(v > 0 && v <= 100) || d <= 0 {
		return Limit{}, fmt.Errorf("limit %q: want PERCENT%%>TIME, such as 5%%>1ms: fewer than 5 %% of the reads take longer than 1 ms", text)
	}
	return Limit{Threshold: d, MaxShare: v / 100}, nil
}
