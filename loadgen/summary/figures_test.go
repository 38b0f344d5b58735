package summary

import (
	"cmp"
	"fmt"
	"testing"

	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/workloads/expect"
)

// summarized returns the summary of raw data without operations.
func summarized(r Raw) *result.Summary {
	r.Totals = cmp.Or(r.Totals, runstats.NewTotals())
	r.Summarize()
	return &r.Run.Summary
}

func TestUtilizationIsTheMeanOfTheMeasuredSamples(t *testing.T) {
	sample := func(at float64, up bool, pct float64) result.NodeSample {
		return result.NodeSample{TSec: at, Up: up, CPUBusyPct: &pct, DevicePct: 2 * pct, NetBusyPct: pct / 2, NetDropped: int64(pct / 10)}
	}
	run := &result.Run{
		// A sample describes the second before it, so those from 1 s to 11 s count. A negative value is unknown.
		Nodes: map[string][]result.NodeSample{"n": {sample(0.999, true, 99), sample(1, true, 0), sample(2, true, -20),
			sample(3, false, 99), sample(4, true, 30), sample(11, true, 90), sample(11.001, true, 99)}},
		Generator: []result.GeneratorSample{{HostCPUPct: 99, NetDropped: 99}, {TSec: 1, HostCPUPct: 60, NetBusyPct: 4, NetDropped: 1},
			{TSec: 2, HostCPUPct: 80, NetBusyPct: 8, InFlightPeak: 20}, {TSec: 3, HostCPUPct: -1, NetBusyPct: -1, NetDropped: 5},
			{TSec: 4, HostCPUPct: 70, NetBusyPct: 6}},
		Summary: result.Summary{Loop: "open", DurationSec: 10, Servers: []result.Server{{Name: "n", Cores: 2}},
			Generator: result.Generator{CPUPct: 120, GOMAXPROCS: 4, InFlightMax: 200, LocalNodes: 1}},
	}
	use := func(resource, node string, share float64, text string) result.ResourceUse {
		return result.ResourceUse{Resource: resource, Node: node, Utilisation: share, Text: text}
	}
	expect.DeepEqual(t, "use", summarized(Raw{Run: run}).ResourceUse, []result.ResourceUse{
		use("device", "n", 0.8, "n's busiest device or log was 80 % utilized"),
		use("host-cpu", "", 0.7, "the host of the generator and 1 node was 70 % busy"),
		use("host-buffers", "", 0.5, "the UDP buffers of the generator's host dropped 6 datagrams, in 50 % of the seconds"),
		use("node-cpu", "n", 0.4, "n used 40 % of the CPU that it can use for requests (cores: 2)"),
		use("generator-cpu", "", 0.3, "the generator used 120 % of a core, of 4"),
		use("network", "n", 0.2, "n's port dropped 12 datagrams, in 20 % of the samples"),
		use("in-flight", "", 0.1, "at most 20 of 200 operations in flight"),
		use("host-network", "", 0.06, "the generator's host used 6 % of its link")})
}

func TestLittlesLawIsTestedWithEnoughSamples(t *testing.T) {
	f := func(seconds float64, samples int64, inFlight float64, want *float64) {
		t.Helper()
		run := &result.Run{Summary: result.Summary{DurationSec: seconds},
			Generator: []result.GeneratorSample{{TargetSec: 4 * seconds, Looks: samples, InFlightSec: inFlight, LookedSec: 1}}}
		expect.DeepEqual(t, fmt.Sprint(samples, inFlight), summarized(Raw{Run: run}).Generator.LittlesLawResidual, want)
	}
	f(2, 1000, 5, new(0.2))
	f(2, 1000, 1, new(-0.75))
	f(2, 1000, 0.99, nil)
	f(2, 999, 5, nil)
	f(10, 1800, 5, new(0.2)) // 90 % of one sample every 5 ms
	f(10, 1799, 5, nil)
}

func TestTheSteadyStateEndsAtTheFirstFault(t *testing.T) {
	totals := runstats.NewTotals()
	for second := range 20 {
		row, latencies := result.SeriesRow{TSec: second, Op: "get", OK: int64(min(second+1, 3))}, result.NewLatencies()
		latencies[0].RecordN(1000, row.OK)
		totals.Add(&row, latencies)
		totals.EndSecond(second)
	}
	s := summarized(Raw{Totals: totals, Run: &result.Run{Summary: result.Summary{DurationSec: 20,
		Steady: result.SteadyState{Rule: runstats.SteadyRule}, Faults: []result.Fault{{AtSec: 15}, {AtSec: 12.9}, {AtSec: 17}}}}}).Steady
	expect.DeepEqual(t, "steady state", []any{s.Reached, s.FromSec, s.ToSec, s.OpsPerSec, s.All.Samples, s.Response["get"].Samples},
		[]any{true, 2.0, 12.0, 3.0, int64(30), int64(30)})
}

func TestTheSchedulerDelayIsTheEdgeOfTheBucketWithThe198thOf200(t *testing.T) {
	for slow, want := range map[int64]float64{2: 20, 3: 300} {
		m := meters{"9": {To: 500}, result.MeterSchedDelayPrefix + "300": {To: slow},
			result.MeterSchedDelayPrefix + "20": {To: 3 - slow}, result.MeterSchedDelayPrefix + "5": {To: 197}}
		expect.Equal(t, "p99", m.schedulerDelayP99(), want)
	}
}
