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
	"headroom/node/record"
)

// After a crash, a scan rebuilds the index from the devices. A scan is also needed whenever the index that a clean
// shutdown has saved cannot be used (recoverIndex), for example because it has a wrong checksum or an invalid page.
// The scan reads the blocks in no particular order, and the newest version of each digest wins.
//
// A device can hold far more dead records than the index has space for, so the scan should create an entry only for a
// record that had one before the crash. NAME.dead says up to which times expired records and tombstones were removed
// (dead.go). The scan cannot just skip those versions, because they may hide older ones. It therefore works in
// passes. For example, NAME.dead covers both c and the tombstone of b:
//
//	block  record            passIndex            passRemoved
//	1      a, version 2      indexed
//	2      b, tombstone      skipped              replaces version 1 of b
//	2      c, expired        skipped              hides nothing, and gets no entry
//	3      a, version 1      loses to version 2
//	3      b, version 1      indexed
//
// The second pass reads only block 2. The entries of a and b get flagHasOlderVersion, which keeps them in the index
// while another scan could bring version 1 back (cleanup.go). If the index does not fit into memory, the scan starts
// over and ignores the limit (scanDevices).
//
// A region that fails verification is either torn or corrupt (torn.go). A torn region was being written at the crash,
// so its records were never reported as durable. A corrupt region had been synced, so durable records may be lost.
// The bytes look alike, but each block's header says which earlier blocks of its device had been synced. If the
// newest header has seq 43 and syncedBelowSeq 42, a gap in the block with seq 42 is torn and ignored. A gap in seq 41
// is corrupt, and the caller compares all partitions of the device with their other replicas. The superblock
// keeps this limit for later scans (crashes.go).
//
// A block that the node was reusing when it crashed can also look corrupt. If that block has no live record, the
// device's replicas stay complete, but serve only when all members of the last view are back and the replicas have
// been compared.
//
// Even without corruption, a complete replica may lack its unflushed writes. It serves as it is if no other replica
// has continued without it, and otherwise first receives the missing changes.

// scanPass is one pass of a scan over the devices.

type scanPass uint8

const (
	// passIndex reads all blocks, and indexes the newest version of each record among those that
	// reapState.isRemoved does not exclude.
	passIndex scanPass = iota
	// passRemoved reads the excluded versions again. Such a version gets no entry of its own, but
	// it replaces an older version that passIndex has indexed. Otherwise a deleted record would reappear.
	passRemoved
	// passBodies loads the bodies of the indexed versions into memory, if passIndex left them out.
	passBodies
)

// maxScanWorkers bounds the goroutines of a scan. Each holds a block in memory.
const maxScanWorkers = 32

// errUnstableRead is the error of a scan whose later pass misses a record that passIndex has read.
var errUnstableRead = errors.New("storage: a device returned different data when it was read again: start the node again, and replace the device if this recurs")

// scanner is the state that the goroutines of a scan share.
type scanner struct {
	engine     *Engine
	volumes    []*volume // the devices that are not new
	numJobs    int64     // one job per block: the number of volumes times the blocks of the largest
	totalBytes int64     // the size of all blocks
	// deferBodies makes passIndex leave bodies out of memory, because they may yet be superseded.
	deferBodies bool

	pass    scanPass
	nextJob atomic.Int64 // the number of the next job (one block to read) in this pass
	// hitMemoryLimit is set when the index has reached the memory limit. passIndex then goes on only
	// to find the newest stamp.
	hitMemoryLimit atomic.Bool

	mu           sync.Mutex                // guards all below
	blockResults []map[uint32]scannedBlock // the results of passIndex, by device slot and block number
	totals       scanTotals
	err          error
}

// scannedBlock is the result of passIndex for a block that is in use.
type scannedBlock struct {
	walkResult
	hasRemoved bool // the block has versions that passIndex excluded, so passRemoved must read it
}

// scanTotals holds the counters of one goroutine, or of the whole scan.
type scanTotals struct {
	records        int64     // record versions that passIndex has read, outdated ones included
	pendingRemoved int64     // versions that passIndex has excluded and passRemoved has not read again
	bodies         int64     // bodies that passBodies has loaded
	newestStamp    hlc.Stamp // the greatest stamp of any version
	// earliestExpiry is the earliest expiry of the versions that passIndex has not excluded, or zero.
	earliestExpiry uint32
}

