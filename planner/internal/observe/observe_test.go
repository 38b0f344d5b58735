package observe

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/planner/internal/observe/observetest"
)

// watchNamespace watches servers of one namespace. read gets the seconds since the start.
func watchNamespace(ctx context.Context, long time.Duration, servers []string,
	read func(server string, seconds float64) (Counts, error)) (*Observation, error) {
	seen, began := &Observation{Namespaces: []Namespace{{Name: "a"}, {Name: "idle"}}}, time.Now()
	w := Watcher{ListServers: func() []string { return servers }, ReadServer: func(server string) (Snapshot, error) {
		time.Sleep(50 * time.Millisecond) // the response takes time
		c, err := read(server, time.Since(began).Seconds())
		return Snapshot{Counts: c}, err
	}}
	return seen, w.Watch(ctx, long, seen)
}

// The load is 1,000 reads a second, and twice that for five of thirty seconds.
func TestRatesAreThoseBetweenTheReadings(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		seen, err := watchNamespace(t.Context(), 30*time.Second, []string{"x"}, func(_ string, s float64) (Counts, error) {
			return Counts{
				{"a", ClassRead, ""}: 7e6 + 1000*s + 1000*min(max(s-10, 0), 5), {"a", ClassWrite, ""}: 100 * s,
				{"a", ClassFeature, "scripts"}: 3 * s, {"a", ClassUnmodelled, "old"}: 9,
			}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		l := seen.Namespaces[0].Load
		observetest.WantNear(t, "reads", l.Reads, 1000*35.0/30, 0.01)
		observetest.WantNear(t, "writes", l.Writes, 100, 0.01)
		observetest.WantNear(t, "peak", l.PeakFactor, 2100/(1100+1000*5/30.0), 0.01)
		observetest.WantText(t, observetest.Warnings(seen), "idle: No reads or writes")
		observetest.WantText(t, seen.Namespaces[0].Notes[0], "scripts 3.00/s")
		if strings.Contains(observetest.Warnings(seen), "old") || seen.Namespaces[1].Load.PeakSource != "" {
			t.Errorf("operations from before the watch are listed, or an idle namespace has a peak: %+v", seen.Namespaces)
		}
	})
}

// Two servers take 500 reads a second each. One dies, the other takes over, and the first returns.
func TestRatesSurviveAServerThatDiesAndRestarts(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		seen, err := watchNamespace(t.Context(), 30*time.Second, []string{"x", "y"}, func(server string, s float64) (Counts, error) {
			n := 500*s + 500*min(max(s-10.5, 0), 10)
			switch {
			case server == "y":
			case s < 10.5:
				n = 1e6 + 500*s
			case s < 20.5:
				return nil, errors.New("connection refused")
			default:
				n = 500 * (s - 20.5)
			}
			return Counts{{"a", ClassRead, ""}: n}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		observetest.WantNear(t, "reads", seen.Namespaces[0].Load.Reads, 1000, 0.01)
		observetest.WantText(t, observetest.Warnings(seen), "counters of x are incomplete", "connection refused")
	})
}

func TestAWatchWithoutAnyIntervalFails(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := func(ctx context.Context, want error, read func(string, float64) (Counts, error)) {
			t.Helper()
			if _, err := watchNamespace(ctx, time.Minute, []string{"x"}, read); !errors.Is(err, want) {
				t.Errorf("Watch() = %v, want %v", err, want)
			}
		}
		lost := errors.New("lost")
		f(t.Context(), lost, func(string, float64) (Counts, error) { return nil, lost })
		f(t.Context(), errRestarted, func(_ string, s float64) (Counts, error) { return Counts{{"a", ClassRead, ""}: 100 - s}, nil })
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		f(ctx, context.DeadlineExceeded, func(string, float64) (Counts, error) { return nil, nil })
	})
}

// Whatever the sample misses, the file is valid and holds the bytes of an exact total.
func TestRequirementsKeepTheTotalOfAnySample(t *testing.T) {
	testmark.Slow(t)
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var s Sample
		spread := r.Float64() * 14
		for range 1 + r.IntN(500) {
			bytes := math.Round(50 * math.Exp(r.Float64()*r.Float64()*spread))
			s = append(s, SampledRecord{Weight: 1 + r.Float64()*50, ValueBytes: bytes, StoredBytes: bytes + 10,
				NumBins: 3, BinNameBytes: 12, KeyBytes: 20})
		}
		ns := Namespace{Name: "a", Records: SourcedValue{math.Round(1e3 + 1e8*r.Float64()), "a test"}}
		s.ScaleTo(ns.Records.Value)
		want := s.ValueBytes() * math.Exp(r.NormFloat64())
		s.Reconcile(ServerTotal{Bytes: want + 10*ns.Records.Value, Name: "bytes"}, r.IntN(2) == 0, &ns.Remarks).SetSizesAndTTL(&ns, "a test")
		n := &observetest.ParsedRequirements(t, &Observation{Namespaces: []Namespace{ns}}).Namespaces[0]
		observetest.WantNear(t, "bytes", n.Records.P50*observetest.MeanValueBytes(n), want, 0.03)
		if len(n.ValueSizes) > maxSizeClasses+1 {
			t.Errorf("%d classes of sizes", len(n.ValueSizes))
		}
	}
}

// The correction goes to the large records, whose share is uncertain, and not to the typical size.
func TestATotalCorrectsTheShareOfLargeRecords(t *testing.T) {
	for _, large := range []int{0, 1, 5} { // of 1,000 sampled records; the truth is 2
		s := slices.Repeat(Sample{{Weight: 100, ValueBytes: 100, StoredBytes: 100}}, 1000)
		for i := range large {
			s[i].ValueBytes, s[i].StoredBytes = 500_000, 500_000
		}
		ns := Namespace{Name: "a", Records: SourcedValue{100_000, "a test"}}
		s.Reconcile(ServerTotal{Bytes: 110e6, Name: "bytes"}, false, &ns.Remarks).SetSizesAndTTL(&ns, "a test")
		if typical := ns.Sizes[0]; typical.Bytes != 100 || typical.Share < 0.99 {
			t.Errorf("with %d large records in the sample, the sizes are %v", large, ns.Sizes)
		}
		observetest.WantText(t, strings.Join(ns.Warnings, "\n"), "The sample explains")
	}
}

func TestTextFromAServerStaysInItsComment(t *testing.T) {
	ns := Namespace{Name: "a", Records: SourcedValue{5, "x\nttl: 1s"}}
	ns.Warn("set %s", "y\n    reads: 9/s\u2028\x1b")
	if n := observetest.ParsedRequirements(t, &Observation{Name: "n\nnamespaces:", Namespaces: []Namespace{ns}}).Namespaces[0]; n.Reads.P50 != 0 ||
		n.TTL.P50 != 0 {
		t.Errorf("the comments set keys: %+v", n)
	}
}
