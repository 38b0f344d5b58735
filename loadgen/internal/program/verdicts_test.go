package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/loadgen/study"
	"headroom/workloads"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

const (
	ms                    = time.Millisecond
	pass, fail, undecided = result.GatePass, result.GateFail, result.GateUndecided
	// notFail stands for a pass, or for undecided if a pause of the generator falls into a continuous run.
	notFail result.Decision = "not fail"
)

// The open loops offer 300 requests a second, and allow a p99 of 80 ms.
const (
	smallWorkload = " --set records=400 --set value-size=64B --set keys.distribution=uniform"
	serverFlags   = " ycsb-b --target " + serverURL + smallWorkload + " --deadline 1m --read-back 2s"
	runFlags      = serverFlags + " --rate 300/s --warmup 0s --duration 5s --slo p99=80ms"
	compareLine   = "compare " + baselineURL + " " + serverURL + " ycsb-b" + smallWorkload + " --deadline 1m --threshold 10%"
)

// verdictColumn is a use of a command that can exit with 3.
type verdictColumn struct{ name, line string }

// verdictColumns are the columns of the table below.
var verdictColumns = []verdictColumn{
	{"run", "run" + runFlags},
	{"run-connections", "run" + runFlags + " --connections 2 --pipeline 1 --deadline 2s"},
	{"matrix", "matrix" + runFlags},
	{"merge", "merge" + runFlags + " --shard 0/1 --start-at 2000-01-01T00:00:05Z"},
	{"knee", "knee" + serverFlags + " --slo p99=80ms --slo throughput=300/s --start 300/s --max 600/s --resolution 100% --probe 5s --confirm 5s --budget 46s"},
	{"overload", "overload" + serverFlags + " --slo p99=80ms --rate 300/s --under 100% --over 180% --before 5s --over-for 5s --after 8s"},
	{"survey", "run " + serverURL + smallWorkload + " --set mix=get:95,update:5 --deadline 1m --read-back 2s"},
	{"compare", compareLine + " --budget 20s"},
	{"compare-rate", compareLine + " --budget 20s --rate 300/s"},
}

func TestEveryCommandIsInTheTableOfServersOrTestsNoServer(t *testing.T) {
	withoutServer := []string{
		"load", "clean", "hosts check", "hosts clean", "agent", "workloads", "capture", "convert", // they never exit with 3
		"calibrate", // it measures the generator, and exits with 3 only if it is interrupted
		"copy",      // it measures nothing; copy_test.go tests its verdicts
		"device",    // package qualify tests it against emulated devices
	}
	for _, c := range newProgram().Subcommands {
		inTable := slices.ContainsFunc(verdictColumns, func(v verdictColumn) bool { return strings.HasPrefix(v.line, c.Name+" ") })
		if inTable == slices.Contains(withoutServer, c.Name) {
			t.Errorf("%s: add it to verdictColumns if it can exit with 3, and otherwise to withoutServer", c.Name)
		}
	}
}

