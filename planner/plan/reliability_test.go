package plan

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/planfile"
	"headroom/planner/topology"
)

var effort = flag.Int("simulation-effort", 1, "multiplies the number of incidents in the simulation of failures")

// smallLayouts returns every layout of up to six nodes, three racks of equal size and three replicas.
func smallLayouts(maxCopies int, shardCounts func(nodes int) []int) (list []Layout) {
	for nodes := 1; nodes <= 6; nodes++ {
		for copies := 1; copies <= min(nodes, maxCopies, 3); copies++ {
			for racks := 1; racks <= 3; racks++ {
				for _, shards := range shardCounts(nodes) {
					if nodes%racks == 0 {
						list = append(list, Layout{Nodes: nodes, Copies: copies, Racks: racks, Shards: topology.ShardRule{Count: shards}})
					}
				}
			}
		}
	}
	return list
}

// simScenario describes the failures of one simulation. Copying all data takes a sender about 2,000 s.
type simScenario struct {
	name            string
	downtime, delay float64
	rackLifetimes   float64 // the MTTF of a rack as a multiple of a node's
	failRacks       int
	strong          bool
}

func TestReliabilityAgreesWithSimulation(t *testing.T) {
	testmark.Slow(t)
	common := []simScenario{
		{name: "quick replacement", downtime: 600},
		{name: "slow replacement", downtime: 20_000},
		{name: "rack failures", downtime: 10_000, rackLifetimes: 2},
	}
	rebuilds := append([]simScenario{
		{name: "tolerated rack failures", downtime: 10_000, rackLifetimes: 2, failRacks: 1},
		{name: "fill delay, strong consistency", downtime: 10_000, delay: 3000, rackLifetimes: 10, strong: true},
	}, common...)
	f := func(store string, fx *fixture, scenarios []simScenario, shardCounts func(int) []int) {
		pl := fx.set("reads=100/s", "writes=100/s").planner()
		for _, l := range smallLayouts(pl.Store.Topology().MaxCopies(), shardCounts) {
			for _, sc := range scenarios {
				if l.FailRacks = sc.failRacks; l.FailRacks < min(l.Racks, l.Copies) {
					name := fmt.Sprintf("%s/nodes=%d,rf=%d,racks=%d,shards=%d/%s", store, l.Nodes, l.Copies, l.Racks, l.Shards.Count, sc.name)
					t.Run(name, func(t *testing.T) { compareWithSimulation(t, pl, l, sc) })
				}
			}
		}
	}
	unsharded := func(int) []int { return []int{0} }
	f("partitioned", aerospikeFixture(t), rebuilds, unsharded)
	f("sharded", valkeyFixture(t), common, func(nodes int) []int { return []int{1, max(nodes, 3), max(2*nodes, 4)} })
	f("hashed", newFixture(t, "memcached", "redundancy.replication-factor=1"), common, unsharded)
}

func compareWithSimulation(t *testing.T, pl *Planner, layout Layout, sc simScenario) {
	s, d, k := pl.Shapes.Of(layout), pl.MedianDemand, pl.MedianMachine(&pl.Types[0])
	d.Req = new(*d.Req)
	d.Downtime, d.Req.Redundancy.FillDelay, d.Req.Redundancy.StrongConsistency = sc.downtime, sc.delay, sc.strong
	m := simulator{Layout: layout, downtime: sc.downtime, delay: sc.delay, failover: k.failoverTime, strong: sc.strong,
		copyTime: d.BodyBytes / pl.Model.MigrateBytesPerSec.P50, sharded: s.Placement != nil, cache: !pl.Replicates()}
	for _, shard := range s.Placement {
		m.units = append(m.units, simUnit{order: shard})
	}
	if !m.sharded {
		m.units = hashedUnits(layout.Nodes)
	}
	// The longest downtime relates to this lifetime as a week does to four years.
	m.mttf, m.rackMTTF = 4e6, 4e6*sc.rackLifetimes
	d.mttf, d.rackMTTF = m.mttf, m.rackMTTF
	var l Loads
	Evaluate(s, 1, &d, &k, &l)
	agree := func(what string, planned, simulated float64) {
		t.Logf("%s: ratio %.2f", what, planned/simulated)
		if !(planned <= 2*simulated && simulated <= 2*planned) {
			t.Errorf("%s = %.3g, but the simulation gives %.3g", what, planned, simulated)
		}
	}
	if layout.Copies > 1 {
		repair := d.failureModel(s, &k, &l).node
		agree("time to full redundancy", repair.WaitSeconds+repair.CopySeconds, m.repairTime())
	}
	incidents := 60 * layout.Nodes * layout.Copies * *effort
	if len(m.units) == 1 || layout.Racks > 1 && sc.rackLifetimes > 0 {
		incidents *= 4 // few of the combinations of failures matter
	}
	mttdl, unavailable := m.run(incidents, rand.New(rand.NewPCG(1, 2)))
	agree("time to data loss", l.MTTDL, mttdl)
	agree("unavailability", l.DowntimeSecPerYear/SecondsPerYear, unavailable)
}

