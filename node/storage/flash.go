package storage

import (
	"errors"

	"headroom/node/record"
)

// readTries bounds how often a read starts over because defragmentation moved the
// record meanwhile.
const readTries = 8

// GetNow is Get without waiting for a device. If the record would have to be read from
// one, ready is false, and only m and ok are set.
func (e *Engine) GetNow(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok, ready bool) {
	if !e.Waits() {
		m, body, ok = e.Get(d, dst)
		return m, body, ok, true
	}
	return e.getLogged(d, dst, false)
}

// OnDevices reports whether the engine has devices.
func (e *Engine) OnDevices() bool { return e.log != nil }

// Waits reports whether Get may wait for a device.
func (e *Engine) Waits() bool { return e.log != nil && !e.log.cfg.InMemory }

// getLogged finds a record in buffers, or reads it from its device. It reads without
// holding a lock, and checks afterwards whether it read the right record.
func (e *Engine) getLogged(d *record.Digest, dst []byte, wait bool) (m record.Meta, body []byte, ok, ready bool) {
	var at uint64 // location of the last read that failed or did not verify
	for range readTries {
		l, found := e.locate(d, dst, wait)
		if !found || l.ready {
			return l.meta, l.body, found, true
		}
		if !wait {
			return l.meta, dst, true, false
		}
		v := e.log.volumes[l.slot()]
		r, body, err := v.read(l.loc, l.size, l.seq, dst)
		var broken *DeviceError
		switch {
		case errors.As(err, &broken) && (v.broken() || l.loc == at && !v.answers()):
			l.meta.Unreadable = true
			return l.meta, dst, true, true
		case err == nil && r.digest == *d && r.meta.Version == l.meta.Version:
			return l.meta, body, true, true
		}
		if l.loc == at { // the index names the same place again, so the record did not move
			return e.damaged(d, l), dst, true, true
		}
		at = l.loc
	}
	l, found := e.locate(d, dst, false)
	l.meta.Unreadable = found && !l.ready
	return l.meta, l.body, found, true
}

// located is a copy of an entry, with its body if that is in memory.
type located struct {
	meta  record.Meta
	loc   uint64
	size  uint32
	seq   uint64
	body  []byte
	ready bool // body is set, or there is none to read
}

func (l *located) slot() int { slot, _, _ := splitLoc(l.loc); return int(slot) }

// locate looks a record up. reads says that the caller will read it from its device
// if it is not ready.
func (e *Engine) locate(d *record.Digest, dst []byte, reads bool) (l located, found bool) {
	var en entry
	sh, link := e.lookup(d, &en)
	defer sh.mu.Unlock()
	if link == nil {
		return located{body: dst}, false
	}
	e.readMeta(&en, &l.meta)
	l.loc, l.size, l.body = en.loc, en.size, dst
	if en.size == 0 || l.meta.Unreadable {
		l.ready = true
		return l, true
	}
	v := e.log.volumes[l.slot()]
	_, block, _ := splitLoc(en.loc)
	l.seq = v.blocks[block].seq
	switch l.body, l.ready = v.copyOut(en.loc, en.size, dst); {
	case l.ready || !reads:
	case v.broken():
		l.meta.Unreadable, l.ready = true, true
	default:
		v.reads.Add(1)
	}
	return l, true
}

// damaged marks a record whose place was read twice and does not verify: from now on it
// is there in the version that record.Version.Damaged returns.
func (e *Engine) damaged(d *record.Digest, l located) record.Meta {
	var en entry
	sh, link := e.lookup(d, &en)
	here := link != nil && en.loc == l.loc
	first := here && !en.damaged()
	if first {
		e.countLocked(d.Partition(), &en, -1)
		en.setVersion(en.version().Damaged())
		e.saveLocked(&en)
		e.countLocked(d.Partition(), &en, 1)
	}
	if here {
		e.readMeta(&en, &l.meta)
	}
	sh.mu.Unlock()
	if first {
		v := e.log.volumes[l.slot()]
		v.mu.Lock()
		v.stats.Corrupt++
		v.mu.Unlock()
		if e.log.cfg.Damaged != nil {
			e.log.cfg.Damaged(*d)
		}
	}
	l.meta.Unreadable = true
	return l.meta
}

