package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// stripedScenarios repeat other scenarios with the nodes configured as large machines: several
// connections for replication and migration, which overtake each other and are lost one at a time,
// and migrations that copy outside their lock.
var stripedScenarios = []scenario{
	{"striped-single", onData(withStripes(singleFaults))},
	{"striped-strong", onData(withStripes(strongFaults))},
	{"striped-splits", onData(withStripes(splits))},
	{"striped-disks", onData(withStripes(disks))},
	{"striped-operations", onData(withStripes(operations))},
	{"striped-commit-master", onData(withStripes(commitMaster))},
	{"striped-pauses", onData(withStripes(pauses))},
}

// stripedSeeds limits the striped histories of one run of TestSeeds. -scenario striped runs more.
const stripedSeeds = 56

// stripedSeed marks a seed for which dataWorldOn configures stripes.
const stripedSeed = 1 << 61

func withStripes(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) {
		d, faults, err := run(seed|stripedSeed, log)
		if err == nil && (d.World.Net.stripedFrames == 0 || d.World.FaultCounts[FaultStripe] == 0) {
			err = fmt.Errorf("proves nothing: %d frames on optional stripes, %d stripes lost", d.World.Net.stripedFrames, d.World.FaultCounts[FaultStripe])
		}
		return d, faults, err
	}
}

func drawStripes(r *rand.Rand, cfg *Config, dc *DataConfig) {
	cfg.Net.Stripes, dc.Shards, dc.ParallelMigration = 2+r.IntN(3), 4, true
}

// loseStripes closes a random optional stripe about once a second, for as long as the world runs.
func (w *World) loseStripes(r *rand.Rand) {
	w.After(time.Duration(r.Int64N(int64(2*time.Second))), func() {
		pair := r.Perm(w.cfg.Nodes)
		w.Net.loseStripe(w.Nodes[pair[0]], w.Nodes[pair[1]], 1+r.IntN(w.Net.cfg.Stripes-1),
			time.Duration(r.Int64N(int64(500*time.Millisecond))))
		w.loseStripes(r)
	})
}

// The writes on the other stripes are acknowledged all the while, and must not hide the hung one.
func TestOneHungStripeIsReplacedWithoutAViewChange(t *testing.T) {
	d := NewDataPlane(Config{Nodes: 2, Seed: 1, Net: NetConfig{Stripes: 4}},
		DataConfig{Namespaces: availableInMemory(), Keys: 256, UsedPartitions: 16})
	defer d.Close()
	w := d.World
	if err := errors.Join(d.startTwoClients(), d.WriteAllKeys(d.Clients[0]), d.Await("redundancy", 5*time.Second, d.IsConverged)); err != nil {
		t.Fatal(err)
	}
	for range 8 { // enough that some never wait for the hung stripe
		d.NewClient(32).Workload = Workload{Writes: 1, ThinkTime: 500 * time.Millisecond}
	}
	if err := w.Run(time.Second); err != nil {
		t.Fatal(err)
	}
	hung, commits := stripeKey{nodePair(1, 2), 3}, w.commits()
	w.Net.stripes[hung] = stripeHung
	if err := d.Await("new connections", 1500*time.Millisecond, func() bool { return w.Net.stripes[hung] == stripeOpen }); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.stopAndCheck(), d.checkLinear()); err != nil {
		t.Fatal(err)
	}
	if w.commits() != commits || d.failed() > 0 {
		t.Errorf("%d views were committed and %d operations failed, want none", w.commits()-commits, d.failed())
	}
}
