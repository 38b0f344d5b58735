package drive

import (
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
)

// maxListed is the number of latencies that cost about as much to record as one histogram to merge.
const maxListed = 4096

// recordBatch is the number of latencies beyond maxListed that are added to a histogram together,
// so that they share their cache misses.
const recordBatch = 256

// samples are latencies in nanoseconds. Merging and resetting a histogram visits 200 KB however
// few values it holds. For 64 lightly loaded lanes on one core, that would stall the generator for
// 20 ms every second, so the first maxListed values are kept in a list.
type samples struct {
	list []int64
	rest *hdr.Histogram // nil until the list has been full
}

// record adds a latency. It reports false, and adds nothing, if no histogram can hold it.
func (s *samples) record(d time.Duration) bool {
	if len(s.list) < maxListed+recordBatch && d >= 0 && d <= result.MaxLatency {
		s.list = append(s.list, int64(d))
		return true
	}
	if s.rest == nil {
		s.rest = result.NewHistogram()
	}
	for ; len(s.list) > maxListed; s.list = s.list[:len(s.list)-1] {
		_ = s.rest.RecordValue(s.list[len(s.list)-1]) // in range, as checked above
	}
	return s.rest.RecordValue(int64(d)) == nil
}

func (s *samples) addTo(h *hdr.Histogram) {
	for _, ns := range s.list {
		_ = h.RecordValue(ns) // record has checked the range
	}
	if s.rest != nil && s.rest.TotalCount() > 0 {
		h.Merge(s.rest)
	}
}

func (s *samples) reset() {
	s.list = s.list[:0]
	if s.rest != nil && s.rest.TotalCount() > 0 {
		s.rest.Reset()
	}
}

// laneCell is the cell of one lane for one second.
type laneCell struct {
	counts
	times [len(result.Kinds)]samples // in the order of result.Kinds
}

// laneInterval has a cell for each operation of the mix; the other cells are nil.
type laneInterval [workloads.Ops]*laneCell

func newLaneInterval(w *workloads.Workload) *laneInterval {
	var v laneInterval
	for op := range workloads.Ops {
		if w.Issues(op) {
			v[op] = &laneCell{}
		}
	}
	return &v
}

// These values replace the scheduling lag of an operation that was never sent, and of one that the
// in-flight limit held back. The target causes the latter wait, which is part of the response time.
const (
	neverSent time.Duration = -1
	heldBack  time.Duration = -2
)

// record adds the outcome and the three latencies of one operation.
func (c *laneCell) record(out target.Outcome, resp, serv, late time.Duration) {
	switch out {
	case target.NotFound:
		c.notFound++
		c.ok++
	case target.OK:
		c.ok++
	case target.InDoubt:
		c.inDoubt++
	default:
		c.failed++
	}
	if out == target.OK || out == target.NotFound {
		if !c.times[response].record(resp) {
			c.beyond++
		}
		c.times[service].record(serv)
	}
	if late != neverSent {
		c.busy += serv
	}
	if late >= 0 {
		c.times[lateness].record(late)
	}
}

func (c *laneCell) addTo(sum *cell) {
	sum.counts.add(&c.counts)
	for i := range c.times {
		c.times[i].addTo(sum.hist[i])
	}
}

func (c *laneCell) reset() {
	c.counts = counts{}
	for i := range c.times {
		c.times[i].reset()
	}
}
