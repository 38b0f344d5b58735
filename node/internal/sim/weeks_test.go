package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/wire"
)

var weeks = scenario{"weeks", onData(runWeeks)}

// The faults of the scenario, as counted in World.FaultCounts.
const (
	faultWrongBoot   = "wrong clock at boot"
	faultLongAbsence = "absence of more than a day"
	faultColdStart   = "restart of all nodes"
)

const (
	weeksLast = 21 * day
	// keptPerNode is how many replicas of records without a TTL a node holds. They fill about two
	// thirds of its device's limit, so the nodes lack the space for those of an absent node.
	keptPerNode = 1250
	// maxKeptOnOneNode limits that number on the node that has most of the used partitions. A node without space
	// for its own share would leave a partition with one replica, although no node is absent.
	maxKeptOnOneNode = 1700
	// A node starts to evict at about 700 records of the cache.
	weeksCacheLimit, weeksEvictUsed = 192 << 10, 15
	weeksCacheTTL                   = 60 * day
)

// weeksRun is the state of the scenario.
type weeksRun struct {
	*timeline
	kept, cached []*expected // the records without a TTL and those of the cache, oldest first
	// cacheFloor is how many of the cache's newest records must never be evicted. It is half of the
	// replicas that a node of the full cache held at first. In a cold start, one node holds all partitions
	// alone, and their indexes leave it space for about three quarters of that number.
	cacheFloor int
}

// runWeeks runs a cluster for three weeks, through all faults that involve the passing of time. After
// each fault, every record must match its last acknowledged write, and be expired only if it is by the
// true time.
func runWeeks(seed uint64, log func(string)) (*DataPlane, int, error) {
	nodes := 3 + int(seed%2)
	w := &weeksRun{timeline: newTimeline(nodes, seed, log, weeksCacheLimit)}
	w.step = func() {
		for n := range w.World.liveNodes() {
			if e := n.proc.namespaces[cacheNamespace].Eviction; !n.Paused {
				e.SetThreshold(weeksEvictUsed)
				e.Step()
				n.scheduleTick()
			}
		}
	}
	w.kept = w.insert(durableNamespace, min(keptPerNode*nodes/2, int(maxKeptOnOneNode/w.largestShare())), 0)
	w.cached = w.insert(cacheNamespace, 600*nodes, weeksCacheTTL)
	w.settle()
	evicted := len(w.audit(w.cached))
	if w.cacheFloor = (len(w.cached) - evicted) / nodes; evicted == 0 || w.cacheFloor < 50*nodes {
		w.World.fail("the full cache holds %d of %d records", len(w.cached)-evicted, len(w.cached))
	}
	episodes := []func(){w.wrongBoot, w.clockStep, w.absence, w.absence, w.coldStart, w.quietDays}
	faults := 0
	for w.World.now.Sub(0) < weeksLast && w.World.Err == nil {
		for _, i := range w.r.Perm(len(episodes)) {
			w.load()
			episodes[i]()
			w.settle()
			w.idle(0)
			w.check()
			faults++
		}
	}
	return w.DataPlane, faults, w.World.Err
}

// largestShare returns the largest fraction of the used partitions of which one node has a replica.
func (w *weeksRun) largestShare() float64 {
	plan := w.World.Nodes[0].proc.namespaces[durableNamespace].CommittedPlan().Plan
	counts := make([]int, len(w.World.Nodes))
	for _, pid := range w.usedPartitions {
		for _, m := range plan.Partitions[pid].Replicas {
			counts[m]++
		}
	}
	return float64(slices.Max(counts)) / float64(len(w.usedPartitions))
}

// load inserts, overwrites and deletes records in all namespaces.
func (w *weeksRun) load() {
	w.delete(w.kept[:60])
	w.kept = append(w.kept[60:], w.insert(durableNamespace, 60, 0)...)
	for _, nsIndex := range []int{durableNamespace, strongNamespace} {
		added := w.insert(nsIndex, 20, []time.Duration{time.Hour, day, 3 * day}[w.r.IntN(3)])
		w.delete(added[:4])
		w.send([]request{w.change(added[4], wire.KindPut, 10*time.Minute), w.change(added[5], wire.KindPut, 5*day)})
	}
	w.cached = append(w.cached, w.insert(cacheNamespace, 150, weeksCacheTTL)...)
	w.run(100 * time.Millisecond)
}

// check reads all records, except those of the cache that were evicted long ago.
func (w *weeksRun) check() {
	w.expectNothingSetAside()
	w.cached = w.cached[max(0, len(w.cached)-5*w.cacheFloor):]
	others := slices.DeleteFunc(slices.Clone(w.records), func(x *expected) bool { return x.nsIndex == cacheNamespace })
	newest := w.cached[len(w.cached)-w.cacheFloor:]
	for _, x := range w.audit(append(others, w.cached...)) {
		x.value = 0
		if slices.Contains(newest, x) {
			w.World.fail("%v was evicted without need: it is among the newest %d of the cache", x, w.cacheFloor)
		}
	}
	w.eachNamespace(func(s *namespace) {
		if s.id == cacheNamespace && (s.Eviction.Stalled() || s.store.Stats().StopWrites) {
			w.World.fail("the cache of node%d is out of memory: %+v", s.p.n.ID, s.store.Stats())
		}
	})
}

