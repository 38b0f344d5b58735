package size

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/loadgen/study"
	"headroom/planner/analysis"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/workloads"
)

const (
	curvesStepName = "curves"
	roundsFile     = "rounds.json"
	// A slice is one contender's turn in a round. It is short, so that many rounds fit, but long enough for one sample
	// of a node's device statistics. The generator creates its workers during the warm-up.
	sliceWarmup, sliceDuration = 100 * time.Millisecond, 300 * time.Millisecond
)

// closedLoopLoad is the index of the closed loop among the loads of a series.
const closedLoopLoad = 0

// loadShares are the open-loop rates of a latency curve besides the planned ones, as shares of the maximum throughput.
var loadShares = []float64{0.1, 0.5, 0.9}

// comparedDevices returns the device types that the rounds measure, with memory first. It adds memory if any device is
// time-dilated, because the results of such a device depend on the in-memory results.
func (j *job) comparedDevices() []*deviceType {
	list := slices.Clone(j.devices)
	if i := slices.IndexFunc(list, func(s *deviceType) bool { return !s.onDevice() }); i >= 0 {
		return slices.Concat(j.devices[i:i+1], slices.Delete(list, i, i+1))
	}
	if slices.ContainsFunc(list, func(s *deviceType) bool { return s.Dilation > 1 }) {
		memory := &deviceType{label: "dram"}
		memory.Storage, _ = experiment.ParseStorage(memory.label, j.rig.Binary) // a valid constant
		return slices.Insert(list, 0, memory)
	}
	return list
}

func (j *job) latencyLimits() rounds.Limits {
	t := &j.Requirements.Targets
	return rounds.Limits{ReadP99US: 1e6 * t.ReadP99, WriteP99US: 1e6 * t.WriteP99}
}

// newCurvesStep returns the step that measures the contenders in rounds. It plans with the results of the earlier steps.
func (j *job) newCurvesStep(contenders []benchmarkCase, earlier []step) step {
	budget := j.effort.probeBudget + time.Duration(len(j.comparedDevices()))*j.effort.deviceBudget
	inputs := fmt.Sprint(loadShares)
	for _, k := range contenders {
		inputs += j.describeTrial(&k.trial)
	}
	return step{name: curvesStepName, description: "throughput, latency and CPU time in alternating slices", inputs: inputs, duration: budget,
		run: func(ctx context.Context, dir string) (result.Interference, error) {
			return "", j.runRounds(ctx, dir, contenders, budget, earlier) // each series records its own disturbance
		}}
}

// runRounds measures the rounds and writes their samples to dir.
func (j *job) runRounds(ctx context.Context, dir string, contenders []benchmarkCase, budget time.Duration, earlier []step) error {
	var list []study.Contender
	for _, contender := range contenders {
		spec, err := j.trialSpec(contender.trial)
		if err != nil {
			return err
		}
		spec.Dir = filepath.Join(dir, contender.dir)
		spec.Warmup, spec.Duration = sliceWarmup, sliceDuration
		if contender.probe == nil {
			spec.Burst = j.pipelineDepth()
		}

		// The fit divides the node's memory by the probe's keys.
		showsKeyBytes := spec.Nodes == 1 && j.store.ProvidesMeasurement(store.KeyBytes)
		list = append(list, study.Contender{
			Name:            contender.name,
			Role:            contender.role,
			Spec:            spec,
			Cores:           j.nodeCores(spec.Nodes),
			CanShareNodes:   contender.role == rounds.RoleProbe && !showsKeyBytes,
			AddsReplication: contender.addsReplication,
		})
	}

	series, err := study.MeasureCurves(ctx, list, rounds.Config{LoadShares: loadShares, Budget: budget,
		PlannedLoads: func(series []rounds.Series) ([][]float64, error) { return j.plannedLoads(ctx, earlier, series) },
		OnRound:      func(round int) { j.progress.reportSubstep(fmt.Sprint("round ", round)) }})
	if err != nil {
		return err
	}

	// Relative paths stay valid if the job's folder is moved.
	for _, c := range series {
		for i, s := range c.Samples {
			if s.Dir == "" {
				continue
			}
			if c.Samples[i].Dir, err = filepath.Rel(j.Dir, s.Dir); err != nil {
				return err
			}
		}
	}
	return result.WriteStudy(dir, roundsFile, series)
}

