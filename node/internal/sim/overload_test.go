package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// overloadScenario offers a cluster more than its capacity for a while, and requires that it recovers. The clients of the
// other scenarios wait for each reply, so they cannot overload a cluster.
var overloadScenario = scenario{"overload", onData(func(seed uint64, log func(string)) (*DataPlane, int, error) {
	o := runOverload(drawOverloadPlan(seed), seed, log)
	return o.DataPlane, 1, o.World.Err
})}

// faultBurst is a load above the capacity.
const faultBurst = "burst"

const (
	// recoveryTime is the time after a burst or a failover from which no call may fail.
	recoveryTime = 2 * time.Second
	// observedTime is how long the load goes on after the recovery and the rebuild.
	observedTime = 2 * time.Second
	// maxRebuildTime is the time within which the migrations must end under load.
	maxRebuildTime = time.Minute
	// overloadClients is the number of clients, which share the load equally.
	overloadClients = 4
)

// overloadFault is a change of the members under load.
type overloadFault string

const (
	noFault      overloadFault = "no fault"
	killFault    overloadFault = "a kill"
	joinFault    overloadFault = "a join"
	restartFault overloadFault = "a graceful restart"
)

// overloadPlan is the input of a run. Its loads are multiples of the measured capacity.
type overloadPlan struct {
	smallCluster
	oldClients  int     // the clients without a window
	baseLoad    float64 // refers to the capacity without the node of the fault
	burstLoad   float64
	burstLength time.Duration
	fault       overloadFault
	faultAfter  time.Duration // from the start of the burst
	faultNode   cluster.NodeID
}

func (p overloadPlan) String() string {
	return fmt.Sprintf("%d nodes, strong %v, latency %v, %v of the %s for a record, %.0f %% writes, %d clients without a window, "+
		"load %.2f, %.1f for %v, %s (node%d, after %v)", p.nodes, p.strong, p.latency, p.recordTime, p.bottleneck, 100*p.writes,
		p.oldClients, p.baseLoad, p.burstLoad, p.burstLength, p.fault, p.faultNode, p.faultAfter)
}

func drawOverloadPlan(seed uint64) overloadPlan {
	r := rand.New(rand.NewPCG(seed, 0x10ad))
	p := overloadPlan{
		smallCluster: drawSmallCluster(r),
		oldClients:   []int{0, 0, 1, 1, 2, overloadClients}[r.IntN(6)],
		baseLoad:     0.4 + 0.5*r.Float64(),
		burstLoad:    drawBetween(r, 1.2, 10),
		fault:        []overloadFault{noFault, noFault, noFault, killFault, joinFault, restartFault}[r.IntN(6)],
	}

	// The simulation pays for each call, so a high burst is short.
	longest := min(6*time.Second, time.Duration(float64(12*time.Second)/p.burstLoad))
	p.burstLength = drawBetween(r, 300*time.Millisecond, longest).Round(time.Millisecond)
	p.faultAfter = time.Duration(r.Int64N(int64(2 * p.burstLength))).Round(time.Millisecond)
	p.faultNode = cluster.NodeID(1 + r.IntN(p.nodes))

	// The backlog of an old client needs spare capacity to drain. So do links during a rebuild, because a master sends each
	// write to the old and the new replica. With strong consistency, it also fetches each record before its first use.
	if p.oldClients > 0 {
		p.baseLoad = min(p.baseLoad, 0.6)
	}
	if p.bottleneck == limitedByLink && (p.fault == joinFault || p.fault == restartFault) {
		p.baseLoad = min(p.baseLoad, 0.4)
		if p.strong {
			p.baseLoad /= 2
		}
	}
	return p
}

// overloadRun is one run of an overloadPlan. Its methods leave their errors in World.Err.
type overloadRun struct {
	*DataPlane
	plan  overloadPlan
	r     *rand.Rand
	costs *recordCosts

	capacity float64 // in calls per second, with the nodes that are up when the burst begins
	baseRate float64
	rate     float64 // the calls per second that the open loop offers; zero ends it
	calls    []finishedCall

	burstAt, burstEnd cluster.Instant
	lastViewAt        cluster.Instant // when a node last committed a view under the open loop, or zero
}

