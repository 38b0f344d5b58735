package stats

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
)

func TestLatencyCoversOnlyRecentWindows(t *testing.T) {
	l := newLatency()
	at := func(s float64) cluster.Instant { return cluster.Instant(s * float64(time.Second)) }
	for i := range 1000 {
		l.Record(at(1+float64(i)/1000), time.Duration(i)*time.Microsecond) // 0 to 999 us
	}
	within := func(what string, got *float64, want float64) {
		t.Helper()
		if got == nil || *got < want || *got > 1.07*want {
			t.Errorf("%s is %v us, want %v and at most a bucket more", what, got, want)
		}
	}
	s := l.Recent(at(3))
	within("p50", s.P50US, 499)
	within("p99", s.P99US, 989)
	if s.Samples != 1000 || s.WindowS != 3 {
		t.Errorf("%d samples in %v s, want 1000 in 3", s.Samples, s.WindowS)
	}
	l.Record(at(16), time.Second) // a new window: the last one still counts
	if s := l.Recent(at(17)); s.Samples != 1001 || s.P99US == nil {
		t.Errorf("in the next window: %+v", s)
	}
	if s := l.Recent(at(32)); s.Samples != 1 || s.P50US != nil || s.P99US != nil {
		t.Errorf("two windows later: %+v, want the one of them, which bounds nothing", s)
	}
	if s := l.Recent(at(500)); s.Samples != 0 {
		t.Errorf("long after: %+v", s)
	}
}

func TestHistogramBoundsAreInclusive(t *testing.T) {
	l := newLatency()
	for _, d := range []time.Duration{0, 5 * time.Microsecond, 5001 * time.Nanosecond, time.Hour} {
		l.Record(0, d)
	}
	want := Histogram{Sum: time.Hour + 10001*time.Nanosecond}
	want.Counts[0], want.Counts[1], want.Counts[len(LatencyBoundsUS)] = 2, 1, 1
	if got := l.Histogram(); got != want {
		t.Errorf("Histogram() = %v, want %v", got, want)
	}
}

func TestSamplingIsFairToPeriodicClients(t *testing.T) {
	const each = 32_000
	for period := uint32(1); period <= 32; period++ {
		sampled := make([]int, period)
		var s Sampler
		for i := range each * period {
			if s.Next() {
				sampled[i%period]++
			}
		}
		for phase, n := range sampled {
			if want := each / requestsPerSample; n < want*9/10 || n > want*11/10 {
				t.Errorf("request %d of every %d: %d samples, want about %d", phase, period, n, want)
			}
		}
	}
}

func TestBatchesOfAnySizeAreSampledLikeSingleRequests(t *testing.T) {
	const records = 320_000
	for _, size := range []int{1, 5, 32, 50, 4000} {
		var h HotKeys
		var s Sampler
		for range records / size {
			h.AddBatch(&s, make([]record.Digest, size))
		}
		if want := records / requestsPerSample; h.sampleCount < want*98/100 || h.sampleCount > want*102/100 {
			t.Errorf("batches of %d: %d samples, want about %d", size, h.sampleCount, want)
		}
	}
}

func TestSharesAboveThresholds(t *testing.T) {
	l, at := newLatency(), cluster.Instant(2*time.Second)
	for _, us := range []time.Duration{10, 900, 1500, 5000} {
		l.Record(at, us*time.Microsecond)
	}

	rate, shares := l.SharesAbove(at, []time.Duration{time.Millisecond, 4 * time.Millisecond, 8 * time.Millisecond})
	if want := []float64{0.5, 0.25, 0}; rate != 64 || !slices.Equal(shares, want) {
		t.Errorf("%v a second and shares %v, want 64 and %v", rate, shares, want)
	}
}