// plannedLoads makes a first plan from the rounds so far. For each compared device type, it returns the loads at which the
// test nodes stand for its best cluster; see planfile.PlannedLoad.On.
func (j *job) plannedLoads(ctx context.Context, earlier []step, series []rounds.Series) ([][]float64, error) {
	draft := *j // the notes and disturbances of an unfinished measurement are discarded
	draft.notes, draft.disturbances = nil, slices.Clone(j.disturbances)
	m, err := draft.buildModel(earlier, series)
	if err != nil {
		return nil, err
	}

	devices := j.comparedDevices()
	planned := make([]planfile.PlannedLoad, len(devices))
	plan.ForEachParallel(ctx, j.devices, func(device *deviceType) {
		var inputs []plan.Input
		for _, rf := range j.Requirements.Redundancy.Copies {
			if measured, listed, err := j.inputsOn(m, device, rf); err == nil { // the final plan reports the error
				inputs = append(inputs, measured, listed)
			}
		}

		// Without a feasible cluster, the lightest load decides whether the device type is too slow.
		planned[slices.Index(devices, device)] = analysis.LoadOfBest(ctx, inputs...)
	})

	loads := make([][]float64, len(devices))
	add := func(i int, perCore float64) {
		loads[i] = append(loads[i], min(perCore, slices.Max(loadShares)*devices[i].curve.Summary.OpsPerSecPerCore.Value))
	}
	for i, device := range devices {
		healthy, worst := planned[i].On(device.curve)
		add(i, planned[i].QuotedOn(device.curve))
		add(i, healthy)
		add(i, worst)

		// The curve in memory supplies the node's latency for servers with other drives, and for a time-dilated device.
		switch memory := devices[0]; {
		case memory.onDevice():
		case device.onRealDevice():
			_, worst := planned[i].On(memory.curve)
			add(0, worst)
		case device.Dilation > 1:
			add(0, worst)
		}
	}
	return loads, ctx.Err()
}