func TestEveryCommandGivesTheTrueVerdictOnServersOfKnownBehavior(t *testing.T) {
	testmark.Slow(t)
	// These cells cover every server, command and decision.
	shortCells := []string{
		"equal/run", "slower/knee", "stalling/merge", "distant and slower/run", "failing/survey", "record destroyed/matrix",
		"generator paused/run-connections", "relapsing/overload", "corrupting/compare", "losing writes/run", "slow writes/run",
		"quota/compare-rate",
	}

	f := func(server string, b behavior, want ...result.Decision) {
		if len(want) != len(verdictColumns) {
			t.Fatalf("%s: %d decisions for %d commands", server, len(want), len(verdictColumns))
		}
		for i, c := range verdictColumns {
			cell := server + "/" + c.name
			isExtra := !slices.Contains(shortCells, cell)
			if testing.Short() && isExtra {
				continue
			}
			simulate(t, cell, time.Hour, func(ctx context.Context, t *testing.T) {
				if isExtra {
				}

				line := c.line
				if c.name == "compare" && b.roundTrip == 0 { // only a distant server needs more
					line += " --connections 32"
				}
				if c.name == "compare" && b.stall > 0 { // its slices must see a second stall
					line += " --budget 40s"
				}
				got := testServer(ctx, t, line, b)
				if got.decision != want[i] && (want[i] != notFail || got.decision == fail) {
					t.Errorf("got %s, want %s: %+v", got.decision, want[i], got.Verdicts)
				}
			})
		}
	}
	// A survey has no limit on latency. The baseline of a comparison is the equal server at the same distance.
	const cost = 2 * ms
	f("equal", behavior{cost: cost}, pass, pass, pass, pass, pass, pass, pass, pass, pass)
	f("slower", behavior{cost: 2 * cost}, fail, fail, fail, fail, fail, fail, pass, fail, fail)
	f("stalling", behavior{cost: cost, stall: 200 * ms}, fail, fail, fail, fail, fail, fail, pass, fail, fail)
	f("distant and slower", behavior{cost: 2 * cost, roundTrip: 150 * ms}, fail, fail, fail, fail, fail, fail, pass, fail, fail)
	f("failing", behavior{cost: cost, rejectsEvery: 10}, fail, fail, fail, fail, fail, fail, fail, fail, fail)
	f("record destroyed", behavior{cost: cost, destroysKey: true}, fail, fail, fail, fail, fail, fail, fail, fail, fail)
	f("corrupting", behavior{cost: cost, corruptsEvery: 500}, fail, fail, fail, fail, fail, fail, fail, fail, fail)
	f("losing writes", behavior{cost: cost, losesEvery: 10}, fail, fail, fail, fail, fail, fail, fail, fail, fail)
	f("slow writes", behavior{cost: cost, writeDelay: 150 * ms}, fail, fail, fail, fail, fail, fail, pass, fail, fail)
	f("relapsing", behavior{cost: cost, relapses: true}, pass, pass, pass, pass, fail, fail, fail, pass, pass)
	f("slow tail", behavior{cost: cost, slowShare: 0.04, slowDelay: 400 * ms}, fail, fail, fail, fail, fail, fail, pass, fail, fail)
	f("quota", behavior{cost: cost, quota: 200, burst: 100}, fail, fail, fail, fail, fail, fail, pass, fail, fail)
	f("generator paused", behavior{cost: cost, pause: 200 * ms},
		undecided, undecided, undecided, undecided, undecided, undecided, pass, notFail, notFail)
}

// verdictDocument is the result of a command, with its whole JSON document.
type verdictDocument struct {
	result.Study
	decision result.Decision
	text     []byte
}

func decode[T any](t *testing.T, d verdictDocument) (doc T) {
	t.Helper()
	if err := json.Unmarshal(d.text, &doc); err != nil {
		t.Fatalf("%v in %q", err, d.text)
	}
	return doc
}

// testServer runs a command line against a simulated server. The baseline is a sound server at the same distance.
func testServer(ctx context.Context, t *testing.T, line string, b behavior) verdictDocument {
	t.Helper()
	baseline := behavior{cost: 2 * ms, roundTrip: b.roundTrip}
	return execute(withServers(ctx, newSimulatedServer(baseline), newSimulatedServer(b)), t, line)
}

// execute runs a command line, and checks that its exit code follows from its verdicts.
func execute(ctx context.Context, t *testing.T, line string) (d verdictDocument) {
	t.Helper()
	args, dir := expect.LastFlags(strings.Fields(line)), t.TempDir()
	switch args[0] {
	case "matrix":
		return executeMatrix(ctx, t, args[1:])
	case "merge":
		shard := filepath.Join(dir, "shard")
		runProgram(ctx, slices.Concat([]string{"run", "--out", shard}, args[1:])...)
		args = []string{"merge", shard}
	}

	code, stdout, stderr := runProgram(ctx, append(args, "--json", "--out", filepath.Join(dir, "out"))...)
	d.text = []byte(stdout)
	if err := json.Unmarshal(d.text, &d.Study); err != nil {
		t.Fatalf("exit code %d, %v\n%s", code, err, stderr)
	}
	d.decision, _ = result.Conclude(d.Verdicts)
	if want := map[bool]int{true: command.ExitOK, false: command.ExitTargetMissed}[d.decision == pass]; code != want {
		t.Errorf("exit code %d for the decision %s\n%s", code, d.decision, stderr)
	}
	return d
}

