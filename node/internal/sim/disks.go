package sim

import (
	"cmp"
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/storage"
)

// DeviceConfig puts a namespace's records on simulated devices. The zero value
// keeps them in memory.
type DeviceConfig struct {
	Devices        int  // per node; zero means none
	Blocks         int  // write blocks per device
	WriteBlock     int  // bytes
	CommitToDevice bool // acknowledge a write only when it is synced
	InMemory       bool // bodies are kept in memory, too
	EagerDefrag    bool // all nodes defragment half-empty blocks, as they would under a load of random overwrites
	// Latency is the longest time that a write and its sync take. It also bounds reads, except for injected late reads.
	Latency time.Duration
}

const (
	deviceBlockSize = 512
	// maxFlushDelay is how long a record may wait in a partly filled buffer. The value is the same as
	// in package storage.
	maxFlushDelay = time.Second
	// stateStoreInterval is the interval at which changed replica states are written to disk, and
	// minStateStoreGap is the minimum time between two such writes. The values are the same as in package
	// server.
	stateStoreInterval = time.Second
	minStateStoreGap   = 100 * time.Millisecond
	// maxDefragBlocks bounds the blocks that one round of device work defragments.
	maxDefragBlocks = 8
	// minTrainingRecords is low enough that the few records of a simulation suffice to train a compression
	// dictionary.
	minTrainingRecords = 8
)

// storageMedia is the persistent state of one namespace on a node: its devices, and the directory of its
// metadata files.
type storageMedia struct {
	devices []*disk.Memory
	dir     *faulty.Dir
}

func newMedia(c *DeviceConfig) *storageMedia {
	m := &storageMedia{dir: faulty.NewDir()}
	for i := range c.Devices {
		m.devices = append(m.devices, newDevice(c, i))
	}
	return m
}

func newDevice(c *DeviceConfig, slot int) *disk.Memory {
	return disk.NewMemory("device"+string(rune('0'+slot)), int64(256<<10+c.Blocks*c.WriteBlock), deviceBlockSize)
}

// afterCrash returns the media as the next process finds them after a crash. keep decides whether each unsynced
// block or file survives. If keep is nil, all unsynced data is lost.
func (m *storageMedia) afterCrash(keep func() bool) *storageMedia {
	c := &storageMedia{dir: m.dir.CloneAfterCrash(keep)}
	for _, d := range m.devices {
		c.devices = append(c.devices, d.CloneAfterCrash(keep))
	}
	return c
}

// mediaOf returns a node's media for a namespace, or nil if the namespace has no devices.
func (d *DataPlane) mediaOf(n cluster.NodeID, nsIndex int) *storageMedia {
	c := &d.cfg.Namespaces[nsIndex].DeviceConfig
	if c.Devices == 0 {
		return nil
	}

	// d.media has one row for each node ID, with one element for each namespace.
	for len(d.media) <= int(n)*len(d.cfg.Namespaces)+nsIndex {
		d.media = append(d.media, nil)
	}
	m := &d.media[int(n)*len(d.cfg.Namespaces)+nsIndex]
	if *m == nil {
		*m = newMedia(c)
	}
	return *m
}

func (d *DataPlane) setMedia(n cluster.NodeID, nsIndex int, m *storageMedia) {
	d.mediaOf(n, nsIndex)
	d.media[int(n)*len(d.cfg.Namespaces)+nsIndex] = m
}

// volume holds a namespace's devices during one incarnation of its node. It performs the work that
// package daemon and storage.Engine.Run do in background goroutines.
type volume struct {
	*storageMedia
	cfg           *DeviceConfig
	rand          *rand.Rand
	faults        *faulty.Schedule
	failFromOp    uint64          // device operations fail from this number on, to simulate a crash; zero means never
	flushAt       cluster.Instant // when the devices are next flushed and defragmented
	storeStatesAt cluster.Instant // when the replica states are next stored
	overloads     uint64          // the rejected writes that wakeDefragmentation has seen
	pendingReads  int             // the number of reads that wait for a device
	closed        bool
	failingOps    map[string]faulty.OpKind // the kind of operation that fails, by device path
	writeFaults   map[string]faulty.Fault  // the fault of all writes and syncs, by device path
	hangsUntil    cluster.Instant          // background flushes do not end before this time
	failedOps     int                      // the number of errors injected because of failingOps and writeFaults
}

// readCacheBytes is so small that most reads still wait for a device, and records displace each other.
const readCacheBytes = 4 << 10

