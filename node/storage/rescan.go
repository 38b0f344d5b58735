package storage

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/hlc"
)

// A scan rebuilds the index from the devices. It encounters the versions of a record in no particular order, and most
// of them may be dead. It therefore works in passes, so that it creates an entry
// only for a record that had one before the crash.

// scanPass is one pass of a scan.
type scanPass uint8

const (
	// passIndex reads all blocks, and indexes the newest version of each record among those that
	// deadRecords.removed does not exclude.
	passIndex scanPass = iota
	// passRemoved reads the excluded versions again. Such a version gets no entry of its own, but
	// it replaces an older version that passIndex has indexed.
	passRemoved
	// passBodies loads the bodies of the indexed versions into memory, if passIndex left them out.
	passBodies
)

// maxScanWorkers bounds the goroutines of a scan. Each holds a block in memory.
const maxScanWorkers = 32

// errUnstable is the error of a scan whose later pass misses a record that passIndex has read.
var errUnstable = errors.New("storage: a device returned different data when it was read again: start the node again, and replace the device if this recurs")

// scanner is the state that the goroutines of a scan share.
type scanner struct {
	e       *Engine
	volumes []*volume // the devices that are not new
	jobs    int64     // the number of volumes times the blocks of the largest
	bytes   int64     // the size of all blocks
	// deferBodies makes passIndex leave bodies out of memory, because they may yet be superseded.
	deferBodies bool

	pass scanPass
	next atomic.Int64 // the next job of this pass
	// overflow is set when the index has reached the memory limit. passIndex then goes on only
	// to find the newest stamp.
	overflow atomic.Bool

	mu     sync.Mutex                // guards all below
	found  []map[uint32]scannedBlock // by slot and block number; only passIndex changes it
	totals scanTotals
	err    error
}

// scannedBlock is the result of passIndex for a block that is in use.
type scannedBlock struct {
	findings
	hasRemoved bool // passRemoved must read the block
}

// scanTotals counts what a goroutine, or the whole scan, has read.
type scanTotals struct {
	records int64     // all versions
	pending int64     // versions that passIndex has excluded and passRemoved has not read again
	bodies  int64     // bodies that passBodies has loaded
	newest  hlc.Stamp // the greatest stamp of any version
	// firstExpiry is the earliest expiry of the versions that passIndex has not excluded, or zero.
	firstExpiry uint32
}

// scanAll rebuilds the index from the devices that are not fresh.
//
// The first attempt stays within the memory limit. It can run out of memory, or end in stop-writes,
// if bodies are kept in memory and many are superseded, or if NAME.dead lags behind. An older
// release does not write that file at all. The second attempt avoids both, and ignores the limit,
// so that stored data always opens.
func (e *Engine) scanAll(fresh []bool) error {
	l := e.log
	s := e.newScanner(fresh)
	err := s.run()
	var w Watermark
	if l.cfg.Reapable != nil {
		w = l.cfg.Reapable(s.totals.newest)
	}
	hasExpired := s.totals.firstExpiry != 0 && s.totals.firstExpiry <= w.Expiry
	if err == nil && (s.overflow.Load() || e.stopWrites() && (hasExpired || !l.dead.found && w != Watermark{})) {
		defer e.limit.Store(e.limit.Swap(0))
		e.resetIndex()
		for p := range cluster.Partitions {
			e.MarkReaped(p, w)
		}
		l.dead.changed.Add(1)
		s = e.newScanner(fresh)
		s.deferBodies = l.cfg.InMemory
		err = s.run()
	}
	if err != nil {
		return err
	}
	for _, v := range l.present {
		for n := range v.blocks {
			v.live += int64(v.blocks[n].live)
		}
		e.classifyGaps(v, s.found[v.slot])
		l.noteUnreadable(v)
	}
	l.recovery.Records = s.totals.records
	return nil
}

func (e *Engine) newScanner(fresh []bool) *scanner {
	s := &scanner{e: e, found: make([]map[uint32]scannedBlock, len(e.log.volumes))}
	maxBlocks := 0
	for _, v := range e.log.present {
		s.found[v.slot] = map[uint32]scannedBlock{}
		if !fresh[v.slot] {
			s.volumes = append(s.volumes, v)
			maxBlocks = max(maxBlocks, len(v.blocks))
			s.bytes += int64(len(v.blocks)) * int64(v.size)
		}
	}
	s.jobs = int64(maxBlocks * len(s.volumes))
	return s
}