// executeMatrix runs a matrix whose one cell has the given arguments of run. The command itself would start nodes.
func executeMatrix(ctx context.Context, t *testing.T, args []string) verdictDocument {
	doc, err := study.RunMatrix(ctx, &study.MatrixSpec{Dir: t.TempDir(), Workloads: args[:1], Devices: []string{"dram"},
		Nodes: []string{"1"}, ReplicationFactors: []string{"1"}, ValueSizes: []string{"64B"},
		BuildCell: func(c study.CellSpec) (*experiment.Spec, *study.KneeSpec, error) {
			f := command.NewFlagSet("matrix")
			o, r := runLoadCommand.defineFlags(f)
			if err := f.Parse(args); err != nil {
				return nil, nil, err
			}
			o.Dir = c.Dir
			o.Storage.Dilation = 1
			return o.Spec, nil, runLoadCommand.completeOptions(o, r, c.Workload)
		}}, experiment.Quiet{})
	if err != nil {
		t.Fatal(err)
	}
	decision, _ := doc.Conclude()
	if err := study.MatrixFailure(doc); (err == nil) != (decision == pass) {
		t.Errorf("%v for the decision %s", err, decision)
	}
	return verdictDocument{Study: doc.Study, decision: decision}
}

func TestAnInterruptedCommandKeepsItsMeasurementsAndDoesNotPass(t *testing.T) {
	testmark.Slow(t)
	stopAfter := map[string]time.Duration{"run": 4 * time.Second, "run-connections": 6200 * ms, // in the read-back
		"knee": 9 * time.Second, "overload": 12 * time.Second, "survey": 20 * time.Second, "compare": 23 * time.Second,
		"compare-rate": 19500 * ms} // in a continuous run
	for _, c := range verdictColumns {
		if stopAfter[c.name] == 0 {
			continue
		}
		simulate(t, c.name, stopAfter[c.name], func(ctx context.Context, t *testing.T) {
			got := testServer(ctx, t, c.line, behavior{cost: 2 * ms})
			doc := decode[struct {
				All          result.Operation
				Probes, Rows []any
				Baseline     float64 `json:"baseline_p99_us"`
			}](t, got)
			hasMeasurements := doc.All.OK > 0 || len(doc.Probes)+len(doc.Rows) > 0 || doc.Baseline > 0
			if got.decision != undecided || !hasMeasurements {
				t.Errorf("got %s, with measurements %t: %+v", got.decision, hasMeasurements, got.Verdicts)
			}
		})
	}
}

func TestASurveyFindsTheCapacity(t *testing.T) {
	testmark.Slow(t)
	simulate(t, "distant", time.Hour, func(ctx context.Context, t *testing.T) {
		line := "run " + serverURL + smallWorkload
		doc := decode[result.Survey](t, testServer(ctx, t, line, behavior{cost: 4 * ms, roundTrip: 150 * ms}))
		if math.Abs(doc.Rows[0].OpsPerSec-250) > 25 || doc.LimitedBy != "" {
			t.Errorf("the maximum is %.0f of 250 operations/s, and limited by %q", doc.Rows[0].OpsPerSec, doc.LimitedBy)
		}
	})
}