// readRounds reads the n series that runRounds wrote.
func (j *job) readRounds(n int) (series []rounds.Series, err error) {
	text, err := os.ReadFile(filepath.Join(j.stepDir(curvesStepName), roundsFile))
	if err = cmp.Or(err, json.Unmarshal(text, &series)); err == nil && len(series) != n {
		err = fmt.Errorf("%d series instead of %d", len(series), n)
	}
	for i := range series {
		err = cmp.Or(err, series[i].Validate())
		for n := range series[i].Samples {
			if s := &series[i].Samples[n]; s.Dir != "" {
				s.Dir = filepath.Join(j.Dir, s.Dir)
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w; use --replace to measure again", roundsFile, err)
	}
	return series, nil
}

// summarizeCurves sets the throughput and latency curve of each device type, and adds its latencies and the
// machine's drift to m. It records a disturbance for each series that outside interference limited.
func (j *job) summarizeCurves(series []rounds.Series, m *model.Model) {
	// deviceCPU is the microseconds of CPU time that a device adds to the mean operation. Every test node applies each
	// write.
	deviceCPU := 0.0
	for _, d := range m.Devices { // all devices have the same CPU costs
		reads := j.workload.Mix[workloads.Get] / 100
		deviceCPU = max(deviceCPU, reads*d.ReadCPU+(1-reads)*float64(series[0].Nodes)*d.WriteCPU)
	}
	curves := rounds.Summarize(series, j.latencyLimits(), deviceCPU)

	// The costs are those at the machine's typical speed, which the reference load expresses for other machines. A plan for
	// this machine must also hold while it is slow.
	if speed := curves[0].Summary.MachineSpeed; speed != nil {
		m.Host.Drift = min(max(1/speed.P10-1, 0), 1)
	}

	for i, device := range j.comparedDevices() {
		device.curve = &curves[i]
		m.SetCurve(device.modelName(), j.latencyCurve(device))
		if device.Dilation > 1 && deviceCPU == 0 {
			j.notes.Add("sizing:no_device_cpu", device.label)
		}
		j.recordCurveDisturbance(device, &series[i])
	}

	// The probes count together. The few slices of one may all meet the kernel's own work for its writes, which looks like
	// another process. A virtual disk also causes steal time.
	var probes rounds.Series
	for _, c := range series {
		if c.Role == rounds.RoleProbe && c.InMemory {
			probes.Samples = append(probes.Samples, c.Samples...)
		}
	}
	if by := probes.LimitedBy(closedLoopLoad); by.IsExternal() {
		j.addDisturbance(planfile.Disturbance{Step: "the CPU costs", Cause: by}, cpuTime)
	}
}

// recordCurveDisturbance records whether outside interference limited the main results of a device type. Only its own
// slices count: the results of a time-dilated device also contain small parts of other loads in memory.
func (j *job) recordCurveDisturbance(device *deviceType, own *rounds.Series) {
	cause, timings := own.LimitedBy(closedLoopLoad), cpuTime|idleLatency
	if !device.disturbedBy(cause) { // far less interference spoils a tail than a CPU time
		cause, timings = own.LimitedBy(cmp.Or(own.PlannedLoad, own.LightLoad)), idleLatency
	}

	if device.disturbedBy(cause) {
		j.addDisturbance(planfile.Disturbance{Step: "throughput and latency on " + device.label, Cause: cause}, timings)
	}
}

// latencyCurve returns the open-loop latencies of a device type in the form of the model.
func (j *job) latencyCurve(s *deviceType) model.LatencyCurve {
	return model.LatencyCurve{
		Reads:          latencyPoints(s.curve, func(p *result.CurvePoint) *result.Latency { return p.Reads }),
		Writes:         latencyPoints(s.curve, func(p *result.CurvePoint) *result.Latency { return p.Writes }),
		PipelineDepth:  float64(j.pipelineDepth()),
		Copies:         j.replicationFactor(),
		CommitToDevice: j.modesOn(s).CommitsToDevice(),
	}
}

// latencyPoints returns the latencies of one kind of operation. A p99 that the test rig limited is only an upper bound. It
// must neither add servers nor widen the results at other loads, so it is left out, unless every load was limited. The
// lightest then stands for all, with a range so wide that it neither confirms nor rules out a target.
func latencyPoints(c *result.Curve, of func(*result.CurvePoint) *result.Latency) []model.LatencyPoint {
	var exact, bounds []model.LatencyPoint
	for i := range c.Points {
		p := &c.Points[i]
		l := of(p)
		if p.ClosedLoop || l.P50 == nil || l.P99 == nil {
			continue
		}

		load := c.RatePerCoreOrNode(p.OpsPerSec) / c.Summary.OpsPerSecPerCore.Value
		point := model.LatencyPoint{Load: load, P50: intervalOf(l.P50), P99: intervalOf(l.P99)}
		if l.P99.LimitedBy == "" {
			exact = append(exact, point)
		} else {
			bounds = append(bounds, point)
		}
	}

	if len(exact) == 0 && len(bounds) > 0 {
		p99 := &bounds[0].P99
		p99.Low, p99.High = min(p99.Low, model.DefaultCurve().Reads[0].P99.Low), max(p99.High, maxLatencySpread*p99.Value)
		return bounds[:1]
	}
	return exact
}

// The range of a latency in a plan reaches at least minLatencySpread and at most maxLatencySpread beyond its slowest period.
const minLatencySpread, maxLatencySpread = 1.25, 6

// intervalOf returns the range in which a plan must expect a measured latency. A later run may be slower than the slowest
// period. With as few as three periods, the square of their ratio covers it 19 times in 20. A stall that most periods lack
// widens the range, but not the value, because one slow moment of the test machine must not add servers.
func intervalOf(e *result.Estimate) model.Interval {
	spread := min(max(math.Pow(e.High/max(e.Low, 1), 2), minLatencySpread), maxLatencySpread)
	return model.Interval{Value: e.Value - e.Excess, Low: e.Low, High: e.High * spread}
}

// disturbedBy reports whether the interference with a run on t comes from outside the job. A
// virtual disk causes steal time itself. t may be nil, which means memory.
func (t *deviceType) disturbedBy(by result.Interference) bool {
	onDisk := t != nil && t.onRealDevice()
	return by.IsExternal() && (by != result.BySteal || !onDisk)
}