// prepareOverload starts a cluster and its clients, and measures the capacity.
func prepareOverload(p overloadPlan, seed uint64, log func(string)) *overloadRun {
	o := &overloadRun{DataPlane: p.build(seed, log), plan: p, r: rand.New(rand.NewPCG(seed, 0x10ae))}
	o.World.logf("the plan: %v", p)
	o.costs = chargeForRecords(o.DataPlane)
	if o.start() != nil {
		return o
	}

	o.measureCapacities()
	for _, c := range o.Clients[p.oldClients:] {
		c.hasNoWindow = false
	}
	return o
}

func runOverload(p overloadPlan, seed uint64, log func(string)) *overloadRun {
	o := prepareOverload(p, seed, log)
	w := o.World
	if w.Err != nil {
		return o
	}

	removeLimit := p.limit(o.DataPlane, o.costs)
	o.offerLoad()
	o.checkRecovery()
	removeLimit()

	w.OnCommit, o.onCall = nil, nil
	w.Node(p.faultNode).Start()
	if o.stopAndCheck() == nil && o.checkLinear() == nil {
		o.run(minRunTime - w.now.Sub(0))
	}
	return o
}

func (o *overloadRun) run(d time.Duration) { _ = o.World.Run(d) }

func (o *overloadRun) fail(format string, args ...any) {
	o.World.fail("%v; capacity %.0f/s, burst from %v to %v, rejections %v: %s",
		o.plan, o.capacity, o.burstAt, o.burstEnd, o.rejections(), fmt.Sprintf(format, args...))
}

// start starts the cluster and the clients, and writes all keys.
func (o *overloadRun) start() error {
	if err := o.Start(); err != nil {
		return err
	}
	for range overloadClients {
		o.NewClient(0).hasNoWindow = true // until the capacity is measured
	}
	o.run(100 * time.Millisecond)
	return o.WriteAllKeys(o.Clients[0])
}

// call makes one random call.
func (o *overloadRun) call(c *Client, done func()) {
	kind := wire.KindGet
	if o.r.Float64() < o.plan.writes {
		kind = wire.KindPut
	}
	c.Do(kind, o.keys[o.r.IntN(len(o.keys))], done)
}

// measureCapacities sets the capacity and the base rate. It leaves the node of a join down.
func (o *overloadRun) measureCapacities() {
	o.capacity = o.measureCapacity()
	lowest := o.capacity

	if n := o.World.Node(o.plan.faultNode); o.plan.fault != noFault {
		n.Crash(false)
		o.awaitRebuild()
		remaining := o.measureCapacity()
		lowest = min(lowest, remaining)

		if o.plan.fault == joinFault {
			o.capacity = remaining
		} else {
			n.Start()
			o.awaitRebuild()
			o.run(2 * time.Second) // the clients connect
		}
	}
	o.baseRate = o.plan.baseLoad * lowest
	o.World.logf("the capacity is %.0f calls a second, and the base rate %.0f", o.capacity, o.baseRate)
}

func (o *overloadRun) awaitRebuild() {
	_ = o.Await(fmt.Sprintf("the end of the rebuild (%v)", o.plan), maxRebuildTime, o.IsConverged) // an error is in World.Err
}

// measureCapacity returns the calls per second of a closed loop. Its clients have no window, and its queues are too short for
// a node's admission rule, so the result does not depend on the rules under test.
func (o *overloadRun) measureCapacity() float64 {
	defer o.plan.limit(o.DataPlane, o.costs)()
	return o.runClosedLoop(48, time.Second)
}

// runClosedLoop returns the calls per second that some workers make in a period, and asserts that no call fails.
func (o *overloadRun) runClosedLoop(workers int, period time.Duration) float64 {
	const warmUp = 300 * time.Millisecond
	finished, isRunning := 0, true
	o.onCall = func(x *call, st wire.Status) {
		finished++
		if c := (finishedCall{x.key, x.start, o.World.now, st}); c.failed() {
			o.fail("a call of a closed loop with %d workers failed: %v", workers, c)
		}
	}

	for i := range workers {
		var next func()
		next = func() {
			if isRunning {
				o.World.After(0, func() { o.call(o.Clients[i%overloadClients], next) })
			}
		}
		next()
	}

	o.run(warmUp)
	finished = 0
	o.run(period)
	rate := float64(finished) / period.Seconds()
	isRunning = false
	_ = o.StopLoad() // an error is in World.Err
	return rate
}