// openStore opens a namespace's engine, with its devices if it has any.
func (ns *namespace) openStore() {
	c := storage.Config{MemoryLimit: cmp.Or(ns.p.d.cfg.MemoryLimits[ns.p.n.ID], ns.p.d.cfg.Namespaces[ns.id].MemoryLimit)}
	c.Compression = ns.p.d.cfg.Compression
	c.MinTrainingRecords = minTrainingRecords
	if ns.p.n.ID%2 == 0 { // a run covers both read paths
		c.ReadCacheBytes = readCacheBytes
	}

	if m := ns.p.d.mediaOf(ns.p.n.ID, ns.id); m != nil {
		v := &volume{
			storageMedia:  m,
			cfg:           &ns.p.d.cfg.Namespaces[ns.id].DeviceConfig,
			rand:          ns.p.n.newRand(),
			flushAt:       cluster.Never,
			storeStatesAt: ns.p.n.Now().Add(stateStoreInterval + ns.p.n.randomStateStoreTime()),
		}
		v.faults = faulty.New(func(op faulty.Op) faulty.Fault {
			if v.failFromOp != 0 && op.Seq >= v.failFromOp {
				return faulty.Error
			}
			return v.injectFault(op)
		})

		l := &storage.LogConfig{
			Name:       namespaceName(ns.id),
			Node:       uint64(ns.p.n.ID),
			Dir:        v.faults.WrapDir(m.dir),
			WriteBlock: v.cfg.WriteBlock,
			InMemory:   v.cfg.InMemory,
			SerialIO:   true,
			// Few runs fill a device, so at least every other node moves records without need.
			EagerDefrag: v.cfg.EagerDefrag || ns.p.n.ID%2 == 1,
			// Lets other replicas repair records whose dictionary is lost.
			Replicated:      c.Compression && ns.p.d.cfg.Namespaces[ns.id].RF > 1,
			Now:             ns.p.n.Now,
			NewID:           v.rand.Uint64,
			OnDeviceFailed:  ns.deviceFailed,
			OnRecordCorrupt: ns.reportCorruptRecord,
		}
		for _, x := range m.devices {
			l.Devices = append(l.Devices, v.faults.WrapDevice(x))
		}
		c.Log = l
		ns.volume = v
	}

	store, err := storage.Open(c)
	if err != nil {
		ns.p.d.World.fail("node%d cannot open the storage engine of %s: %v", ns.p.n.ID, namespaceName(ns.id), err)
		store, _ = storage.Open(storage.Config{}) // an in-memory stand-in for the failed run; this call cannot fail
		ns.volume = nil
	}
	ns.store = store
}

// metadataDir returns the directory of the metadata files, with faults injected.
func (v *volume) metadataDir() disk.Dir { return v.faults.WrapDir(v.dir) }

// largeRecordBytes is the size beyond which a record spans several pages of a device.
const largeRecordBytes = 8 << 10

// checkRecovery asserts that recovery does not mistake a torn write for corruption.
func (ns *namespace) checkRecovery() {
	if ns.volume == nil {
		return
	}
	w, rec := ns.p.d.World, ns.store.Recovery()
	// A crash may overwrite part of a free block without completing any new record, most often with large
	// records. The engine cannot distinguish such a block from a corrupt block, so it reports corruption and
	// the replicas are compared.
	ambiguous := ns.p.d.cfg.PaddingBytes > largeRecordBytes && !rec.Clean
	if rec.CorruptRegions > rec.MaybeTornRegions && !ns.p.d.cfg.AllowDeviceFaults && !ambiguous {
		w.fail("node%d: recovery reported corruption after a mere crash: %+v", ns.p.n.ID, rec)
	}
	if rec.RecordsWithoutDictionary > 0 && !ns.p.d.cfg.AllowDeviceFaults {
		w.fail("node%d: recovery found records without their dictionary: %+v", ns.p.n.ID, rec)
	}
	w.addToTrace("recovery", uint64(ns.p.n.ID), uint64(rec.Records), uint64(rec.TornRegions), uint64(len(rec.LostPartitions)))
	w.logf("node%d finds %d records, clean %v, torn %d, lost partitions %d",
		ns.p.n.ID, ns.store.Stats().Records, rec.Clean, rec.TornRegions, len(rec.LostPartitions))
}

// scheduleEarlyStateStore makes the node write its replica states soon, without waiting for stateStoreInterval.
func (ns *namespace) scheduleEarlyStateStore() {
	soon := time.Duration(ns.volume.rand.Int64N(int64(minStateStoreGap))) + ns.p.n.randomStateStoreTime()
	ns.volume.storeStatesAt = min(ns.volume.storeStatesAt, ns.p.n.Now().Add(soon))
}