// run runs the passes that are needed. It stops early, without an error, after an overflow.
func (s *scanner) run() error {
	s.runPass(passIndex)
	if s.err != nil || s.overflow.Load() {
		return s.err
	}
	if s.totals.pending > 0 {
		s.runPass(passRemoved)
	}
	if s.err == nil && s.deferBodies {
		s.runPass(passBodies)
	}
	incomplete := s.totals.pending > 0 || s.deferBodies && s.totals.bodies != s.e.entryCount.Load()
	if s.err == nil && !s.overflow.Load() && incomplete {
		return errUnstable
	}
	return s.err
}

// runPass reads all devices at once. It uses more goroutines than processors, because some wait
// for a device while others compute.
func (s *scanner) runPass(pass scanPass) {
	s.pass = pass
	s.next.Store(0)
	workers := min(max(2*runtime.GOMAXPROCS(0), len(s.volumes)), maxScanWorkers)
	if s.e.log.cfg.Serial {
		workers = 1
	}
	var wg sync.WaitGroup
	for range workers {
		wg.Go(s.work)
	}
	wg.Wait()
}

// work reads blocks one at a time, taking them from the devices in round-robin order.
func (s *scanner) work() {
	w := scanWorker{s: s, loader: loader{e: s.e}}
	defer w.end()
	var data []byte
	for job := s.next.Add(1) - 1; job < s.jobs; job = s.next.Add(1) - 1 {
		v := s.volumes[job%int64(len(s.volumes))]
		n := uint32(job / int64(len(s.volumes)))
		if int(n) >= len(v.blocks) {
			continue
		}
		if len(data) < v.size {
			data = disk.Aligned(v.size)
		}
		var b scannedBlock
		var err error
		if s.pass == passIndex {
			b, err = w.indexBlock(v, n, data[:v.size])
		} else {
			err = w.revisitBlock(v, n, data[:v.size])
		}
		if report := s.e.log.cfg.Scanned; report != nil {
			report(int64(v.size), s.bytes)
		}
		if !s.recordBlock(v, n, b, err) {
			return
		}
	}
}

// recordBlock stores the result for a block, and reports whether the scan should continue.
func (s *scanner) recordBlock(v *volume, n uint32, b scannedBlock, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.err == nil {
		s.err = fmt.Errorf("device %s: %w", v.dev.Info().Path, err)
	}
	if b.used {
		s.found[v.slot][n] = b
	}
	return s.err == nil
}

// scanWorker is the state of one goroutine in one pass.
type scanWorker struct {
	s *scanner
	loader
	totals scanTotals
	dense  bool  // the last block was in use, so the next one is read as a whole
	err    error // the first error of the index, other than an overflow
}

func (w *scanWorker) end() {
	w.loader.end()
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	t := &w.s.totals
	t.records += w.totals.records
	t.pending += w.totals.pending
	t.bodies += w.totals.bodies
	t.newest = max(t.newest, w.totals.newest)
	t.noteExpiry(w.totals.firstExpiry)
}

func (t *scanTotals) noteExpiry(expiry uint32) {
	if expiry != 0 && (t.firstExpiry == 0 || expiry < t.firstExpiry) {
		t.firstExpiry = expiry
	}
}

// indexBlock does passIndex for one block.
func (w *scanWorker) indexBlock(v *volume, n uint32, data []byte) (b scannedBlock, err error) {
	written, err := w.read(v, n, data)
	w.dense = written
	if err != nil || !written {
		return b, err
	}
	var h blockHead
	if h.parse(data, blockMagic) || h.parse(data[v.size-headerSize:], endMagic) {
		v.blocks[n].seq = h.seq // without a lock, as only this goroutine uses the block
	}
	l := w.e.log
	b.findings = walk(data, l.set, v.slot, n, v.align, func(r *stored, at int) {
		w.totals.records++
		w.totals.newest = max(w.totals.newest, r.meta.Version.Stamp)
		l.noteDrops(r)
		switch {
		case !l.isCurrent(v, r) || w.s.overflow.Load():
		case l.dead.removed(r.digest.Partition(), &r.meta):
			b.hasRemoved = true
			w.totals.pending++
		default:
			w.totals.noteExpiry(r.meta.Expiry)
			w.enter(v, n, r, at)
		}
	})
	if !b.used {
		v.blocks[n].seq = 0
	}
	return b, w.err
}

// revisitBlock does passRemoved or passBodies for one block.
func (w *scanWorker) revisitBlock(v *volume, n uint32, data []byte) error {
	l := w.e.log
	pass := w.s.pass
	if pass == passRemoved && !w.s.found[v.slot][n].hasRemoved ||
		pass == passBodies && atomic.LoadUint32(&v.blocks[n].live) == 0 {
		return nil
	}
	if err := v.scanRead(data, v.base(n)); err != nil {
		return err
	}
	walk(data, l.set, v.slot, n, v.align, func(r *stored, at int) {
		switch {
		case !l.isCurrent(v, r) || w.s.overflow.Load():
		case pass == passBodies:
			w.loadBody(r, makeLoc(v.slot, n, at))
		case l.dead.removed(r.digest.Partition(), &r.meta):
			w.totals.pending--
			w.enter(v, n, r, at)
		}
	})
	return w.err
}

