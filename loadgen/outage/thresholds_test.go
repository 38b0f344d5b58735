package outage

import (
	"fmt"
	"math"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

func TestAnOutageAddsUpItsSeconds(t *testing.T) {
	in := quiet()
	in.Timeline[3].Add(&result.TimelineRow{Failed: 4, InDoubt: 6, First: 3200 * ms, LastFailed: 3900 * ms, Ended: 3950 * ms})
	in.stall(3800*ms, 4450*ms, 7) // below 1 %, but next to a disturbed second
	in.Timeline[9].Add(&result.TimelineRow{Failed: 4, InDoubt: 5, First: 9000 * ms, LastFailed: 9100 * ms, Ended: 9100 * ms})
	in.fail(1500*ms, 1600*ms, 1) // two seconds before and after the disturbed second
	in.fail(5000*ms, 5001*ms, 2)
	expect.DeepEqual(t, "outages", Detect(in), &result.Outages{StallThresholdMS: 250, FailedOutsideOutages: 12, List: []result.Outage{
		{StartSec: 3.2, DurationSec: 1.25, Failed: 4, InDoubt: 6, Stalled: 7, LongestWaitMS: 650}}})

	in = quiet()
	in.Timeline[3].Add(&result.TimelineRow{Failed: 10, First: 3000 * ms, LastFailed: 3100 * ms, Slowest: result.Span{Length: 700 * ms}})
	expect.DeepEqual(t, "at least the longest wait", spans(Detect(in)), [][2]time.Duration{{3000 * ms, 700 * ms}})
}

func TestOutagesAreJoinedWithinASecondOr20Operations(t *testing.T) {
	f := func(rate float64, gap time.Duration, want int) {
		t.Helper()
		in := quiet()
		in.Summary.OfferedOpsPerSec = rate
		in.fail(2000*ms, 2500*ms, 100)
		in.fail(2500*ms+gap, 2600*ms+gap, 100)
		expect.DeepEqual(t, fmt.Sprint(gap, " at ", rate), len(Detect(in).List), want)
	}
	f(1000, 1000*ms, 1)
	f(1000, 1001*ms, 2)
	f(0, 1001*ms, 2)
	f(5, 4000*ms, 1)
	f(5, 4001*ms, 2)
}

func TestTheStallThresholdIsTenTimesTheUsualLatency(t *testing.T) {
	in := quiet()
	for _, r := range []result.SeriesRow{{OK: 1, ResponseP50US: math.NaN()}, {OK: 1, ResponseP50US: 90e3}, {OK: 1, ResponseP50US: 42.6e3},
		{OK: 1, ResponseP50US: 50e3}, {ResponseP50US: 1}, {OK: 1, Failed: 1, InDoubt: 1, ResponseP50US: 1}} {
		r.Op = "scan"
		in.Series = append(in.Series, r, result.SeriesRow{Op: "put", OK: 1, ResponseP50US: math.Inf(1)})
	}
	expect.DeepEqual(t, "426 ms, rounded to 10 ms", Detect(in).StallThresholdMS, 430.0)
}

func TestAStallCountsFromTheThresholdWithoutTheGeneratorsPause(t *testing.T) {
	f := func(loop string, n int64, wait time.Duration, pause result.Span, want int) {
		t.Helper()
		in := quiet()
		in.Summary.Loop, in.Timeline[pause.At/time.Second].Pause = loop, pause
		in.stall(5000*ms, 5000*ms+wait, n)
		expect.DeepEqual(t, fmt.Sprint(loop, n, wait, pause), len(Detect(in).List), want)
	}
	f("open", 10, 250*ms, result.Span{}, 1)
	f("open", 10, 249*ms, result.Span{}, 0)
	f("open", 9, 900*ms, result.Span{}, 0)
	f("closed", 1, 250*ms, result.Span{}, 1)
	f("open", 10, 400*ms, result.Span{At: 1000 * ms, Length: 4150 * ms}, 1) // 150 ms of the wait
	f("open", 10, 400*ms, result.Span{At: 1000 * ms, Length: 4151 * ms}, 0)
	f("open", 10, 400*ms, result.Span{At: 5250 * ms, Length: 900 * ms}, 1)
	f("open", 10, 400*ms, result.Span{At: 5249 * ms, Length: 900 * ms}, 0)

	in := quiet()
	in.Summary.Loop = "closed"
	in.fail(5000*ms, 5001*ms, 1)
	expect.DeepEqual(t, "one quick failure in a closed loop", len(Detect(in).List), 0)
}

func TestAPauseIsNamedFromAQuarterOfTheOutageAnd125ms(t *testing.T) {
	f := func(length, each time.Duration, want float64) {
		t.Helper()
		in := quiet()
		in.stall(5800*ms, 5800*ms+length, 100)
		in.Timeline[5].Pause, in.Timeline[6].Pause = result.Span{At: 5800 * ms, Length: each}, result.Span{At: 6050 * ms, Length: each}
		expect.DeepEqual(t, fmt.Sprint(length, each), Detect(in).List[0].GeneratorPauseMS, want)
	}
	f(800*ms, 100*ms, 200)
	f(800*ms, 99*ms, 0)
	f(400*ms, 62500*time.Microsecond, 125)
	f(400*ms, 62*ms, 0)
}

func TestAnOutageIsOngoingIfItsLastOperationsFailed(t *testing.T) {
	// The margin is the time of 20 operations, at least 50 ms and at most half of the run.
	for rate, margin := range map[float64]time.Duration{1000: 50 * ms, 100: 200 * ms, 1: 10 * time.Second} {
		for early, want := range map[time.Duration]bool{0: true, ms: false} {
			in, last := quiet(), 20*time.Second-margin-early
			in.Summary.OfferedOpsPerSec = rate
			in.Timeline[last/time.Second].Add(&result.TimelineRow{Failed: 50, InDoubt: 50, First: last, LastFailed: last})
			expect.DeepEqual(t, fmt.Sprint(last, " at ", rate), Detect(in).List[0].Ongoing, want)
		}
	}
}

func TestOnlyChangesThatMayInterruptServiceAreReported(t *testing.T) {
	view := func(key string, members int) result.NodeSample {
		return result.NodeSample{Up: true, ViewKey: key, Members: members}
	}
	var down result.NodeSample
	f := func(want string, samples ...result.NodeSample) {
		t.Helper()
		expect.DeepEqual(t, fmt.Sprint(samples), describeChange("n", samples), want)
	}
	f("", view("a", 3), down)
	f("", view("a", 3), down, view("a", 3))
	f("", down, down, down)
	f("", view("a", 3), view("b", 4))
	f("", view("", 3), view("b", 2))
	f("", view("a", 3), view("", 2))
	f("n stopped responding", view("a", 3), down, down)
	f("the cluster shrank from 3 to 2 nodes", view("a", 3), down, view("b", 2))
	f("n restarted or changed its role", view("a", 1), view("b", 1))
	f("the cluster's topology changed", view("a", 2), view("b", 2))
}

func TestAnOutageNamesAServerByItsAddressUnlessItHasAName(t *testing.T) {
	f := func(name, addr, want string) {
		t.Helper()
		in := quiet()
		in.Summary.Servers = []result.Server{{Name: "other_1", Addr: "other:1"}, {Name: name, Addr: addr}}
		in.restart(name, 5)
		expect.Equal(t, name, DescribeCause(Detect(in).List[0]), want+" restarted or changed its role")
	}
	f("127.0.0.1_27105", "127.0.0.1:27105", "127.0.0.1:27105")
	f("___1__6379", "[::1]:6379", "[::1]:6379")
	f("_run_my_cache.sock", "/run/my_cache.sock", "/run/my_cache.sock")
	f("node_1", "127.0.0.1:4300", "node_1")
}

// restart adds a node that is seen with another view from the given time.
func (in *Input) restart(node string, atSec float64) {
	if in.Nodes == nil {
		in.Nodes = map[string][]result.NodeSample{}
	}
	in.Nodes[node] = []result.NodeSample{{TSec: -5, Up: true, ViewKey: "a"}, {TSec: atSec, Up: true, ViewKey: "b"}}
}

func TestATopologyChangeBelongsToAnOutageFrom2sBeforeTo3sAfter(t *testing.T) {
	// The two failures are an outage only if the change explains them.
	for atSec, want := range map[float64][]int64{-0.001: nil, 0: {0}, 7.999: {0}, 8: {2}, 13.5: {2}, 13.501: {0}, 20: {0}, 20.001: nil} {
		in := quiet()
		in.fail(10000*ms, 10500*ms, 2)
		in.restart("n", atSec)
		var failed []int64
		for _, o := range Detect(in).List {
			failed = append(failed, o.Failed)
		}
		expect.DeepEqual(t, fmt.Sprint("failures of the outages with a change at ", atSec), failed, want)
	}

	in := quiet()
	in.fail(6000*ms, 6100*ms, 100)
	in.fail(8000*ms, 8300*ms, 100)
	in.fail(10000*ms, 10200*ms, 100)
	for i := range 10 {
		in.restart(fmt.Sprint("n", i), 9)
	}
	in.restart("early", 1)
	var notes []int
	for _, o := range Detect(in).List {
		notes = append(notes, len(o.TopologyChanges))
	}
	expect.DeepEqual(t, "the longest outage lists up to 8 changes", notes, []int{1, 0, 8, 0})
}

func TestAChangeWithoutErrorsLastsAsLongAsTheSlowestOperationNearIt(t *testing.T) {
	for sent, near := range map[time.Duration]bool{6999 * ms: false, 7000 * ms: true, 12000 * ms: true, 12001 * ms: false} {
		in := quiet()
		in.Timeline[sent/time.Second].Slowest = result.Span{At: sent, Length: 90 * ms}
		in.restart("n", 10)
		expect.DeepEqual(t, fmt.Sprint("an operation at ", sent), Detect(in).List[0].DurationSec, map[bool]float64{true: 0.09, false: 0.002}[near])
	}
}

func TestTheLastOf1000OutagesCoversAllLaterOnes(t *testing.T) {
	in := Input{Summary: &result.Summary{DurationSec: 3000}}
	for sec := 0; sec < 2*1003; sec += 2 {
		at := time.Duration(sec) * time.Second
		in.Timeline = append(in.Timeline, result.TimelineRow{TSec: sec, Operations: 1, Failed: 1, First: at, LastFailed: at, Ended: at})
	}
	in.restart("n", 2900)
	list := Detect(in).List
	expect.DeepEqual(t, "outages, and failures of the last", []int{len(list), int(list[len(list)-1].Failed)}, []int{1000, 4})
}

func TestTheWarningDescribesTheLongestUnexplainedOutage(t *testing.T) {
	f := func(want string, list ...result.Outage) {
		t.Helper()
		s := &result.Summary{Outages: &result.Outages{List: list}, Faults: []result.Fault{{AtSec: 50}}}
		expect.DeepEqual(t, "verdicts", Verdicts(s), []result.Verdict{{Rule: "OUTAGE", Level: result.Warn, Text: want}})
	}
	short := result.Outage{StartSec: 2.5, DurationSec: 0.9991}
	f("an outage started at 2.50 s and lasted 999 ms: no operation failed or stalled", short)
	f("2 outages; the longest started at 20.00 s and lasted 1.00 s, until the end of the run: "+
		"3 operations failed, 4 are in doubt and 7 stalled; n left; the generator itself was paused for 300 ms", short,
		result.Outage{StartSec: 20, DurationSec: 1, Ongoing: true, Failed: 3, InDoubt: 4, Stalled: 7, GeneratorPauseMS: 300,
			TopologyChanges: []string{"n left"}},
		result.Outage{StartSec: 51, DurationSec: 8})
	expect.DeepEqual(t, "not measured", Verdicts(&result.Summary{}), []result.Verdict{})
}
