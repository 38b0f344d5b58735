package recompute

import (
	"fmt"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/sample"
)

func TestAFaultCoversOneSecondBeforeAndFiveAfter(t *testing.T) {
	c := checkerOf(&result.Run{Summary: result.Summary{Generator: result.Generator{WarmupSec: 3}}})
	c.checkFaultLatencies("", result.Fault{AtSec: 10}, []result.WaitSample{
		{TSec: 8.999, WorstUS: 9e6, Failed: 100, InDoubt: 100},
		{TSec: 9, WorstUS: 2500, Failed: 1, InDoubt: 10},
		{TSec: 14.999, WorstUS: 700, Failed: 2, InDoubt: 20},
		{TSec: 15, WorstUS: 9e6, Failed: 100, InDoubt: 100}})
	wantRecomputed(t, c, "", "failed=3 in_doubt=30 gap_ms=2.5")
	c.checkFaultLatencies("none.", result.Fault{AtSec: 10}, nil)
	c.checkFaultLatencies("zero.", result.Fault{AtSec: 10}, []result.WaitSample{{TSec: 10}})
	wantRecomputed(t, c, "", "none.gap_ms=null zero.gap_ms=0")
}

func TestSettlingTimesComeFromTheEventsOfTheirFault(t *testing.T) {
	c := checkerOf(&result.Run{Events: []result.Event{
		{TSec: 3, Kind: result.EventSettled, What: "one view after fault 1, kill a"},
		{TSec: 4, Kind: result.EventPhase, What: "one view after fault 2, kill b"},
		{TSec: 10.25, Kind: result.EventSettled, What: "one view after fault 2, kill b"},
		{TSec: 12, Kind: result.EventSettled, What: "full redundancy after fault 2, kill b"}}})
	c.checkRecoveryEvents("a.", 0, result.Fault{})
	c.checkRecoveryEvents("b.", 1, result.Fault{AtSec: 10, ViewAgreedMS: new(250.002), RedundancyRestoredSec: new(2.000003)})
	c.checkRecoveryEvents("c.", 2, result.Fault{ViewAgreedMS: new(1.0)})
	wantRecomputed(t, c, "b.", "one_view_ms=250 redundancy_restored_s=2")
	var got []string
	for _, f := range c.report.Findings {
		got = append(got, fmt.Sprint(f.Field, " ", f.State))
	}
	reporttest.EqualLines(t, "findings", got, "a.one_view_ms differs", "b.one_view_ms same", "b.redundancy_restored_s differs",
		"c.one_view_ms differs")
}

func TestAFaultNeedsAnEventOfItsKindNodeAndTime(t *testing.T) {
	f := func(kind result.EventKind, node, what string, at float64, want State) {
		t.Helper()
		c := checkerOf(&result.Run{Events: []result.Event{{TSec: at, Kind: kind, Node: node, What: what}}})
		c.checkFaultTime("", result.Fault{AtSec: 3, Action: "kill", Node: "a b"})
		reporttest.Equal(t, fmt.Sprint(c.run.Events), c.finding("at_s").State, want)
	}
	f(result.EventFault, "a", "kill", 2.999998, StateEqual)
	f(result.EventFault, "a", "kill", 2.9999978, StateDiffers)
	f(result.EventFault, "c", "kill", 3, StateDiffers)
	f(result.EventFault, "a", "stop", 3, StateDiffers)
	f(result.EventView, "a", "kill", 3, StateDiffers)
}

func TestTheSecondsAroundAFaultBoundItsImpact(t *testing.T) {
	// With a deadline of 2 s, operations around a fault at 10 s end from 9 s to 18 s. The upper
	// bound of the gap adds a second on each side. The lower bound uses the seconds up to 12 s, in
	// which a response must have begun after 9 s.
	c := checkerWithSeconds(t, result.Summary{Generator: result.Generator{DeadlineMS: 2000}},
		sample.Second{T: 7, Op: "get", OK: sample.Latencies{9e6: 1}},
		sample.Second{T: 8, Op: "get", OK: sample.Latencies{400: 1}, Failed: 100, InDoubt: 100},
		sample.Second{T: 9, Op: "get", OK: sample.Latencies{1.9e6: 1}, Failed: 1, InDoubt: 10},
		sample.Second{T: 11, Op: "get", OK: sample.Latencies{1.2e6: 1, 2.1e6: 1}},
		sample.Second{T: 12, Op: "get", OK: sample.Latencies{1.5e6: 1}},
		sample.Second{T: 13, Op: "get", OK: sample.Latencies{1.8e6: 1}},
		sample.Second{T: 18, Op: "get", OK: sample.Latencies{400: 9, 2.5e6: 1}, Failed: 2, InDoubt: 20},
		sample.Second{T: 19, Op: "get", OK: sample.Latencies{9e6: 1}, Failed: 100, InDoubt: 100},
		sample.Second{T: 10, Op: "put", OK: sample.Latencies{400: 1}})
	reporttest.Equal(t, "slowest response from second 8 on", c.maxResponseMS("get", 9, 8), 0.4)
	reporttest.Equal(t, "certain response in second 11", c.gapLowerBound("get", 9.8), 2100)
	f := func(x result.Fault, least, most float64) {
		t.Helper()
		c = checkerOf(c.run)
		x.AtSec, x.MaxResponseMS = 10, new(2000.0)
		c.checkFaultBounds("", x)
		var got [2]float64
		if _, err := fmt.Sscanf(c.finding("gap_ms").Recomputed, "%g to %g", &got[0], &got[1]); err != nil {
			t.Fatal(err)
		}
		reporttest.Equal(t, "bounds of the gap", got, [2]float64{least, most})
	}
	f(result.Fault{}, 1500, 1.5*2000) // a failed operation may take half as long again as its deadline
	reporttest.EqualLines(t, "failures", []string{c.finding("failed").Recomputed, c.finding("in_doubt").Recomputed}, "at most 3", "at most 30")
	c.run.Series = nil
	f(result.Fault{}, 1500, 2500)
	f(result.Fault{Failed: 1}, 1500, 3000)
	f(result.Fault{InDoubt: 1}, 1500, 3000)

	c = checkerOf(c.run)
	c.reportViolatedBounds("", result.Fault{AtSec: 10, InDoubt: 1})
	reporttest.Equal(t, "only violations are reported", c.report.Findings,
		[]Finding{{"in_doubt", "1", "at most 0", "series.csv", StateDiffers}})
	c.checkFaultBounds("", result.Fault{AtSec: 50, MaxResponseMS: new(1.0)})
	reporttest.Equal(t, "no operation near the fault", c.finding("gap_ms"), Finding{})
}
