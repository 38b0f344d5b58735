package sim

import (
	"slices"
	"testing"
	"time"

	"headroom/node/partition"
)

// fullyReplicated returns a cluster with devices in which every node has a replica of every key.
func fullyReplicated(t *testing.T, nodes int, commitToDevice bool, maxAbsence time.Duration) *DataPlane {
	t.Helper()
	devices := DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 4096, CommitToDevice: commitToDevice, Latency: time.Millisecond}
	d := NewDataPlane(Config{Nodes: nodes, Seed: 1, Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{Namespaces: []NamespaceConfig{{RF: nodes, Available: true, DeviceConfig: devices}},
			Keys: 32, UsedPartitions: 8, MaxAbsence: maxAbsence})
	t.Cleanup(d.Close)
	d.lateReadsDisabled = true

	if err := d.startTwoClients(); err != nil {
		t.Fatal(err)
	}
	writeAllAndWait(t, d)
	return d
}

func writeAllAndWait(t *testing.T, d *DataPlane) {
	t.Helper()
	if err := d.WriteAllKeys(d.Clients[0]); err != nil {
		t.Fatal(err)
	}
	_ = d.World.Run(3 * time.Second) // errors are in World.Err, here and below
}

func leaveAndWait(d *DataPlane, n *Node) {
	d.Leave(n, time.Second)
	d.World.RunUntil(d.World.now.Add(10*time.Second), func() bool { return !n.Up })
}

// A node rejoins its successor, and both crash at each step of storing the new replica states.
func TestAStaleReplicaNeverReturnsWithoutItsSuccessors(t *testing.T) {
	for step, isInterrupted := uint64(1), true; isInterrupted; step++ {
		d := fullyReplicated(t, 2, true, partition.MaxAbsence)
		w, stale, successor := d.World, d.World.Node(1), d.World.Node(2)
		leaveAndWait(d, stale)
		_ = w.Run(3 * time.Second)
		writeAllAndWait(t, d)

		stale.DelaySyncs(time.Hour)
		stale.Start()
		w.RunUntil(w.now.Add(10*time.Second), func() bool { return stale.proc.namespaces[0].CommittedPlan() != nil })
		ns := stale.proc.namespaces[0]
		ns.volume.failFromOp = ns.volume.faults.OpCount() + step
		isInterrupted = ns.StoreReplicaStates() != nil
		if step == 1 && !isInterrupted {
			t.Fatal("proves nothing: the states were stored without a failure")
		}

		d.crashWithoutUnsyncedData(stale)
		successor.Crash(true)
		stale.DelaySyncs(0)
		stale.Start()
		_ = w.Run(20 * time.Second)
		if served := d.KeysServed(); served > 0 || w.Err != nil {
			t.Errorf("step %d: the stale node serves %d keys alone, error %v", step, served, w.Err)
		}
	}
}

// withStaleAndHungNodes returns a cluster in which stale has left, hung is paused and cannot store a View, and successor has
// crashed after it took new writes.
func withStaleAndHungNodes(t *testing.T) (d *DataPlane, stale, hung, successor *Node) {
	t.Helper()
	d = fullyReplicated(t, 3, false, partition.MaxAbsence)
	w := d.World
	stale, hung, successor = w.Node(1), w.Node(2), w.Node(3)
	for _, n := range w.Nodes {
		n.DelaySyncs(time.Hour)
	}
	leaveAndWait(d, stale)
	hung.Pause()
	stale.DelaySyncs(0)
	successor.DelaySyncs(0)
	_ = w.Run(5 * time.Second)
	writeAllAndWait(t, d)
	successor.Crash(true)
	_ = w.Run(time.Second)
	return d, stale, hung, successor
}

// restartWithOnlyStaleReplicas replaces the device of hung, and starts both nodes.
func restartWithOnlyStaleReplicas(d *DataPlane, stale, hung *Node) {
	d.crashWithoutUnsyncedData(hung)
	d.setMedia(hung.ID, 0, nil)
	hung.DelaySyncs(0)
	stale.Start()
	hung.Start()
	_ = d.World.Run(20 * time.Second)
}

// The node joins a member that cannot store the View, so its stale replicas are still stored as Full when it stops again.
func TestANodeThatLeavesTwiceAwaitsItsFirstSuccessors(t *testing.T) {
	d, stale, hung, successor := withStaleAndHungNodes(t)
	w := d.World

	stale.Start()
	hung.Resume()
	_ = w.Run(20 * time.Second)
	leaveAndWait(d, stale)

	restartWithOnlyStaleReplicas(d, stale, hung)

	served, awaited := d.KeysServed(), stale.proc.namespaces[0].AwaitedNodes()
	if served > 0 || !slices.Contains(awaited, successor.ID) || w.Err != nil {
		t.Errorf("%d keys are served and %v awaited, error %v; want no key until %v returns", served, awaited, w.Err, successor.ID)
	}
}

