package size

import (
	"context"
	"math"
	"slices"

	"headroom/planner/analysis"
	"headroom/planner/model"
	"headroom/planner/planfile"
)

// If other processes or steal time persist, a measurement is disturbed. The model records that, and gets a wider error for
// each quantity that the measurement determines, so that every plan from the model has wider margins.
//
// With margins for the high end of the CPU times, the risk is to buy too much. The job therefore also plans with their low
// end, and names that cluster if it is clearly cheaper.

// timingSet is a set of the model's timings that a measurement determines. Sizes in bytes do not depend on the
// machine's speed, and a device profile records its own disturbance in model.Device.LowerBound.
type timingSet uint8

const (
	cpuTime timingSet = 1 << iota
	idleLatency
	recoveryTime // the failover time and the rebuild rate
)

// disturbanceError is the relative error that a disturbance adds. One that lasts through all rounds leaves their intervals
// narrow. It can raise costs by evicting the processor's caches, or lower them by making requests queue into larger batches.
const disturbanceError = 0.25

// addDisturbance records a disturbed measurement of the given quantities.
func (j *job) addDisturbance(d planfile.Disturbance, timings timingSet) {
	j.disturbances = append(j.disturbances, d)
	j.disturbedTimings |= timings
}

// recordDisturbances marks m as disturbed, if it is, and widens the errors of the disturbed quantities.
func (j *job) recordDisturbances(m *model.Model) {
	if len(j.disturbances) > 0 {
		m.Host.DisturbedBy = j.disturbances[0].CauseText()
	}
	for timing, e := range map[timingSet]*float64{cpuTime: &m.Errors.Throughput, idleLatency: &m.Errors.P99, recoveryTime: &m.Errors.Rebuild} {
		if j.disturbedTimings&timing != 0 {
			*e = min(math.Hypot(*e, disturbanceError), 1)
		}
	}
}

// planLowCPUCase adds the recommendation for the low end of the measured CPU times to the plan, if that is clearly cheaper.
// It also decides whether the recommendation holds despite any disturbances.
func (j *job) planLowCPUCase(ctx context.Context) error {
	sizing := j.recommended.plan.Sizing
	if sizing.AllOptionsFail() || j.recommended.input.Model.UsesDefault("read_cpu_us", "write_cpu_us") {
		return nil
	}

	var list []*planfile.PlanOption
	for _, o := range j.options {
		if o.row.TooSlow() || j.lacksDevice(o.device) {
			continue
		}
		in := o.input
		in.Model = in.Model.ScaleCPU(1 / o.cpuSpread())
		if sizing.Disturbed { // starved nodes also give a poor fit of the bytes per record
			in.Model.Errors.Bytes = 0
		}
		if found := analysis.BestOption(ctx, in); found != nil {
			found.Device, found.DeviceName = o.device.label, o.deviceName
			list = append(list, found)
		}
	}

	if len(list) > 0 {
		if best := planfile.Best(list, (*planfile.PlanOption).Score); best.IsClearlyCheaperThan(new(j.recommended.tableRow())) {
			sizing.LowCPUCase = best
		}
	}

	// The other disturbed times are only upper bounds, so they must not have decided the cluster.
	best := sizing.Best()
	timed := []planfile.Resource{planfile.ReadLatency, planfile.WriteLatency, planfile.Migration, planfile.Durability, planfile.Availability}
	restsOnBounds := best.Inconclusive || best.LowerBound || slices.Contains(timed, planfile.ParseResource(best.Bottleneck))
	sizing.HoldsDespiteDisturbances = sizing.Disturbed && sizing.LowCPUCase == nil && !restsOnBounds
	return ctx.Err()
}

// cpuSpread returns the factor by which another measurement of the option's CPU times may differ. The speed of the test
// machine cancels for other server types.
func (o *devicePlan) cpuSpread() float64 {
	spread := 1 + o.input.Model.Errors.Throughput
	if s := o.device.curve.Summary; s != nil && (!o.row.Extrapolated || o.input.Model.Host.ReferenceKernelUS == 0) {
		spread = max(spread, s.CPUUS.Spread())
	}
	return spread
}