// runOpenLoop makes calls at the times of a Poisson process, however many are unfinished.
func (o *overloadRun) runOpenLoop() {
	if o.rate == 0 {
		return
	}
	o.call(o.Clients[o.r.IntN(overloadClients)], nil)
	o.World.After(time.Duration(-math.Log(1-o.r.Float64())/o.rate*float64(time.Second)), o.runOpenLoop)
}

// offerLoad runs the base load, the burst and the fault, and returns when all calls have ended.
func (o *overloadRun) offerLoad() {
	w := o.World
	o.onCall = func(x *call, st wire.Status) { o.calls = append(o.calls, finishedCall{x.key, x.start, w.now, st}) }
	w.OnCommit = o.observeCommit
	o.rate = o.baseRate
	o.runOpenLoop()
	o.run(time.Second)

	w.countFault(faultBurst)
	w.logf("the burst begins")
	o.burstAt, o.burstEnd = w.now, w.now.Add(o.plan.burstLength)
	o.rate = o.plan.burstLoad * o.capacity
	w.scheduleAt(o.burstEnd, func() {
		w.logf("the burst ends")
		o.rate = o.baseRate
	})

	if o.plan.fault != noFault {
		o.run(o.plan.faultAfter)
		o.injectFault()
		o.awaitRebuild()
	}
	o.run(o.recoveredAt().Sub(w.now))
	o.run(observedTime)
	o.rate = 0
	_ = o.StopLoad() // an error is in w.Err
}

func (o *overloadRun) injectFault() {
	switch n := o.World.Node(o.plan.faultNode); o.plan.fault {
	case killFault:
		o.World.countFault(FaultCrash)
		n.Crash(o.r.IntN(2) == 0)
	case joinFault:
		n.Start()
	case restartFault:
		o.World.countFault(FaultLeave)
		o.Leave(n, 2*maxRebuildTime)
		_ = o.Await("the node has left", maxRebuildTime, func() bool { return !n.Up }) // an error is in World.Err
		o.run(200 * time.Millisecond)
		n.Start()
	}
}

// observeCommit asserts that load alone changes no view, and excludes no node.
func (o *overloadRun) observeCommit(n *Node, v *cluster.View) {
	o.lastViewAt = o.World.now
	if o.plan.fault == noFault || o.burstAt == 0 || o.World.now < o.burstAt.Add(o.plan.faultAfter) {
		o.fail("node%d committed %v without a fault", n.ID, v)
	}
	for _, m := range o.World.Nodes {
		if m.ID != o.plan.faultNode && !v.Has(m.ID, m.Inc) {
			o.fail("node%d committed %v, which excludes the healthy node%d", n.ID, v, m.ID)
		}
	}
}

// recoveredAt returns the time from which no call may fail.
func (o *overloadRun) recoveredAt() cluster.Instant {
	recovered := o.burstEnd.Add(recoveryTime)
	if o.plan.fault == killFault { // a join and a graceful restart have no failover
		recovered = max(recovered, o.lastViewAt.Add(recoveryTime))
	}
	if o.plan.oldClients > 0 { // they repeat the rejected calls until their deadlines
		recovered = recovered.Add(opTimeout)
	}
	return recovered
}

// checkRecovery asserts that calls fail only in the burst and the failover.
func (o *overloadRun) checkRecovery() {
	if o.World.Err != nil {
		return
	}
	o.logGoodput()

	var failed []finishedCall
	total := 0
	for _, c := range o.calls {
		if c.end >= o.burstAt && c.start < o.recoveredAt() {
			continue
		}
		total++
		if c.failed() {
			failed = append(failed, c)
		}
	}
	if len(failed) > 0 {
		o.fail("%d of %d calls failed before the burst or after %v, first %v, last at %v",
			len(failed), total, o.recoveredAt(), failed[0], failed[len(failed)-1].start)
	}
}

