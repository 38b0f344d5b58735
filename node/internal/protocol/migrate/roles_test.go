package migrate

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/wire"
)

// TestMessagesFromASenderInTheWrongRoleChangeNothing forges each step from each member for
// each partition at a node that expects none of them.
func TestMessagesFromASenderInTheWrongRoleChangeNothing(t *testing.T) {
	w := newWorld(t, 20, 4)
	all := []int{1, 2, 3, 4}
	w.commit(1, 2, 3, 4)
	w.load(all, 64, 5, 10)
	w.commit(1, 2)
	w.commit(3, 4)
	w.settle(time.Minute)
	for pid := 0; pid < cluster.Partitions; pid += 64 {
		w.write([]int{1, 2}, pid, 7, 10, false) // one side may lack the partition
		w.write([]int{3, 4}, pid, 8, 10, false)
	}
	w.commit(all...) // merging, but no message delivered yet
	for _, n := range w.nodes {
		n.core.TakeEffects()
	}
	c := w.nodes[0].core
	for pid := 0; pid < cluster.Partitions; pid += 64 {
		part := &c.plan.Partitions[pid]
		for i, m := range c.view.Members {
			for step := wire.StepFilled; step <= wire.StepAck; step++ {
				if step == wire.StepMerged && uint16(i) == part.Master {
					continue // valid, although early: the acting master is trusted
				}
				before, master := c.replicaStates.Replicas[pid], c.actingMasters[pid]
				if step == wire.StepNewMaster && uint16(i) == part.FinalMaster && part.Master != c.selfIndex {
					continue
				}
				if step == wire.StepFilled && uint16(i) == part.Master {
					continue // valid if its sequence number is 1
				}
				msg := wire.Migrate{View: c.view.Key, Partition: uint16(pid), Step: step, Seq: 1, AckedStep: wire.StepHandoff}
				c.Receive(w.now, m.Node, &msg)
				if c.replicaStates.Replicas[pid] != before || c.actingMasters[pid] != master {
					t.Fatalf("step %d from %v changed partition %d from %+v to %+v", step, m.Node, pid, before, c.replicaStates.Replicas[pid])
				}
			}
		}
	}
	if out := c.TakeEffects(); len(out.DroppedPartitions)+len(out.MasterChanges) != 0 || c.Progress().RejectedMessages == 0 {
		t.Errorf("effects of forged messages: %+v", out)
	}
}

func TestAnActingMasterKeepsItsReplicaUntilTheHandoff(t *testing.T) {
	w := newWorld(t, 21, 3)
	w.rf = 1
	w.commit(1, 2)
	w.load([]int{1, 2}, 64, 5, 10)
	w.commit(1, 2, 3)
	tried := 0
	for _, n := range w.nodes[:2] {
		c := n.core
		for pid := range c.plan.Partitions {
			part := &c.plan.Partitions[pid]
			if part.StartsEmpty || part.Master != c.selfIndex || slices.Contains(part.Replicas, c.selfIndex) {
				continue
			}
			tried++
			c.Receive(w.now, c.view.Members[part.FinalMaster].Node,
				&wire.Migrate{View: c.view.Key, Partition: uint16(pid), Step: wire.StepDropReplica, Seq: 1})
			if c.replicaStates.Replicas[pid].State != lineage.Full {
				t.Fatalf("partition %d dropped by its working master", pid)
			}
		}
	}
	if tried == 0 {
		t.Error("no partition moves to the joiner; the test tests nothing")
	}
}

func TestPartitionsWithTheFewestReplicasMigrateFirst(t *testing.T) {
	w := newWorld(t, 22, 4)
	w.rf = 3
	w.commit(1, 2, 3)
	w.load([]int{1, 2, 3}, 16, 5, 10)
	w.commit(1, 4)
	c := w.nodes[0].core
	last := [3]int{}
	for i := range c.peers {
		for _, j := range c.peers[i].queuedJobs {
			at := [3]int{countFullReplicas(j.plan), boolToInt(j.plan.FinalMaster == c.selfIndex), int(j.pid)}
			if slices.Compare(at[:], last[:]) < 0 {
				t.Fatalf("partition %d (%v) waits behind %v", j.pid, at, last)
			}
			last = at
		}
		last = [3]int{}
	}
	w.settle(time.Minute)
}

