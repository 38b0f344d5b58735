package verify

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/drive"
	"headroom/planner/explain"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

const (
	// maxOpenLoopShare is the share of the highest throughput up to which an open loop is attempted.
	maxOpenLoopShare = 0.9
	// minAchievedShare is the share of the offered operations that a run must complete to have served its load.
	minAchievedShare = 0.97
	// minTestRate is the lowest load of a test, in operations per second. It ensures enough samples even if the planned
	// load is close to zero.
	minTestRate = 200
	// lightLoadRate is a load, in operations per second, at which requests hardly ever wait for each other.
	lightLoadRate = 2000

	// cpuTolerance is the ratio of measured to planned CPU time that batching, caches and hyperthreads can explain.
	cpuTolerance = 1.4
	// disturbedTolerance is the ratio of measured to planned cost that competition from other programs can explain.
	// Nodes that got a twentieth of a core each used 1.7 to 2.2 times as much CPU time per operation.
	disturbedTolerance = 2.5
	// maxClients and maxPipelineDepth limit the generator's connections and pipeline depth. Higher values would hardly
	// change the batch size. minInFlight is the number of requests in flight that is needed to keep a core busy.
	maxClients, maxPipelineDepth, minInFlight = 64, 64, 32
	// countTolerance is the ratio of counted to planned bytes or requests that batching can explain.
	countTolerance = 1.25

	cpuFindingName     = "CPU time per operation"
	withoutDevicesText = "the records were in memory instead of on devices"
)

// loadTest measures CPU time, network bytes and latency. It starts one unthrottled node per
// replica, each on one core, and offers each the load that the plan puts on one core of its
// busiest node. If this machine cannot generate that load, the costs are taken from the run whose
// load is nearest to it.
func (v *verifier) loadTest() test {
	t := test{description: "measuring CPU time and network bytes at the planned load per core", resources: []string{resourceCPU, resourceNetwork},
		duration: startupTime + v.closedLoopDuration() + v.PhaseDuration + 2*warmupDuration, run: v.runLoadTest}
	if v.recommended.Racks < 2 && v.plansTraffic() { // otherwise see zoneTests
		t.resources = append(t.resources, resourceTraffic)
	}
	if v.Plan.Requirements.Targets.HasLatencyTarget() {
		t.resources = append(t.resources, resourceLatency)
		t.duration += v.PhaseDuration + warmupDuration
	}
	return t
}

// clientsPerCore returns the planned number of connections per core of a server process, up to maxClients.
func (v *verifier) clientsPerCore() int {
	d := &v.evaluator.Demand
	connections := d.Clients.Connections / v.rig.ProcessCores(d.VCPU)
	return int(min(max(math.Round(connections), 1), maxClients))
}

// pipelineDepth returns the planned number of requests that a client sends together.
func (v *verifier) pipelineDepth() int {
	return int(min(max(math.Round(v.evaluator.Demand.Clients.PipelineDepth), 1), maxPipelineDepth))
}

func (v *verifier) loadTestData() dataset {
	const maxRecords, minFieldBytes, mib = 100_000, 1, 1 << 20
	maxBytes := fullOrQuick[int64](v, 64*mib, 32*mib)

	n := v.busiestNamespace()
	d := newDataset(v.evaluator.Demand.OpBytes, maxRecords, maxBytes)
	d = v.splitIntoFields(d, v.loadTestShape(), minFieldBytes)
	return d.withCollections(v.collectionsOf(n, meanValueBytes(n)), meanValueBytes(n))
}