func TestAComparisonThatCouldNotFailDoesNotPass(t *testing.T) {
	testmark.Slow(t)
	distant, failing := behavior{cost: ms, roundTrip: 150 * ms}, behavior{cost: 2 * ms, rejectsEvery: 1}
	f := func(name string, b behavior, flags string, want result.Decision, by result.Interference) {
		simulate(t, name, time.Hour, func(ctx context.Context, t *testing.T) {
			ctx = withServers(ctx, newSimulatedServer(b), newSimulatedServer(b))
			doc := decode[result.Comparison](t, execute(ctx, t, compareLine+" --connections 32 --threshold 20% --budget 1s "+flags))
			expect.DeepEqual(t, doc.Reason, []any{doc.Gate, doc.LimitedBy}, []any{want, by})
		})
	}
	f("stated concurrency", distant, "", undecided, result.ByConcurrency)
	f("throughput at a rate", distant, "--rate 100/s --gate-on throughput", undecided, "")
	f("both reject writes", failing, "", fail, "")
}

func TestAComparisonNamesTheMetricThatFails(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, b behavior, flags, metric string, wantValue float64) {
		simulate(t, name, time.Hour, func(ctx context.Context, t *testing.T) {
			doc := decode[result.Comparison](t, testServer(ctx, t, compareLine+" "+flags, b))
			i := slices.IndexFunc(doc.Rows, func(r result.Change) bool { return r.Decision == fail })
			if doc.Gate != fail || i < 0 || doc.Rows[i].Name() != metric || math.Abs(doc.Rows[i].Candidate/wantValue-1) > 0.1 {
				t.Errorf("got %s with %+v, want a failure of %s at %v", doc.Gate, doc.Rows, metric, wantValue)
			}
		})
	}
	f("slower writes", behavior{cost: 2 * ms, writeDelay: 6 * ms}, "--rate 100/s --gate-on p50 --budget 30s", "update p50", 8000)
	f("burst credit", behavior{cost: 2 * ms, quota: 280, burst: 600}, "--connections 16 --budget 40s --gate-on p50", "throughput", 280)
	f("quota with few clients", behavior{cost: 2 * ms, roundTrip: 20 * ms, quota: 100, burst: 200},
		"--connections 4 --budget 40s --undecided pass", "throughput", 100)
	f("emptied", behavior{cost: 2 * ms, findsNothing: true}, "--rate 100/s --gate-on p50 --budget 10s", "get misses", 1)
}

func TestAShortComparisonCannotSetAStallAside(t *testing.T) {
	testmark.Slow(t)
	simulate(t, "compare", time.Hour, func(ctx context.Context, t *testing.T) {
		got := testServer(ctx, t, compareLine+" --budget 20s --connections 32", behavior{cost: 2 * ms, stall: 200 * ms})
		if got.decision == pass {
			t.Errorf("got a pass: %+v", got.Verdicts)
		}
	})
}

func TestALowRateKeepsTheBudget(t *testing.T) {
	testmark.Slow(t)
	simulate(t, "compare", time.Hour, func(ctx context.Context, t *testing.T) {
		got := testServer(ctx, t, compareLine+" --set mix=get:50,update:50 --threshold 50% --gate-on p50 --rate 20/s --budget 15s", behavior{cost: 2 * ms})
		if got.decision != pass || got.SpentSec > 20 {
			t.Errorf("got %s after %.0f s: %+v", got.decision, got.SpentSec, got.Verdicts)
		}
	})
}

func TestAServerPassesAComparisonWithItself(t *testing.T) {
	testmark.Slow(t)
	simulate(t, "compare", time.Hour, func(ctx context.Context, t *testing.T) {
		s := newSimulatedServer(behavior{cost: 2 * ms})
		if got := execute(withServers(ctx, s, s), t, compareLine+" --budget 10s"); got.decision != pass {
			t.Errorf("got %s: %+v", got.decision, got.Verdicts)
		}
	})
}

