package diff

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/page"
	"headroom/reports/sample"
)

// mixedRun returns a run of 20 s with 850 gets of 2.5 ms and 150 updates of updateUS in each second.
func mixedRun(t *testing.T, name string, updateUS float64) *Run {
	var seconds []sample.Second
	for s := range 20 {
		seconds = append(seconds, sample.Second{T: s, Op: "get", OK: sample.Latencies{2500: 850}},
			sample.Second{T: s, Op: "update", OK: sample.Latencies{updateUS: 150}})
	}
	return readExact(t, name, 20, seconds...)
}

// objections returns the gate's decision, and the metrics that did not pass.
func objections(t *testing.T, o Options, runs ...*Run) (Decision, []string) {
	t.Helper()
	whole, list := compare(t, o, runs...).Gate()
	var metrics []string
	for _, j := range list {
		if j.Decision != Pass {
			metrics = append(metrics, j.Of)
		}
	}
	return whole, metrics
}

func TestAnOperationThatTheCandidateLacksDoesNotPass(t *testing.T) {
	a, b := mixedRun(t, "a", 300), mixedRun(t, "b", 300)
	delete(b.Folder.Summary.Operations, "update")
	whole, metrics := objections(t, Options{Threshold: 0.5, GateOn: []string{result.GateP50}}, a, b)
	reporttest.Equal(t, "objections", append(metrics, string(whole)), []string{"update.misses", "undecided"})
}

func TestGateJudgesEachOperation(t *testing.T) {
	testmark.Slow(t)
	a, b := mixedRun(t, "a", 300), mixedRun(t, "b", 2000)
	whole, metrics := objections(t, Options{Threshold: 0.5}, a, b)
	reporttest.Equal(t, "slower updates", append(metrics, string(whole)), []string{"update.p50", "update.p90", "update.p99", "fail"})
	reporttest.Contains(t, verdictSentence(compare(t, Options{}, a, b).Shifts[0]), "update")
	whole, _ = objections(t, Options{Threshold: 0.5}, b, a)
	reporttest.Equal(t, "faster updates", whole, Pass)

	var pairs []*Run
	for i := range 2 * minPairs {
		pairs = append(pairs, mixedRun(t, string(rune('a'+i)), []float64{300, 2000}[i%2]))
	}
	whole, metrics = objections(t, Options{Threshold: 0.5, Pairs: true}, pairs...)
	reporttest.Equal(t, "pairs", append(metrics, string(whole)), []string{"update.p50", "update.p90", "update.p99", "fail"})
}

func TestGateSaysOnceThatTheRunsAreTooShort(t *testing.T) {
	seconds := []sample.Second{{Op: "top-ten", OK: sample.Latencies{2500: 850}}, {Op: "add-score", OK: sample.Latencies{300: 850}}}
	var text strings.Builder
	r := compare(t, Options{Threshold: 0.05}, readExact(t, "a", 1, seconds...), readExact(t, "b", 1, seconds...))
	if err := page.WriteMarkdown(&text, Document(r, true)); err != nil {
		t.Fatal(err)
	}
	reporttest.Equal(t, "warnings", strings.Count(text.String(), "GATE: no metric has an interval"), 1)
	reporttest.Contains(t, text.String(), "| top-ten |")
}