func (v *verifier) runLoadTest(ctx context.Context) ([]finding, error) {
	d := &v.evaluator.Demand
	setup := testSetup{
		TestCluster: v.rig.ReplicationGroup(v.recommended.Copies, v.recommended.Copies),
		data:        v.loadTestData(),
		readShare:   v.readShare(),
		onDevice:    v.loadTestUsesDevice(),
		threads:     1,
	}
	spec, err := v.newSpec(setup)
	if err != nil {
		return nil, err
	}

	spec.Burst = v.pipelineDepth()
	serving := setup.Primaries()
	perCore := v.rig.PrimaryLoad(v.recommended, d.Reads+d.Writes, d.BusiestNodeShare) / v.rig.ProcessCores(d.VCPU)
	if v.pinnedCores > 0 { // nodes that share a core share its load
		serving = min(serving, v.pinnedCores)
	}

	// More load comes from more connections, because a deeper pipeline would lower the CPU time per operation.
	spec.Clients = max(v.clientsPerCore(), min(minInFlight*serving/v.pipelineDepth(), drive.MaxLanes))
	spec.Closed = spec.Clients * v.pipelineDepth()
	s := v.newSession(spec)
	defer s.Close()

	// The closed loop finds the highest throughput, which limits the rate of the open loop.
	runs := loadRuns{testSetup: setup, servingCores: float64(serving), ratePerCore: perCore}
	if runs.closedLoop, err = s.measureClosedLoop(ctx, "load-saturated"); err != nil {
		return nil, err
	}
	maxRate := runs.closedLoop.OpsPerSec()
	withLatency := v.Plan.Requirements.Targets.HasLatencyTarget() && v.isSelected(resourceLatency)

	// Nodes that share a core wait for each other, so size, which gave its node a core, has the better measurement.
	var sized []finding
	if withLatency && v.sizedLatency() != "" && v.Hosts == nil && v.pinnedCores < setup.Nodes {
		withLatency, sized = false, []finding{v.sizedLatencyFinding()}
	}
	rate := max(min(runs.plannedRate(), maxOpenLoopShare*maxRate), minTestRate)
	if runs.plannedRate() <= maxRate || withLatency {
		if runs.openLoop, err = s.measureOpenLoop(ctx, "load-planned", rate); err != nil {
			return nil, err
		}
	}

	list := []finding{v.cpuFinding(&runs), v.networkFinding(runs.nearestRun(), setup)}
	if v.recommended.Racks < 2 && v.plansTraffic() {
		list = append(list, v.trafficFindings(runs.closedLoop, setup)...)
	}
	if !withLatency {
		return append(list, sized...), nil
	}
	timed := latencyRuns{
		nearestRun:        runs.openLoop,
		lightRun:          runs.openLoop,
		servedPlannedLoad: runs.servedPlannedLoad(runs.openLoop),
		timeDilation:      1,
	}

	// A target is refuted only if even the best second at a light load misses it; see latencyFinding. The extra run is
	// therefore needed only for a target that the open loop missed both overall and in every second.
	missed := func(t latencyTarget) bool {
		targetMillis, targetMicros := 1e3*t.seconds, 1e6*t.seconds
		return timed.p99Millis(t) > targetMillis && runs.openLoop.BestSecondP99(t.op) > targetMicros
	}
	if rate > lightLoadRate && slices.ContainsFunc(v.latencyTargetsIn(runs.openLoop), missed) {
		lightRate := max(min(lightLoadRate, maxRate/10), 1)
		if timed.lightRun, err = s.measureOpenLoop(ctx, "load-light", lightRate); err != nil {
			return nil, err
		}
	}
	return append(list, v.latencyFindings(timed, setup.onDevice)...), nil
}

// loadRuns are the runs of the load test.
type loadRuns struct {
	testSetup
	servingCores float64 // the cores that serve clients
	ratePerCore  float64 // the planned operations per second of each serving core
	closedLoop   *rig.Run
	openLoop     *rig.Run // an open loop at the planned rate or the highest reachable; may be nil
}

func (r *loadRuns) plannedRate() float64 { return r.ratePerCore * r.servingCores }

// servedPlannedLoad reports whether an open loop served the planned load.
func (r *loadRuns) servedPlannedLoad(m *rig.Run) bool {
	offered := m.Summary.OfferedOpsPerSec
	return m != r.closedLoop && offered >= maxOpenLoopShare*r.plannedRate() && m.OpsPerSec() >= minAchievedShare*offered
}

// nearestRun returns the run whose load is nearest to the planned one.
func (r *loadRuns) nearestRun() *rig.Run {
	distance := func(m *rig.Run) float64 { return math.Abs(math.Log(m.OpsPerSec() / r.plannedRate())) }
	if r.openLoop != nil && (r.servedPlannedLoad(r.openLoop) || distance(r.openLoop) <= distance(r.closedLoop)) {
		return r.openLoop
	}
	return r.closedLoop
}

// cpuFinding evaluates the CPU time of the run that is nearest to the planned load. A node that is
// woken for every request spends more per operation than a busy one, so the cost at a moderate
// load refutes a plan only if the cost at saturation does too.
func (v *verifier) cpuFinding(r *loadRuns) finding {
	saturatedCost := v.cpuCost(r, r.closedLoop)
	deviceBound := r.onDevice && r.closedLoop.DeviceRates().Utilization > saturatedUtilization
	if deviceBound && r.closedLoop.Contention(0, r.closedLoop.Summary.DurationSec) == "" {
		saturatedCost.whyUnreliable = "the nodes shared one device, which kept them from saturating their cores"
	}
	atSaturation := v.evaluateCost(saturatedCost)

	nearest := r.nearestRun()
	if nearest == r.closedLoop {
		return atSaturation
	}
	c := v.cpuCost(r, nearest)
	if atSaturation.verdict != planfile.Refuted {
		measured := display.Quantity(saturatedCost.measured, "us")
		c.whyCannotRefute = fmt.Sprintf("the cost at saturation, %s, does not refute the plan", measured)
	}
	return v.evaluateCost(c)
}

