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
	nsConfig := NamespaceConfig{RF: []int{1, 2, 2, 2, 3}[r.IntN(5)], Available: r.IntN(3) != 0, DeviceConfig: timelineDevices}
	nsConfig.Devices = 1 + r.IntN(2)
	nsConfig.CommitToDevice = r.IntN(2) == 0
	nsConfig.InMemory = r.IntN(4) == 0
	x := newSharedFaults(Config{Nodes: 1 + r.IntN(4), Seed: seed, Log: log}, nsConfig)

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
	nsConfig NamespaceConfig
	// flushedAt is a time before which all acknowledged writes have reached the devices.
	flushedAt cluster.Instant
	// hidden has the real devices of the nodes that run without them.
	hidden map[*Node][]*disk.Memory
}

func newSharedFaults(cfg Config, nsConfig NamespaceConfig) *sharedFaults {
	x := &sharedFaults{timeline: startTimeline(cfg, []NamespaceConfig{nsConfig}), nsConfig: nsConfig, hidden: map[*Node][]*disk.Memory{}}
	x.cfg.AllowDeviceFaults = true
	x.settle()
	x.insert(0, 200, 0)
	x.checkRecovered()
	return x
}

func (f *sharedFaults) shuffled(nodes []*Node) []*Node {
	nodes = slices.Clone(nodes)
	f.r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes
}

func (f *sharedFaults) upTo(d time.Duration) time.Duration {
	return time.Duration(f.r.Int64N(int64(d)))
}

// load writes, deletes and reads for about d. A read may fail, but must not be stale.
func (f *sharedFaults) load(d time.Duration) {
	for end := f.World.now.Add(d); f.World.now < end && f.World.Err == nil; f.run(200 * time.Millisecond) {
		var reads []request
		for _, e := range f.records[len(f.records)-16:] {
			reads = append(reads, request{expected: e, kind: wire.KindGet, done: func(r *wire.Reply) {
				if r.Status == wire.StatusNotFound && e.live(f.World.now) {
					f.World.fail("%v was not found", e)
				}
			}})
		}
		f.send(reads)
		f.insert(0, 3, 0)
		if e := f.records[f.r.IntN(len(f.records))]; !e.unknown && f.r.IntN(2) == 0 {
			f.delete([]*expected{e})
		}
	}
}

// breakWrites makes the writes to all devices of the nodes hang, and fail after a time that differs between devices.
func (f *sharedFaults) breakWrites(nodes []*Node, fault faulty.Fault, cause error) {
	const timeout = 5 * time.Second
	f.World.logf("the writes of %d nodes fail: %v", len(nodes), cause)
	for _, n := range nodes {
		s := n.proc.namespaces[0]
		s.volume.failedOps++
		s.volume.hangsUntil = n.Now().Add(f.upTo(timeout))
		s.volume.writeFaults = map[string]faulty.Fault{}
		for slot, d := range s.volume.devices {
			s.volume.writeFaults[d.Info().Path] = fault
			f.World.After(f.upTo(timeout), func() {
				s.store.MarkDeviceFailed(slot, cause)
				n.scheduleTick()
			})
		}
	}
	f.load(timeout + f.upTo(3*time.Second))
	f.checkLastCopies()
}

// stall stalls the devices of the nodes, and resumes them one at a time. No acknowledged write may be lost.
func (f *sharedFaults) stall(nodes []*Node) {
	f.breakWrites(nodes, faulty.Timeout, disk.ErrStuck)
	for _, n := range f.shuffled(nodes) {
		for _, slot := range f.r.Perm(f.nsConfig.Devices) {
			f.resume(n, slot)
			f.load(f.upTo(2 * time.Second))
		}
	}
	if f.nsConfig.Devices > 1 {
		f.checkRecovered()
		f.rebalance(nodes[0])
	}
}

// rebalance moves partitions back to a node's resumed devices, while their records are overwritten. It asserts that the
// devices then have equal shares.
func (f *sharedFaults) rebalance(n *Node) {
	store := n.proc.namespaces[0].store
	err := store.Rebalance(func() bool {
		if f.r.IntN(4) == 0 {
			f.overwrite(20)
		}
		return true
	})

	count := make([]int, f.nsConfig.Devices)
	for pid := range cluster.Partitions {
		count[store.DeviceSlotOf(pid)]++
	}
	if err != nil || slices.Min(count) < cluster.Partitions/len(count) {
		f.World.fail("the devices of node%d have %v partitions: %v", n.ID, count, err)
	}
}

// overwrite writes some of the existing records again.
func (f *sharedFaults) overwrite(count int) {
	var list []request
	for _, i := range f.r.Perm(len(f.records))[:count] {
		if e := f.records[i]; !e.unknown {
			list = append(list, f.change(e, wire.KindPut, 0))
		}
	}
	f.send(list)
}

func (f *sharedFaults) resume(n *Node, slot int) {
	s := n.proc.namespaces[0]
	f.World.logf("node%d: device%d resumes", n.ID, slot)
	delete(s.volume.writeFaults, s.volume.devices[slot].Info().Path)
	if err := s.store.ResumeDevice(slot); err != nil {
		f.World.fail("node%d cannot resume device%d: %v", n.ID, slot, err)
	}
	s.DevicesChanged()
	n.scheduleTick()
}

