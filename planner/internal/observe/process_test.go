package observe

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
)

// watchProcesses observes simulated servers for 30 s of virtual time.
func watchProcesses(t *testing.T, ns Namespace,
	servers ...func(seconds float64) Snapshot) (r *requirements.Requirements, warned string) {
	virtualtime.Test(t, func(t *testing.T) {
		ns.Name, ns.Records = "a", SourcedValue{1000, "a test"}
		seen, began := &Observation{Namespaces: []Namespace{ns}, CurrentCluster: requirements.CurrentCluster{System: "test"}}, time.Now()
		names := []string{"0", "1", "2"}[:len(servers)]
		w := Watcher{ListServers: func() []string { return names }, ReadServer: func(name string) (Snapshot, error) {
			return servers[slices.Index(names, name)](time.Since(began).Seconds()), nil
		}}
		if err := w.Watch(t.Context(), 30*time.Second, seen); err != nil {
			t.Fatal(err)
		}
		seen.RecordProcesses(w.Processes(), &seen.Namespaces[0])
		r, warned = observetest.ParsedRequirements(t, seen), observetest.Warnings(seen)
	})
	return r, warned
}

// The server gains keys at a steady rate, in batches, with noise in its memory and a hash table
// that doubles.
func TestTheTimeUntilFullLiesInTheStatedRange(t *testing.T) {
	testmark.Slow(t)
	random := rand.New(rand.NewPCG(4, 7))
	for range 200 {
		start, rate := math.Pow(10, 4+3*random.Float64()), math.Pow(10, 1+3*random.Float64())
		size, batch := math.Pow(10, 2+1.5*random.Float64()), 0.01+2*random.Float64()
		keys := func(s float64) float64 { return math.Floor(start + rate*batch*math.Floor(s/batch)) }
		memory := func(s float64) float64 { return 1e6 + keys(s)*size + 8*math.Exp2(math.Ceil(math.Log2(keys(s)))) }
		truth := math.Pow(10, 1.5+3*random.Float64())
		limit := memory(30 + truth)
		if limit-memory(30) > 1.2*size*rate*truth {
			continue // a doubling that is far from the observation fills most of the space
		}
		r, _ := watchProcesses(t, Namespace{}, func(s float64) Snapshot {
			return Snapshot{Gauges: Gauges{UsedBytes: memory(s) + 2000*random.Float64(), LimitBytes: limit, Keys: keys(s)}}
		})
		f, ok := r.CurrentCluster.TimeUntilFull()
		if !ok || f.Earliest > truth || f.Latest < truth || math.IsInf(f.Latest, 1) {
			t.Errorf("%.0f keys of %.0f bytes, %.0f more a second: full in %.0f s, forecast %+v", start, size, rate, truth, f)
		}
		if truth < 3600 && f.ObservationTooShort || f.Earliest > 3600 && !f.ObservationTooShort {
			t.Errorf("full in %.0f s: forecast %+v", truth, f)
		}
	}
}

func TestNoiseIsNotGrowth(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 50 {
		r, _ := watchProcesses(t, Namespace{}, func(float64) Snapshot {
			return Snapshot{Gauges: Gauges{UsedBytes: 1e8 + 1e6*random.Float64(), LimitBytes: 1e9,
				Keys: 1e5 + math.Round(100*random.Float64())}}
		})
		if f, ok := r.CurrentCluster.TimeUntilFull(); !ok || !math.IsInf(f.Latest, 1) || !f.ObservationTooShort {
			t.Errorf("forecast %+v, %v; want one that may never fill, from too short a window", f, ok)
		}
	}
}

func TestNewKeysTimesTheirTTLIsPlannedFor(t *testing.T) {
	f := func(limit float64, fills bool) {
		t.Helper()
		r, warned := watchProcesses(t, Namespace{longestTTL: 3600, typicalTTL: 3600}, func(s float64) Snapshot {
			keys := 100_000 + 100*s
			return Snapshot{Gauges: Gauges{UsedBytes: 1000 * keys, LimitBytes: limit, Keys: keys, ExpiringKeys: keys}}
		})
		observetest.WantNear(t, "peak", r.Namespaces[0].Observed.DataPeakFactor, (103+360)/103.0, 0.01)
		if got, _ := r.CurrentCluster.TimeUntilFull(); math.IsInf(got.Earliest, 1) == fills {
			t.Errorf("limit %g: forecast %+v", limit, got)
		}
		observetest.WantText(t, warned, "times their TTL")
	}
	f(3e8, true)
	f(1e9, false)
}

