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
	// Latency is the longest duration of a write with its sync, and of a read that is not late.
	Latency time.Duration
}

const (
	deviceBlock = 512
	// flushAge equals that of package storage: how long a record may wait in a partly filled
	// buffer.
	flushAge = time.Second
	// storeEvery and keepGap equal those of package server: the interval at which changed replica
	// states are stored, and the minimum time between two stores.
	storeEvery = time.Second
	keepGap    = 100 * time.Millisecond
	// maxDefragBlocks bounds the blocks that one round of device work defragments.
	maxDefragBlocks = 8
)

// media is the persistent state of one namespace on a node: its devices, and the directory of its
// metadata files.
type media struct {
	devices []*disk.Memory
	dir     *faulty.Dir
}

func newMedia(c *DeviceConfig) *media {
	m := &media{dir: faulty.NewDir()}
	for i := range c.Devices {
		m.devices = append(m.devices, newDevice(c, i))
	}
	return m
}

func newDevice(c *DeviceConfig, slot int) *disk.Memory {
	return disk.NewMemory("device"+string(rune('0'+slot)), int64(256<<10+c.Blocks*c.WriteBlock), deviceBlock)
}

// crashed returns the media as the next process finds them after a crash. keep decides for each
// unsynced block and file whether it survives. If keep is nil, none does.
func (m *media) crashed(keep func() bool) *media {
	c := &media{dir: m.dir.Crashed(keep)}
	for _, d := range m.devices {
		c.devices = append(c.devices, d.Crashed(keep))
	}
	return c
}

// mediaOf returns a node's media for a namespace, nil if it keeps all in memory.
func (d *Data) mediaOf(n cluster.NodeID, space int) *media {
	c := &d.cfg.Spaces[space].DeviceConfig
	if c.Devices == 0 {
		return nil
	}
	for len(d.media) <= int(n)*len(d.cfg.Spaces)+space {
		d.media = append(d.media, nil)
	}
	m := &d.media[int(n)*len(d.cfg.Spaces)+space]
	if *m == nil {
		*m = newMedia(c)
	}
	return *m
}

func (d *Data) setMedia(n cluster.NodeID, space int, m *media) {
	d.mediaOf(n, space)
	d.media[int(n)*len(d.cfg.Spaces)+space] = m
}

// volume holds a namespace's devices during one incarnation of its node. It performs the work that
// package server and storage.Run do in background goroutines.
type volume struct {
	*media
	cfg      *DeviceConfig
	rand     *rand.Rand
	schedule *faulty.Schedule
	dying    uint64          // if nonzero, the number of the first operation that fails because the process has died
	flushAt  cluster.Instant // when the devices are next flushed and defragmented
	storeAt  cluster.Instant // when the replica states are next stored
	fetches  int             // reads that wait for a device
	shut     bool
	broken   map[string]faulty.OpKind // devices whose operations of that kind fail, by path
	refused  int                      // operations that failed because of that
}

// openStore opens a space's engine, with its devices if it has any.
func (s *space) openStore() {
	c := storage.Config{MemoryLimit: cmp.Or(s.p.d.cfg.Limits[s.p.n.ID], s.p.d.cfg.Spaces[s.id].MemoryLimit)}
	if m := s.p.d.mediaOf(s.p.n.ID, s.id); m != nil {
		v := &volume{
			media:   m,
			cfg:     &s.p.d.cfg.Spaces[s.id].DeviceConfig,
			rand:    s.p.n.newRand(),
			flushAt: cluster.Never,
			storeAt: s.p.n.Now().Add(storeEvery + s.p.n.syncLag()),
		}
		v.schedule = faulty.New(func(op faulty.Op) faulty.Fault {
			if v.dying != 0 && op.N >= v.dying {
				return faulty.Error
			}
			return v.injectFault(op)
		})
		l := &storage.LogConfig{
			Name:       spaceName(s.id),
			Node:       uint64(s.p.n.ID),
			Dir:        v.schedule.Dir(m.dir),
			WriteBlock: v.cfg.WriteBlock,
			InMemory:   v.cfg.InMemory,
			Serial:     true,
			NewID:      v.rand.Uint64,
			Failed:     s.deviceFailed,
			Damaged:    s.recordDamaged,
		}
		for _, x := range m.devices {
			l.Devices = append(l.Devices, v.schedule.Device(x))
		}
		c.Log, s.vol = l, v
	}
	store, err := storage.Open(c)
	if err != nil {
		s.p.d.W.fail("node%d cannot open the storage engine of %s: %v", s.p.n.ID, spaceName(s.id), err)
		store, _ = storage.Open(storage.Config{}) // always opens; the run has failed
		s.vol = nil
	}
	s.store = store
}

