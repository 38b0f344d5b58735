package runs

import (
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/internal/stats"
)

func TestKeyNumbersComeFromTheSteadyStateAndTheWorstFault(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 60, AchievedOpsPerSec: 1111, All: result.Operation{Response: ascending(700)},
		Operations: map[string]result.Operation{"get": {OK: 400, NotFound: 100, Response: ascending(100)},
			"put": {OK: 50, Response: ascending(200)}},
		Audit: result.Audit{Enabled: true, AcknowledgedWrites: 50, KeysWritten: 40, ReadBack: 40},
		Faults: []result.Fault{
			{AtSec: 10, Action: "kill", Node: "a", MaxResponseMS: new(310.0), RedundancyRestoredSec: new(2.0)},
			{AtSec: 20, Action: "kill", Node: "b", MaxResponseMS: new(450.0), RedundancyRestoredSec: new(3.0)},
			{AtSec: 30, Action: "stop", Node: "c", MaxResponseMS: new(120.0), RedundancyRestoredSec: new(4.5)},
			{AtSec: 40, Action: "term", Node: "d", MaxResponseMS: new(130.0), RedundancyRestoredSec: new(1.0)}}})
	f.Curves = []stats.Curve{{Kind: result.Response, Percentiles: ascending(800)}}
	f.Steady = stats.SteadyState{Reached: true, Healthy: true, Seconds: 25, Rate: stats.Interval{Value: 3000, Low: 2900, High: 3100, N: 25},
		Response: withP99Interval(ascending(500), 490, 520)}
	reporttest.EqualLines(t, "key numbers", reporttest.ValueLines(measuredValues(f)...),
		"Steady throughput: 3.00k ops/s (median of 25 healthy seconds, 95% interval 2.90k to 3.10k)",
		"Steady p99 latency: 503 µs (over 25 healthy seconds (99% interval 490 to 520 µs); "+
			"703 µs over the whole 60.0 s, including faults)",
		"Failover time: 450 ms (time without service: after killing b; worst of 4 faults)",
		"Lost acknowledged writes: 0 (of 50; all 40 keys were read back)",
		"Time to full redundancy: 4.50 s (from pausing c at 30.00 s until 34.50 s)",
		"Hit ratio: 75% (of 400 reads found a record)")

	f.Run.Summary.All = result.Operation{}
	reporttest.Contains(t, overallP99Text(f), "803 µs")
	f.Run.Summary.Faults[2].MaxResponseMS, f.Run.Summary.Faults[2].RedundancyRestoredSec = nil, nil
	f.MigrationBacklog = []stats.MigrationBacklog{{Partitions: 9}, {Partitions: 1}}
	reporttest.EqualLines(t, "unmeasured fault", reporttest.ValueLines(failoverValue(f), redundancyValue(f)),
		"Failover time: not recorded (time without service: after pausing c; worst of 4 faults)",
		"Time to full redundancy: not reached: 1 partition left (after pausing c)")
}

func TestARateIsSustainedFrom99PercentOfTheOfferedLoad(t *testing.T) {
	check := func(median, low float64, want string) {
		t.Helper()
		f := factsOfSummary(result.Summary{})
		f.Total.Count = 1
		f.Steady = stats.SteadyState{Reached: true, Rate: stats.Interval{Value: median, Low: low, High: 995},
			Offered: stats.Interval{Value: 1000}}
		reporttest.Equal(t, "rate", rateClause(f), want)
	}
	check(990, 900, "sustained 990 ops/s")
	check(989, 900, "completed 989 of 1.00k offered ops/s")
	check(990, 899, "completed 990 ops/s of 1.00k offered, unevenly (899 to 995 from second to second)")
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
