package sim

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"
)

// narrowScenarios repeat other scenarios while links begin to drop large packets. In those that
// tolerate broken links, some of the links also block new connections.
var narrowScenarios = []scenario{
	{"narrow-single", onData(withNarrowPaths(singleFaults, narrowSeed))},
	{"narrow-strong", onData(withNarrowPaths(strongFaults, narrowSeed|blockedSeed))},
	{"narrow-disks", onData(withNarrowPaths(disks, narrowSeed|stripedSeed))},
	{"narrow-splits", onData(withNarrowPaths(splits, narrowSeed|blockedSeed))},
}

// These bits of a seed make dataWorldOn call narrowPaths, and let that block new connections.
const (
	narrowSeed  = 1 << 55
	blockedSeed = 1 << 54
)

func withNarrowPaths(run dataScenario, bits uint64) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) { return run(seed|bits, log) }
}

// narrowPaths lowers the MTU of four random links, twice. The gap lets migrations finish, and all
// links are repaired before a scenario makes its final checks.
func (d *DataPlane) narrowPaths(r *rand.Rand, mayBlock bool) {
	for _, start := range []time.Duration{2 * time.Second, 16 * time.Second} {
		for range 4 {
			d.World.After(start+time.Duration(r.Int64N(int64(2*time.Second))), func() { d.narrowPath(r, mayBlock) })
		}
	}
}

// narrowPath lowers the MTU of one link. The simulator's frames are small, so the limits are as well.
func (d *DataPlane) narrowPath(r *rand.Rand, mayBlock bool) {
	w := d.World
	if w.faultsEnded || d.lateReadsDisabled { // no operation may fail at present
		return
	}
	pair := r.Perm(w.cfg.Nodes)
	a, b := w.Nodes[pair[0]], w.Nodes[pair[1]]
	f := pathFault{maxFrameBytes: 40 << r.IntN(4), blocksDials: mayBlock && r.IntN(3) == 0}
	w.logf("the link between node%d and node%d narrows: %+v", a.ID, b.ID, f)
	w.Net.startPathFault(a.ID, b.ID, f)
	w.After(time.Duration(r.Int64N(int64(8*time.Second))), func() { w.Net.endPathFault(a, b) })
}

// widenPaths ends the faults of narrowPaths, and waits until they can fail no further operation.
func (d *DataPlane) widenPaths() {
	for _, a := range d.World.Nodes {
		for _, b := range d.World.Nodes[:a.ID-1] {
			d.World.Net.endPathFault(a, b)
		}
	}
	_ = d.World.Run(3 * time.Second) // a cut link is restored; errors stay in World.Err
	_ = d.Await("redundancy on repaired links", 20*time.Second, d.IsConverged)
	_ = d.World.Run(opTimeout)
}

// failoverOnFaultyPaths starts a fault on all links of an idle cluster, and then crashes a node.
func failoverOnFaultyPaths(seed uint64, f pathFault) error {
	d := NewDataPlane(Config{Nodes: 3, Seed: seed},
		DataConfig{Keys: 64, UsedPartitions: 16, Namespaces: []NamespaceConfig{{RF: 2, Available: true}}})
	defer d.Close()
	if err := errors.Join(d.startTwoClients(), d.WriteAllKeysRecorded(d.Clients[0]),
		d.Await("redundancy", 5*time.Second, d.IsConverged)); err != nil {
		return err
	}
	w := d.World
	for _, a := range w.Nodes {
		for _, b := range w.Nodes[:a.ID-1] {
			w.Net.startPathFault(a.ID, b.ID, f)
		}
	}
	w.Node(3).Crash(false)
	recovered := func() bool { return w.AllServeOneView() && d.IsConverged() }
	if err := errors.Join(d.Await("redundancy on two nodes", 10*time.Second, recovered), d.WriteAllKeysRecorded(d.Clients[0])); err != nil {
		return err
	}
	if len(w.Net.backoffs) == 0 {
		return errors.New("proves nothing: no connection has stalled")
	}
	return d.stopAndCheckOperations()
}

// A link whose connections fail again and again must not change the view each time.
func TestRepeatedCutsOfALinkBackOff(t *testing.T) {
	w := form(t, Config{Nodes: 3, Seed: 1})
	outage := func() (commits int) {
		before := w.commits()
		w.Net.startPathFault(1, 2, pathFault{blocksDials: true})
		w.Net.reconnect(1, 2)
		err := w.Run(6500 * time.Millisecond)
		w.Net.endPathFault(w.Node(1), w.Node(2))
		if err := errors.Join(err, w.Run(4*time.Second)); err != nil {
			t.Fatal(err)
		}
		return w.commits() - before
	}
	if outage() == 0 {
		t.Error("the first outage has not changed the view")
	}
	if n := outage() + outage(); n > 0 {
		t.Errorf("%d commits in the next two outages, want none", n)
	}
	if err := w.Run(5 * time.Minute); err != nil {
		t.Fatal(err)
	}
	if outage() == 0 {
		t.Error("an outage after five quiet minutes has not changed the view")
	}
}