// scheduleFlush schedules a flush if the engine has data that is not durable.
func (ns *namespace) scheduleFlush() {
	v := ns.volume
	if v == nil || v.flushAt != cluster.Never || ns.store.LogPosition() <= ns.store.DurablePosition() {
		return
	}
	wait := maxFlushDelay
	if v.cfg.CommitToDevice {
		wait = time.Duration(v.rand.Int64N(int64(v.cfg.Latency))) + time.Microsecond
	}
	v.flushAt = ns.p.n.Now().Add(wait + ns.p.n.randomFlushDelay())
}

// runDeviceWork flushes and defragments the devices, and stores the replica states, if these are due.
func (ns *namespace) runDeviceWork(now cluster.Instant) {
	v := ns.volume
	if now < v.hangsUntil && ns.store.LogPosition() > ns.store.DurablePosition() {
		v.flushAt = v.hangsUntil
		v.storeStatesAt = v.hangsUntil
	}
	if now >= v.flushAt {
		v.flushAt = cluster.Never
		_ = ns.store.Flush() // deviceFailed reports any error
		for range maxDefragBlocks {
			if !ns.store.Defragment() {
				break
			}
			ns.store.WriteFullBuffers()
		}
		ns.DurabilityGate.Release()
		ns.scheduleFlush()
	}
	if now >= v.storeStatesAt {
		v.storeStatesAt = now.Add(stateStoreInterval + ns.p.n.randomStateStoreTime())
		_ = ns.StoreUptime() // a failed device is reported by deviceFailed
		ns.storeReplicaStates()
		ns.wakeDefragmentation(now)
	}
}

// wakeDefragmentation schedules a flush, and with it defragmentation, if the engine has rejected writes for lack of free
// blocks. The engine wakes its own workers then, even if there is nothing to flush.
func (ns *namespace) wakeDefragmentation(now cluster.Instant) {
	var overloads uint64
	for _, d := range ns.store.Devices() {
		overloads += d.Overloads
	}

	if v := ns.volume; overloads > v.overloads {
		v.overloads = overloads
		v.flushAt = min(v.flushAt, now.Add(maxFlushDelay))
	}
}

// storeReplicaStates stores the replica states if they have changed. If a device has failed, the next
// call tries again.
func (ns *namespace) storeReplicaStates() {
	if err := ns.StoreReplicaStates(); err != nil && ns.volume.failedOps == 0 {
		ns.p.d.World.fail("node%d cannot store its replica states: %v", ns.p.n.ID, err)
	}
}

func (ns *namespace) commitsToDevice() bool { return ns.volume != nil && ns.volume.cfg.CommitToDevice }

// shutDownStore closes the engine gracefully, so that the next process finds all data.
func (ns *namespace) shutDownStore() {
	if ns.volume == nil || ns.volume.closed {
		return
	}
	ns.volume.closed = true
	if err := ns.Shutdown(); err != nil && len(ns.volume.writeFaults) == 0 {
		ns.p.d.World.fail("node%d: graceful shutdown of the storage engine failed: %v", ns.p.n.ID, err)
	}
	ns.replaceMedia(func() bool { return true })
}

// crashStore simulates the effect of a crash on the devices, half of the time in the middle of a
// flush. None, some or all of the unsynced data survives, because either the machine or only the
// process may have died.
func (ns *namespace) crashStore() {
	v := ns.volume
	if v == nil || v.closed {
		return
	}
	v.closed = true
	if v.rand.IntN(2) == 0 {
		// The crash hits one of the next 12 device operations.
		v.failFromOp = v.faults.OpCount() + 1 + uint64(v.rand.IntN(12))
		if ns.store.Flush() == nil && ns.CommittedPlan() != nil {
			_ = ns.StoreReplicaStates() // the crash may interrupt this write too
		}
	}

	// share is the probability that an unsynced block or file survives.
	share := []float64{0, 0.5, 0.9, 1}[v.rand.IntN(4)]
	ns.replaceMedia(func() bool { return v.rand.Float64() < share })
}

// replaceMedia saves the state of the media that the next process will find. keep selects the unsynced data
// that survives.
func (ns *namespace) replaceMedia(keep func() bool) {
	ns.p.d.setMedia(ns.p.n.ID, ns.id, ns.volume.afterCrash(keep))
}