func TestAnUnchangedServerOnANoisyMachinePassesNineTimesInTen(t *testing.T) {
	testmark.Exhaustive(t)
	const runs = 20
	passed := 0
	for seed := range uint64(runs) {
		simulate(t, fmt.Sprint(seed), time.Hour, func(ctx context.Context, t *testing.T) {
			b := behavior{cost: 500 * time.Microsecond, noise: 0.08, seed: seed}
			ctx = withServers(ctx, newSimulatedServer(b), newSimulatedServer(b))
			got := execute(ctx, t, compareLine+" --threshold 5% --connections 16")
			if _, why := got.Conclude(); why != nil {
				t.Log(why.Text)
				return
			}
			passed++
		})
	}
	if 10*passed < 9*runs {
		t.Errorf("%d of %d comparisons passed", passed, runs)
	}
}

func TestAKneeThatWasNotConfirmedIsUndecided(t *testing.T) {
	// The burst credit lasts for a probe, but not for a confirmation, and the budget allows no second one.
	simulate(t, "knee", time.Hour, func(ctx context.Context, t *testing.T) {
		line := "knee" + serverFlags + " --slo p99=80ms --start 150/s --max 300/s --probe 8s --confirm 30s --budget 66s"
		got := testServer(ctx, t, line, behavior{cost: ms, quota: 200, burst: 1500})
		if k := decode[result.Knee](t, got); got.decision != undecided || k.Confirmed || k.KneeOpsPerSec == nil {
			t.Errorf("got %s with the probes %+v: %+v", got.decision, k.Probes, got.Verdicts)
		}
	})
}

func TestNoLoadExcusesAnOperationThatNeverSucceeds(t *testing.T) {
	simulate(t, "knee", time.Hour, func(ctx context.Context, t *testing.T) {
		got := testServer(ctx, t, "knee"+serverFlags+" --slo p99=80ms --start 300/s", behavior{cost: ms, rejectsEvery: 1})
		if _, why := got.Conclude(); got.decision != fail || why.Rule != result.RuleRejected {
			t.Errorf("got %s: %+v", got.decision, got.Verdicts)
		}
	})
}

func TestAnOverloadWithoutAnSLOSeesARelapse(t *testing.T) {
	testmark.Slow(t)
	const line = "overload" + serverFlags + " --rate 300/s --under 100% --over 180% --before 5s --over-for 5s --after 15s"
	for b, want := range map[behavior]result.Decision{
		{cost: 2 * ms}: pass, {cost: 2 * ms, relapses: true}: fail, {cost: 2 * ms, relapses: true, relapseLatency: 100 * ms}: fail,
	} {
		simulate(t, string(want), time.Hour, func(ctx context.Context, t *testing.T) {
			got := testServer(ctx, t, line, b)
			if doc := decode[result.Overload](t, got); got.decision != want || (doc.RecoverSec != nil) != (want == pass) {
				t.Errorf("%+v: got %s: %+v", b, got.decision, got.Verdicts)
			}
		})
	}
}

func TestAClosedLoopDoesNotPassALatencyLimitThroughStalls(t *testing.T) {
	f := func(name string, b behavior, want result.Decision) {
		simulate(t, name, time.Hour, func(ctx context.Context, t *testing.T) {
			got := testServer(ctx, t, "run"+serverFlags+" --closed 4 --warmup 0s --duration 5s --slo p99=80ms", b)
			if got.decision != want {
				t.Errorf("got %s, want %s: %+v", got.decision, want, got.Verdicts)
			}
		})
	}
	f("equal", behavior{cost: 2 * ms}, pass)
	f("stalling", behavior{cost: 2 * ms, stall: 200 * ms}, undecided)
	f("generator paused", behavior{cost: 2 * ms, pause: 200 * ms}, pass)
}

func TestOnlyTheGeneratorsOwnPausesCountAsLag(t *testing.T) {
	for _, b := range []behavior{{cost: 4 * ms}, {cost: 2 * ms, stall: 200 * ms}, {cost: 2 * ms, pause: 200 * ms}} {
		for _, c := range verdictColumns[:2] {
			simulate(t, c.name, time.Hour, func(ctx context.Context, t *testing.T) {
				s := decode[result.Summary](t, testServer(ctx, t, c.line, b))
				if lag := s.All.SchedulingLag.Value("p99"); lag > 100e3 != (b.pause > 0) {
					t.Errorf("the p99 of the lag is %.0f us with %+v", lag, b)
				}
			})
		}
	}
}