// failWithErrors fails the devices of the nodes, and restarts the nodes. As in a crash, only unflushed writes may be lost.
func (f *sharedFaults) failWithErrors(nodes []*Node) {
	if f.r.IntN(3) == 0 { // the operator restarts the nodes during a stall
		f.breakWrites(nodes, faulty.Timeout, disk.ErrStuck)
	} else {
		f.breakWrites(nodes, faulty.Torn, faulty.ErrInjected)
	}
	for _, e := range f.records {
		e.unknown = e.unknown || !f.isFlushed(e)
	}

	for _, n := range f.shuffled(nodes) {
		f.stop(n, f.r.IntN(2) == 0)
		n.Start()
		f.run(f.upTo(3 * time.Second))
		f.checkLastCopies()
	}

	// Strong consistency does not let the cluster accept the loss of those writes by itself.
	if !f.nsConfig.Available && !f.nsConfig.CommitToDevice {
		f.revive()
	}
}

func (f *sharedFaults) revive() {
	_ = f.Await("revive is accepted", time.Minute, func() bool {
		f.run(time.Second)
		if !f.World.AllServeOneView() {
			return false
		}
		_, err := f.World.Nodes[len(f.World.Nodes)-1].proc.core.Revive(namespaceName(0))
		return err == nil
	})
}

// stopTogether stops the nodes, and lets the caller change their disks.
func (f *sharedFaults) stopTogether(nodes []*Node) {
	f.run(2 * maxFlushDelay)
	crash := f.r.IntN(2) == 0 && (f.nsConfig.Available || f.nsConfig.CommitToDevice)
	for _, n := range nodes {
		if crash {
			n.Crash(false)
		} else {
			f.Leave(n, 2*time.Second)
		}
	}
	for _, n := range nodes {
		_ = f.Await("the node stops", 10*time.Second, func() bool { return !n.Up })
		f.unplug(n)
	}
}

func (f *sharedFaults) startTogether(nodes []*Node) {
	for _, n := range nodes {
		n.Start()
	}
	_ = f.Await("one view", 20*time.Second, f.World.AllServeOneView)
}

// hideVolumes starts the nodes once or twice with empty devices in place of some or all of their own.
func (f *sharedFaults) hideVolumes(nodes []*Node) {
	f.World.logf("the volumes of %d nodes are missing", len(nodes))
	for range 1 + f.r.IntN(2) {
		f.stopTogether(nodes)
		for _, n := range nodes {
			if f.hidden[n] == nil {
				f.hide(n, 1+f.r.IntN(f.nsConfig.Devices))
			}
		}
		f.startTogether(nodes)
		f.load(f.upTo(4 * time.Second))
		f.checkLastCopies()
	}

	// The empty devices may hold complete replicas by now, so the nodes switch back one at a time.
	for _, n := range nodes {
		f.awaitMigrations()
		f.stop(n, false)
		f.unplug(n)
		copy(f.mediaOf(n.ID, 0).devices, f.hidden[n])
		delete(f.hidden, n)
		f.startTogether([]*Node{n})
	}
}

// hide replaces the first count devices of a stopped node with empty ones.
func (f *sharedFaults) hide(n *Node, count int) {
	m := f.mediaOf(n.ID, 0)
	f.hidden[n] = slices.Clone(m.devices[:count])
	copy(m.devices[:count], newMedia(&f.nsConfig.DeviceConfig).devices)
}

func (f *sharedFaults) awaitMigrations() {
	_ = f.Await("the migrations end", time.Minute, func() bool {
		return f.World.AllServeOneView() &&
			!slices.ContainsFunc(f.World.Nodes, func(n *Node) bool { return n.proc.core.OwnProgress().Migrating })
	})
	f.run(2 * stateStoreInterval)
}

// open opens an engine on the media, with injected faults.
func (f *sharedFaults) open(n *Node, m *storageMedia, faults *faulty.Schedule) (*storage.Engine, error) {
	l := &storage.LogConfig{Name: namespaceName(0), Node: uint64(n.ID), Dir: m.dir, WriteBlock: f.nsConfig.WriteBlock,
		SerialIO: true, NewID: f.r.Uint64}
	for _, d := range m.devices {
		l.Devices = append(l.Devices, faults.WrapDevice(unclosable{d}))
	}
	return storage.Open(storage.Config{Log: l})
}

type unclosable struct{ disk.Device }

func (unclosable) Close() error { return nil }

// failStarts lets several starts fail, because the devices are read-only or only the data-dir is missing.
func (f *sharedFaults) failStarts(nodes []*Node) {
	f.World.logf("the starts of %d nodes fail", len(nodes))
	f.stopTogether(nodes)
	for _, n := range slices.Repeat(nodes, 3) {
		m := *f.mediaOf(n.ID, 0)
		readOnly := f.r.IntN(4) > 0
		if !readOnly {
			m.dir = faulty.NewDir()
		}
		_, err := f.open(n, &m, faulty.New(func(op faulty.Op) faulty.Fault {
			if readOnly && op.Kind != faulty.OpRead {
				return faulty.Error
			}
			return faulty.None
		}))
		if err == nil {
			f.World.fail("node%d starts without usable storage (read-only: %v)", n.ID, readOnly)
		}
	}
	f.checkLastCopies()
	f.startTogether(nodes)
}

