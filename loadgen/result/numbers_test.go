package result

import (
	"math"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"headroom/loadgen/hlog"
)

const ms = time.Millisecond

// none is a number that was not measured or is infinite.
var none *float64

func check(t *testing.T, name string, got, want any) {
	t.Helper()
	if d := cmp.Diff(want, got, cmpopts.EquateApprox(1e-9, 1e-12), cmpopts.EquateNaNs()); d != "" {
		t.Errorf("%s (-want +got):\n%s", name, d)
	}
}

// Below 262 us, a histogram has buckets of 128 ns and reports the highest value of a bucket. The
// sample of rank r is recorded in bucket r, so that every rank has a value of its own.
func TestPercentilesAndTheirIntervalsHaveTheDocumentedRanks(t *testing.T) {
	h := NewHistogram()
	for r := int64(1); r <= 995; r++ {
		must(t, h.RecordValue(128*r))
	}
	rank := func(r float64) *float64 { return new(math.Round((128*r+127)/10) / 100) }
	// The interval is n*p ± 2.5758*sqrt(n*p*(1-p)), rounded outwards: ±40.7, ±24.4 and ±8.1 for n = 1,000.
	check(t, "5 of 1,000 failed", Summarize(h, 5), Percentiles{P50: rank(500), P90: rank(900), P99: rank(990), Samples: 1000,
		TooFewSamples: []string{"p99_9"}, Infinite: []string{"max"}, Wide: []string{"p50", "p90", "p99"},
		CI99: map[string][2]*float64{"p50": {rank(459), rank(541)}, "p90": {rank(875), rank(925)}, "p99": {rank(981), nil}}})
	check(t, "maximum", Summarize(h, 0).Max, rank(995))
	check(t, "maximum with one failure", Summarize(h, 1).Max, none)
	for p, want := range map[float64]float64{0: 255, 0.0015: 383, 0.995: 995*128 + 127, 0.9951: math.Inf(1)} {
		c := hlog.CountsOf(h)
		c.Infinite = 5
		check(t, "Quantile", []float64{p, c.Quantile(p)}, []float64{p, want})
	}

	h.Reset()
	check(t, "without samples", Summarize(h, 0).TooFewSamples, []string{"p50", "p90", "p99", "p99_9", "max"})
	must(t, h.RecordValues(128, 29_969), h.RecordValue(256), h.RecordValues(384, 30))
	p := Summarize(h, 0)
	check(t, "p99.9 of 30,000", p.P999, rank(2))
	check(t, "imprecise percentiles of 30,000", p.Wide, []string{"p99", "p99_9"})
}

func TestAPercentileNeedsTheDocumentedSampleSize(t *testing.T) {
	// 2.5758² * p/(1-p) is 6.6, 59.7, 656.9 and 6628.3.
	for p, n := range map[float64]int64{0.5: 7, 0.9: 60, 0.99: 657, 0.999: 6629} {
		check(t, "Supported", []any{p, CanBoundPercentile(p, n-1), CanBoundPercentile(p, n)}, []any{p, false, true})
	}
}

func TestStageRowsAreMeansAroundTheirPercentile(t *testing.T) {
	list := make([]StageSample, 1000)
	for i := range list {
		rank := float64(1000 - i)
		list[i].ResponseUS = 10 * rank
		list[i].StagesUS[0], list[i].StagesUS[11] = 2*rank, 5*rank
	}
	got := SummarizeStages(list)
	row := func(at string, first, last float64) StageRow {
		mean, stages := (first+last)/2, map[string]float64{}
		for _, name := range StageNames {
			stages[name] = 0
		}
		stages["lateness"], stages["receive"] = 2*mean, 5*mean
		return StageRow{Percentile: at, Samples: int(last - first + 1), FromUS: 10 * first, ToUS: 10 * last,
			ResponseUS: 10 * mean, StagesUS: stages, UnaccountedUS: 3 * mean}
	}
	check(t, "rows", got.Rows, []StageRow{row("p50", 451, 550), row("p99", 986, 995)})
	check(t, "one stage", got.StagesUS["receive"], StagePercentiles{P50: new(5 * 500.0), P99: new(5 * 990.0)})
	check(t, "the caller's list", list[0].ResponseUS, 10_000.0)
	check(t, "median of the ranks 1 to 7", SummarizeStages(list[993:]).StagesUS["lateness"].P50, new(2*4.0))
	check(t, "rows with 4 samples around the median", len(SummarizeStages(list[:30]).Rows), 0) // ranks 14 to 17
	check(t, "rows with 5 samples around the median", len(SummarizeStages(list[:31]).Rows), 1) // ranks 14 to 18
}

