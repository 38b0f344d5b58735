package migrate

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// A request makes the master merge a record before the migration does, which then finds nothing to fetch.
func TestRecordsMergedOnAccessAreStoredBeforeTheirSourceIsNotified(t *testing.T) {
	const pid = 7
	w := newWorld(t, 1, 2)
	w.commit(1, 2)
	for _, id := range []int{1, 2} {
		w.commit(id)
		w.write([]int{id}, pid, id, 10, false)
	}
	master, source := w.nodes[1], w.nodes[0] // node 2 has the newer view
	master.core.cfg.Persistent = true
	w.commit(1, 2)
	d := digest(pid, 1)
	meta, body, _ := source.engine.Get(&d, nil)
	if applied, _, _, err := master.engine.PutNewer(&d, meta, body); !applied || err != nil {
		t.Fatalf("merging on access: applied %v, %v", applied, err)
	}

	w.run(time.Second)
	if n := w.sentRec[wire.StepFetch]; n > 0 {
		t.Fatalf("proves nothing: the migration sent %d fetches", n)
	}
	if n := w.sentRec[wire.StepFilled] + w.sentRec[wire.StepMerged]; n > 0 {
		t.Errorf("the master announced the merge in %d messages before it stored the records", n)
	}
	master.core.MarkPersisted(master.core.ChangeCount())
	w.take(master)
	w.settle(time.Second)
	w.check(1, 2)
}

// The master may have been filled from this replica, and may lose its Full state in a crash.
func TestAnOutdatedReplicaIsStoredAsFullUntilItsMasterHasStoredTheView(t *testing.T) {
	const pid = 7
	w := newWorld(t, 2, 2)
	w.commit(1, 2)
	w.write([]int{1, 2}, pid, 1, 10, false)
	outdated, master := w.nodes[0].core, w.nodes[1].core
	outdated.cfg.Persistent = true

	v := &cluster.View{Key: cluster.ViewKey{Counter: 9, Proposer: 2, Inc: 1}, Members: outdated.view.Members}
	reports := make([]*partition.Report, 2)
	reports[v.Index(1)], reports[v.Index(2)] = outdated.Freeze(v.Members), master.Freeze(v.Members)
	reports[v.Index(1)].Replicas[pid].State = lineage.Subset
	outdated.SetAnnouncesStored([]bool{true, true})
	outdated.DemoteOutdated(pid)
	outdated.Commit(w.now, v, partition.NewPlan(nil, v, partition.NewTable(v, 2), reports))

	storedState := func() lineage.State { return outdated.DurableStates().Replicas[pid].State }
	if state := outdated.ReplicaStates().Replicas[pid].State; state != lineage.Subset || storedState() != lineage.Full {
		t.Errorf("the replica is %v, and stored as %v; want a Subset that is stored as Full", state, storedState())
	}
	outdated.HandleViewStored(v.Key, 2)
	if storedState() == lineage.Full {
		t.Error("the replica is stored as Full after the master has stored the view")
	}
}

// The replica state file is encoded from the result of DurableStates, after changes and outside the migration's lock.
func TestDurableStatesReturnsACopy(t *testing.T) {
	w := newWorld(t, 1, 2)
	w.commit(1, 2)
	core := w.nodes[0].core
	want := *core.ReplicaStates()
	*core.DurableStates() = partition.Report{}
	if want == (partition.Report{}) {
		t.Fatal("proves nothing: the node has no replicas")
	}
	if *core.ReplicaStates() != want {
		t.Error("changing the result of DurableStates has changed the replica states")
	}
}
