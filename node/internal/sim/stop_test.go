package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/node/cluster"
)

// quickStopLimit is the simulated time within which a node must exit if it need not copy its data.
const quickStopLimit = 3 * time.Second

// startLargeCluster returns a filled cluster whose migrations take hours, as they do with much data.
func startLargeCluster(t *testing.T, seed uint64, nodes int, namespaces ...NamespaceConfig) operatorRun {
	t.Helper()
	x := operatorRun{NewDataPlane(Config{Nodes: nodes, Seed: seed, Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{Namespaces: namespaces, Keys: 192, UsedPartitions: 48}), t}
	t.Cleanup(x.Close)
	x.lateReadsDisabled = true
	x.must(x.startTwoClients())
	x.must(x.WriteAllKeys(x.Clients[0]))
	for nsIndex := range namespaces {
		x.setMigrationRate(nsIndex, 1)
	}
	return x
}

// setMigrationRate limits a namespace's migrations on all running nodes. Zero means no limit.
func (r operatorRun) setMigrationRate(nsIndex int, bytesPerSec float64) {
	for _, n := range r.World.Nodes {
		if n.Up {
			n.proc.namespaces[nsIndex].SetMigrationRate(bytesPerSec)
			n.proc.WakeMigration(nil)
		}
	}
}

// stopsQuickly sends SIGTERM to a node, and reports whether it exits within quickStopLimit.
func (r operatorRun) stopsQuickly(id cluster.NodeID) bool {
	r.t.Helper()
	r.Leave(r.World.Node(id), time.Hour)
	r.must(r.World.Run(quickStopLimit))
	return !r.World.Node(id).Up
}

func TestARollingRestartOnDevicesWaitsForNoCopyAndFailsNoOperation(t *testing.T) {
	seeds := uint64(6)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			rf := 2 + r.IntN(2)
			x := startLargeCluster(t, seed, rf+1+r.IntN(2), NamespaceConfig{RF: rf, Available: true, DeviceConfig: someDevices(r)})
			for _, c := range x.Clients {
				c.Workload = Workload{Writes: 0.7, ThinkTime: 5 * time.Millisecond}
			}

			for _, n := range x.World.Nodes {
				x.setMigrationRate(0, 1)
				if !x.stopsQuickly(n.ID) {
					t.Fatalf("node%d is still running after %v", n.ID, quickStopLimit)
				}
				x.setMigrationRate(0, 0)
				n.Start()
				x.must(x.Await("redundancy after the restart", 20*time.Second, x.IsConverged))
			}

			if failed := x.Clients[0].Failed + x.Clients[1].Failed; failed > 0 {
				t.Errorf("%d operations failed", failed)
			}
			x.must(x.stopAndCheck())
		})
	}
}

func TestAStoppingNodeCopiesTheDataThatIsAtRisk(t *testing.T) {
	onDevices := func(rf int) NamespaceConfig {
		return NamespaceConfig{RF: rf, Available: true, DeviceConfig: onOneDevice}
	}
	stopAnother := func(x operatorRun) {
		if !x.stopsQuickly(2) {
			x.t.Fatal("the first node did not stop")
		}
	}
	for name, c := range map[string]struct {
		nsConfig NamespaceConfig
		before   func(x operatorRun)
	}{
		"the only replica":              {nsConfig: onDevices(1)},
		"in memory":                     {nsConfig: NamespaceConfig{RF: 2, Available: true}},
		"strong consistency":            {nsConfig: NamespaceConfig{RF: 2, DeviceConfig: onOneDevice}},
		"quiesced":                      {onDevices(2), func(x operatorRun) { x.World.Node(1).Quiesce() }},
		"after another node":            {onDevices(2), stopAnother},
		"after another node, with RF 3": {onDevices(3), stopAnother},
		"with another node":             {onDevices(2), func(x operatorRun) { x.Leave(x.World.Node(2), time.Hour) }},
		"another replica is corrupt": {onDevices(2), func(x operatorRun) {
			for _, k := range x.keys {
				x.World.Node(2).proc.namespaces[0].ReportCorruptRecord(k.pid())
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			x := startLargeCluster(t, 1, 5, c.nsConfig)
			if c.before != nil {
				c.before(x)
			}
			if x.stopsQuickly(1) {
				t.Fatal("the node stopped before its data was copied")
			}

			x.setMigrationRate(0, 0)
			x.must(x.Await("the node has stopped", 20*time.Second, func() bool { return !x.World.Node(1).Up }))
			x.must(x.stopAndCheck())
		})
	}
}

func TestAStoppingNodeWaitsOnlyForItsNamespaceInMemory(t *testing.T) {
	x := startLargeCluster(t, 1, 3,
		NamespaceConfig{RF: 2, Available: true}, NamespaceConfig{RF: 2, Available: true, DeviceConfig: onOneDevice})
	if x.stopsQuickly(1) {
		t.Fatal("the node stopped before the records in memory were copied")
	}

	x.setMigrationRate(0, 0)
	x.must(x.Await("the node has stopped", 2*quickStopLimit, func() bool { return !x.World.Node(1).Up }))
}