func TestTimelineRowsAddUp(t *testing.T) {
	a := TimelineRow{Operations: 100, Failed: 1, InDoubt: 2, Stalled: 4, First: 30, LastFailed: 90, LastStalled: 50,
		Ended: 95, Slowest: Span{31, 20}, Pause: Span{32, 7}}
	b := TimelineRow{Operations: 200, Failed: 10, InDoubt: 20, Stalled: 40, First: 20, LastFailed: 60, LastStalled: 70,
		Ended: 75, Slowest: Span{21, 45}, Pause: Span{42, 3}}
	want := TimelineRow{Operations: 303, Failed: 11, InDoubt: 22, Stalled: 44, First: 20, LastFailed: 90, LastStalled: 70,
		Ended: 95, Slowest: Span{21, 45}, Pause: Span{32, 7}}
	for _, order := range [][]TimelineRow{{a, b, {Operations: 3}}, {{Operations: 3}, b, a}} {
		var sum TimelineRow
		for _, r := range order {
			sum.Add(&r)
		}
		check(t, "sum", sum, want)
	}
	check(t, "Affected", want.Affected(), int64(77))
	check(t, "End", want.Slowest.End(), time.Duration(66))
}

func TestFailoverTimeSpansTheOutagesOfAFault(t *testing.T) {
	f := func(name string, oneViewMS *float64, want *float64, list ...Outage) {
		t.Helper()
		s := Summary{Outages: &Outages{List: list}}
		check(t, name, s.FailoverMS(&Fault{AtSec: 10, MaxResponseMS: new(77.0), ViewAgreedMS: oneViewMS}), want)
	}
	failing := func(start, length float64) Outage { return Outage{StartSec: start, DurationSec: length, Failed: 1} }
	f("no outage", nil, new(77.0))
	f("one outage", nil, new(2500.0), failing(10.25, 2.5))
	f("writes in doubt", nil, new(500.0), Outage{StartSec: 10, DurationSec: 0.5, Failed: 2, InDoubt: 2})
	f("a longer wait", nil, new(900.0), Outage{StartSec: 10, DurationSec: 0.5, Stalled: 1, LongestWaitMS: 900})
	f("no affected operation", nil, new(77.0), Outage{StartSec: 10, DurationSec: 0.5})
	f("ends before the fault", nil, new(77.0), failing(9, 0.99))
	f("ends at the fault", nil, new(500.0), failing(9.5, 0.5))
	f("counts at most 1 s before the fault", nil, new(3000.0), failing(5, 7))
	f("starts 1 s after the fault", new(200.0), new(250.0), failing(11, 0.25))
	f("starts later", nil, new(77.0), failing(11.01, 0.25))
	f("two before the new view", new(4000.0), new(4250.0), failing(10.25, 1), failing(14, 0.5), failing(14.75, 9))
	f("until the end of the run", nil, nil, Outage{StartSec: 10, DurationSec: 5, InDoubt: 1, Ongoing: true})
	check(t, "outages not measured", (&Summary{}).FailoverMS(&Fault{MaxResponseMS: new(77.0)}), new(77.0))
}

func TestARecoveryIsAttributedToTheLaterFaultThatEndsWithIt(t *testing.T) {
	s := Summary{Faults: []Fault{
		{AtSec: 10, RedundancyRestoredSec: new(25.0)},
		{AtSec: 20, RedundancyRestoredSec: new(15.0)},
		{AtSec: 30, RedundancyRestoredSec: new(5.0019)},
		{AtSec: 31, RedundancyRestoredSec: new(3.9979)},
		{AtSec: 32},
	}}
	for i, want := range []*Fault{&s.Faults[2], &s.Faults[2], nil, nil, nil} {
		check(t, "RestoredBy", s.RestoringFault(&s.Faults[i]), want)
	}
}

