package drive

import (
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/node/timer"
	"headroom/workloads"
)

// maxBufferedLatencies is how many latencies a latencyBuffer keeps in a list before it uses a histogram. Recording this
// many values costs about as much as merging one histogram.
const maxBufferedLatencies = 1024

// latencyFlushBatch is how far a latencyBuffer's list may grow beyond maxBufferedLatencies. The excess values are then
// moved to the histogram in one batch, so that their cache misses overlap.
const latencyFlushBatch = 256

// latencyBuffer holds latencies. A histogram for each of many lightly loaded lanes would not fit in the CPU's caches, so
// the first maxBufferedLatencies values are kept in a list.
type latencyBuffer struct {
	list     []time.Duration
	overflow *hlog.Counts // nil until the list has been full
}

// record adds the latency d, unless it is outside the histogram's range.
func (b *latencyBuffer) record(d time.Duration) {
	if d < 0 || d > result.MaxLatency {
		return
	}
	b.list = append(b.list, d)
	if len(b.list) == maxBufferedLatencies+latencyFlushBatch {
		b.flushExcess()
	}
}

func (b *latencyBuffer) flushExcess() {
	if b.overflow == nil {
		b.overflow = hlog.NewCounts()
	}
	b.overflow.Record(b.list[maxBufferedLatencies:]...)
	b.list = b.list[:maxBufferedLatencies]
}

func (b *latencyBuffer) addTo(h *hlog.Counts) {
	timer.Yield()
	h.Record(b.list...)
	if b.overflow != nil {
		h.Merge(b.overflow)
	}
}

func (b *latencyBuffer) reset() {
	b.list = b.list[:0]
	if b.overflow != nil {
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
func (s *laneOpStats) record(out target.Outcome, response, service, lag time.Duration) {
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
		s.latencies[responseHist].record(response)
		s.latencies[serviceHist].record(service)
	}
	if lag != lagNeverSent {
		s.busyTime += service
		s.latencies[lagHist].record(lag)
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
