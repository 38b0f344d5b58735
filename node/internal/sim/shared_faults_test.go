package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/membership"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

var sharedFaultsScenario = scenario{"shared-faults", onData(runSharedFaults)}

// runSharedFaults injects storage faults that hit many nodes at once, usually all, and then end: stalls, I/O errors, a
// read-only or missing volume, and a missing data-dir. No fault may destroy the last copy of a record, and afterwards all
// records must be served without an operator.
func runSharedFaults(seed uint64, log func(string)) (*DataPlane, int, error) {
	r := rand.New(rand.NewPCG(seed, 0x1a57))
	space := NamespaceConfig{RF: []int{1, 2, 2, 2, 3}[r.IntN(5)], Strong: r.IntN(3) == 0, DeviceConfig: timelineDevices}
	space.Devices = 1 + r.IntN(2)
	space.CommitToDevice = r.IntN(2) == 0
	space.InMemory = r.IntN(4) == 0
	x := newSharedFaults(Config{Nodes: 1 + r.IntN(4), Seed: seed, Log: log}, space)

	faults := []func([]*Node){x.stall, x.stall, x.failWithErrors, x.hideVolumes, x.failStarts, x.hideDataDirs}
	count := 0
	for ; (count < 3 || x.World.now.Sub(0) < minRunTime) && x.World.Err == nil; count++ {
		victims := x.shuffled(x.World.Nodes)
		if r.IntN(3) == 0 {
			victims = victims[:1+r.IntN(len(victims))]
		}
		x.World.countFault(FaultDevice)
		faults[r.IntN(len(faults))](victims)
		x.checkRecovered()
	}
	return x.DataPlane, count, x.World.Err
}

// sharedFaults is the state of the scenario shared-faults, which has one namespace. Its methods leave their errors in World.Err.
type sharedFaults struct {
	*timeline
	space NamespaceConfig
	// flushedAt is a time before which all acknowledged writes have reached the devices.
	flushedAt cluster.Instant
	// hidden has the real devices of the nodes that run without them.
	hidden map[*Node][]*disk.Memory
}

func newSharedFaults(cfg Config, space NamespaceConfig) *sharedFaults {
	x := &sharedFaults{timeline: startTimeline(cfg, []NamespaceConfig{space}), space: space, hidden: map[*Node][]*disk.Memory{}}
	x.cfg.AllowDeviceFaults = true
	x.settle()
	x.insert(0, 200, 0)
	x.checkRecovered()
	return x
}

func (x *sharedFaults) shuffled(nodes []*Node) []*Node {
	nodes = slices.Clone(nodes)
	x.r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}

func (x *sharedFaults) upTo(d time.Duration) time.Duration {
	return time.Duration(x.r.Int64N(int64(d)))
}

// load writes, deletes and reads for about d. A read may fail, but must not be stale.
func (x *sharedFaults) load(d time.Duration) {
	for end := x.World.now.Add(d); x.World.now < end && x.World.Err == nil; x.run(200 * time.Millisecond) {
		var reads []request
		for _, e := range x.records[len(x.records)-16:] {
			reads = append(reads, request{expected: e, kind: wire.KindGet, done: func(r *wire.Reply) {
				if r.Status == wire.StatusNotFound && e.live(x.World.now) {
					x.World.fail("%v was not found", e)
				}
			}})
		}
		x.send(reads)
		x.insert(0, 3, 0)
		if e := x.records[x.r.IntN(len(x.records))]; !e.unknown && x.r.IntN(2) == 0 {
			x.delete([]*expected{e})
		}
	}
}

// breakWrites makes the writes to all devices of the nodes hang, and fail after a time that differs between devices.
func (x *sharedFaults) breakWrites(nodes []*Node, fault faulty.Fault, cause error) {
	const timeout = 5 * time.Second
	x.World.logf("the writes of %d nodes fail: %v", len(nodes), cause)
	for _, n := range nodes {
		s := n.proc.namespaces[0]
		s.volume.failedOps++
		s.volume.hangsUntil = n.Now().Add(x.upTo(timeout))
		s.volume.writeFaults = map[string]faulty.Fault{}
		for slot, d := range s.volume.devices {
			s.volume.writeFaults[d.Info().Path] = fault
			x.World.After(x.upTo(timeout), func() {
				s.store.MarkDeviceFailed(slot, cause)
				n.scheduleTick()
			})
		}
	}
	x.load(timeout + x.upTo(3*time.Second))
	x.checkLastCopies()
}