// files returns the directory of the metadata files, with faults injected.
func (v *volume) files() disk.Dir { return v.schedule.Dir(v.dir) }

// largeRecord is the size beyond which a record spans several pages of a device.
const largeRecord = 8 << 10

// checkRecovery asserts that recovery does not mistake a torn write for corruption.
func (s *space) checkRecovery() {
	if s.vol == nil {
		return
	}
	w, rec := s.p.d.W, s.store.Recovery()
	// A crash that overwrites part of a free block may leave no whole new record, most often with
	// large records. The engine cannot tell that from corruption, and compares the replicas to be safe.
	ambiguous := s.p.d.cfg.Pad > largeRecord && !rec.Clean
	if rec.Corrupt > rec.MaybeTorn && !s.p.d.cfg.Breaks && !ambiguous {
		w.fail("node%d: recovery reported corruption after a mere crash: %+v", s.p.n.ID, rec)
	}
	w.record("recovery", uint64(s.p.n.ID), uint64(rec.Records), uint64(rec.Torn), uint64(len(rec.LostPartitions)))
	w.logf("node%d finds %d records, clean %v, torn %d, lost partitions %d",
		s.p.n.ID, s.store.Stats().Records, rec.Clean, rec.Torn, len(rec.LostPartitions))
}

// keepSoon schedules an early store of the replica states.
func (s *space) keepSoon() {
	soon := time.Duration(s.vol.rand.Int64N(int64(keepGap))) + s.p.n.syncLag()
	s.vol.storeAt = min(s.vol.storeAt, s.p.n.Now().Add(soon))
}

// scheduleFlush schedules a flush if the engine has data that is not durable.
func (s *space) scheduleFlush() {
	v := s.vol
	if v == nil || v.flushAt != cluster.Never || s.store.Mark() <= s.store.DurableMark() {
		return
	}
	wait := flushAge
	if v.cfg.CommitToDevice {
		wait = time.Duration(v.rand.Int64N(int64(v.cfg.Latency))) + time.Microsecond
	}
	v.flushAt = s.p.n.Now().Add(wait + s.p.n.syncLag())
}

// work flushes and defragments the devices, and stores the replica states, if these are due.
func (s *space) work(now cluster.Instant) {
	v := s.vol
	if now >= v.flushAt {
		v.flushAt = cluster.Never
		_ = s.store.Flush() // deviceFailed reports any error
		for range maxDefragBlocks {
			if !s.store.Defragment() {
				break
			}
			s.store.Write()
		}
		s.Gate.Release()
		s.scheduleFlush()
	}
	if now >= v.storeAt {
		v.storeAt = now.Add(storeEvery + s.p.n.syncLag())
		_ = s.StoreUptime() // a failed device is reported by deviceFailed
		s.storeChanged()
	}
}

// storeChanged stores the replica states if they have changed. If a device has failed, the next
// call tries again.
func (s *space) storeChanged() {
	if err := s.StoreCopies(); err != nil && s.vol.refused == 0 {
		s.p.d.W.fail("node%d cannot store its replica states: %v", s.p.n.ID, err)
	}
}

func (s *space) commits() bool { return s.vol != nil && s.vol.cfg.CommitToDevice }

// leave closes the engine so that the next process finds everything as it is now.
func (s *space) leave() {
	if s.vol == nil || s.vol.shut {
		return
	}
	s.vol.shut = true
	if err := s.Shut(); err != nil {
		s.p.d.W.fail("node%d: graceful shutdown of the storage engine failed: %v", s.p.n.ID, err)
	}
	s.reopen(func() bool { return true })
}

// die leaves the devices as a sudden exit would, half of the time in the middle of a flush. None,
// some or all of the unsynced data survives, because either the machine or only the process may
// have died.
func (s *space) die() {
	v := s.vol
	if v == nil || v.shut {
		return
	}
	v.shut = true
	if v.rand.IntN(2) == 0 {
		v.dying = v.schedule.Count() + 1 + uint64(v.rand.IntN(12))
		if s.store.Flush() == nil && s.Committed() != nil {
			_ = s.StoreCopies() // this may be interrupted too
		}
	}
	share := []float64{0, 0.5, 0.9, 1}[v.rand.IntN(4)]
	s.reopen(func() bool { return v.rand.Float64() < share })
}

// reopen replaces the media with those that the next process will find.
func (s *space) reopen(keep func() bool) { s.p.d.setMedia(s.p.n.ID, s.id, s.vol.crashed(keep)) }
