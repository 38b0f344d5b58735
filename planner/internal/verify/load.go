package verify

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"headroom/planner/explain"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

const (
	// reachable is the share of the highest throughput up to which an open loop is attempted.
	reachable = 0.9
	// minAchieved is the share of the offered operations that a run must complete to have served its load.
	minAchieved = 0.97
	// minRate gives a measurement enough operations when the plan has almost none.
	minRate = 200
	// lightRate is a load at which requests hardly ever wait for each other.
	lightRate = 2000

	// cpuTolerance covers the effects of batching, caches and hyperthreads on a shared machine.
	cpuTolerance = 1.4
	// disturbedTolerance applies while other programs compete for the machine. Nodes that got a
	// twentieth of a core each used 1.7 to 2.2 times as much CPU time per operation.
	disturbedTolerance = 2.5
	// maxClients and maxPipeline bound the generator's connections and requests in flight. More of
	// either hardly change the size of a batch. minInFlight keeps a core busy.
	maxClients, maxPipeline, minInFlight = 64, 64, 32
	// countTolerance applies to counted bytes and requests, which vary with batching.
	countTolerance = 1.25

	cpuPerOperation = "CPU time per operation"
	withoutDevices  = "the records were in memory instead of on devices"
)

// loadTest measures CPU time, network bytes and latency. It starts one unthrottled node per
// replica, each on one core, and offers each the load that the plan puts on one core of its
// busiest node. If this machine cannot generate that load, the costs are taken from the run whose
// load is nearest to it.
func (v *verifier) loadTest() test {
	t := test{text: "measuring CPU time and network bytes at the planned load per core", resources: []string{cpu, network},
		length: startup + v.saturationPhase() + v.Phase + 2*warmup, run: v.runLoadTest}
	if v.Plan.Requirements.Targets.Percentiles() {
		t.resources = append(t.resources, latency)
		t.length = t.length + v.Phase + warmup
	}
	return t
}

// clients returns the planned number of connections per core of a server process, up to maxClients.
func (v *verifier) clients() int {
	d := &v.eval.Demand
	connections := d.Clients.Connections / v.rig.ProcessCores(d.VCPU)
	return int(min(max(math.Round(connections), 1), maxClients))
}

// pipeline returns the planned number of requests that a client sends together.
func (v *verifier) pipeline() int {
	return int(min(max(math.Round(v.eval.Demand.Clients.Pipeline), 1), maxPipeline))
}

func (v *verifier) runLoadTest(ctx context.Context) ([]finding, error) {
	d := &v.eval.Demand
	set := setup{
		TestCluster: v.rig.Group(v.best.Copies, v.best.Copies),
		data:        v.withFields(newDataset(d.OpBytes, 100_000, 64<<20), v.loadShape(), 1),
		readShare:   v.readShare(),
		onDevice:    v.onRealDevice() && d.FlashReads >= d.Reads,
		threads:     1,
	}
	spec, err := v.spec(set)
	if err != nil {
		return nil, err
	}
	spec.Clients, spec.Burst = v.clients(), v.pipeline()
	serving := set.Primaries()
	perCore := v.rig.PrimaryLoad(v.best, d.Reads+d.Writes, d.Serve) / v.rig.ProcessCores(d.VCPU)
	if v.pinnedCores > 0 { // nodes that share a core share its load
		serving = min(serving, v.pinnedCores)
	}
	spec.Closed = max(spec.Clients*v.pipeline(), minInFlight*serving)
	s := v.newSession(spec)
	defer s.Close()
	runs := loadRuns{setup: set, serving: float64(serving), perCore: perCore}
	if runs.saturated, err = s.saturate(ctx, "load-saturated"); err != nil {
		return nil, err
	}
	highest := runs.saturated.OpsPerSec()
	withLatency := v.Plan.Requirements.Targets.Percentiles() && v.selected(latency)
	rate := max(min(runs.plannedRate(), reachable*highest), minRate)
	if runs.plannedRate() <= highest || withLatency {
		if runs.offered, err = s.offer(ctx, "load-planned", rate); err != nil {
			return nil, err
		}
	}
	list := []finding{v.cpuFinding(&runs), v.networkFinding(runs.nearest(), set)}
	if !withLatency {
		return list, nil
	}
	timed := latencyRuns{runs.offered, runs.offered, runs.reached(runs.offered), 1}
	missed := func(t latencyTarget) bool { return timed.p99(t) > 1e3*t.seconds }
	if rate > lightRate && slices.ContainsFunc(v.latencyTargets(), missed) {
		if timed.light, err = s.offer(ctx, "load-light", max(min(lightRate, highest/10), 1)); err != nil {
			return nil, err
		}
	}
	return append(list, v.latencyFindings(timed, set.onDevice)...), nil
}

// loadRuns are the runs of the load test.
type loadRuns struct {
	setup
	serving   float64 // the cores that serve clients
	perCore   float64 // the planned operations per second of each
	saturated *rig.Run
	offered   *rig.Run // an open loop at the planned rate or the highest reachable; may be nil
}

func (r *loadRuns) plannedRate() float64 { return r.perCore * r.serving }

// reached reports whether an open loop served the planned load.
func (r *loadRuns) reached(m *rig.Run) bool {
	offered := m.Summary.OfferedOpsPerSec
	return m != r.saturated && offered >= reachable*r.plannedRate() && m.OpsPerSec() >= minAchieved*offered
}

