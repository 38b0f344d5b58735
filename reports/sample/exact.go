package sample

import (
	"time"

	"headroom/loadgen/result"
)

// Latencies maps a response time in microseconds to the number of operations that took it.
type Latencies map[float64]int64

// DistinctPercentiles returns 1,000 response times in which a single operation determines each percentile, so
// that a rank that is off by one gives another result. With a scale of 1, the p50 is 400 µs, the
// p90 700 µs, the p99 1,500 µs, the p99.9 6,000 µs and the maximum 20,000 µs.
func DistinctPercentiles(scale float64) Latencies {
	out := Latencies{}
	for us, n := range (Latencies{300: 499, 400: 1, 600: 399, 700: 1, 1000: 89, 1500: 1, 3000: 8, 6000: 1, 20000: 1}) {
		out[us*scale] = n
	}
	return out
}

// Second is the outcome of one type of operation in second T of the measured phase.
type Second struct {
	T               int
	Op              string
	OK              Latencies
	Failed, InDoubt int64
	// Backlog counts the operations that were due in this second and did not end in it.
	Backlog int64
}

// WriteExact writes a run folder that contains exactly the given seconds, for tests that work out their
// expected values. Three quarters of each response time are service time, and one quarter is
// scheduling lag. The seconds of each operation must be in ascending order.
//
// WriteExact fills in the format, the start of the measured phase and the figures of s.
func WriteExact(dir string, s result.Summary, seconds []Second) error {
	w, err := result.Create(dir)
	if err != nil {
		return err
	}

	s.Format, s.MeasuredFrom = result.Format, time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	w.WriteWorkload([]byte("name: exact\n"))
	w.WriteEnvironment(&result.Environment{})
	w.WriteEvent(result.Event{Kind: result.EventPhase, Code: result.PhaseMeasured})

	for _, x := range seconds {
		row, latencies := result.SeriesRow{TSec: x.T, Op: x.Op, Failed: x.Failed, InDoubt: x.InDoubt}, result.NewLatencies()
		for us, n := range x.OK {
			row.OK += n
			for kind, share := range []float64{1, 0.75, 0.25} { // in the order of result.Kinds
				latencies[kind].RecordN(int64(us*share*1000), n)
			}
		}
		row.Offered = row.OK + x.Failed + x.InDoubt + x.Backlog
		w.WriteSecond(row, latencies, s.MeasuredFrom.Add(time.Duration(x.T)*time.Second))
	}
	return finish(w, &s)
}