// read fills data with block n, and reports whether the block was ever written.
func (w *scanWorker) read(v *volume, n uint32, data []byte) (written bool, err error) {
	if w.dense {
		if err := v.scanRead(data, v.base(n)); err != nil {
			return false, err
		}
		return !isZero(data[:v.align]) || !isZero(data[v.size-v.align:]), nil
	}
	a := v.align
	if err := v.scanRead(data[:a], v.base(n)); err != nil {
		return false, err
	}
	if isZero(data[:a]) {
		if err := v.scanRead(data[v.size-a:], v.base(n)+int64(v.size-a)); err != nil {
			return false, err
		}
		if isZero(data[v.size-a:]) {
			return false, nil
		}
	}
	return true, v.scanRead(data[a:], v.base(n)+int64(a))
}

// noteDrops raises log.seen to the drop counter of a record.
func (l *log) noteDrops(r *stored) {
	for seen := &l.maxDrops[r.digest.Partition()]; ; {
		if old := seen.Load(); r.drops <= old || seen.CompareAndSwap(old, r.drops) {
			return
		}
	}
}

// isCurrent reports whether a record on v was written since its partition was last dropped or moved.
func (l *log) isCurrent(v *volume, r *stored) bool {
	home, drops := l.home(r.digest.Partition())
	return home == v && drops == r.drops
}

// enter makes the index point to a version at offset at of block n, if it is the newest of its
// record so far. If the same version is in two blocks, the one in the later block counts.
func (w *scanWorker) enter(v *volume, n uint32, r *stored, at int) {
	e := w.e
	var en entry
	sh, link := e.lookup(&r.digest, &en)
	defer sh.mu.Unlock()
	if link == nil && w.s.pass == passRemoved {
		return
	}
	if link != nil {
		old := en.version()
		newer := r.meta.Version.Newer(old)
		if r.meta.Version == old {
			_, b, _ := splitLoc(e.deviceLoc(en.loc))
			newer = v.blocks[n].seq > v.blocks[b].seq
		}
		en.flags |= flagHasOlder
		if !newer {
			e.saveLocked(&en)
			return
		}
	}
	if w.s.deferBodies {
		r.body = nil
	}
	w.fail(w.pointLocked(r.digest.Partition(), &en, r, makeLoc(v.slot, n, at)))
}

// loadBody loads the body of the version at the location at, if the index points to it.
func (w *scanWorker) loadBody(r *stored, at uint64) {
	var en entry
	sh, link := w.e.lookup(&r.digest, &en)
	defer sh.mu.Unlock()
	if link != nil && w.e.deviceLoc(en.loc) == at {
		w.totals.bodies++
		w.fail(w.pointLocked(r.digest.Partition(), &en, r, at))
	}
}

// fail records an error from the index. It does nothing if err is nil.
func (w *scanWorker) fail(err error) {
	if errors.Is(err, ErrStopWrites) {
		w.s.overflow.Store(true)
	} else if w.err == nil {
		w.err = err
	}
}

// pointLocked makes the index point to a record at the location at. en is its entry, or zero.
// It changes blocks without their volume's lock, because only scan workers use them at this stage.
func (w *scanWorker) pointLocked(p int, en *entry, r *stored, at uint64) (err error) {
	e := w.e
	loc := at
	if e.log.cfg.InMemory {
		if loc, err = e.newSlot(r.body, at, false); err != nil {
			return err
		}
	}
	e.log.countLive(at, recordSpan(len(r.body)))
	if en.handle == 0 {
		if err = w.addEntryLocked(p, r, loc); err != nil {
			e.freeSlot(loc, uint32(len(r.body)))
		}
		return err
	}
	e.countLocked(p, en, -1)
	e.log.countLive(e.deviceLoc(en.loc), -recordSpan(int(en.size)))
	e.freeSlot(en.loc, en.size)
	past := en.flags & flagHasOlder
	en.setMeta(&r.meta)
	en.loc, en.size = loc, uint32(len(r.body))
	en.flags |= past
	e.saveLocked(en)
	e.countLocked(p, en, 1)
	return nil
}

// countLive adds to the live bytes of the block at a location. Several goroutines
// may do so at a time.
func (l *log) countLive(at uint64, bytes int) {
	slot, n, _ := splitLoc(at)
	atomic.AddUint32(&l.volumes[slot].blocks[n].live, uint32(bytes))
}