// stall stalls the devices of the nodes, and resumes them one at a time. No acknowledged write may be lost.
func (x *sharedFaults) stall(nodes []*Node) {
	x.breakWrites(nodes, faulty.Timeout, disk.ErrStuck)
	for _, n := range x.shuffled(nodes) {
		for _, slot := range x.r.Perm(x.space.Devices) {
			x.resume(n, slot)
			x.load(x.upTo(2 * time.Second))
		}
	}
	if x.space.Devices > 1 {
		x.checkRecovered()
		x.rebalance(nodes[0])
	}
}

// rebalance moves partitions back to a node's resumed devices, while their records are overwritten. It asserts that the
// devices then have equal shares.
func (x *sharedFaults) rebalance(n *Node) {
	store := n.proc.namespaces[0].store
	err := store.Rebalance(func() bool {
		if x.r.IntN(4) == 0 {
			x.overwrite(20)
		}
		return true
	})

	count := make([]int, x.space.Devices)
	for pid := range cluster.Partitions {
		count[store.DeviceSlotOf(pid)]++
	}
	if err != nil || slices.Min(count) < cluster.Partitions/len(count) {
		x.World.fail("the devices of node%d have %v partitions: %v", n.ID, count, err)
	}
}

// overwrite writes some of the existing records again.
func (x *sharedFaults) overwrite(count int) {
	var list []request
	for _, i := range x.r.Perm(len(x.records))[:count] {
		if e := x.records[i]; !e.unknown {
			list = append(list, x.change(e, wire.KindPut, 0))
		}
	}
	x.send(list)
}

func (x *sharedFaults) resume(n *Node, slot int) {
	s := n.proc.namespaces[0]
	x.World.logf("node%d: device%d resumes", n.ID, slot)
	delete(s.volume.writeFaults, s.volume.devices[slot].Info().Path)
	if err := s.store.ResumeDevice(slot); err != nil {
		x.World.fail("node%d cannot resume device%d: %v", n.ID, slot, err)
	}
	s.DevicesChanged()
	n.scheduleTick()
}

// failWithErrors fails the devices of the nodes, and restarts the nodes. As in a crash, only unflushed writes may be lost.
func (x *sharedFaults) failWithErrors(nodes []*Node) {
	if x.r.IntN(3) == 0 { // the operator restarts the nodes during a stall
		x.breakWrites(nodes, faulty.Timeout, disk.ErrStuck)
	} else {
		x.breakWrites(nodes, faulty.Torn, faulty.ErrInjected)
	}
	for _, e := range x.records {
		e.unknown = e.unknown || !x.isFlushed(e)
	}

	for _, n := range x.shuffled(nodes) {
		x.stop(n, x.r.IntN(2) == 0)
		n.Start()
		x.run(x.upTo(3 * time.Second))
		x.checkLastCopies()
	}

	// Strong consistency does not let the cluster accept the loss of those writes by itself.
	if x.space.Strong && !x.space.CommitToDevice {
		x.revive()
	}
}

func (x *sharedFaults) revive() {
	_ = x.Await("revive is accepted", time.Minute, func() bool {
		x.run(time.Second)
		if !x.World.AllServeOneView() {
			return false
		}
		_, err := x.World.Nodes[len(x.World.Nodes)-1].proc.core.Revive(namespaceName(0))
		return err == nil
	})
}

// stopTogether stops the nodes, and lets the caller change their disks.
func (x *sharedFaults) stopTogether(nodes []*Node) {
	x.run(2 * maxFlushDelay)
	crash := x.r.IntN(2) == 0 && (!x.space.Strong || x.space.CommitToDevice)
	for _, n := range nodes {
		if crash {
			n.Crash(false)
		} else {
			x.Leave(n, 2*time.Second)
		}
	}
	for _, n := range nodes {
		_ = x.Await("the node stops", 10*time.Second, func() bool { return !n.Up })
		x.unplug(n)
	}
}