func TestTheImpactOfANetworkPartitionSumsTheSecondsThatItOverlaps(t *testing.T) {
	seconds := []SiteSecond{
		{TSec: 1, Site: 2, OK: 1000},
		{TSec: 2, Site: 2, OK: 1, Failed: 2, InDoubt: 3, MaxResponseUS: 9000, MaxOKResponseUS: 2500},
		{TSec: 2, Site: 1, OK: 7, MaxResponseUS: 300, MaxOKResponseUS: 300},
		{TSec: 3, Site: 2, OK: 10, Failed: 20, InDoubt: 30, MaxResponseUS: 4000, MaxOKResponseUS: 1500},
		{TSec: 4, Site: 2, OK: 2000},
	}
	// A second counts if the cut lasts for 50 ms of it.
	want := []CutImpact{{ClientSite: 1, OK: 7, MaxResponseMS: 0.3, MaxOKResponseMS: 0.3},
		{ClientSite: 2, OK: 11, Failed: 22, InDoubt: 33, MaxResponseMS: 9, MaxOKResponseMS: 2.5}}
	check(t, "49 ms of seconds 1 and 4", CutImpactOf(seconds, 1.951, 4.049), want)
	want[1].OK += 3000
	check(t, "51 ms of seconds 1 and 4", CutImpactOf(seconds, 1.949, 4.051), want)
	check(t, "bad records", (&ClusterComparison{Diverged: 1, Lost: 20, Resurrected: 300, Unreadable: 4000}).Bad(), int64(321))
}

func TestHitRatioCountsGetsAndFieldReads(t *testing.T) {
	s := Summary{Operations: map[string]Operation{"get": {OK: 300, NotFound: 70}, "get-field": {OK: 100, NotFound: 30},
		"put": {OK: 999}}, Delivered: []DeliveredProperty{{Aspect: "mix", Samples: 5}, {Aspect: AspectHitRatio, Delivered: 0.4, Samples: 50}}}
	check(t, "gets", s.DescribeHits(), "75.0 % of 400 reads found a record")
	s.Target = "null"
	check(t, "batches", s.DescribeHits(), "40.0 % of 50 reads found a record")
	for notFound, want := range map[int64]string{0: "100.0", 1: "99.9"} {
		s = Summary{Operations: map[string]Operation{"get": {OK: 50_000, NotFound: notFound}}}
		check(t, "rare misses", s.DescribeHits(), want+" % of 50000 reads found a record")
	}
	check(t, "no reads", (&Summary{}).DescribeHits(), "")
	check(t, "no successful reads", Operation{Failed: 3}.HitRatio(), none)
	check(t, "one read", Operation{OK: 1}.HitRatio(), new(1.0))
}

func TestDeliveredLoadIsStoredAsSumsInThousandths(t *testing.T) {
	d := DeliveredProperty{Subject: "gets", Unit: UnitShare, Intended: 0.5, Delivered: 0.475, Samples: 200}
	meters := []Meter{{"delivered_3_samples", 0, 200}, {"delivered_3_sum_milli", 0, 95_000}, {"delivered_3_intended_milli", 0, 100_000}}
	check(t, "Meters", d.Meters(3), meters)
	byName := map[string]Meter{meters[0].Name: meters[0], meters[1].Name: meters[1], meters[2].Name: meters[2]}
	var read DeliveredProperty
	read.SetFromMeters(3, byName)
	check(t, "SetFromMeters", read, DeliveredProperty{Intended: 0.5, Delivered: 0.475, Samples: 200})
	read.SetFromMeters(4, byName)
	check(t, "absent meters", read, DeliveredProperty{})
	check(t, "String", d.String(), "gets: 47.5 %, intended 50.0 % (200 samples)")
	check(t, "bytes", DeliveredProperty{Unit: UnitBytes}.FormatValue(1023.6), "1024 bytes")
	check(t, "Diff", Meter{From: 30, To: 100}.Diff(), 70.0)
}