// TestOneMigrationTickSendsABoundedNumberOfRecords counts what each Tick sends.
func TestAFillWithASmallStepLimitSendsSmallMessagesAndFinishes(t *testing.T) {
	w := newWorld(t, 23, 3)
	w.commit(1, 2)
	w.load([]int{1, 2}, 16, 50, 100)
	c, largest := w.nodes[0].core, 0
	c.SetMaxStepBytes(1000)
	w.commit(1, 2, 3)
	for range 2000 {
		c.Tick(w.now)
		for _, s := range c.TakeEffects().Sends {
			largest = max(largest, len(s.Msg.Records))
			w.send(w.nodes[0], s)
		}
		w.run(200 * time.Microsecond)
	}
	if largest == 0 || largest > 1000/recordOverheadBytes {
		t.Errorf("the largest message has %d records, want those of 1,000 bytes", largest)
	}
	w.settle(time.Minute)
	w.check(1, 2, 3)
}

func TestOneMigrationTickSendsABoundedNumberOfRecords(t *testing.T) {
	w := newWorld(t, 23, 3)
	w.commit(1, 2)
	w.load([]int{1, 2}, 512, 3000, 20)
	w.commit(1, 2, 3)
	c := w.nodes[0].core
	for range 2000 {
		c.Tick(w.now)
		e := c.TakeEffects()
		records := 0
		for _, s := range e.Sends {
			records += len(s.Msg.Records)
		}
		if records > 2*maxRecordsPerCall {
			t.Fatalf("one Tick sent %d records", records)
		}
		for _, s := range e.Sends {
			w.send(w.nodes[0], s)
		}
		w.run(200 * time.Microsecond)
	}
	w.settle(time.Minute)
	w.check(1, 2, 3)
}

func TestLimiterAllowsItsRateAndOneBurst(t *testing.T) {
	f := func(rate float64, wantBytes int) {
		t.Helper()
		var l rateLimiter
		l.setRate(rate)
		bytes, now := 0, cluster.Instant(0)
		for end := cluster.Instant(10 * time.Second); now < end; {
			if l.allows(now) {
				l.take(1000)
				bytes += 1000
			}
			now = max(now+1, l.allowedAt(now))
			if rate == 0 && bytes >= wantBytes {
				return
			}
		}
		if bytes < wantBytes*95/100 || bytes > wantBytes*105/100 {
			t.Errorf("%v bytes a second let %d bytes through in 10 s, want %d", rate, bytes, wantBytes)
		}
	}
	f(50_000, 500_000)
	f(0, 1_000_000)
}

func BenchmarkFill(b *testing.B) {
	const records = 64 * 1000
	for b.Loop() {
		b.StopTimer()
		t := &testing.T{}
		w := newWorld(t, 30, 2)
		w.commit(1)
		for pid := 0; pid < cluster.Partitions; pid += 64 {
			for i := range records / 64 {
				d := digest(pid, i)
				m := record.Meta{Version: record.Version{Regime: 1, Stamp: 1}, Generation: 1}
				if err := w.nodes[0].engine.Put(&d, m, make([]byte, 100)); err != nil {
					b.Fatal(err)
				}
			}
		}
		w.commit(1, 2)
		b.StartTimer()
		w.settle(time.Minute)
		b.StopTimer()
		for _, n := range w.nodes {
			n.engine.Close()
		}
		b.StartTimer()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/records, "ns/record")
}

// Records in flight must not count as lost each time that the master polls for a rewrite.
func TestPollingForRewritesResendsNoRecords(t *testing.T) {
	w := newWorld(t, 20, 2)
	w.commit(1, 2)
	c := w.nodes[0].core
	c.cfg.Strong, c.effects = true, Effects{}
	j := &job{stage: stageFilling, transfer: transfer{targetMember: 1 - c.selfIndex, pendingRewrites: make([]record.Digest, 1),
		unacked: []sentBatch{{&wire.Migrate{Step: wire.StepRecords, Seq: 1}, 100}}}}
	for range 3 {
		c.advanceRewrites(j)
		c.now = j.retryAt
		c.retryJob(j)
		if len(c.effects.Sends) > 0 {
			t.Fatal("records are sent again after only rewritePollInterval")
		}
	}
	j.transfer.pendingRewrites = nil
	c.now = j.retryAt
	c.retryJob(j)
	if len(c.effects.Sends) != 1 {
		t.Errorf("%d messages, want the records that were not acknowledged", len(c.effects.Sends))
	}
}