func (x *sharedFaults) startTogether(nodes []*Node) {
	for _, n := range nodes {
		n.Start()
	}
	_ = x.Await("one view", 20*time.Second, x.World.AllServeOneView)
}

// hideVolumes starts the nodes once or twice with empty devices in place of some or all of their own.
func (x *sharedFaults) hideVolumes(nodes []*Node) {
	x.World.logf("the volumes of %d nodes are missing", len(nodes))
	for range 1 + x.r.IntN(2) {
		x.stopTogether(nodes)
		for _, n := range nodes {
			if x.hidden[n] == nil {
				x.hide(n, 1+x.r.IntN(x.space.Devices))
			}
		}
		x.startTogether(nodes)
		x.load(x.upTo(4 * time.Second))
		x.checkLastCopies()
	}

	// The empty devices may hold complete replicas by now, so the nodes switch back one at a time.
	for _, n := range nodes {
		x.awaitMigrations()
		x.stop(n, false)
		x.unplug(n)
		copy(x.mediaOf(n.ID, 0).devices, x.hidden[n])
		delete(x.hidden, n)
		x.startTogether([]*Node{n})
	}
}

// hide replaces the first count devices of a stopped node with empty ones.
func (x *sharedFaults) hide(n *Node, count int) {
	m := x.mediaOf(n.ID, 0)
	x.hidden[n] = slices.Clone(m.devices[:count])
	copy(m.devices[:count], newMedia(&x.space.DeviceConfig).devices)
}

func (x *sharedFaults) awaitMigrations() {
	_ = x.Await("the migrations end", time.Minute, func() bool {
		return x.World.AllServeOneView() &&
			!slices.ContainsFunc(x.World.Nodes, func(n *Node) bool { return n.proc.core.OwnProgress().Migrating })
	})
	x.run(2 * stateStoreInterval)
}

// open opens an engine on the media, with injected faults.
func (x *sharedFaults) open(n *Node, m *storageMedia, faults *faulty.Schedule) (*storage.Engine, error) {
	l := &storage.LogConfig{Name: namespaceName(0), Node: uint64(n.ID), Dir: m.dir, WriteBlock: x.space.WriteBlock,
		SerialIO: true, NewID: x.r.Uint64}
	for _, d := range m.devices {
		l.Devices = append(l.Devices, faults.WrapDevice(unclosable{d}))
	}
	return storage.Open(storage.Config{Log: l})
}

type unclosable struct{ disk.Device }

func (unclosable) Close() error { return nil }

// failStarts lets several starts fail, because the devices are read-only or only the data-dir is missing.
func (x *sharedFaults) failStarts(nodes []*Node) {
	x.World.logf("the starts of %d nodes fail", len(nodes))
	x.stopTogether(nodes)
	for _, n := range slices.Repeat(nodes, 3) {
		m := *x.mediaOf(n.ID, 0)
		readOnly := x.r.IntN(4) > 0
		if !readOnly {
			m.dir = faulty.NewDir()
		}
		_, err := x.open(n, &m, faulty.New(func(op faulty.Op) faulty.Fault {
			if readOnly && op.Kind != faulty.OpRead {
				return faulty.Error
			}
			return faulty.None
		}))
		if err == nil {
			x.World.fail("node%d starts without usable storage (read-only: %v)", n.ID, readOnly)
		}
	}
	x.checkLastCopies()
	x.startTogether(nodes)
}

// hideDataDirs starts all nodes once without the volume that has their data-dir and their devices.
func (x *sharedFaults) hideDataDirs([]*Node) {
	x.World.logf("all data-dirs are missing")
	x.stopTogether(x.World.Nodes)
	var real []*snapshot
	for _, n := range x.World.Nodes {
		real = append(real, x.snapshot(n))
		x.wipeNode(n)
	}
	x.startTogether(x.World.Nodes)
	x.run(2 * time.Second)

	x.rollBack(real...)
	for _, s := range real {
		x.stateDirs[nodeNamespace{s.node, 0}] = s.votes[0]
	}
	x.startTogether(x.World.Nodes)
}