// scanDevices rebuilds the index from the devices. It skips new or empty devices, for which fresh[slot] is true.
//
// The first attempt stays within the memory limit. It can run out of memory, or end in stop-writes,
// if bodies are kept in memory and many are superseded, or if NAME.dead lags behind. An older
// release does not write that file at all. A second attempt then loads the bodies last, and skips the records that
// LogConfig.WatermarkAt covers. It also ignores the limit, so that stored data can always be loaded.
func (e *Engine) scanDevices(fresh []bool) error {
	l := e.log
	s := e.newScanner(fresh)
	err := s.run()

	// The newest stamp on the devices stands in for the clock, which may be wrong when the machine boots.
	var watermark ReapWatermark
	if l.cfg.WatermarkAt != nil {
		watermark = l.cfg.WatermarkAt(s.totals.newestStamp)
	}

	// Stop-writes alone justifies a second attempt only if watermark may exclude records that the first one indexed.
	hasExpired := s.totals.earliestExpiry != 0 && s.totals.earliestExpiry <= watermark.Expiry
	replacesDeadFile := !l.reapState.fileExisted && watermark != ReapWatermark{}
	mayEndStopWrites := e.shouldStopWrites() && (hasExpired || replacesDeadFile)
	if err == nil && (s.hitMemoryLimit.Load() || mayEndStopWrites) {
		limit := e.memory.Limit.Swap(0) // zero means no limit
		defer e.memory.Limit.Store(limit)

		e.resetIndex()
		for p := range cluster.Partitions {
			e.MarkReaped(p, watermark)
		}
		l.reapState.changeCount.Add(1) // the next flush saves watermark, so that a later scan skips the same records

		s = e.newScanner(fresh)
		s.deferBodies = l.cfg.InMemory
		err = s.run()
	}
	if err != nil {
		return err
	}

	for _, v := range l.presentVolumes {
		for n := range v.blocks {
			v.liveBytes += int64(v.blocks[n].liveBytes)
		}
		e.classifyCorruptRegions(v, s.blockResults[v.slot])
		l.recordUnreadableSectors(v)
	}
	l.recovery.Records = s.totals.records
	return nil
}

func (e *Engine) newScanner(fresh []bool) *scanner {
	s := &scanner{engine: e, blockResults: make([]map[uint32]scannedBlock, len(e.log.volumes))}
	maxBlocks := 0
	for _, v := range e.log.presentVolumes {
		s.blockResults[v.slot] = map[uint32]scannedBlock{}
		if !fresh[v.slot] {
			s.volumes = append(s.volumes, v)
			maxBlocks = max(maxBlocks, len(v.blocks))
			s.totalBytes += int64(len(v.blocks)) * int64(v.writeBlockSize)
		}
	}
	s.numJobs = int64(maxBlocks * len(s.volumes))
	return s
}

// run runs the passes that are needed. It stops early, without an error, at the memory limit.
func (s *scanner) run() error {
	s.runPass(passIndex)
	if s.err != nil || s.hitMemoryLimit.Load() {
		return s.err
	}

	if s.totals.pendingRemoved > 0 {
		s.runPass(passRemoved)
	}
	if s.err == nil && s.deferBodies {
		s.runPass(passBodies)
	}

	// A version that a later pass has missed would leave a deleted record in the index, or a record without its body.
	missedRemoved := s.totals.pendingRemoved > 0
	missedBodies := s.deferBodies && s.totals.bodies != s.engine.entryCount.Load()
	ranToEnd := s.err == nil && !s.hitMemoryLimit.Load()
	if ranToEnd && (missedRemoved || missedBodies) {
		return errUnstableRead
	}
	return s.err
}

// runPass reads all devices at once. It uses more goroutines than processors, because some wait
// for a device while others compute.
func (s *scanner) runPass(pass scanPass) {
	s.pass = pass
	s.nextJob.Store(0)
	workers := min(max(2*runtime.GOMAXPROCS(0), len(s.volumes)), maxScanWorkers)
	if s.engine.log.cfg.SerialIO {
		workers = 1
	}
	var wg sync.WaitGroup
	for range workers {
		wg.Go(s.runWorker)
	}
	wg.Wait()
}