func TestTheStricterOfTwoLimitsApplies(t *testing.T) {
	var o experiment.Spec
	if err := o.AddLimits(strings.Fields("errors=5% errors=0.1% errors=50% throughput=5/s throughput=900/s throughput=1/s")); err != nil {
		t.Fatal(err)
	}
	expect.DeepEqual(t, "limits", o.Limits, experiment.Limits{MaxErrorShare: new(0.001), MinThroughput: 900})
}

func TestErrorsCountByTimeInAClosedLoopAndOnlyIfSentInASurvey(t *testing.T) {
	f := func(name string, l experiment.Limits, s result.Summary, want int) {
		t.Helper()
		s.DurationSec, s.Generator.InFlightMax = 4, 2
		s.Operations = map[string]result.Operation{"get": s.All}
		expect.Equal(t, name, len(l.ErrorVerdicts(&s)), want)
	}
	outage := func(waitMS float64) result.Summary {
		return result.Summary{Loop: "closed", All: result.Operation{Count: 100_000, OK: 99_996},
			Outages: &result.Outages{List: []result.Outage{{DurationSec: 2, Failed: 4, LongestWaitMS: waitMS}}}}
	}
	f("timeouts", experiment.Limits{}, outage(2000), 1)
	f("rejections", experiment.Limits{}, outage(50), 0)

	overloaded := result.Summary{Loop: "open", All: result.Operation{Count: 100, OK: 90}}
	overloaded.Generator.Shed = 10
	f("a stated rate", experiment.Limits{}, overloaded, 1)
	f("a survey", experiment.Limits{ExcusesUnsent: true}, overloaded, 0)
	overloaded.Generator.Shed = 5
	f("a survey with errors", experiment.Limits{ExcusesUnsent: true}, overloaded, 1)
}

func TestOneErrorOfARareOperationFailsOnlyAStatedLimit(t *testing.T) {
	f := func(l experiment.Limits, gets, updates int64, want int) {
		t.Helper()
		s := result.Summary{Operations: map[string]result.Operation{
			"get": {Count: 1000, OK: 1000 - gets}, "update": {Count: 50, OK: 50 - updates}}}
		expect.Equal(t, fmt.Sprint(gets, " and ", updates, " errors"), len(l.ErrorVerdicts(&s)), want)
	}
	f(experiment.Limits{}, 0, 1, 0)
	f(experiment.Limits{}, 0, 2, 1)
	f(experiment.Limits{}, 11, 0, 1)
	f(experiment.Limits{MaxErrorShare: new(0.01)}, 0, 1, 1)
}

