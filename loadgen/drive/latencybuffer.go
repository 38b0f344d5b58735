package drive

import (
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
)

// maxBufferedLatencies is how many latencies a latencyBuffer keeps in a list before it uses a histogram. Recording this
// many values costs about as much as merging one histogram.
const maxBufferedLatencies = 4096

// latencyFlushBatch is how far a latencyBuffer's list may grow beyond maxBufferedLatencies. The excess values are then
// moved to the histogram in one batch, so that their cache misses overlap.
const latencyFlushBatch = 256

// latencyBuffer holds latencies in nanoseconds. Merging and resetting a histogram visits 200 KB however
// few values it holds. For 64 lightly loaded lanes on one core, that would stall the generator for
// 20 ms every second, so the first maxBufferedLatencies values are kept in a list.
type latencyBuffer struct {
	latenciesNS []int64
	overflow    *hdr.Histogram // nil until the list has been full
}

// record adds the latency d. It returns false, and adds nothing, if d is outside the histogram's range.
func (b *latencyBuffer) record(d time.Duration) bool {
	if len(b.latenciesNS) < maxBufferedLatencies+latencyFlushBatch && d >= 0 && d <= result.MaxLatency {
		b.latenciesNS = append(b.latenciesNS, int64(d))
		return true
	}
	if b.overflow == nil {
		b.overflow = result.NewHistogram()
	}
	for ; len(b.latenciesNS) > maxBufferedLatencies; b.latenciesNS = b.latenciesNS[:len(b.latenciesNS)-1] {
		_ = b.overflow.RecordValue(b.latenciesNS[len(b.latenciesNS)-1]) // in range, as checked above
	}
	return b.overflow.RecordValue(int64(d)) == nil
}

func (b *latencyBuffer) addTo(h *hdr.Histogram) {
	for _, ns := range b.latenciesNS {
		_ = h.RecordValue(ns) // record has checked the range
	}
	if b.overflow != nil && b.overflow.TotalCount() > 0 {
		h.Merge(b.overflow)
	}
}

func (b *latencyBuffer) reset() {
	b.latenciesNS = b.latenciesNS[:0]
	if b.overflow != nil && b.overflow.TotalCount() > 0 {
		b.overflow.Reset()
	}
}

// laneOpStats holds the opStats of one lane for one second.
type laneOpStats struct {
	outcomeCounts
	latencies [len(result.Kinds)]latencyBuffer // in the order of result.Kinds
}

// laneInterval has the statistics of each operation of the mix; the other entries are nil.
type laneInterval [workloads.NumOps]*laneOpStats

func newLaneInterval(w *workloads.Workload) *laneInterval {
	var v laneInterval
	for op := range workloads.NumOps {
		if w.IssuesOp(op) {
			v[op] = &laneOpStats{}
		}
	}
	return &v
}

// lagNeverSent is the scheduling lag of an operation that was never sent. It is not recorded.
const lagNeverSent time.Duration = -1

// record adds the outcome of one operation, with its response time, service time and scheduling lag.
func (s *laneOpStats) record(out target.Outcome, resp, serv, late time.Duration) {
	switch out {
	case target.NotFound:
		s.notFound++
		s.ok++
	case target.OK:
		s.ok++
	case target.InDoubt:
		s.inDoubt++
	default:
		s.failed++
	}
	if out == target.OK || out == target.NotFound {
		if !s.latencies[responseHist].record(resp) {
			s.overMaxLatency++
		}
		s.latencies[serviceHist].record(serv)
	}
	if late != lagNeverSent {
		s.busyTime += serv
		s.latencies[lagHist].record(late)
	}
}

func (s *laneOpStats) addTo(sum *opStats) {
	sum.outcomeCounts.add(&s.outcomeCounts)
	for i := range s.latencies {
		s.latencies[i].addTo(sum.hist[i])
	}
}

func (s *laneOpStats) reset() {
	s.outcomeCounts = outcomeCounts{}
	for i := range s.latencies {
		s.latencies[i].reset()
	}
}