func TestGateSeesRegressionsThatPercentilesHide(t *testing.T) {
	testmark.Slow(t)
	a, b := mixedRun(t, "a", 300), mixedRun(t, "b", 300)
	limit := result.Limit{P: 0.99, LatencyUS: 3000}
	a.Folder.Summary.SLO = []result.LimitTest{{Limit: limit, Outcome: result.SLOMet}}
	equal := b.Folder.Summary
	f := func(change func(*result.Summary), want ...string) {
		t.Helper()
		b.Folder.Summary = equal
		change(&b.Folder.Summary)
		whole, metrics := objections(t, Options{Threshold: 0.05}, a, b)
		reporttest.Equal(t, "gate", append(metrics, string(whole)), want)
	}
	gets := func(o result.Operation) func(*result.Summary) {
		return func(s *result.Summary) {
			s.Operations = map[string]result.Operation{"get": o, "update": s.Operations["update"]}
		}
	}
	outage := func(list ...result.Outage) func(*result.Summary) {
		return func(s *result.Summary) { s.Outages = &result.Outages{List: list} }
	}
	f(func(*result.Summary) {}, "pass")
	f(gets(result.Operation{Count: 17_000, OK: 16_985}), "failures", "get.failures", "fail")
	f(gets(result.Operation{Count: 17_000, OK: 16_999}), "pass")
	f(gets(result.Operation{Count: 17_000, OK: 17_000, NotFound: 500}), "get.misses", "fail")
	f(gets(result.Operation{Count: 17_000, OK: 17_000, NotFound: 2}), "pass")
	f(outage(result.Outage{DurationSec: 3, Stalled: 4}), "outages", "fail")
	short := result.Outage{DurationSec: 0.3, Stalled: 4}
	f(outage(short), "pass")
	f(outage(short, short), "outages", "undecided")
	f(outage(result.Outage{DurationSec: 0.3, Stalled: 4, Ongoing: true}), "outages", "undecided")
	f(outage(result.Outage{DurationSec: 1.5, Failed: 4, TopologyChanges: []string{"node1 left"}}), "outages", "fail")
	f(outage(result.Outage{DurationSec: 3, Stalled: 4, GeneratorPauseMS: 3000}), "pass")
	f(func(s *result.Summary) { s.SLO = []result.LimitTest{{Limit: limit, Outcome: result.SLOMissed}} }, "slo", "fail")
}

func TestOneStallOrAConstantErrorRatePassesButHidesNoRegression(t *testing.T) {
	run := func(name string, us float64, failed int64, stalled ...int) *Run {
		var seconds []sample.Second
		var outages result.Outages
		for s := range 10 {
			seconds = append(seconds, sample.Second{T: s, Op: "get", OK: sample.Latencies{us: 1000}, Failed: failed})
		}
		for _, s := range stalled {
			seconds[s].OK, seconds[s].Backlog = sample.Latencies{800e3: 200}, 800
			outages.List = append(outages.List, result.Outage{StartSec: float64(s), DurationSec: 0.8, Stalled: 200})
		}
		r := readExact(t, name, 10, seconds...)
		r.Folder.Summary.Outages = &outages
		return r
	}
	f := func(name string, a, b *Run, want Decision) {
		t.Helper()
		if got, metrics := objections(t, Options{Threshold: 0.05}, a, b); got != want {
			t.Errorf("%s: %s because of %v, want %s", name, got, metrics, want)
		}
	}
	f("errors", run("a", 400, 1), run("b", 400, 2), Pass)
	f("one stall on each side", run("a", 400, 0, 7), run("b", 400, 0, 2), Pass)
	f("one stall and slower", run("a", 400, 0), run("b", 500, 0, 2), Fail)
	f("two stalls", run("a", 400, 0), run("b", 400, 0, 2, 7), Fail)
}

func TestChanceInTheArrivalsIsNoChangeOfTheThroughput(t *testing.T) {
	a, b := mixedRun(t, "a", 300), mixedRun(t, "b", 300)
	b.Rates[3], b.Rates[4] = 500, 1500
	for _, r := range []*Run{a, b} {
		r.Folder.Summary.Loop = "open"
		r.Folder.Summary.OfferedOpsPerSec, r.Folder.Summary.AchievedOpsPerSec = 1000, 1000
	}
	r := compare(t, Options{Threshold: 0.05}, a, b)
	for achieved, want := range map[float64]Decision{990: Pass, 900: Fail} {
		b.Folder.Summary.AchievedOpsPerSec = achieved
		got, _ := r.Gate()
		reporttest.Equal(t, "gate", got, want)
	}
}

func TestTheStragglersOfAClosedLoopCompleteItsFirstSecond(t *testing.T) {
	var seconds []sample.Second
	for s, n := range []int64{80, 100, 15, 5} {
		seconds = append(seconds, sample.Second{T: s, Op: "get", OK: sample.Latencies{200e3: n}})
	}
	r := &Run{Folder: readExact(t, "a", 2, seconds...).Folder}
	r.Folder.Summary.Loop = "closed"
	r.read()
	reporttest.Equal(t, "rates", r.Rates, []float64{100, 100})
}

func TestAComparisonHasTheThroughputOfEachSummary(t *testing.T) {
	run := func(name string, successes ...int64) *Run {
		var seconds []sample.Second
		for s, n := range successes {
			seconds = append(seconds, sample.Second{T: s, Op: "get", OK: sample.Latencies{400: n}})
		}
		return readExact(t, name, 4, seconds...)
	}

	// The candidate froze for a second, and its backlog drained after the measured phase.
	rate := compare(t, Options{}, run("a", 100, 100, 100, 100), run("b", 100, 0, 50, 50, 100)).Shifts[0].Rate
	reporttest.Equal(t, "rates and change", []float64{rate.A, rate.B, rate.Change}, []float64{100, 75, -0.25})
}