// cpuCost returns the measured and the planned CPU time per operation for m, which is one of the runs in r.
func (v *verifier) cpuCost(r *loadRuns, m *rig.Run) measuredCost {
	set := r.testSetup
	rate := m.OpsPerSec()
	clients := m.Clients(set.Primaries())
	readShare := m.ReadShare()
	readBytes, writtenBytes := set.data.operationBytes()
	cores := v.evaluator.PredictedCores(plan.TestLoad{
		Nodes: set.Nodes, Copies: set.Copies, Cores: v.pinnedCores, OnDevice: set.onDevice, Clients: clients,
		Syncs:       m.CommitRate(0, m.Summary.DurationSec),
		Reads:       rate * readShare,
		Writes:      rate * (1 - readShare),
		RecordBytes: readShare*readBytes + (1-readShare)*writtenBytes,
		Hashes:      set.data.numFields > 0 || set.data.collections != nil,
	})

	cost := measuredCost{
		resource:           resourceCPU,
		name:               cpuFindingName,
		unit:               "us",
		tolerance:          cpuTolerance,
		plannedError:       math.Hypot(v.evaluator.Model.Errors.Throughput, v.evaluator.Model.Host.Drift),
		runDir:             m.Dir,
		dependsOnProcessor: true,
		opsPerSec:          rate,
		measured:           1e6 * m.CounterPerOp(rig.CPUTime),
		setCorrection:      func(c *plan.Correction, ratio float64) { c.CPU = ratio },
	}
	load := fmt.Sprintf("%.0f operations/s per core, for the planned %.0f", rate/r.servingCores, r.ratePerCore)
	if m == r.closedLoop {
		load = "saturation with " + load
	}
	cost.conditions = " at " + load + set.data.describe()

	if share := rate / r.plannedRate(); !r.servedPlannedLoad(m) && share < maxOpenLoopShare {
		cost.whyUnconfirmed = "the CPU test reached " + explain.LoadText(share)
	} else if !r.servedPlannedLoad(m) {
		cost.whyUnconfirmed = "the CPU test reached the planned load per core only at saturation"
	}
	if v.onFlash() && !set.onDevice {
		cost.whyUnconfirmed = cmp.Or(cost.whyUnconfirmed, withoutDevicesText)
		cost.conditions += ", with memory in place of the devices"
	}
	if set.data.collections != nil {
		set.data.collections.limitCPUVerdict(&cost)
	}

	cost.planned = 1e6 * cores / rate
	if slowdown := v.slowdownIn(r); slowdown > 1 { // it takes the place of the drift
		cost.planned *= slowdown
		cost.plannedError = v.evaluator.Model.Errors.Throughput
		cost.conditions += ", while the machine was " + display.Percent(slowdown-1) + " slower than in the model"
	}
	cost.disturbance = m.Disturbance(0, m.Summary.DurationSec)
	if cost.ratio() <= disturbedTolerance {
		cost.whyUnreliable = cost.disturbance
	}
	return cost
}

// networkFinding compares the measured and the planned bytes in the busier direction, which is the one that plans limit.
// No test fills a link, so the bytes can be confirmed but the link's capacity cannot.
func (v *verifier) networkFinding(m *rig.Run, set testSetup) finding {
	writeShare := 1 - m.ReadShare()
	copies := float64(set.Copies)
	overhead := v.evaluator.Costs.MessageOverheadBytes
	planned := v.plannedTraffic(m, set)

	out := m.CounterPerOp(rig.SentBytes)
	in := m.CounterPerOp(rig.ReceivedBytes)
	c := measuredCost{
		resource:      resourceNetwork,
		name:          "network traffic per operation",
		unit:          "B",
		tolerance:     countTolerance,
		runDir:        m.Dir,
		opsPerSec:     m.OpsPerSec(),
		planned:       math.Max(planned.Received, planned.Sent),
		measured:      math.Max(in, out),
		setCorrection: func(c *plan.Correction, ratio float64) { c.Network = ratio },
	}
	if uncounted := v.rig.Traits().UncountedHeaderBytes; uncounted > 0 {
		c.measured += uncounted
		c.conditions = " with the headers of one packet added"
	}
	c.hasCollections = set.data.collections != nil
	c.whyUnconfirmed = "the traffic went over loopback, which confirms no link"
	if v.Hosts != nil {
		c.whyUnconfirmed = "no test filled the link"
	}
	c.conditions = fmt.Sprintf(" at %.0f operations/s", c.opsPerSec) + c.conditions

	// A correction of the model spreads the excess bytes over an operation's messages in the busier direction.
	messages := 1 + writeShare*(copies-1)
	if planned.Received > planned.Sent {
		messages = 1 + writeShare*copies
	}
	c.raiseModelCost = func(m *model.Model) {
		m.MessageOverheadBytes = m.MessageOverheadBytes.Times(1 + (c.measured-c.planned)/messages/max(overhead, 1))
	}
	return v.evaluateCost(c)
}