func TestReplicasWaitForTheFailedNodeIfNoOtherCanTakeThem(t *testing.T) {
	for _, store := range []string{"headroom", "aerospike", "valkey"} {
		f := newFixture(t, store, "records=1M", "reads=1k/s", "writes=1k/s", "redundancy.replication-factor=2", "redundancy.fail-nodes=0",
			"redundancy.node-mttf=4y", "redundancy.node-downtime=7d")
		pl, c := f.candidate(2)
		// One of two nodes fails every 2 years, and the other follows within a week in 1 of 209 cases.
		r := pl.ToPlanCandidate(c)
		within(t, store+": years to data loss", *r.MTTDLYears, 418, 0.02)
		equal(t, store+": wait", r.RebuildWaitSec, 7*86400)
		if *r.RebuildSec <= 0 || f.set("targets.durability-nines=6").use(2, planfile.Healthy, planfile.Durability) <= 1 {
			t.Errorf("%s: two nodes meet six nines, or are refilled in no time (%g s)", store, *r.RebuildSec)
		}
	}
	f := aerospikeFixture(t, "redundancy.fail-nodes=0", "redundancy.node-downtime=1000s", "targets.rebuild=2004s")
	equal(t, "rate that the target requires", f.use(2, planfile.RollingRestart, planfile.Migration), 100e9/1000/50e6)
}

func TestZonesProtectAgainstRackFailures(t *testing.T) {
	for _, newFixture := range []func(*testing.T, ...string) *fixture{aerospikeFixture, valkeyFixture} {
		years := func(zones, mttf string) float64 {
			_, c := newFixture(t, "redundancy.zones="+zones, "redundancy.rack-mttf="+mttf).candidate(6)
			return c.Loads.MTTDL / SecondsPerYear
		}
		within(t, "years to data loss in one zone", years("1", "10y"), 10, 0.02)
		if often, rarely, never := years("3", "10y"), years("3", "100y"), years("3", "0s"); often < 100 || rarely <= often || never <= rarely {
			t.Errorf("three zones lose data every %.0f, %.0f and %.0f years as racks fail less often", often, rarely, never)
		}
	}
}

func TestARebuildAddsItsLoadToTheReportedState(t *testing.T) {
	added := func(f *fixture, r planfile.Resource) (use, bytesPerSec float64) {
		pl, c := f.candidate(6)
		s := pl.Shapes.Of(c.Layout)
		before, during := pl.stateLoad(c, s, planfile.NodesLost), pl.stateLoad(c, s, rebuilding)
		equal(t, "required "+r.Key(), *during.RequiredUtilization(r.Key()), c.Loads.Utilization[rebuilding][r])
		return *during.Resources[r.Key()] - *before.Resources[r.Key()],
			50e6 * max(s.States[rebuilding].RebuildReceiveShare/s.States[rebuilding].RebuildSendShare, 1)
	}
	for _, target := range []string{"targets.rebuild=0s", "targets.rebuild=10h"} {
		use, rate := added(aerospikeFixture(t, target), planfile.Network)
		equal(t, "network", use, rate/400e6)
		use, rate = added(aerospikeFixture(t, target), planfile.CPU)
		equal(t, "CPU", use, rate*migratedByteCPU/4)
		use, rate = added(flashFixture(t, target), planfile.DeviceBandwidth)
		_, bandwidth := deviceShares(rate/2000, rate/2000, 0)
		equal(t, "device bandwidth", use, (bandwidth[0]+bandwidth[1])/0.7)
	}
	use, _ := added(valkeyFixture(t, "store.shards=3"), planfile.Network)
	equal(t, "network of a primary that synchronizes one replica", use, 50e6/400e6)
}

func TestTheAdaptiveThrottleSlowsTheReportedRebuild(t *testing.T) {
	throttled := func(store string, sets ...string) float64 {
		f := newFixture(t, store, "records=3M", "value-size=10000", "reads=1k/s", "writes=1k/s").set(sets...)
		pl, c := f.candidate(3)
		return pl.ToPlanCandidate(c).ThrottledRebuildSec
	}
	// Each of the two remaining nodes sends a third of 30 GB.
	within(t, "slowest rebuild", throttled("headroom", "targets.read-p99=5ms"), 10e9/2.6e6, 0.05)
	// A large node sends half of its data, in half of the six hours that all of it would take.
	within(t, "slowest large rebuild", throttled("headroom", "targets.read-p99=5ms", "records=30M"), 3*3600, 0.05)
	equal(t, "without a latency target", throttled("headroom"), 0)
	equal(t, "with a rebuild target", throttled("headroom", "targets.read-p99=5ms", "targets.rebuild=1h"), 0)
	equal(t, "without a throttle", throttled("aerospike", "targets.read-p99=5ms"), 0)
}
