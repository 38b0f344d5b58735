package outage

import (
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
)

const ms = time.Millisecond

// quiet returns 20 seconds of 1,000 operations that take at most 2 ms.
func quiet() Input {
	in := Input{Summary: &result.Summary{Loop: "open", DurationSec: 20, OfferedOpsPerSec: 1000}}
	for t := range 20 {
		in.Timeline = append(in.Timeline, result.TimelineRow{
			TSec:       t,
			Operations: 1000,
			Slowest:    result.Span{At: time.Duration(t) * time.Second, Length: 2 * ms},
		})
		in.Series = append(in.Series, result.SeriesRow{TSec: t, Op: "get", OK: 1000, ResponseP50US: 200})
	}
	return in
}

// fail makes n operations between from and to fail at once, within one second.
func (in Input) fail(from, to time.Duration, n int64) {
	in.Timeline[to/time.Second].Add(&result.TimelineRow{Failed: n, First: from, LastFailed: to, Ended: to})
}

// stall makes n operations wait from from until to.
func (in Input) stall(from, to time.Duration, n int64) {
	in.Timeline[to/time.Second].Add(&result.TimelineRow{
		Stalled:     n,
		First:       from,
		LastStalled: to,
		Ended:       to,
		Slowest:     result.Span{At: from, Length: to - from},
	})
}

func spans(found *result.Outages) (list [][2]time.Duration) {
	for _, o := range found.List {
		list = append(list, [2]time.Duration{fromSeconds(o.StartSec), fromSeconds(o.DurationSec)})
	}
	return list
}

func TestSeparateOutagesStaySeparate(t *testing.T) {
	in := quiet()
	in.fail(2995*ms, 2999*ms, 2) // too few for an outage, but its beginning
	in.fail(3000*ms, 3900*ms, 300)
	in.stall(8000*ms, 9500*ms, 1200)
	in.fail(14000*ms, 14001*ms, 3)
	in.fail(19000*ms, 19999*ms, 1000)
	found := Detect(in)
	want := [][2]time.Duration{{2995 * ms, 905 * ms}, {8000 * ms, 1500 * ms}, {19000 * ms, 999 * ms}}
	if got := spans(found); !slices.Equal(got, want) {
		t.Fatalf("outages %v, want %v", got, want)
	}
	if first := found.List[0]; first.Failed != 302 || first.Ongoing || !found.List[2].Ongoing || found.FailedOutsideOutages != 3 {
		t.Errorf("got %+v", found)
	}
}

func TestOutagesAreNotMeasuredWithoutOperations(t *testing.T) {
	if found := Detect(Input{Summary: &result.Summary{}, Timeline: []result.TimelineRow{{}}}); found != nil {
		t.Errorf("got %+v, want nil", found)
	}
}

func TestAPausedGeneratorIsNoOutage(t *testing.T) {
	in := quiet()
	in.stall(5000*ms, 6200*ms, 40)
	in.Timeline[5].Pause = result.Span{At: 5001 * ms, Length: 1190 * ms}
	if got := spans(Detect(in)); got != nil {
		t.Errorf("outages %v, want none", got)
	}
	in.fail(6190*ms, 6200*ms, 500)
	if list := Detect(in).List; len(list) != 1 || !strings.Contains(DescribeEffect(list[0]), "generator itself was paused for 1190 ms") {
		t.Errorf("got %+v, want an outage that names the pause", list)
	}
}

func TestATargetThatIsAlwaysSlowHasNoOutage(t *testing.T) {
	in := quiet()
	for i := range in.Series {
		in.Series[i].ResponseP50US = 300e3
		in.stall(time.Duration(i)*time.Second, time.Duration(i)*time.Second+400*ms, 900)
	}
	if found := Detect(in); len(found.List) > 0 || found.StallThresholdMS != 3000 {
		t.Errorf("got %+v, want no outage and a threshold of 3 s", found)
	}
}

func TestAFailoverWithoutErrorsIsFoundByTheTopology(t *testing.T) {
	in := quiet()
	in.Timeline[7].Slowest = result.Span{At: 7300 * ms, Length: 180 * ms}
	in.Nodes = map[string][]result.NodeSample{}
	for i := range 20 {
		survivor := result.NodeSample{TSec: float64(i), Up: i != 2, ViewKey: "a", Members: 3} // it misses one poll
		if i >= 8 {
			survivor.ViewKey, survivor.Members = "b", 2
		}
		if i >= 15 {
			survivor.ViewKey, survivor.Members = "c", 3
		}
		in.Nodes["node1"] = append(in.Nodes["node1"], survivor)
		in.Nodes["node3"] = append(in.Nodes["node3"], result.NodeSample{
			TSec:    float64(i),
			Up:      i < 8 || i >= 15,
			ViewKey: survivor.ViewKey,
			Members: 3,
		})
	}
	found := Detect(in)
	if got, want := spans(found), [][2]time.Duration{{7300 * ms, 180 * ms}}; !slices.Equal(got, want) {
		t.Fatalf("outages %v, want %v", got, want)
	}
	if got, want := DescribeCause(found.List[0]), "the cluster shrank from 3 to 2 nodes; node3 stopped responding"; got != want {
		t.Errorf("cause %q, want %q", got, want)
	}
	s := &result.Summary{Outages: found}
	if len(Verdicts(s)) != 1 {
		t.Error("no warning of an outage that no fault explains")
	}
	s.Faults = []result.Fault{{AtSec: 7.3, Action: "kill"}}
	if len(Verdicts(s)) != 0 {
		t.Error("a warning of an outage that was injected")
	}
}