// goodput returns the rate of the calls that succeeded between two times, as a fraction of the capacity, and their p99.
func (o *overloadRun) goodput(from, to cluster.Instant) (fraction float64, p99 time.Duration) {
	var latencies []time.Duration
	for _, c := range o.calls {
		if !c.failed() && from <= c.end && c.end < to {
			latencies = append(latencies, c.end.Sub(c.start))
		}
	}
	if len(latencies) == 0 {
		return 0, 0
	}
	slices.Sort(latencies)
	return float64(len(latencies)) / to.Sub(from).Seconds() / o.capacity, latencies[len(latencies)*99/100]
}

// logGoodput logs the course of the run, for a replay.
func (o *overloadRun) logGoodput() {
	const step = 500 * time.Millisecond
	if o.World.cfg.Log == nil {
		return
	}
	for at := o.burstAt.Add(-step); at < o.World.now; at = at.Add(step) {
		failures := map[wire.Status]int{}
		for _, c := range o.calls {
			if c.failed() && at <= c.start && c.start < at.Add(step) {
				failures[c.status]++
			}
		}
		fraction, p99 := o.goodput(at, at.Add(step))
		o.World.logf("from %v: goodput %.0f %%, p99 %v, failures %v", at, 100*fraction, p99.Round(time.Millisecond), failures)
	}
}

// rejections returns the number of requests that the running nodes have rejected, for each queue.
func (o *overloadRun) rejections() map[wire.Queue]uint64 {
	sums := map[wire.Queue]uint64{}
	for n := range o.World.liveNodes() {
		for q, count := range n.proc.core.Load().Rejections {
			if count > 0 {
				sums[wire.Queue(q)] += count
			}
		}
	}
	return sums
}

// forEachBottleneck runs a test with a fixed plan for each bottleneck and consistency mode.
func forEachBottleneck(t *testing.T, test func(t *testing.T, p overloadPlan)) {
	for _, b := range []bottleneck{limitedByCPU, limitedByLink, limitedByDevice} {
		for _, strong := range []bool{false, true} {
			c := smallCluster{nodes: 3, strong: strong, bottleneck: b, recordTime: 3 * time.Millisecond, writes: 0.5}
			t.Run(fmt.Sprintf("%s,strong=%v", b, strong), func(t *testing.T) {
				test(t, overloadPlan{smallCluster: c, fault: noFault, faultNode: 1})
			})
		}
	}
}

func TestGoodputSurvivesABurst(t *testing.T) {
	forEachBottleneck(t, func(t *testing.T, p overloadPlan) {
		p.baseLoad, p.burstLoad, p.burstLength = 0.8, 2, 4*time.Second
		o := runOverload(p, 1, nil)
		defer o.Close()
		if err := o.World.Err; err != nil {
			t.Fatal(err)
		}

		if !slices.ContainsFunc(o.calls, finishedCall.failed) {
			t.Error("proves nothing: no call failed in the burst")
		}
		fraction, p99 := o.goodput(o.burstAt, o.burstEnd)
		t.Logf("capacity %.0f/s, goodput %.0f %%, p99 %v", o.capacity, 100*fraction, p99)
		if fraction < 0.85 {
			t.Errorf("goodput at twice the capacity = %.0f %% of the capacity, want at least 85 %%", 100*fraction)
		}
	})
}

// A closed loop slows down by itself, so its queue is no reason to fail a call.
func TestAClosedLoopFailsNoCall(t *testing.T) {
	forEachBottleneck(t, func(t *testing.T, p overloadPlan) {
		o := prepareOverload(p, 1, nil)
		defer o.Close()
		p.limit(o.DataPlane, o.costs)
		for _, latency := range []time.Duration{100 * time.Millisecond, 300 * time.Millisecond} {
			o.runClosedLoop(int(o.capacity*latency.Seconds()), 3*time.Second) // Little's law
		}
		if err := o.World.Err; err != nil {
			t.Error(err)
		}
	})
}