func TestAComparisonOfDrillsShowsTheirFailoverTimes(t *testing.T) {
	drill := func(name string, outage result.Outage) *Run {
		r := mixedRun(t, name, 300)
		r.Folder.Summary.Faults = []result.Fault{{AtSec: 2, Action: "kill", Node: "node1"}}
		r.Folder.Summary.Outages = &result.Outages{List: []result.Outage{outage}}
		return r
	}
	a := drill("a", result.Outage{StartSec: 2, DurationSec: 0.4, Failed: 9})
	d := Document(compare(t, Options{}, a, drill("b", result.Outage{StartSec: 2, DurationSec: 2.5, Failed: 9})), false)
	reporttest.Contains(t, d.Lead, "longest failover: 400 ms in a, 2.50 s in b")
	reporttest.Contains(t, strings.Join(reporttest.ValueLines(d.KeyNumbers()...), "\n"), "Longest failover: 2.50 s (400 ms in a)")

	r := compare(t, Options{}, a, drill("b", result.Outage{StartSec: 2, DurationSec: 8, Failed: 9, Ongoing: true}))
	reporttest.Contains(t, strings.Join(reporttest.TableLines(failoverTable(r.Runs)), "\n"), "a | kill node1", "400 ms =400", "not recovered")
}

func TestACandidateThatFailedItsDrillFailsTheGate(t *testing.T) {
	good, bad := mixedRun(t, "good", 300), mixedRun(t, "bad", 300)
	bad.Folder.Summary.Faults = []result.Fault{{AtSec: 2, Action: "kill", Node: "node1"}}
	bad.Folder.Summary.Verdicts = []result.Verdict{result.RuleSLO.Verdictf(result.Fail, "records are gone").Named("nothing lost")}

	r := compare(t, Options{}, good, bad)
	reporttest.Equal(t, "a bad candidate", r.checkValidity(), []Evaluation{{Of: "validity", Run: "bad", Decision: Fail, Text: "bad did not pass its drill: records are gone"}})
	reporttest.Contains(t, strings.Join(reporttest.TableLines(failoverTable(r.Runs)), "\n"), "| fail")
	reporttest.Equal(t, "a bad baseline", len(compare(t, Options{}, bad, good).checkValidity()), 0)
}

func TestResamplingReachesTheLastSecondOfARunOfAnyLength(t *testing.T) {
	for seconds := 10; seconds < 400; seconds += 7 {
		per := (seconds + maxBlocks) / maxBlocks // a run has one more, partial second
		r := &Run{Blocks: slices.Repeat([]*hlog.Counts{hlog.NewCounts()}, (seconds+per)/per), Rates: make([]float64, seconds)}
		r.Rates[seconds-1], r.Folder = 1, &result.Run{Summary: result.Summary{AchievedOpsPerSec: 1}}
		rnd, sum, reached := rand.New(rand.NewPCG(1, 1)), hlog.NewCounts(), false
		resample := newResampler(rnd, r, sum)
		for range 20 {
			reached = reached || resample()[len(comparedQuantiles)] > 0
		}
		if !reached {
			t.Errorf("the last of %d seconds is never drawn", seconds)
		}
	}
}

func TestSlowOperationsThatRecurDoNotPassInShortRuns(t *testing.T) {
	run := func(name string, slowSeconds int) *Run {
		var seconds []sample.Second
		for s := range 20 {
			ok := sample.Latencies{2500: 100}
			if s < slowSeconds {
				ok[12_500] = 1
			}
			seconds = append(seconds, sample.Second{T: s, Op: "get", OK: ok})
		}
		return readExact(t, name, 20, seconds...)
	}
	whole, metrics := objections(t, Options{Threshold: 0.5}, run("a", 0), run("b", 8))
	reporttest.Equal(t, "in eight seconds", append(metrics, string(whole)), []string{"p99.9", "undecided"})
	whole, _ = objections(t, Options{Threshold: 0.5}, run("a", 0), run("b", 3))
	reporttest.Equal(t, "in three seconds", whole, Pass)
}