func TestTheReadBackIsPacedAndCountsOnlyRecordsThatStayUnreadable(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, b behavior, flags string, unreadable, minRead int64) {
		simulate(t, name, time.Hour, func(ctx context.Context, t *testing.T) {
			s := newSimulatedServer(b)
			got := execute(withServers(ctx, nil, s), t, "run"+serverFlags+" --rate 10/s --warmup 0s --duration 5s --slo errors=5% "+flags)
			a := decode[result.Summary](t, got).Audit
			isComplete := a.ReadBack+a.ReadBackFailed == a.KeysWritten
			expect.Equal(t, "unreadable records", a.ReadBackFailed, unreadable)
			expect.Equal(t, "the run passed", got.decision == pass, unreadable == 0)
			expect.Equal(t, "the audit lists no skipped check", a.NotChecked == "", isComplete)
			if a.ReadBack < minRead {
				t.Errorf("%d records were read back, want at least %d", a.ReadBack, minRead)
			}
			if 2*s.rejectedReads > s.reads || s.longestRead >= time.Second {
				t.Errorf("the server rejected %d reads, served %d, and took up to %v", s.rejectedReads, s.reads, s.longestRead)
			}
		})
	}
	f("destroyed record", behavior{cost: ms, destroysKey: true}, "--read-back 5m", 1, 399)
	f("slow server", behavior{cost: 20 * ms}, "--deadline 1s --read-back 4s", 0, 190)
	for _, quota := range []float64{20, 50, 150} {
		b := behavior{cost: ms, quota: quota, burst: 20, rejectsExcess: true}
		f(fmt.Sprint("quota of ", quota), b, "--read-back 2s", 0, int64(1.5*quota))
	}
	f("quota and enough time", behavior{cost: ms, quota: 50, burst: 20, rejectsExcess: true}, "--read-back 12s", 0, 400)
	f("quota and a destroyed record", behavior{cost: ms, quota: 50, burst: 20, rejectsExcess: true, destroysKey: true}, "--read-back 15s", 1, 399)
	f("quota per minute", behavior{cost: ms, readsPerMinute: 200}, "", 0, 150)
	f("quota per minute and enough time", behavior{cost: ms, readsPerMinute: 200}, "--read-back 5m", 0, 400)
}

func TestATargetThatStopsDuringTheReadBackFails(t *testing.T) {
	simulate(t, "", time.Hour, func(ctx context.Context, t *testing.T) {
		s := newSimulatedServer(behavior{cost: ms, diesAfterReads: 200})
		got := execute(withServers(ctx, nil, s), t, "run"+serverFlags+" --rate 10/s --warmup 0s --duration 5s")
		a := decode[result.Summary](t, got).Audit
		if got.decision != fail || a.ReadBack == 0 || a.ReadBack+a.ReadBackFailed != a.KeysWritten {
			t.Errorf("got %s with %+v", got.decision, a)
		}
	})
}

func TestCurvesShowTheKnownBehaviorOfAServer(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, b behavior, wantErr error, minP99, maxP99 time.Duration) {
		simulate(t, name, time.Hour, func(ctx context.Context, t *testing.T) {
			w, err := workloads.Load("ycsb-b")
			if err = errors.Join(err, w.Set("records", "400"), w.Set("value-size", "64B")); err != nil {
				t.Fatal(err)
			}
			o := experiment.NewSpec(w)
			o.Dir = t.TempDir()
			o.Closed, o.Warmup, o.Duration, o.Deadline = 4, 0, 800*ms, time.Minute
			o.Clients = 2
			ctx = withServers(ctx, nil, newSimulatedServer(b))
			series, err := study.MeasureCurves(ctx, []study.Contender{{Spec: o, Cores: 1}}, rounds.Config{})
			if !errors.Is(err, wantErr) {
				t.Fatalf("got error %v, want %v", err, wantErr)
			}
			if err != nil {
				return
			}

			s := rounds.Summarize(series, rounds.Limits{}, 0)[0].Summary
			if s.InFlight != 2*o.Clients {
				t.Errorf("%d clients had %d requests in flight, want two each", o.Clients, s.InFlight)
			}
			if share := s.OpsPerSecPerCore.Value * b.cost.Seconds(); share < 0.85 || share > 1.05 {
				t.Errorf("the maximum is %.2f of the capacity, with %d requests in flight", share, s.InFlight)
			}
			if p99 := time.Duration(1e3 * s.P99US.Value); p99 < minP99 || p99 > maxP99 {
				t.Errorf("the p99 is %v, want %v to %v", p99, minP99, maxP99)
			}
		})
	}
	f("distant", behavior{cost: 2 * ms, roundTrip: 30 * ms}, nil, 32*ms, 50*ms)
	f("stalling", behavior{cost: 2 * ms, stall: 200 * ms}, nil, 100*ms, 220*ms)
	f("failing", behavior{cost: 2 * ms, rejectsEvery: 10}, experiment.ErrFailedVerdict, 0, 0)
}