func TestTheBusiestAndTheFirstFullProcessDecide(t *testing.T) {
	server := func(used, growth, cores, resident float64) func(float64) Snapshot {
		return func(s float64) Snapshot {
			return Snapshot{
				Counts{CPUTime: cores * s, BytesSent: 1e6 * cores * s, BytesReceived: 0},
				Gauges{UsedBytes: used + growth*s, LimitBytes: 1e9, ResidentBytes: resident},
			}
		}
	}
	r, _ := watchProcesses(t, Namespace{}, server(8e8, 0, 0.1, 9e8), server(1e8, 1e6, 0.1, 2e8), server(1e8, 0, 0.7, 2e9))
	observetest.WantNear(t, "used", r.CurrentCluster.DataUsed, 8e8, 0)
	observetest.WantNear(t, "cores", r.CurrentCluster.CPUUsed, 0.7, 0.01)
	observetest.WantNear(t, "network", r.CurrentCluster.NetworkUsed, 7e5, 0.01)
	observetest.WantNear(t, "resident", r.CurrentCluster.Resident, 2e9, 0)
	if f, _ := r.CurrentCluster.TimeUntilFull(); f.Earliest > 870 || f.Latest < 870 || f.Latest > 1500 {
		t.Errorf("the second server is full in 870 s; forecast %+v", f)
	}
}

func TestSpinningIsNotLoad(t *testing.T) {
	for spins, want := range map[bool]float64{true: 0.2, false: 1} {
		r, _ := watchProcesses(t, Namespace{}, func(s float64) Snapshot {
			return Snapshot{Counts{CPUTime: s, ActiveCPUTime: 0.2 * s}, Gauges{BusyWaits: spins}}
		})
		observetest.WantNear(t, "cores", r.CurrentCluster.CPUUsed, want, 0.01)
	}
}

// The server restarts after 10 s and loads its data for 5 s.
func TestLoadingAfterARestartIsNotGrowth(t *testing.T) {
	r, _ := watchProcesses(t, Namespace{}, func(s float64) Snapshot {
		if s < 10 {
			return Snapshot{Gauges: Gauges{InstanceID: "old", UsedBytes: 5e8, LimitBytes: 1e9}}
		}
		return Snapshot{Gauges: Gauges{InstanceID: "new", UsedBytes: 1e8 * min(s-10, 5), LimitBytes: 1e9, IsLoading: s < 15}}
	})
	if r.CurrentCluster.DataGrowth.P50 > 0 || !slices.Equal(r.CurrentCluster.Faults, []requirements.Fault{requirements.Restarted}) {
		t.Errorf("growth %v, faults %v", r.CurrentCluster.DataGrowth, r.CurrentCluster.Faults)
	}
	if !r.CurrentCluster.IsUnknown(requirements.UnknownCPU) || !r.CurrentCluster.IsUnknown(requirements.UnknownRejections) {
		t.Errorf("the server reports neither CPU time nor rejections, but only %v is unknown", r.CurrentCluster.UnknownAspects)
	}
}

// Keys arrive at random and expire after five minutes, so their number wanders.
func TestRandomTurnoverIsNotPlannedAsGrowth(t *testing.T) {
	alarms := 0
	for seed := range uint64(100) {
		random, keys := rand.New(rand.NewPCG(seed, 3)), 6000.0
		r, _ := watchProcesses(t, Namespace{longestTTL: 3600, typicalTTL: 3600}, func(s float64) Snapshot {
			keys += math.Round(math.Sqrt(2*20) * random.NormFloat64())
			return Snapshot{Counts{Expirations: 20 * s}, Gauges{UsedBytes: 2e4 * keys, LimitBytes: 1e9, Keys: keys, ExpiringKeys: keys}}
		})
		if r.PlansForDataPeak() {
			alarms++
		}
	}
	if alarms > 1 {
		t.Errorf("%d of 100 steady servers are planned for more data", alarms)
	}
}