// runWorker reads blocks one at a time, taking them from the devices in round-robin order.
func (s *scanner) runWorker() {
	w := scanWorker{scanner: s, engine: s.engine}
	defer w.finish()
	var data []byte
	for job := s.nextJob.Add(1) - 1; job < s.numJobs; job = s.nextJob.Add(1) - 1 {
		v := s.volumes[job%int64(len(s.volumes))]
		n := uint32(job / int64(len(s.volumes)))
		if int(n) >= len(v.blocks) { // this device is smaller than the largest
			continue
		}
		if len(data) < v.writeBlockSize {
			data = disk.AlignedBuffer(v.writeBlockSize)
		}

		var b scannedBlock
		var err error
		if s.pass == passIndex {
			b, err = w.indexBlock(v, n, data[:v.writeBlockSize])
		} else {
			err = w.revisitBlock(v, n, data[:v.writeBlockSize])
		}

		if report := s.engine.log.cfg.OnScanProgress; report != nil {
			report(int64(v.writeBlockSize), s.totalBytes)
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
		s.blockResults[v.slot][n] = b
	}
	return s.err == nil
}

// scanWorker is the state of one goroutine in one pass.
type scanWorker struct {
	scanner       *scanner
	engine        *Engine
	newEntries    int64 // added to Engine.entryCount at the end, because workers would contend for it
	totals        scanTotals
	lastBlockUsed bool                   // the last block was in use, so the next one is read as a whole
	err           error                  // the first error of the index, other than reaching the memory limit
	batch         []scannedRecord        // the records of the current block that wait for indexBatch
	found         [lookupBatchSize]entry // the results of their lookups
	wholeBody     []byte                 // the result of joinPieces
	fragment      []byte                 // the block that joinPieces has read last
}

// scannedRecord is a record and its offset in its block.
type scannedRecord struct {
	storedRecord
	at int
}

func (w *scanWorker) finish() {
	w.engine.entryCount.Add(w.newEntries)
	w.scanner.mu.Lock()
	defer w.scanner.mu.Unlock()
	t := &w.scanner.totals
	t.records += w.totals.records
	t.pendingRemoved += w.totals.pendingRemoved
	t.bodies += w.totals.bodies
	t.newestStamp = max(t.newestStamp, w.totals.newestStamp)
	t.recordExpiry(w.totals.earliestExpiry)
}

func (t *scanTotals) recordExpiry(expiry uint32) {
	if expiry != 0 && (t.earliestExpiry == 0 || expiry < t.earliestExpiry) {
		t.earliestExpiry = expiry
	}
}

// indexBlock runs passIndex for one block.
func (w *scanWorker) indexBlock(v *volume, n uint32, data []byte) (b scannedBlock, err error) {
	written, err := w.readIfWritten(v, n, data)
	w.lastBlockUsed = written
	if err != nil || !written {
		return b, err
	}

	// Set the seq before the walk, because indexRecordLocked compares it when it finds a version twice.
	var h blockHeader
	if h.parse(data, blockMagic) || h.parse(data[v.writeBlockSize-blockHeaderSize:], trailerMagic) {
		v.blocks[n].seq = h.seq // without a lock, as only this goroutine uses the block
	}

	l := w.engine.log
	b.walkResult = walkBlock(data, l.setID, v.slot, n, v.deviceBlockSize, func(r *storedRecord, at int) {
		// Outdated records count too. If a drop count of theirs were assigned again, they would become valid.
		w.totals.records++
		w.totals.newestStamp = max(w.totals.newestStamp, r.meta.Version.Stamp)
		l.recordDropCount(r)

		switch {
		case !l.isCurrent(v, r) || w.scanner.hitMemoryLimit.Load():
		case r.piece == storedHead && !w.joinPieces(v, r):
		case l.reapState.isRemoved(r.digest.Partition(), &r.meta):
			b.hasRemoved = true
			w.totals.pendingRemoved++
		default:
			w.totals.recordExpiry(r.meta.Expiry)
			w.addToBatch(v, n, r, at)
		}
	})
	w.indexBatch(v, n)

	if !b.used { // any header was of another device set or position
		v.blocks[n].seq = 0
	}
	return b, w.err
}

// joinPieces gives the head r its whole body, which is valid until the next call. It reports false if a fragment is
// missing, because it was never written, is corrupt, or has been reused since the record was replaced.
func (w *scanWorker) joinPieces(v *volume, r *storedRecord) bool {
	if w.fragment == nil {
		w.fragment = disk.AlignedBuffer(v.writeBlockSize)
	}

	// A device may hold far more dead heads than blocks. One small read identifies most of them.
	var h blockHeader
	link, _ := cutLink(r.body)
	err := v.scanRead(w.fragment[:v.deviceBlockSize], v.blockOffset(link.block))
	if err == nil && (!h.parse(w.fragment, blockMagic) || h.seq != link.seq) {
		return false
	}

	if err == nil {
		read := func(n uint32) error { return v.scanRead(w.fragment, v.blockOffset(n)) }
		w.wholeBody, r.fragments, err = v.joinPieces(w.wholeBody[:0], r.body, w.fragment, read)
		r.body = w.wholeBody
	}
	if !errors.Is(err, errCorrupt) {
		w.recordError(err)
	}
	return err == nil
}

// addToBatch queues the record at offset at of block n, and indexes the batch if it is full.
func (w *scanWorker) addToBatch(v *volume, n uint32, r *storedRecord, at int) {
	w.batch = append(w.batch, scannedRecord{*r, at})
	if len(w.batch) == lookupBatchSize || r.piece == storedHead { // the next head reuses the buffer of the body
		w.indexBatch(v, n)
	}
}

// indexBatch indexes the waiting records of block n together, so that their cache misses overlap.
func (w *scanWorker) indexBatch(v *volume, n uint32) {
	var digests [lookupBatchSize]record.Digest
	for i := range w.batch {
		digests[i] = w.batch[i].digest
		w.engine.PrefetchBucketHash(&digests[i])
	}

	// The records of one round are in different partitions, so indexing one does not move the entry of another.
	for done := 0; done < len(w.batch); {
		locked := w.engine.lockPartitions(digests[done:len(w.batch)])
		exists := w.engine.findLocked(locked, &w.found)
		for i := range locked {
			w.found[i].digest = locked[i]
			w.indexRecordLocked(v, n, &w.batch[done+i], &w.found[i], exists[i])
		}
		w.engine.unlockPartitions(locked)
		done += len(locked)
	}
	w.batch = w.batch[:0]
}

// revisitBlock runs passRemoved or passBodies for one block.
func (w *scanWorker) revisitBlock(v *volume, n uint32, data []byte) error {
	l := w.engine.log
	pass := w.scanner.pass
	if pass == passRemoved && !w.scanner.blockResults[v.slot][n].hasRemoved {
		return nil
	}
	if pass == passBodies && atomic.LoadUint32(&v.blocks[n].liveBytes) == 0 {
		return nil
	}

	if err := v.scanRead(data, v.blockOffset(n)); err != nil {
		return err
	}
	walkBlock(data, l.setID, v.slot, n, v.deviceBlockSize, func(r *storedRecord, at int) {
		switch {
		case !l.isCurrent(v, r) || w.scanner.hitMemoryLimit.Load():
		case r.piece == storedHead && !w.joinPieces(v, r):
		case pass == passBodies:
			w.loadBody(r, makeLoc(v.slot, n, at))
		case l.reapState.isRemoved(r.digest.Partition(), &r.meta):
			w.totals.pendingRemoved--
			w.addToBatch(v, n, r, at)
		}
	})
	w.indexBatch(v, n)
	return w.err
}

// readIfWritten reports whether block n was ever written, and if so fills data with it. It checks both ends of the
// block, because either the header or the trailer is enough to recover the records.
func (w *scanWorker) readIfWritten(v *volume, n uint32, data []byte) (written bool, err error) {
	offset := v.blockOffset(n)
	tailAt := v.writeBlockSize - v.deviceBlockSize
	head, tail := data[:v.deviceBlockSize], data[tailAt:]

	// A new device fills from its start, so a written block is usually followed by another. One read is then cheapest.
	if w.lastBlockUsed {
		if err := v.scanRead(data, offset); err != nil {
			return false, err
		}
		return !isZero(head) || !isZero(tail), nil
	}

	// Read the ends first, so that the unused part of a device costs only two small reads per block.
	if err := v.scanRead(head, offset); err != nil {
		return false, err
	}
	if isZero(head) {
		if err := v.scanRead(tail, offset+int64(tailAt)); err != nil {
			return false, err
		}
		if isZero(tail) {
			return false, nil
		}
	}
	return true, v.scanRead(data[len(head):], offset+int64(len(head)))
}

// recordDropCount raises the partition's element of log.maxDropCounts to the drop count of a record.
func (l *log) recordDropCount(r *storedRecord) {
	for seen := &l.maxDropCounts[r.digest.Partition()]; ; {
		if old := seen.Load(); r.dropCount <= old || seen.CompareAndSwap(old, r.dropCount) {
			return
		}
	}
}

// isCurrent reports whether a record on v was written since its partition was last dropped or moved.
func (l *log) isCurrent(v *volume, r *storedRecord) bool {
	home, drops := l.homeVolume(r.digest.Partition())
	return home == v && drops == r.dropCount
}

// indexRecordLocked makes the index point to a version in block n, if it is the newest of its record so far. en and
// exists are the result of its lookup.
func (w *scanWorker) indexRecordLocked(v *volume, n uint32, scanned *scannedRecord, en *entry, exists bool) {
	e := w.engine
	r := &scanned.storedRecord
	if !exists && w.scanner.pass == passRemoved {
		return // there is no older version to hide
	}

	enc := e.compressor.encodingOf(r)
	if exists {
		old := en.version()
		newer := r.meta.Version.Newer(old)
		if r.meta.Version == old { // defragmentation, recompression and WriteTombstone all keep the version
			_, b, _ := splitLoc(e.deviceLoc(en.loc))
			newer = prefersDuplicate(r, enc, en, v.blocks[n].seq > v.blocks[b].seq)
		}

		// The losing version stays on the device. The flag keeps the entry from being removed while the next scan
		// could bring that version back.
		en.flags |= flagHasOlderVersion
		if !newer {
			e.saveEntryLocked(en)
			return
		}
	}

	if w.scanner.deferBodies {
		r.body = nil
	}
	w.recordError(w.pointIndexLocked(en, exists, r, makeLoc(v.slot, n, scanned.at), enc))
}

// prefersDuplicate reports whether r, with the encoding enc, should replace another copy of the same version. A
// tombstone always wins against the record that it has replaced. Next, a copy whose dictionary exists wins, and then
// the better compressed copy. Only then does the later block win. Compression comes first because a recompressed copy
// may lie in an earlier block than the old copy, whose dictionary may be gone.
func prefersDuplicate(r *storedRecord, enc encoding, other *entry, inLaterBlock bool) bool {
	if r.meta.Tombstone != other.isTombstone() {
		return r.meta.Tombstone
	}
	if lost := other.dictionary == lostDictionary; lost != (enc.dictionary == lostDictionary) {
		return lost
	}
	if enc.sizeFraction != other.sizeFraction {
		return enc.ratio() > other.ratio()
	}
	return inLaterBlock
}

// loadBody loads the body of the version at the location at, if the index points to it.
func (w *scanWorker) loadBody(r *storedRecord, at uint64) {
	var en entry
	sh, exists := w.engine.lockAndLookup(&r.digest, &en)
	defer sh.mu.Unlock()
	if exists && w.engine.deviceLoc(en.loc) == at {
		w.totals.bodies++
		w.recordError(w.pointIndexLocked(&en, exists, r, at, en.encoding))
	}
}

// recordError records an error from the index. It does nothing if err is nil.
func (w *scanWorker) recordError(err error) {
	if errors.Is(err, ErrStopWrites) {
		w.scanner.hitMemoryLimit.Store(true)
	} else if w.err == nil {
		w.err = err
	}
}

// pointIndexLocked points the index to the record r at the device location at. en and exists are the result of its lookup.
// It changes blocks without their volume's lock, because only scan workers use them at this stage.
func (w *scanWorker) pointIndexLocked(en *entry, exists bool, r *storedRecord, at uint64, enc encoding) (err error) {
	e := w.engine
	p := r.digest.Partition()
	if err := e.segments.Admit(exists || r.meta.Tombstone); err != nil {
		return err
	}

	loc := at
	if e.log.cfg.InMemory {
		if loc, err = e.newSlot(r.body, at, obeyLimit); err != nil {
			return err
		}
	}
	e.log.countScanned(at, uint32(len(r.body)), r.fragments, added)

	if !exists {
		en.setMeta(&r.meta)
		en.loc, en.size = loc, uint32(len(r.body))
		en.encoding = enc
		e.addEntryLocked(p, en)
		w.newEntries++
		return nil
	}

	// Free the superseded version. Its block is not reclaimed yet, because its live bytes are final only after the scan.
	e.countEntryLocked(p, en, subtracted)
	e.log.countScanned(e.deviceLoc(en.loc), en.size, nil, subtracted)
	e.freeSlot(en.loc, en.size)

	olderVersionFlag := en.flags & flagHasOlderVersion // setMeta resets the flags
	en.setMeta(&r.meta)
	en.loc, en.size = loc, uint32(len(r.body))
	en.encoding = enc
	en.flags |= olderVersionFlag
	e.saveEntryLocked(en)
	e.countEntryLocked(p, en, added)
	return nil
}

// countScanned adds the record at a location to the live bytes of its blocks, or subtracts it. Only adding needs
// fragments. Several goroutines may call it at a time.
func (l *log) countScanned(at uint64, size uint32, fragments []uint32, sign int) {
	slot, n, _ := splitLoc(at)
	v := l.volumes[slot]
	atomic.AddUint32(&v.blocks[n].liveBytes, uint32(sign*v.recordSpan(size)))
	if !v.isInPieces(size) {
		return
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	if sign == added {
		v.fragmentsByHead[at] = fragments
	} else {
		fragments = v.fragmentsByHead[at]
		delete(v.fragmentsByHead, at)
	}
	for _, n := range fragments {
		atomic.AddUint32(&v.blocks[n].liveBytes, uint32(sign*v.blockCapacity()))
	}
}