// hideDataDirs starts all nodes once without the volume that has their data-dir and their devices.
func (f *sharedFaults) hideDataDirs([]*Node) {
	f.World.logf("all data-dirs are missing")
	f.stopTogether(f.World.Nodes)
	var real []*snapshot
	for _, n := range f.World.Nodes {
		real = append(real, f.snapshot(n))
		f.wipeNode(n)
	}
	f.startTogether(f.World.Nodes)
	f.run(2 * time.Second)

	f.rollBack(real...)
	for _, s := range real {
		f.stateDirs[nodeNamespace{s.node, 0}] = s.votes[0]
	}
	f.startTogether(f.World.Nodes)
}

// wipeNode deletes all files and devices of a stopped node that has one namespace.
func (t *timeline) wipeNode(n *Node) {
	t.unplug(n)
	t.setMedia(n.ID, 0, newMedia(&t.cfg.Namespaces[0].DeviceConfig))
	delete(t.stateDirs, nodeNamespace{n.ID, 0})
	delete(t.stateDirs, nodeNamespace{n.ID, nodeFilesNamespaceIndex})
	n.Disk, n.newestCommitted = membership.State{}, cluster.ViewKey{}
}

func (f *sharedFaults) isFlushed(e *expected) bool {
	return f.nsConfig.CommitToDevice || e.writtenAt < f.flushedAt
}

// checkLastCopies asserts the rule that the last copy is never invalidated: if the power failed now, some node would
// recover each flushed record from its devices, and would know that the record belongs to a replica.
func (f *sharedFaults) checkLastCopies() {
	found := map[record.Digest]bool{}
	for _, n := range f.World.Nodes {
		m := *f.mediaOf(n.ID, 0)
		f.findRecords(n, m.afterCrash(nil), found)
		if hidden := f.hidden[n]; hidden != nil {
			m.devices = slices.Concat(hidden, m.devices[len(hidden):])
			f.findRecords(n, m.afterCrash(nil), found)
		}
	}
	for _, e := range f.records {
		if e.live(f.World.now) && f.isFlushed(e) && !found[e.digest] {
			f.World.fail("the last copy of %v was destroyed", e)
		}
	}
}

func (f *sharedFaults) findRecords(n *Node, m *storageMedia, found map[record.Digest]bool) {
	store, err := f.open(n, m, faulty.New(nil))
	if err != nil {
		f.World.fail("the devices of node%d have become unusable: %v", n.ID, err)
		return
	}
	defer store.Close()
	states, err := statefile.ReadReplicas(m.dir, namespaceName(0))
	if err != nil {
		f.World.fail("node%d: %v", n.ID, err)
		return
	}

	for _, e := range f.records {
		pid := e.digest.Partition()
		hasState := !states.Online.Replicas[pid].Key.IsZero() || states.Offline != nil && !states.Offline.Replicas[pid].Key.IsZero()
		if _, ok := store.Meta(&e.digest); ok && hasState {
			found[e.digest] = true
		}
	}
}

// checkRecovered asserts that the cluster regains full redundancy on all nodes, and that all records are as expected.
func (f *sharedFaults) checkRecovered() {
	_ = f.Await("every partition is served and redundant", time.Minute, func() bool {
		return f.IsConverged() && !slices.ContainsFunc(f.World.Nodes, func(n *Node) bool {
			s := n.proc.namespaces[0]
			return s.WantsRepair() || s.MigrationProgress().Offline > 0 || n.View().Members[n.View().Index(n.ID)].Quiesced
		})
	})
	f.flushedAt = f.World.now
	f.run(2 * maxFlushDelay)
	f.expectNothingSetAside()
	f.audit(f.records)
	f.checkLastCopies()
}

// onSharedFaults runs f on a cluster with an AP namespace, and checks the records afterwards.
func onSharedFaults(t *testing.T, nodes int, f func(x *sharedFaults, n []*Node)) {
	t.Helper()
	x := newSharedFaults(Config{Nodes: nodes, Seed: 1}, NamespaceConfig{RF: 2, Available: true, DeviceConfig: timelineDevices})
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
	for name, nsConfig := range map[string]NamespaceConfig{"AP": {RF: 2, Available: true}, "strong": {RF: 2}} {
		t.Run(name, func(t *testing.T) {
			nsConfig.DeviceConfig = timelineDevices
			nsConfig.Devices, nsConfig.CommitToDevice = 3, !nsConfig.Available
			x := newSharedFaults(Config{Nodes: 2, Seed: 1}, nsConfig)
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
		"after days":    func(x *sharedFaults) { x.idle(3 * day) },
		"after a purge": func(x *sharedFaults) { x.purge(x.World.Nodes[1]) },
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
