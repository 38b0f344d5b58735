package drive

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
)

func TestSamplesGiveTheSameHistogramAsRecordingDirectly(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var s latencyBuffer
	for _, n := range []int{0, 1, maxBufferedLatencies, 3 * maxBufferedLatencies, 7, maxBufferedLatencies + 1} {
		got, want := hlog.NewCounts(), result.NewHistogram()
		for range n {
			d := time.Duration(math.Pow(4*float64(result.MaxLatency), r.Float64())) // some are too long
			if s.record(d); d <= result.MaxLatency {
				_ = want.RecordValue(int64(d))
			}
		}
		s.addTo(got)
		if !got.Histogram().Equals(want) {
			t.Errorf("%d values: the histogram has %d, want %d and the same buckets", n, got.Total, want.TotalCount())
		}
		s.reset()
	}
}

func TestALightlyLoadedLaneNeedsNoHistogram(t *testing.T) {
	var s latencyBuffer
	for range maxBufferedLatencies {
		s.record(time.Millisecond)
	}
	if s.overflow != nil {
		t.Error("the collector would have to merge a histogram")
	}
}