// wipeNode deletes all files and devices of a stopped node that has one namespace.
func (t *timeline) wipeNode(n *Node) {
	t.unplug(n)
	t.setMedia(n.ID, 0, newMedia(&t.cfg.Namespaces[0].DeviceConfig))
	delete(t.stateDirs, nodeNamespace{n.ID, 0})
	delete(t.stateDirs, nodeNamespace{n.ID, nodeFilesNamespaceIndex})
	n.Disk, n.newestCommitted = membership.State{}, cluster.ViewKey{}
}

func (x *sharedFaults) isFlushed(e *expected) bool {
	return x.space.CommitToDevice || e.writtenAt < x.flushedAt
}

// checkLastCopies asserts the rule that the last copy is never invalidated: if the power failed now, some node would
// recover each flushed record from its devices, and would know that the record belongs to a replica.
func (x *sharedFaults) checkLastCopies() {
	found := map[record.Digest]bool{}
	for _, n := range x.World.Nodes {
		m := *x.mediaOf(n.ID, 0)
		x.findRecords(n, m.afterCrash(nil), found)
		if hidden := x.hidden[n]; hidden != nil {
			m.devices = slices.Concat(hidden, m.devices[len(hidden):])
			x.findRecords(n, m.afterCrash(nil), found)
		}
	}
	for _, e := range x.records {
		if e.live(x.World.now) && x.isFlushed(e) && !found[e.digest] {
			x.World.fail("the last copy of %v was destroyed", e)
		}
	}
}

func (x *sharedFaults) findRecords(n *Node, m *storageMedia, found map[record.Digest]bool) {
	store, err := x.open(n, m, faulty.New(nil))
	if err != nil {
		x.World.fail("the devices of node%d have become unusable: %v", n.ID, err)
		return
	}
	defer store.Close()
	states, err := statefile.ReadReplicas(m.dir, namespaceName(0))
	if err != nil {
		x.World.fail("node%d: %v", n.ID, err)
		return
	}

	for _, e := range x.records {
		pid := e.digest.Partition()
		hasState := !states.Online.Replicas[pid].Key.IsZero() || states.Offline != nil && !states.Offline.Replicas[pid].Key.IsZero()
		if _, ok := store.Meta(&e.digest); ok && hasState {
			found[e.digest] = true
		}
	}
}

// checkRecovered asserts that the cluster regains full redundancy on all nodes, and that all records are as expected.
func (x *sharedFaults) checkRecovered() {
	_ = x.Await("every partition is served and redundant", time.Minute, func() bool {
		return x.IsConverged() && !slices.ContainsFunc(x.World.Nodes, func(n *Node) bool {
			s := n.proc.namespaces[0]
			return s.WantsRepair() || s.MigrationProgress().Offline > 0 || n.View().Members[n.View().Index(n.ID)].Quiesced
		})
	})
	x.flushedAt = x.World.now
	x.run(2 * maxFlushDelay)
	x.expectNothingSetAside()
	x.audit(x.records)
	x.checkLastCopies()
}

// onSharedFaults runs f on a cluster with an AP namespace, and checks the records afterwards.
func onSharedFaults(t *testing.T, nodes int, f func(x *sharedFaults, n []*Node)) {
	t.Helper()
	x := newSharedFaults(Config{Nodes: nodes, Seed: 1}, NamespaceConfig{RF: 2, DeviceConfig: timelineDevices})
	defer x.Close()
	f(x, x.World.Nodes)
	x.checkRecovered()
	if x.World.Err != nil {
		t.Fatal(x.World.Err)
	}
}

func TestAResumedDeviceReceivesOnlyWhatItMissed(t *testing.T) {
	onSharedFaults(t, 2, func(x *sharedFaults, n []*Node) {
		before := len(x.records)
		x.stall(n[:1])
		x.checkRecovered()
		if sent := n[1].proc.namespaces[0].MigrationProgress().RecordsSent; sent == 0 || sent >= uint64(before) {
			x.World.fail("%d records were sent, want only those written during the stall", sent)
		}
	})
}