func TestALeakBelowTheNoiseOfTheMemoryIsGrowth(t *testing.T) {
	r, _ := watchProcesses(t, Namespace{}, func(s float64) Snapshot {
		return Snapshot{Gauges: Gauges{UsedBytes: 1e7 + 1000*s, LimitBytes: 1e8, Keys: 1}}
	})
	observetest.WantNear(t, "growth", r.UnevictableGrowth().P50, 3.6e6, 0.01)

	r, _ = watchProcesses(t, Namespace{}, func(s float64) Snapshot {
		return Snapshot{Gauges: Gauges{UsedBytes: 1e7 + 50*s, LimitBytes: 1e8, Keys: 1000 + s}}
	})
	observetest.WantNear(t, "growth by small keys", r.UnevictableGrowth().P50, 1.8e5, 0.01)
}

func TestAFailureThatEndsDuringTheWatchIsReported(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		seen, began := &Observation{}, time.Now()
		w := Watcher{ListServers: func() []string { return []string{"a"} }, ReadServer: func(string) (s Snapshot, err error) {
			switch time.Since(began) {
			case 3 * time.Second:
				err = errors.New("timeout")
			case 6 * time.Second:
				s.Faults = []requirements.Fault{requirements.WritesStopped}
			}
			return s, err
		}}
		if err := w.Watch(t.Context(), 10*time.Second, seen); err != nil {
			t.Fatal(err)
		}
		if faults := w.Processes()[0].Faults; len(faults) != 1 || !seen.CurrentCluster.IsUnknown(requirements.UnknownAvailability) {
			t.Errorf("faults %v, unknown %v", faults, seen.CurrentCluster.UnknownAspects)
		}
	})
}

func TestAServerThatStallsIsNotKnownToBeAvailable(t *testing.T) {
	r, warned := watchProcesses(t, Namespace{}, func(s float64) Snapshot {
		if s == 10 {
			time.Sleep(5 * time.Second)
		}
		return Snapshot{}
	})
	observetest.WantText(t, warned, "did not respond for 5s")
	observetest.WantText(t, requirements.JoinList(r.CurrentCluster.UnknownAspects), "availability")
}

func TestInvalidWritesAreReportedButNoLackOfCapacity(t *testing.T) {
	r, _ := watchProcesses(t, Namespace{}, func(s float64) Snapshot {
		return Snapshot{Counts: Counts{Rejections: 5, InvalidWrites: 2 * s}}
	})
	want := requirements.Events{Count: requirements.KnownReading(65), SecondsSinceLast: 30}
	if got := r.CurrentCluster; got.Saturation.RejectedWrites != want || got.RejectedWrites > 0 || len(got.Faults) > 0 {
		t.Errorf("events %+v, rate %v, faults %v", got.Saturation.RejectedWrites, got.RejectedWrites, got.Faults)
	}
}

func TestClientBuffersGrowOnlyIfTheyTakeMemory(t *testing.T) {
	const rate = 1e5 // bytes per second
	f := func(name string, totalRate float64, evicts bool, want float64) {
		t.Helper()
		r, _ := watchProcesses(t, Namespace{}, func(s float64) Snapshot {
			used, buffers := 1e7+totalRate*s, rate*s
			return Snapshot{Gauges: Gauges{UsedBytes: used, DataBytes: used - buffers, BufferBytes: buffers, ClientBytes: buffers,
				LimitBytes: 1e8, Keys: 1000, ExpiringKeysKnown: true, HasEvicted: evicts}}
		})
		if got := r.CurrentCluster.MemoryBreakdown.BufferGrowth.P50 / 3600; math.Abs(got-want) > 0.01*rate {
			t.Errorf("%s: the buffers grow by %.0f bytes a second, want %.0f", name, got, want)
		}
	}
	f("a slow client", rate, false, rate)
	f("a slow client of a full cache", 0, true, rate)
	f("late accounting of new connections", 0, false, 0)
}