func (w *weeksRun) anyNode() *Node { return w.World.Nodes[w.r.IntN(len(w.World.Nodes))] }

func (w *weeksRun) clockError() time.Duration {
	return []time.Duration{2 * day, 2 * day, 400 * day, 2 * time.Hour, -2 * day, -30 * 365 * day}[w.r.IntN(6)]
}

// correct corrects a node's clock, with or without a restart.
func (w *weeksRun) correct(n *Node) {
	n.WallOffset = 0
	if w.r.IntN(2) == 0 {
		w.restart(0, n)
	}
}

// prolongDoubt allows for a clock that has been wrong from began until this moment. If the time of a
// cold start was still unproven then, its probation starts again.
func (w *weeksRun) prolongDoubt(began cluster.Instant) {
	if began < w.bootedAt.Add(wallclock.ProbationPeriod) {
		w.bootedAt = w.World.now
	}
}

// wrongBoot restarts a node with a wrong clock, which is corrected a minute or an hour later.
func (w *weeksRun) wrongBoot() {
	defer w.prolongDoubt(w.World.now)
	w.World.countFault(faultWrongBoot)
	n := w.anyNode()
	w.bootWith(w.clockError(), n)
	w.idle(time.Duration(w.r.IntN(2)) * time.Hour)
	w.load()
	w.correct(n)
}

// clockStep sets the clock of a running node wrong for an hour.
func (w *weeksRun) clockStep() {
	defer w.prolongDoubt(w.World.now)
	w.World.countFault(FaultClockJump)
	n := w.anyNode()
	n.WallOffset = w.clockError()
	w.run(2 * time.Second)
	w.idle(time.Hour)
	w.load()
	w.correct(n)
}

// absence stops a node for 10 hours to 4 days. Meanwhile the others restart together.
func (w *weeksRun) absence() {
	away := []time.Duration{10 * time.Hour, 26 * time.Hour, 2 * day, 4 * day}[w.r.IntN(4)]
	if away > day {
		w.World.countFault(faultLongAbsence)
	}
	w.stop(w.anyNode(), w.r.IntN(2) == 0)
	w.settle()
	w.load()
	w.load()
	w.idle(away - time.Hour)
	w.restart(0, slices.Collect(w.World.liveNodes())...)
	w.settle()
	w.idle(time.Hour)
	w.raid()
	for _, n := range w.World.Nodes {
		n.Start()
	}
}

// coldStart stops all nodes for a minute to 3 days, and starts them in random order. The first one
// runs alone for a minute, and may have a wrong clock.
func (w *weeksRun) coldStart() {
	w.World.countFault(faultColdStart)
	crash := w.r.IntN(2) == 0
	for _, n := range w.World.Nodes {
		w.stop(n, crash)
	}
	w.skip([]time.Duration{time.Minute, 12 * time.Hour, 3 * day}[w.r.IntN(3)])
	order := w.r.Perm(len(w.World.Nodes))
	first := w.World.Nodes[order[0]]
	if w.r.IntN(2) == 0 {
		w.World.countFault(faultWrongBoot)
		first.WallOffset = w.clockError()
	}
	w.bootedAt = w.World.now
	first.Start()
	w.run(time.Second)
	w.idle(0)
	for _, i := range order[1:] {
		w.World.Nodes[i].Start()
		w.run(time.Duration(w.r.IntN(1500)) * time.Millisecond)
	}
	w.run(3 * time.Second)
	w.correct(first)
}

// quietDays lets two days pass without faults. Few entries other than live records may remain.
func (w *weeksRun) quietDays() {
	w.idle(2*day + wallclock.ProbationPeriod)
	w.checkMemory(timelineBlock / 64) // a block of tombstones
}

func TestInvariantsHoldThroughWeeksOfFaults(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed=", seed+1), func(t *testing.T) {
			d, _, err := runWeeks(seed+1, nil)
			t.Cleanup(func() { d.Close() })
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%v of virtual time, faults %v, %+v", d.World.now.Sub(0).Round(time.Hour), d.World.FaultCounts, d.Stats)
			if d.World.FaultCounts[faultLongAbsence] == 0 || d.World.FaultCounts[FaultNoSpace] == 0 || d.Stats.Reaped == 0 ||
				d.Stats.InDoubt > d.Stats.Acked/100 {
				t.Error("proves nothing: the run lacks a long absence, a declined replica or reaping, or too many writes are in doubt")
			}
		})
	}
}
