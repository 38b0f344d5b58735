package sim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/disk"
)

// slowCluster starts nodes with devices whose migrations take seconds, and begins an outage.
func slowCluster(t *testing.T, seed, nodes int, commitToDevice bool) (*outage, *rand.Rand) {
	t.Helper()
	devices := DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 4096, CommitToDevice: commitToDevice, Latency: time.Millisecond}
	d := NewDataPlane(Config{Nodes: nodes, Seed: uint64(seed), Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{Namespaces: []NamespaceConfig{{RF: 2, Available: true, DeviceConfig: devices}}, Keys: 32,
			UsedPartitions: 8, MigrationRate: 20, MaxActiveMigrations: 1})
	r := rand.New(rand.NewPCG(uint64(seed), 1))
	if err := beginLoad(d, r); err != nil {
		t.Fatal(err)
	}
	return d.beginOutage(), r
}

// endOutage restarts all nodes, checks the recovery and closes the cluster.
func (o *outage) endOutage(r *rand.Rand) error {
	defer o.Close()
	_ = o.World.Run(time.Second) // errors are in World.Err, here and below
	o.restartAll(r)
	o.checkRecovered()
	return o.World.Err
}

// crashWithoutUnsyncedData crashes a node. An ordinary crash would keep a random part of its unsynced data.
func (d *DataPlane) crashWithoutUnsyncedData(n *Node) {
	n.Crash(true)
	for _, s := range n.proc.namespaces {
		s.volume.closed = true
		s.replaceMedia(nil)
	}
}

// A node returns and is filled, but its syncs hang. The node that filled it restarts, which
// demotes the only replicas that are stored as Full. Then the new master crashes.
func TestADemotedReplicaOutlastsAMasterThatHasNotStoredTheView(t *testing.T) {
	for seed := range 3 {
		o, r := slowCluster(t, seed, 2, false)
		first, second := o.World.Node(1), o.World.Node(2)
		second.Crash(false)
		_ = o.World.Run(time.Second)
		second.Start()
		_ = o.Await("the node has joined", time.Second, o.World.AllServeOneView)
		_ = o.World.Run(2 * minStateStoreGap)
		second.DelaySyncs(time.Hour)
		_ = o.Await("the node is filled", 10*time.Second, o.IsConverged)
		first.Crash(false)
		first.Start()
		o.World.RunUntil(o.World.now.Add(time.Second), func() bool { return first.View() != nil && len(first.Commits) > 0 })
		o.crashWithoutUnsyncedData(second)
		if err := o.endOutage(r); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// A node has taken writes alone, and is quiesced when the network heals. The other two, whose
// syncs hang, merge its records and crash. The writes were on its device, and must survive.
func TestMergedRecordsOutlastACrashOfAllTheirNewReplicas(t *testing.T) {
	for seed := range 3 {
		o, r := slowCluster(t, seed, 3, true)
		alone, others := o.World.Node(3), o.World.Nodes[:2]
		o.split([]*Node{alone}, others, time.Hour)
		_ = o.World.Run(3 * time.Second)
		_ = o.StopLoad()
		alone.Quiesce()
		for range 2 { // the side with the newer view merges the other
			others[0].Quiesce()
			_ = o.World.Run(time.Second)
			others[0].Unquiesce()
			_ = o.World.Run(time.Second)
		}
		for _, n := range others {
			n.DelaySyncs(time.Hour)
		}
		o.World.Net.HealAll()
		_ = o.World.Run(4 * time.Second)
		for _, n := range others {
			o.crashWithoutUnsyncedData(n)
		}
		if err := o.endOutage(r); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// The third node crashes, and syncs are slow. For each step of the failover, the node that takes
// the step crashes too, at once or 50 ms later. The last node keeps running, or crashes with it.
func TestTheClusterRecoversFromACrashAtEveryStepOfAFailover(t *testing.T) {
	testmark.Slow(t)
	for i := range 8 {
		c := failoverCrash{commitToDevice: i&1 != 0, all: i&2 != 0, gap: time.Duration(i>>2) * 50 * time.Millisecond}
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			steps := 0
			for c.runAt(t, steps+1) {
				steps++
			}
			// Prepare, Promise, Accept, Accepted and Commit, and before and after a sync on each node.
			if steps < 9 {
				t.Errorf("the failover has %d steps, want at least 9", steps)
			}
		})
	}
}

// failoverCrash is a case of TestTheClusterRecoversFromACrashAtEveryStepOfAFailover.
type failoverCrash struct {
	commitToDevice bool
	all            bool          // both remaining nodes crash
	gap            time.Duration // between the step and the crash
}

// runAt runs the case at one step, and reports whether the failover has that step.
func (c failoverCrash) runAt(t *testing.T, step int) bool {
	o, r := slowCluster(t, step, 3, c.commitToDevice)
	for _, n := range o.World.Nodes {
		n.DelaySyncs(time.Second)
	}
	o.World.Node(3).Crash(false)
	crash := func(n *Node) {
		n.Crash(false)
		if c.all {
			o.World.Node(3 - n.ID).Crash(true)
		}
	}
	reached := o.runToStep(step, false, func(n *Node) {
		if c.gap == 0 {
			crash(n)
			return
		}
		o.World.After(c.gap, func() { crash(n) })
	})
	if err := o.endOutage(r); err != nil {
		t.Fatalf("step %d: %v", step, err)
	}
	return reached
}

// A power cut leaves part of a record in a free block of both nodes, which looks like corruption.
// Neither replica serves alone, and both serve together.
func TestABlockThatMayBeTornOnEveryReplicaNeedsNoOperator(t *testing.T) {
	for _, strong := range []bool{false, true} {
		devices := DeviceConfig{Devices: 1, Blocks: 256, WriteBlock: 4096, CommitToDevice: true, Latency: time.Millisecond}
		nsConfig := NamespaceConfig{RF: 2, Available: !strong, DeviceConfig: devices}
		d := NewDataPlane(Config{Nodes: 2, Seed: 1, Net: NetConfig{ReportClosedPorts: true}},
			DataConfig{Namespaces: []NamespaceConfig{nsConfig}, Keys: 8})
		r := rand.New(rand.NewPCG(1, 1))
		if err := beginLoad(d, r); err != nil {
			t.Fatal(err)
		}
		o := d.beginOutage() // its writes supersede all records of the first block
		for _, n := range d.World.Nodes {
			n.Crash(false)
			d.unplug(n)
			if err := tearFirstBlock(d.mediaOf(n.ID, 0).devices[0]); err != nil {
				t.Fatal(err)
			}
		}
		first := d.World.Node(1)
		first.Start()
		_ = d.World.Run(2 * time.Second)
		s := first.proc.namespaces[0]
		if got := s.store.Recovery().MaybeTornRegions; got != 1 {
			t.Errorf("strong %v: %d blocks may be torn, want 1", strong, got)
		}
		if got := s.MigrationProgress().Unavailable; got != cluster.Partitions {
			t.Errorf("strong %v: %d partitions are unavailable on one node, want all", strong, got)
		}
		if err := o.endOutage(r); err != nil {
			t.Errorf("strong %v: %v", strong, err)
		}
	}
}

// tearFirstBlock overwrites the second sector of a device's first write block.
func tearFirstBlock(device *disk.Memory) error {
	sector := disk.AlignedBuffer(deviceBlockSize)
	copy(sector, bytes.Repeat([]byte{0xa5}, deviceBlockSize))
	const superblocks = 128 << 10
	return errors.Join(device.WriteAt(sector, superblocks+deviceBlockSize), device.Sync())
}