// The master has removed a tombstone since it queued that for a member, which may have the
// record from before the delete.
func TestATombstoneThatIsRemovedWhileQueuedIsRewritten(t *testing.T) {
	for _, slow := range []bool{false, true} {
		w := newWorld(t, 20, 2)
		w.commit(1, 2)
		n := w.nodes[0]
		c, gone, kept := n.core, digest(1, 1), digest(1, 2)
		if err := n.engine.Put(&kept, record.Meta{Version: record.Version{Regime: 1, Stamp: 1}, Generation: 1}, nil); err != nil {
			t.Fatal(err)
		}
		c.cfg.Strong = true
		j := &job{pid: 1, stage: stageFilling, transfer: transfer{
			targetMember: 1 - c.selfIndex, pendingDigests: []record.Digest{gone, kept},
		}}
		if slow { // the records were read from a device
			c.sendLoadedRecords(j, ReadResult{DigestsTried: 2})
		} else {
			c.readQueuedRecords(j)
		}
		if len(j.transfer.pendingDigests) != 0 || !slices.Equal(j.transfer.pendingRewrites, []record.Digest{gone}) {
			t.Errorf("slow %v: %d are still queued, %d are rewritten, want the one that is gone", slow, len(j.transfer.pendingDigests), len(j.transfer.pendingRewrites))
		}
	}
}

func TestRecordsThatAreReadTogetherFitIntoAFrame(t *testing.T) {
	sizes := []int{10, wire.MaxRecordBytes - 200, record.MaxSize, record.MaxSize, 10}
	var r Read
	for i := range sizes {
		r.Digests = append(r.Digests, digest(1, i))
	}
	get := func(d *record.Digest, dst []byte) (record.Meta, []byte, bool) {
		i := slices.Index(r.Digests, *d)
		return record.Meta{Generation: 1}, append(dst, make([]byte, sizes[i])...), true
	}
	for len(sizes) > 0 {
		got := r.Load(get, func() bool { return false })
		m := wire.Migrate{Step: wire.StepRecords, Records: got.Records}
		if n := len(m.Append(nil)); got.DigestsTried == 0 || n > wire.MaxPayload {
			t.Fatalf("%d records of %v are a frame of %d bytes, the limit is %d", got.DigestsTried, sizes, n, wire.MaxPayload)
		}
		r.Digests, sizes = r.Digests[got.DigestsTried:], sizes[got.DigestsTried:]
	}
}

func TestAStrongMasterComparesItsReplicasUnlessItKnowsThemToBeIdentical(t *testing.T) {
	w := newWorld(t, 24, 2)
	w.commit(1, 2)
	w.load([]int{1, 2}, 64, 5, 10)
	w.commit(1, 2)
	w.settle(time.Minute)
	c := w.nodes[0].core
	pid := slices.IndexFunc(c.plan.Partitions[:], func(p partition.PartitionPlan) bool { return p.Master == c.selfIndex })
	other := 1 - c.selfIndex

	f := func(change string, wantCompared bool, edit func(c *Core, v *cluster.View, next *partition.PartitionPlan)) {
		t.Helper()
		core, view, plan := *c, *c.view, *c.plan
		view.Members = slices.Clone(view.Members)
		core.cfg.Strong, core.openedView = true, view.Key
		view.Key.Counter++
		edit(&core, &view, &plan.Partitions[pid])

		core.markMayDiffer(&view, &plan)
		if got := len(core.membersToCompare(pid)) > 0; got != wantCompared {
			t.Errorf("%s: compared = %v, want %v", change, got, wantCompared)
		}
	}
	type part = partition.PartitionPlan
	f("nothing", false, func(*Core, *cluster.View, *part) {})
	f("the last View was not opened", true, func(c *Core, _ *cluster.View, _ *part) { c.openedView = cluster.ViewKey{} })
	f("another node was the master", true, func(c *Core, _ *cluster.View, _ *part) { c.actingMasters[pid] = other })
	f("a migration is unfinished", true, func(c *Core, _ *cluster.View, _ *part) { c.jobs[pid] = new(job) })
	f("the replica has restarted", true, func(_ *Core, v *cluster.View, _ *part) { v.Members[other].Inc++ })
	f("the replica is another node", true, func(_ *Core, v *cluster.View, _ *part) { v.Members[other].Node = 9 })
	f("a member reports a difference", true, func(_ *Core, _ *cluster.View, next *part) { next.HasSuspectReplica = true })
	f("this node has missed a View", true, func(_ *Core, v *cluster.View, _ *part) { v.Key.Counter++ })
}