func TestEachDeviceIsUsedAgainAfterItsStall(t *testing.T) {
	for name, space := range map[string]NamespaceConfig{"AP": {RF: 2}, "strong": {RF: 2, Strong: true}} {
		t.Run(name, func(t *testing.T) {
			space.DeviceConfig = timelineDevices
			space.Devices, space.CommitToDevice = 3, space.Strong
			x := newSharedFaults(Config{Nodes: 2, Seed: 1}, space)
			defer x.Close()

			n := x.World.Nodes[0]
			for _, slot := range []int{0, 1, 2, 0} {
				n.proc.namespaces[0].volume.failedOps++
				n.proc.namespaces[0].store.MarkDeviceFailed(slot, disk.ErrStuck)
				x.load(2 * time.Second)
				x.settle()
				x.resume(n, slot)
				x.checkRecovered()

				view := n.View().Key
				x.rebalance(n)
				if n.View().Key != view {
					x.World.fail("the moves have caused a view change")
				}
				x.checkRecovered()
			}

			// The other node must not hide a record that the moves have lost.
			x.run(2 * maxFlushDelay)
			found := map[record.Digest]bool{}
			x.findRecords(n, x.mediaOf(n.ID, 0).afterCrash(nil), found)
			for _, e := range x.records {
				if e.live(x.World.now) && !found[e.digest] {
					x.World.fail("node%d has lost %v", n.ID, e)
				}
			}
			if x.World.Err != nil {
				t.Fatal(x.World.Err)
			}
		})
	}
}

func TestDeletedRecordsDoNotReturnWithAResumedDevice(t *testing.T) {
	for name, forgetDeletes := range map[string]func(x *sharedFaults){
		"after days":      func(x *sharedFaults) { x.idle(3 * day) },
		"after a release": func(x *sharedFaults) { x.release(x.World.Nodes[1]) },
	} {
		t.Run(name, func(t *testing.T) {
			onSharedFaults(t, 3, func(x *sharedFaults, n []*Node) {
				x.breakWrites(n[:1], faulty.Timeout, disk.ErrStuck)
				x.settle()
				x.delete(x.records[:150])
				forgetDeletes(x)
				x.changeViews(n[1], membership.HistoryLen)
				x.raid()
				x.resume(n[0], 0)
				x.settle()
			})
		})
	}
}

func TestRecordsWithoutTheirReplicaStatesCanBeRevived(t *testing.T) {
	onSharedFaults(t, 2, func(x *sharedFaults, n []*Node) {
		x.stopTogether(n)
		for _, n := range n {
			_ = x.mediaOf(n.ID, 0).dir.Remove(statefile.ReplicasFileName(namespaceName(0)))
		}
		x.startTogether(n)
		x.revive()
	})
}

func TestEmptyDevicesOnAllNodesCanBeRevived(t *testing.T) {
	onSharedFaults(t, 2, func(x *sharedFaults, n []*Node) {
		x.stopTogether(n)
		x.hide(n[0], 1)
		x.hide(n[1], 1)
		x.startTogether(n)
		x.revive()
		x.settle()
		for _, e := range x.records {
			e.value = 0
		}
		x.insert(0, 20, 0)
	})
}

// A node without its devices looks empty, but must not join a new cluster as if it were.
func TestMissingDevicesSurviveAPeerWithoutItsDataDir(t *testing.T) {
	for lacksDevice := range 2 {
		onSharedFaults(t, 2, func(x *sharedFaults, n []*Node) {
			a, b := n[lacksDevice], n[1-lacksDevice]
			a.Crash(false)
			b.Crash(false)
			x.wipeNode(b)
			b.Start()
			x.run(15 * time.Second)

			x.unplug(a)
			x.hide(a, 1)
			x.startTogether(n)
			x.run(5 * time.Second)

			x.stopTogether([]*Node{a})
			x.mediaOf(a.ID, 0).devices = x.hidden[a]
			clear(x.hidden)
			a.Start()
		})
	}
}