// The node joins a member that cannot store the View, so its stale replicas become Full again when that member fails.
func TestANodeKeepsWaitingAfterALongDowntimeWhileItsReplicasAreStoredAsFull(t *testing.T) {
	const maxAbsence = 10 * time.Second
	d := fullyReplicated(t, 4, false, maxAbsence)
	w, stale, hung := d.World, d.World.Node(1), d.World.Node(2)
	hung.DelaySyncs(time.Hour)
	stale.Crash(true)
	hung.Pause()
	_ = w.Run(maxAbsence + 5*time.Second)
	writeAllAndWait(t, d)
	w.Node(3).Crash(true)
	w.Node(4).Crash(true)

	stale.Start()
	hung.Resume()
	_ = w.Run(10 * time.Second)
	if d.KeysServed() == 0 {
		t.Fatal("proves nothing: the other member does not serve, so no replica is demoted")
	}

	hung.Crash(true)
	_ = w.Run(10 * time.Second)
	if served := d.KeysServed(); served > 0 || w.Err != nil {
		t.Errorf("the stale node serves %d keys alone, error %v", served, w.Err)
	}
}

// The node runs once without its device, beside a member that cannot store the View. Then the device returns.
func TestAReplicaOnAMissingDeviceKeepsItsSuccessors(t *testing.T) {
	f := func(how string, stop func(*DataPlane, *Node)) {
		t.Helper()
		d, stale, hung, _ := withStaleAndHungNodes(t)
		w := d.World

		device := d.mediaOf(stale.ID, 0).devices[0]
		d.mediaOf(stale.ID, 0).devices[0] = newDevice(&d.cfg.Namespaces[0].DeviceConfig, 0)
		stale.Start()
		hung.Resume()
		_ = w.Run(20 * time.Second)
		if stale.proc.namespaces[0].MigrationProgress().Offline == 0 {
			t.Fatal("proves nothing: no replica is offline")
		}
		stop(d, stale)
		d.mediaOf(stale.ID, 0).devices[0] = device

		restartWithOnlyStaleReplicas(d, stale, hung)
		if served := d.KeysServed(); served > 0 || w.Err != nil {
			t.Errorf("after %s, %d stale keys are served, error %v", how, served, w.Err)
		}
	}
	f("a crash", (*DataPlane).crashWithoutUnsyncedData)
	f("a graceful stop", leaveAndWait)
}

// After a long downtime, a node rejoins the other one. Both crash before it has stored its new replica states.
func TestTheWaitAfterALongDowntimeLastsUntilTheNewStatesAreStored(t *testing.T) {
	const maxAbsence = 10 * time.Second
	for _, unstoredFor := range []time.Duration{0, 5 * time.Millisecond, time.Second, 3 * time.Second} {
		d := fullyReplicated(t, 2, false, maxAbsence)
		w, stale, other := d.World, d.World.Node(1), d.World.Node(2)
		stale.Crash(true)
		_ = w.Run(maxAbsence + 5*time.Second)
		writeAllAndWait(t, d)

		stale.Start()
		ns := stale.proc.namespaces[0]
		w.RunUntil(w.now.Add(10*time.Second), func() bool { return ns.CommittedPlan() != nil })
		w.RunUntil(w.now.Add(unstoredFor), func() bool {
			ns.volume.storeStatesAt = stale.Now().Add(time.Hour)
			return false
		})
		if ns.CommittedPlan() == nil || ns.MigrationProgress().ViewStored {
			t.Fatalf("proves nothing: after %v, the view is not committed, or it is stored", unstoredFor)
		}
		d.crashWithoutUnsyncedData(stale)
		other.Crash(true)

		stale.Start()
		_ = w.Run(20 * time.Second)
		if served := d.KeysServed(); served > 0 || w.Err != nil {
			t.Errorf("after a crash at %v, the stale node serves %d keys alone, error %v", unstoredFor, served, w.Err)
		}

		other.Start()
		_ = w.Run(20 * time.Second)
		if served := d.KeysServed(); served != len(d.keys) || w.Err != nil {
			t.Errorf("after a crash at %v, both nodes serve %d of %d keys, error %v", unstoredFor, served, len(d.keys), w.Err)
		}
	}
}
