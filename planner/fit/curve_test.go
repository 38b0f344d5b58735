package fit

import (
	"slices"
	"testing"

	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/workloads/expect"
)

// openLoop returns a run on one node whose 2,000 reads all took the same time.
func openLoop(rate, us float64, changes ...func(*observation)) *observation {
	o := &observation{nodes: 1, copies: 1, nodeCores: 1, readRate: rate, clientRate: rate, env: &result.Environment{Cores: 2}}
	o.responseHistograms[readKind] = constantTimes(2000, us)
	for _, change := range changes {
		change(o)
	}
	return o
}

func saturated(o *observation) { o.isSaturated = true }

func TestRunsAtSeveralLoadsGiveACurve(t *testing.T) {
	onFile := func(o *observation) { o.device = &result.Device{Spec: "file"} }
	large := func(o *observation) { o.valueBytes = 4096 }
	f := newFitter(t, openLoop(6000, 2000), openLoop(10e3, 1, saturated), openLoop(1000, 200), openLoop(1000, 9000), openLoop(1050, 300),
		openLoop(11e3, 1), openLoop(3000, 1, large), openLoop(5000, 1, large, saturated),
		openLoop(4000, 1, func(o *observation) { o.sharedHost, o.hostUtilization = true, 0.3 }),
		openLoop(1000, 500, onFile), openLoop(2000, 700, onFile), openLoop(4000, 1, onFile, saturated))
	f.fitCurves()
	for name, want := range map[string][][4]float64{
		"dram": {{0.1, 300, 200 / 1.3, 9000 * 1.3}, {0.6, 2000, 2000 / 1.3, 2000 * 1.3}},
		"file": {{0.25, 500, 500 / 1.3, 500 * 1.3}, {0.5, 700, 700 / 1.3, 700 * 1.3}},
	} {
		c := f.model.Curves[name]
		if len(c.Reads) != len(want) || len(c.Writes) > 0 || c.Copies != 1 {
			t.Fatalf("%s: %+v, want reads at %v", name, c, want)
		}
		for i, p := range c.Reads {
			for j, got := range []float64{p.Load, p.P99.Value, p.P99.Low, p.P99.High} {
				wantNear(t, name, got, want[i][j], 0.002)
			}
			expect.Equal(t, "p99.9 of 2,000 reads", p.P999, model.Interval{})
		}
	}
	dilated := func(o *observation) { o.device = &result.Device{Profile: "hdd", Dilation: 10} }
	f = newFitter(t, openLoop(1000, 200), openLoop(1050, 200), openLoop(10e3, 1, saturated),
		openLoop(1000, 500, dilated), openLoop(2000, 700, dilated), openLoop(4000, 1, dilated, saturated))
	f.fitCurves()
	expect.Equal(t, "curves from one load, and from a dilated device", len(f.model.Curves), 0)
	expect.Equal(t, "notes about that", len(f.report.Notes), 1)
}

func TestWithoutAClosedLoopTheCPUCostsGiveTheMaximum(t *testing.T) {
	// A read takes 20 us, so the maximum is 50,000 a second. Wake-ups do not count.
	o := openLoop(10e3, 100)
	f := newFitter(t, o)
	f.cpuFit = &regression{mean: [numTerms]float64{readTerm: 20, wakeTerm: 90}}
	o.usedCores = 0.38
	o.busiestNodeCores = f.cpuFit.predict(o)
	wantNear(t, "load", f.loadOf(o), 0.2, 1e-9)
}

func TestPredictedLatencyOfARun(t *testing.T) {
	compare := func(runs ...*observation) (*fitter, RunFit) {
		f := newFitter(t, slices.Concat(runs, []*observation{openLoop(10e3, 1, saturated)})...)
		f.model.IdleReadLatency = constantDist(t, 150)
		f.fitCurves()
		f.compareWithRuns()
		return f, f.report.Runs[0]
	}
	f, r := compare(openLoop(5000, 400)) // half the maximum doubles the idle latency
	wantNear(t, "predicted mean", *r.MeanPredicted, 300, 1e-9)
	wantNear(t, "predicted p99", *r.P99Predicted, 300, 1e-9)
	wantNear(t, "measured mean", *r.Mean, 400, 0.002)
	wantNear(t, "measured p99", *r.P99, 400, 0.002)
	wantNear(t, "error of the mean", f.model.Errors.Mean, 0.25, 0.005)
	wantNear(t, "error of the p99", f.model.Errors.P99, 0.25, 0.005)
	_, r = compare(openLoop(5000, 400), openLoop(1000, 200))
	wantNear(t, "p99 from the curve", *r.P99Predicted, 400, 0.002)
	for i, change := range []func(*observation){saturated, func(o *observation) { o.isLowerBound = true },
		func(o *observation) { o.device = &result.Device{} },
		func(o *observation) { o.responseHistograms[readKind] = constantTimes(999, 400) },
	} {
		if _, r := compare(openLoop(5000, 400, change)); r.MeanPredicted != nil {
			t.Errorf("case %d has a predicted latency", i)
		}
	}
}