// nearest returns the run whose load is nearest to the planned one.
func (r *loadRuns) nearest() *rig.Run {
	distance := func(m *rig.Run) float64 { return math.Abs(math.Log(m.OpsPerSec() / r.plannedRate())) }
	if r.offered != nil && (r.reached(r.offered) || distance(r.offered) <= distance(r.saturated)) {
		return r.offered
	}
	return r.saturated
}

// cpuFinding evaluates the CPU time of the run that is nearest to the planned load. A node that is
// woken for every request spends more per operation than a busy one, so the cost at a moderate
// load refutes a plan only if the cost at saturation does too.
func (v *verifier) cpuFinding(r *loadRuns) finding {
	m, limit := r.nearest(), v.cpuCost(r, r.saturated)
	if s := r.saturated; r.onDevice && s.DeviceRates().Busy > deviceSaturated && s.Contention(0, s.Summary.DurationSec) == "" {
		limit.doubt = "the nodes shared one device, which kept them from saturating their cores"
	}
	atLimit := v.evaluate(limit)
	if m == r.saturated {
		return atLimit
	}
	c := v.cpuCost(r, m)
	if atLimit.verdict != planfile.Refuted {
		c.excuse = fmt.Sprintf("the cost at saturation, %s, does not refute the plan", display.Quantity(limit.measured, "us"))
	}
	return v.evaluate(c)
}

func (v *verifier) cpuCost(r *loadRuns, m *rig.Run) cost {
	set, rate := r.setup, m.OpsPerSec()
	clients := m.Clients(set.Primaries())
	if m != r.saturated { // the run folder does not record the bursts of an open loop
		clients.Pipeline = float64(v.pipeline())
	}
	reads := m.ReadShare()
	bytes := reads*set.data.bytesPer(set.data.fieldReads) + (1-reads)*set.data.bytesPer(set.data.fieldWrites)
	cores := v.eval.Cores(plan.TestLoad{Nodes: set.Nodes, Copies: set.Copies, Reads: rate * reads, Writes: rate * (1 - reads),
		RecordBytes: bytes, OnDevice: set.onDevice, Hashes: set.data.fields > 0, Clients: clients})
	c := cost{resource: cpu, name: cpuPerOperation, unit: "us", tolerance: cpuTolerance, run: m.Dir, perCore: true, load: rate,
		measured: 1e6 * m.PerOperation(rig.CPUTime),
		set:      func(c *plan.Correction, ratio float64) { c.CPU = ratio }}
	c.how = fmt.Sprintf(" at %.0f operations/s per core, for the planned %.0f", rate/r.serving, r.perCore)
	if m == r.saturated {
		c.how = fmt.Sprintf(" at saturation with %.0f operations/s per core, for the planned %.0f", rate/r.serving, r.perCore)
	}
	c.how += set.data.describe()
	if share := rate / r.plannedRate(); !r.reached(m) && share < reachable {
		c.gap = "the CPU test reached " + explain.LoadText(share)
	} else if !r.reached(m) {
		c.gap = "the CPU test reached the planned load per core only at saturation"
	}
	if v.onFlash() && !set.onDevice {
		c.gap = cmp.Or(c.gap, withoutDevices)
		c.how += ", with memory in place of the devices"
	}
	c.planned = 1e6 * cores / rate
	c.disturbance = m.Disturbance(0, m.Summary.DurationSec)
	if c.ratio() <= disturbedTolerance {
		c.doubt = c.disturbance
	}
	return c
}

// networkFinding compares the bytes in the busier direction, which is the one that plans limit.
// No test fills a link, so the bytes can be confirmed but the link's capacity cannot.
func (v *verifier) networkFinding(m *rig.Run, set setup) finding {
	reads, copies := m.ReadShare(), float64(set.Copies)
	header := v.eval.Costs.RequestBytes
	read := set.data.bytesPer(set.data.fieldReads) + header
	written := set.data.bytesPer(set.data.fieldWrites) + header
	plannedOut := reads*read + (1-reads)*(header+(copies-1)*written)
	plannedIn := header + (1-reads)*copies*written
	out := m.PerOperation(rig.SentBytes)
	in := m.PerOperation(rig.ReceivedBytes)
	c := cost{resource: network, name: "network traffic per operation", unit: "B", tolerance: countTolerance, run: m.Dir,
		load: m.OpsPerSec(), planned: math.Max(plannedIn, plannedOut), measured: math.Max(in, out),
		set: func(c *plan.Correction, ratio float64) { c.Network = ratio }}
	if headers := v.rig.Traits().UncountedBytes; headers > 0 {
		c.measured += headers
		c.how = " with the headers of one packet added"
	}
	c.gap = "the traffic went over loopback, which confirms no link"
	if v.Hosts != nil {
		c.gap = "no test filled the link"
	}
	c.how = fmt.Sprintf(" at %.0f operations/s", c.load) + c.how
	messages := 1 + (1-reads)*(copies-1)
	if plannedIn > plannedOut {
		messages = 1 + (1-reads)*copies
	}
	c.raise = func(m *model.Model) {
		m.RequestBytes = m.RequestBytes.Times(1 + (c.measured-c.planned)/messages/max(header, 1))
	}
	return v.evaluate(c)
}
