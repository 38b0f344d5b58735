package drive

import (
	"time"

	"headroom/loadgen/result"
	"headroom/node/timer"
	"headroom/workloads"
)

// outcomeCounts are the outcomes of one kind of operation over some time.
type outcomeCounts struct {
	ok, failed, inDoubt, notFound int64
	busyTime                      time.Duration // the time at the target, whatever the outcome
	// sampled counts the sampled operations that ended, and numWithStages those whose stages the target reported.
	sampled, numWithStages int64
}

func (c *outcomeCounts) add(o *outcomeCounts) {
	c.ok += o.ok
	c.failed += o.failed
	c.inDoubt += o.inDoubt
	c.notFound += o.notFound
	c.busyTime += o.busyTime
	c.sampled += o.sampled
	c.numWithStages += o.numWithStages
}

// opStats holds the counts and latencies of one kind of operation in one second.
type opStats struct {
	outcomeCounts
	hist result.Latencies
}

// The indexes of opStats.hist.
const (
	responseHist = iota
	serviceHist
	lagHist
)

// intervalStats has the statistics of each operation of the mix; the other entries are nil.
type intervalStats [workloads.NumOps]*opStats

func newIntervalStats(w *workloads.Workload) *intervalStats {
	var v intervalStats
	for op := range workloads.NumOps {
		if w.IssuesOp(op) {
			v[op] = &opStats{hist: result.NewLatencies()}
		}
	}
	return &v
}

func (s *opStats) reset() {
	s.hist.Reset()
	s.outcomeCounts = outcomeCounts{}
}

// seriesRow returns s as the row of series.csv for second t. The caller fills in Offered.
func (s *opStats) seriesRow(t int, op string) result.SeriesRow {
	row := result.SeriesRow{TSec: t, Op: op, OK: s.ok, Failed: s.failed, InDoubt: s.inDoubt, NotFound: s.notFound,
		StagesAsked: s.sampled, StagesAnswered: s.numWithStages}
	timer.Yield()
	row.SetPercentiles(s.hist)
	return row
}