func TestDeviceReadsPerGetWeighsSamplesByTheirTime(t *testing.T) {
	s := &Summary{DurationSec: 4, Operations: map[string]Operation{
		"get": {OK: 500, NotFound: 200}, "read-modify-write": {OK: 150, NotFound: 50}}}
	// One device makes 1*100 + 2*200 + 1*300 reads within the 4 s, and the other 2*50.
	devices := map[string][]DeviceSample{"node1": {
		{TSec: 1, Device: "a", OverSec: 2, ReadsPerS: 100}, {TSec: 3, Device: "a", OverSec: 2, ReadsPerS: 200},
		{TSec: 5, Device: "a", OverSec: 2, ReadsPerS: 300}, {TSec: 7, Device: "a", OverSec: 2, ReadsPerS: 900},
		{TSec: 1, Device: "b", OverSec: 1, ReadsPerS: -1}, {TSec: 3, Device: "b", OverSec: 2, ReadsPerS: 50}}}
	check(t, "900 reads for 400 gets", DeviceReadsPerGet(devices, s), new(2.25))
	check(t, "no gets", DeviceReadsPerGet(devices, &Summary{DurationSec: 4}), none)
}

func TestCurvePointsAreInRealTime(t *testing.T) {
	s := &Summary{Loop: "closed", AchievedOpsPerSec: 300, DeviceReadsPerGet: new(0.7),
		All: Operation{Response: Percentiles{P50: new(500.0), P99: new(900.0), Max: new(2100.0)}}}
	scale := Timescale{Dilation: 4, FloorUS: 100}
	want := CurvePoint{ClosedLoop: true, OpsPerSec: 1200, P50US: new(200.0), P99US: new(300.0), DeviceReadsPerGet: new(0.7)}
	check(t, "Point", scale.Point(s), want)
	s.Loop, s.All.Response.TooFewSamples = "open", []string{"p99"}
	want.ClosedLoop, want.P99US = false, new(600.0)
	check(t, "Point with the maximum for p99", scale.Point(s), want)
	check(t, "no dilation", []any{Timescale{}.Rate(7), Timescale{}.Latency(new(9.0))}, []any{7.0, new(9.0)})

	c := Cell{State: CellDone, AchievedOpsPerSec: 300, P50US: new(40.0), P99US: new(80.0), DeviceReadsPerGet: new(0.7)}
	check(t, "cell", c.RealTimePoint(), CurvePoint{OpsPerSec: 300, P50US: new(40.0), P99US: new(80.0), DeviceReadsPerGet: new(0.7)})
	c.Device, c.KneeOpsPerSec, c.P99US = &Device{Dilation: 1.25}, new(400.0), nil
	check(t, "dilated knee", c.RealTimePoint(), CurvePoint{OpsPerSec: 500, P50US: new(32.0), DeviceReadsPerGet: new(0.7)})
	check(t, "unset dilation", (&Cell{Device: &Device{}}).Dilation(), 1.0)
}

func TestTheBestPointOfACurveMeetsTheLimits(t *testing.T) {
	c := Curve{Points: []CurvePoint{{ClosedLoop: true, OpsPerSec: 900, LimitedBy: BySteal}, {OpsPerSec: 200, MeetsLimits: true},
		{OpsPerSec: 500, MeetsLimits: true}, {OpsPerSec: 300, MeetsLimits: true, LimitedBy: BySteal}}}
	check(t, "Best", c.Best(), &c.Points[2])
	check(t, "the lightest load is undisturbed", c.Inconclusive(), false)
	check(t, "the lightest load is disturbed", (&Curve{Points: c.Points[3:]}).Inconclusive(), true)
	check(t, "no open loop", (&Curve{Points: c.Points[:1]}).Inconclusive(), false)
	for want, c := range map[float64]Curve{100: {Cores: 6, Nodes: 3}, 200: {Nodes: 3}, 600: {}} {
		check(t, "PerUnit", c.RatePerCoreOrNode(600), want)
	}
}