// scanLogged collects entries under the lock, and then reads their bodies. For a record
// that cannot be read, fn gets Meta.Unreadable and no body.
func (e *Engine) scanLogged(p int, c Cursor, max int, fn func(d *record.Digest, m *record.Meta, body []byte)) (Cursor, bool) {
	digests := make([]record.Digest, 0, max+max/4)
	next, done := e.visit(p, c, max, func(en *entry, _ *record.Meta) { digests = append(digests, en.digest) })
	var body []byte
	for i := range digests {
		m, b, ok := e.Get(&digests[i], body[:0])
		body = b
		if ok {
			fn(&digests[i], &m, b)
		}
	}
	return next, done
}

// Mark counts the records that were put on devices so far. All that were put before a
// call of Mark survive a crash once DurableMark has reached its result.
func (e *Engine) Mark() uint64 {
	if e.log == nil {
		return 0
	}
	return e.log.appended.Load()
}

// DurableMark is the mark up to which all records are durable, on all devices that
// work.
func (e *Engine) DurableMark() uint64 {
	if e.log == nil {
		return ^uint64(0)
	}
	mark := e.log.appended.Load()
	for _, v := range e.log.there {
		v.mu.Lock()
		if !v.lost && v.durable < v.ticket { // a failed device holds the mark back until Lost was called
			mark = min(mark, v.mark)
		}
		v.mu.Unlock()
	}
	return mark
}

// Each calls fn for about max records of partition p from c on, like Scan,
// without their bodies and without reading devices.
func (e *Engine) Each(p int, c Cursor, max int, fn func(d *record.Digest, m *record.Meta)) (next Cursor, done bool) {
	return e.visit(p, c, max, func(en *entry, m *record.Meta) { fn(&en.digest, m) })
}

// EachStored is like Each, but an evicted version has the expiry with which it was written.
func (e *Engine) EachStored(p int, c Cursor, max int, fn func(d *record.Digest, m *record.Meta)) (next Cursor, done bool) {
	return e.visit(p, c, max, func(en *entry, m *record.Meta) {
		m.Expiry = en.expiry
		fn(&en.digest, m)
	})
}

// stopWrites reports whether the device of a partition takes no more writes of
// clients, because too much of it is in use. Writes from other nodes are taken as
// long as there is any room: their master has accepted them.
func (l *log) stopWrites(p int) bool {
	v, _ := l.home(p)
	if v == nil {
		return false // append returns the error
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.stoppedLocked()
}

func (v *volume) stoppedLocked() bool {
	return v.full || v.live*100 > int64(len(v.blocks))*int64(v.room())*int64(v.log.cfg.StopUsed)
}

// DeviceStats is one device.
type DeviceStats struct {
	VolumeStats
	Slot       int
	Err        error // why it was given up; nil: it works
	StopWrites bool
	UsedBytes  int64 // of live records
	SizeBytes  int64
	FreeBlocks int // free, or about to be
	Blocks     int
	Queued     int // blocks waiting to be written
}

// Devices describes the engine's devices, none for one in memory.
func (e *Engine) Devices() []DeviceStats {
	if e.log == nil {
		return nil
	}
	var list []DeviceStats
	for i, v := range e.log.volumes {
		if v == nil {
			list = append(list, DeviceStats{Slot: i, Err: errMissing})
			continue
		}
		v.mu.Lock()
		v.stats.DeviceReads = v.reads.Load()
		list = append(list, DeviceStats{VolumeStats: v.stats, Slot: i, Err: v.failed, StopWrites: v.stoppedLocked(),
			UsedBytes: v.live, SizeBytes: v.dev.Size(), FreeBlocks: len(v.free) + len(v.waiting), Blocks: len(v.blocks), Queued: len(v.queue)})
		v.mu.Unlock()
	}
	return list
}

var errMissing = errors.New("storage: the device was missing at startup")

// GiveUp gives a device up although none of its requests failed: it hangs, or its
// file is gone. LogConfig.Failed is called as after a failed write.
func (e *Engine) GiveUp(slot int, err error) {
	if v := e.log.volumes[slot]; v != nil {
		v.fail(err)
	}
}

// Healthy counts the devices that work.
func (e *Engine) Healthy() int {
	if e.log == nil {
		return 0
	}
	return len(e.log.healthy())
}

// Lost takes the records of a failed device out of the index, and gives its
// partitions to the other devices. It returns these partitions: this node has no
// copy of them any more.
func (e *Engine) Lost(slot int) []int {
	if v := e.log.volumes[slot]; v != nil {
		v.mu.Lock()
		v.lost = true
		v.mu.Unlock()
	}
	list := e.log.partitions(slot)
	for _, p := range list {
		e.Drop(p)
	}
	e.log.saveMu.Lock()
	e.log.failed[slot] = true
	e.log.changed.Add(1)
	e.log.saveMu.Unlock()
	return list
}
