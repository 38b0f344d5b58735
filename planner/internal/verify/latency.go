package verify

import (
	"cmp"
	"fmt"
	"math"

	"headroom/loadgen/result"
	"headroom/planner/internal/rig"
	"headroom/planner/planfile"
	"headroom/workloads"
	"headroom/workloads/display"
)

// latencyTolerance is the factor by which a p99 must exceed its target to refute a plan. Tail latency is the noisiest
// quantity that verify measures.
const latencyTolerance = 1.75

// latencyTarget is a p99 latency target of the requirements.
type latencyTarget struct {
	name      string
	op        string
	seconds   float64 // the target
	plannedMS float64 // the plan's prediction for the slowest state in ms, or NaN
	// onDevice reports that the operation waits for a device.
	onDevice bool
}

// latencyTargets returns the targets for the operations of the planned load. The tests run at the load
// of the worst state, so a target for the healthy cluster is checked conservatively.
func (v *verifier) latencyTargets() (list []latencyTarget) {
	t, d := &v.Plan.Requirements.Targets, &v.evaluator.Demand
	readOp, writeOp := v.loadTestShape().mostFrequentOps()
	read := latencyTarget{planfile.ReadLatency.Name(), readOp.String(), cmp.Or(t.ReadP99, t.DegradedReadP99), math.NaN(), d.FlashReads > 0}
	write := latencyTarget{planfile.WriteLatency.Name(), writeOp.String(), cmp.Or(t.WriteP99, t.DegradedWriteP99), math.NaN(), d.SyncWrites}

	// The comparison is negated so that it also holds for the initial NaN.
	for _, s := range v.recommended.States {
		if s.P99 != nil && s.WriteP99 != nil && !(*s.P99 <= read.plannedMS) {
			read.plannedMS, write.plannedMS = *s.P99, *s.WriteP99
		}
	}

	if read.seconds > 0 && d.Reads > 0 {
		list = append(list, read)
	}
	if write.seconds > 0 && d.Writes > 0 {
		list = append(list, write)
	}
	return list
}

// latencyRuns are the runs that a latency target is checked on.
type latencyRuns struct {
	nearestRun        *rig.Run // the run whose load is nearest to the planned one
	lightRun          *rig.Run // a run without queueing; it may be the same run
	servedPlannedLoad bool     // nearestRun served the planned load
	timeDilation      float64  // the time dilation of an emulated device; times are divided by it
}

func (r latencyRuns) toRealMillis(us float64) float64 { return us / 1e3 / r.timeDilation }

// p99Millis returns the p99 response time of t's operation in r.nearestRun, in milliseconds of real time.
func (r latencyRuns) p99Millis(t latencyTarget) float64 {
	return r.toRealMillis(r.nearestRun.Quantile(t.op, result.Response, 99))
}

// latencyFindings checks the targets against the load test.
func (v *verifier) latencyFindings(runs latencyRuns, onDevice bool) (list []finding) {
	for _, t := range v.latencyTargetsIn(runs.nearestRun) {
		f := latencyFinding(t, runs)
		// The device test adds the latency of reads from an emulated device.
		inDeviceTest := t.op == workloads.Get.String() && v.Device != ""
		covered := onDevice || !t.onDevice || inDeviceTest
		if !covered && f.verdict == planfile.Consistent && v.sizedLatency() == planfile.Confirmed {
			f.text += ", without the device; size measured with it, and also met the target"
		} else if !covered && f.verdict == planfile.Consistent {
			f.text += ", but without the device"
			f.markNotChecked("name a real one with --device file:DIR")
		}
		list = append(list, f)
	}
	return list
}

// sizedLatency returns the verdict of the measurements that size made at the plan's load, or "" if there is none.
func (v *verifier) sizedLatency() planfile.Verdict {
	if s := v.Plan.Sizing; s != nil && s.Best() != nil {
		return s.Best().Latency
	}
	return ""
}

// sizedLatencyFinding reports the verdict of sizedLatency, which must exist.
func (v *verifier) sizedLatencyFinding() finding {
	f := finding{resource: resourceLatency, name: "latency", verdict: planfile.Consistent,
		text: "size measured the latency at the planned load", whyUnconfirmed: "latency was measured without the planned network"}
	switch verdict := v.sizedLatency(); {
	case verdict == planfile.Confirmed:
		f.text += ", and it met the targets"
	case verdict == planfile.Refuted && !v.Plan.Sizing.Best().CatalogLimits:
		f.markUndecided("it missed a target that the plan expects to meet")
	default:
		f.markNotChecked("that did not confirm the targets")
	}
	return f
}

// latencyFinding checks one target, and quotes the p99 of the run nearest to the planned load. The verdict is
// Consistent if the p99 at the planned load meets the target. It is Refuted if even the best second at a light load
// exceeds latencyTolerance times the target. It is never Confirmed, because the test lacks the planned network.
func latencyFinding(t latencyTarget, r latencyRuns) finding {
	target := 1e3 * t.seconds
	p99 := r.p99Millis(t)
	load := r.nearestRun.OpsPerSec() * r.timeDilation
	f := finding{resource: resourceLatency, name: t.name, verdict: planfile.NotChecked, runDir: r.nearestRun.Dir,
		whyUnconfirmed: "latency was measured without the planned network",
		comparedRows:   []planfile.CostComparison{newComparedRow(t.name, "ms", t.plannedMS, p99)}}
	f.comparedRows[0].OpsPerSec = load
	f.comparedRows[0].Disturbed = r.nearestRun.Disturbance(0, r.nearestRun.Summary.DurationSec) != ""
	f.text = fmt.Sprintf("%s is %s at %.0f operations/s (target: %s)",
		t.name, display.Quantity(p99, "ms"), load, display.Quantity(target, "ms"))
	if math.IsInf(p99, 0) {
		f.text = fmt.Sprintf("%s could not be measured at %.0f operations/s, because too few operations succeeded", t.name, load)
	}

	if p99 <= target && r.servedPlannedLoad {
		f.verdict = planfile.Consistent
		f.text += ", at the planned load per core"
		return f
	}

	light := r.lightRun
	bestSecond := r.toRealMillis(light.BestSecondP99(t.op))
	doubt := light.Contention(0, light.Summary.DurationSec)
	// Interference delays only some operations, so it cannot explain why even the fastest ones miss the target. The
	// exception is that the nodes were starved of CPU time and all operations queued.
	fastest := r.toRealMillis(light.Quantile(t.op, result.Service, 1))
	alwaysSlow := fastest > target && !math.IsInf(fastest, 0) && !light.WasCPUStarved()

	switch {
	case p99 <= target:
		f.markNotChecked("this machine cannot generate the planned load")
	case math.IsInf(bestSecond, 0):
		f.isUndecided = true
	case bestSecond > latencyTolerance*target && (doubt == "" || alwaysSlow):
		f.verdict = planfile.Refuted
		f.runDir = light.Dir
		f.text += fmt.Sprintf(", and even the best second at %.0f operations/s has %s",
			light.OpsPerSec()*r.timeDilation, display.Quantity(bestSecond, "ms"))
	case bestSecond > target:
		f.markUndecided(cmp.Or(doubt, "measurement error could explain the difference"))
	default:
		f.markUndecided("single seconds met the target and the test machine may have caused the delays")
	}
	return f
}
