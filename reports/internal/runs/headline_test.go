package runs

import (
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/internal/stats"
)

func TestKeyNumbersComeFromTheSummaryAndTheWorstFault(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 60, AchievedOpsPerSec: 1111, All: result.Operation{Count: 450, Response: withP99Interval(ascending(700), 690, 720)},
		Operations: map[string]result.Operation{"get": {OK: 400, NotFound: 100, Response: ascending(100)},
			"put": {OK: 50, Response: ascending(200)}},
		Audit: result.Audit{Enabled: true, AcknowledgedWrites: 50, KeysWritten: 40, ReadBack: 40},
		Faults: []result.Fault{
			{AtSec: 10, Action: "kill", Node: "a", MaxResponseMS: new(310.0), RedundancyRestoredSec: new(2.0)},
			{AtSec: 20, Action: "kill", Node: "b", MaxResponseMS: new(450.0), RedundancyRestoredSec: new(3.0)},
			{AtSec: 30, Action: "stop", Node: "c", MaxResponseMS: new(120.0), RedundancyRestoredSec: new(4.5)},
			{AtSec: 40, Action: "term", Node: "d", MaxResponseMS: new(130.0), RedundancyRestoredSec: new(1.0)}}})
	f.Run.Summary.Steady = result.SteadyState{Reached: true, ToSec: 10, OpsPerSec: 3000, All: new(ascending(500))}
	reporttest.EqualLines(t, "key numbers", reporttest.ValueLines(measuredValues(f)...),
		"Throughput: 1.11k ops/s (successes over the whole 60.0 s, including faults; 3.00k ops/s in the steady state from 0 s to 10 s)",
		"p99 latency: 703 µs (over the whole 60.0 s, including faults (99% interval 690 to 720 µs); "+
			"503 µs in the steady state from 0 s to 10 s)",
		"Failover time: 450 ms (time without service: after killing b; worst of 4 faults)",
		"Lost acknowledged writes: 0 (of 50; all 40 keys were read back)",
		"Time to full redundancy: 4.50 s (from pausing c at 30.00 s until 34.50 s)",
		"Hit ratio: 75% (of 400 reads found a record)")

	f.Run.Summary.Faults[2].MaxResponseMS, f.Run.Summary.Faults[2].RedundancyRestoredSec = nil, nil
	f.MigrationBacklog = []stats.MigrationBacklog{{Partitions: 9}, {Partitions: 1}}
	reporttest.EqualLines(t, "unmeasured fault", reporttest.ValueLines(failoverValue(f), redundancyValue(f)),
		"Failover time: not recorded (time without service: after pausing c; worst of 4 faults)",
		"Time to full redundancy: not reached: 1 partition left (after pausing c)")
}

func TestARateIsSustainedFrom99PercentOfTheOfferedLoad(t *testing.T) {
	check := func(ok int64, isSteady bool, want string) {
		t.Helper()
		f := factsOfSummary(result.Summary{OfferedOpsPerSec: 1000, AchievedOpsPerSec: float64(ok),
			All: result.Operation{Count: 1000, OK: ok}, Steady: result.SteadyState{Reached: isSteady}})
		reporttest.Equal(t, "title", Title(f), "The target "+want+"; lost writes were not audited")
	}
	check(990, true, "sustained 990 ops/s")
	check(990, false, "completed 990 ops/s on average")
	check(989, true, "completed 989 of 1.00k offered ops/s; 1.1% of the operations failed or are in doubt")
	check(280, true, "completed 280 of 1.00k offered ops/s; 72% of the operations failed or are in doubt")
	check(0, false, "completed no operation; 100% of the operations failed or are in doubt")
}

func TestServiceHasStoppedOnlyIfEveryLaterSecondFailed(t *testing.T) {
	check := func(want bool, seconds ...stats.Second) {
		t.Helper()
		if got := neverRecovered(&stats.RunStats{Seconds: seconds}, result.Fault{AtSec: 3}); got != want {
			t.Errorf("neverRecovered(%+v) = %v, want %v", seconds, got, want)
		}
	}
	check(true, stats.Second{T: 3, OK: 5}, stats.Second{T: 4, Failed: 1}, stats.Second{T: 5})
	check(false, stats.Second{T: 4, Failed: 9}, stats.Second{T: 5, OK: 1})
	check(false, stats.Second{T: 3, Failed: 9}, stats.Second{T: 4})
}
