package storage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
)

// A partition moves to another device while it is in use. Its records are copied there with a new drop count, and so is
// each new write. Recovery ignores these copies until the state file names the new home, which it does only after they
// are durable. The old device keeps every record until then, so a crash or a failure of the new device loses nothing.

const (
	// A batch of moves shares one sync. It has up to moveBatchPartitions partitions, and ends with the one that exceeds
	// moveBatchRecords, because each record takes about 100 bytes of memory until its move ends.
	moveBatchPartitions = 64
	moveBatchRecords    = 100_000
	// A step copies about moveStepRecords records, moveReaders at a time.
	moveStepRecords = 32
	moveReaders     = 8
	// maxMoveRetries limits the attempts to copy a record to a busy device. Each may free only a tenth of a block.
	maxMoveRetries = 32

	// rebalancedShare is the fraction of its fair share of partitions at which Open counts a device as balanced. Moving
	// the last 16 of 256 partitions is not worth a slower start.
	rebalancedShare = 15.0 / 16
)

var errMoveInterrupted = errors.New("storage: the move of a partition was interrupted")

// partitionMove is the move of one partition. Its partition's lock guards the fields from oldHome on.
type partitionMove struct {
	pid      int
	from, to *volume

	oldHome, newHome uint64                       // the values of log.partitionHomes
	copies           map[record.Digest]recordCopy // the newest copy of each record
	digests          []record.Digest              // the keys of copies, in a deterministic order
	err              error                        // why the partition cannot move
}

// recordCopy is a record on a partition's new device. It counts as live, although the index does not point to it yet.
type recordCopy struct {
	loc  uint64
	size uint32
}

// Rebalance moves partitions to the devices that have less than their share, as after a stall. It calls rest between
// its steps, so that the caller can pause it, and stops if rest returns false. After an error, a later call may move
// the remaining partitions. Calls must not overlap.
func (e *Engine) Rebalance(rest func() bool) error {
	if e.log.hasAbsentPartitions() {
		return errors.New("storage: partitions of a failed device are waiting to be replaced")
	}
	if planted.Is(planted.ResumedDeviceStaysEmpty) {
		return nil
	}
	return e.movePartitions(e.log.planMoves(1), rest)
}

// rebalanceAtOpen gives the devices that were added, or have recovered from a failure, their share of the partitions.
func (e *Engine) rebalanceAtOpen() error {
	if e.log.hasAbsentPartitions() { // an empty device may disappear again when the absent one is mounted
		return nil
	}
	err := e.movePartitions(e.log.planMoves(rebalancedShare), func() bool { return true })
	if err != nil && !errors.Is(err, ErrDeviceFull) { // on a full device, the partitions that fit have moved
		return fmt.Errorf("move partitions to a new device: %w", err)
	}
	return nil
}

// planMoves returns the moves that bring working devices up to an equal share of the partitions. It fills only the
// devices that hold less than the fraction minShare of that share.
func (l *log) planMoves(minShare float64) (list []*partitionMove) {
	var homes [cluster.Partitions]*volume
	count := map[*volume]int{}
	total := 0
	for p := range homes {
		if v, _ := l.homeVolume(p); v != nil && !v.isFailed() {
			homes[p] = v
			count[v]++
			total++
		}
	}

	working := l.healthySlots()
	share := total / max(len(working), 1)
	working = slices.DeleteFunc(working, func(slot uint8) bool { return float64(count[l.volumes[slot]]) >= minShare*float64(share) })

	// Each device first takes back its default partitions, which restores the layout from before a stall. In that
	// layout, the partitions with records are spread as evenly as the empty ones.
	for _, onlyDefault := range []bool{true, false} {
		for _, slot := range working {
			to := l.volumes[slot]
			for p, from := range &homes {
				wanted := !onlyDefault || p%len(l.volumes) == int(slot)
				if wanted && count[from] > share && count[to] < share {
					count[from]--
					count[to]++
					homes[p] = nil
					list = append(list, &partitionMove{pid: p, from: from, to: to})
				}
			}
		}
	}
	return list
}

// movePartitions carries out the moves in batches, and returns the first error.
func (e *Engine) movePartitions(list []*partitionMove, rest func() bool) (err error) {
	for len(list) > 0 && rest() {
		e.log.isMoving.Store(true)
		var batch []*partitionMove
		var records, bytes int64
		for len(list) > 0 && len(batch) < moveBatchPartitions && records < moveBatchRecords {
			m := list[0]
			list = list[1:]
			st := e.Partition(m.pid)
			records += st.Records + st.Tombstones
			bytes += st.Bytes + (st.Records+st.Tombstones)*recordHeaderSize
			if !m.to.hasSpaceFor(bytes) {
				err = cmp.Or(err, ErrDeviceFull)
			} else if e.beginMove(m) {
				batch = append(batch, m)
			}
		}
		err = cmp.Or(err, e.moveBatch(batch, rest))
	}
	if len(list) > 0 {
		return errMoveInterrupted
	}
	return err
}

// hasSpaceFor reports whether the device can take further bytes without stopping writes.
func (v *volume) hasSpaceFor(bytes int64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return float64(v.usedLocked()+bytes) < v.capacityLocked()
}

// beginMove makes log.append copy the partition's writes. It reports false if the partition cannot move.
func (e *Engine) beginMove(m *partitionMove) bool {
	l, sh := e.log, &e.shards[m.pid]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	home, drops := l.homeVolume(m.pid)
	if home != m.from || sh.numCorrupt > 0 {
		return false
	}

	// The copies of a move that fails must never become valid, so the state file records that their drop count is taken.
	newDrops := l.nextDropCount(m.pid)
	m.oldHome = uint64(newDrops-drops)<<homeTakenShift | uint64(drops)<<homeDropsShift | uint64(m.from.slot)
	m.newHome = uint64(newDrops)<<homeDropsShift | uint64(m.to.slot)
	l.partitionHomes[m.pid].Store(m.oldHome)
	l.changeCount.Add(1)

	m.copies = map[record.Digest]recordCopy{}
	l.moves[m.pid] = m
	return true
}

// moveBatch carries out moves that have begun. A partition with an unreadable record stays where it is.
func (e *Engine) moveBatch(batch []*partitionMove, rest func() bool) (err error) {
	copyErrs := make([]error, len(batch))
	for i, m := range batch {
		copyErrs[i] = e.copyPartition(m, rest)
	}

	flushErrs := map[*volume]error{}
	for _, m := range batch {
		if _, done := flushErrs[m.to]; !done {
			flushErrs[m.to] = m.to.flush(allAndSync)
		}
	}

	for i, m := range batch {
		if moveErr := e.endMove(m, cmp.Or(copyErrs[i], flushErrs[m.to])); !errors.Is(moveErr, errCorrupt) {
			err = cmp.Or(err, moveErr)
		}
	}

	saveErr := e.log.saveState()
	e.log.isMoving.Store(saveErr != nil)
	return cmp.Or(err, saveErr)
}

// copyPartition copies the records that the partition had when its move began.
func (e *Engine) copyPartition(m *partitionMove, rest func() bool) error {
	var digests []record.Digest
	for c, done := Cursor(0), false; !done; digests = digests[:0] {
		c, done = e.ScanMeta(m.pid, c, moveStepRecords, func(d *record.Digest, _ *record.Meta) { digests = append(digests, *d) })
		if len(digests) == 0 {
			return nil
		}
		if !rest() {
			return errMoveInterrupted
		}

		errs := m.to.runConcurrently(moveReaders, len(digests), func(i int) error {
			err := e.copyRecord(m, &digests[i])
			for try := 0; errors.Is(err, ErrOverload) && try < maxMoveRetries; try++ {
				e.defragment(m.to, nil) // during Open, no other goroutine frees blocks
				if err = m.to.flush(allAndSync); err == nil {
					err = e.copyRecord(m, &digests[i])
				}
			}
			return err
		})

		// Waiting for the device leaves its write queue to the clients.
		if err := cmp.Or(cmp.Or(errs...), m.to.flush(fullBuffersOnly)); err != nil {
			return err
		}
	}
	return nil
}

// copyRecord copies a record, unless it has been removed or written since the move began.
func (e *Engine) copyRecord(m *partitionMove, d *record.Digest) error {
	meta, body, _ := e.getStored(d)

	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if _, written := m.copies[*d]; written || !exists || m.err != nil {
		return m.err
	}
	if meta.Unreadable {
		return errCorrupt
	}
	r := storedRecord{digest: *d, meta: en.meta(), body: body, compressed: en.dictionary != noDictionary}
	return m.copyLocked(&r, purposeClientWrite)
}

// copyLocked appends r to the new device, in place of the record's earlier copy.
func (m *partitionMove) copyLocked(r *storedRecord, why appendPurpose) error {
	r.dropCount = uint32(m.newHome >> homeDropsShift)
	loc, err := m.to.append(r, why)
	if err != nil {
		return err
	}

	size := uint32(len(r.body))
	if old, ok := m.copies[r.digest]; ok {
		if r.piece == storedHead { // defragmentation has moved only the head
			m.to.moveFragments(old.loc, loc)
			size = old.size
		}
		m.to.freeRecord(old.loc, old.size)
	} else {
		m.digests = append(m.digests, r.digest)
	}
	m.copies[r.digest] = recordCopy{loc, size}
	return nil
}

// copyWriteLocked copies a new write if its partition is waiting to move. An error ends the move, not the write.
func (l *log) copyWriteLocked(r *storedRecord) {
	p := r.digest.Partition()
	if m := l.moves[p]; m != nil && m.err == nil && l.partitionHomes[p].Load() == m.oldHome && !planted.Is(planted.MoveMissesWrites) {
		m.err = m.copyLocked(r, purposeClientWrite)
	}
}

// endMove makes the new device the partition's home, unless err or an earlier error prevents that. It then points the
// index to the copies, or frees them, one record at a time.
func (e *Engine) endMove(m *partitionMove, err error) error {
	sh := &e.shards[m.pid]
	sh.mu.Lock()
	m.err = cmp.Or(m.err, err)
	if m.err == nil && !e.log.switchHomeLocked(m) {
		m.err = errMoveInterrupted
	}
	sh.mu.Unlock()

	// No digest is added from here on.
	for i := range m.digests {
		e.settleCopy(m, &m.digests[i])
	}

	sh.mu.Lock()
	defer sh.mu.Unlock()
	e.log.moves[m.pid] = nil
	m.copies, m.digests = nil, nil
	return m.err
}

// switchHomeLocked changes a partition's home, unless the partition was dropped or one of the devices has failed.
// Every flush saves the state file before it writes. The change is therefore stored before the old device reuses any
// block of the partition.
func (l *log) switchHomeLocked(m *partitionMove) bool {
	// With these locks, DetachFailedDevices sees the partition's final device. No other code takes two of them.
	m.from.mu.Lock()
	defer m.from.mu.Unlock()
	m.to.mu.Lock()
	defer m.to.mu.Unlock()

	if m.from.failure != nil || m.to.failure != nil || !l.partitionHomes[m.pid].CompareAndSwap(m.oldHome, m.newHome) {
		return false
	}
	l.changeCount.Add(1)
	return true
}

// settleCopy points the index to a record's copy. It frees the copy instead if the partition has not moved, or if the
// record has changed since.
func (e *Engine) settleCopy(m *partitionMove, d *record.Digest) {
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	c := m.copies[*d]
	delete(m.copies, *d)

	if exists && e.log.partitionHomes[m.pid].Load() == m.newHome {
		old := e.deviceLoc(en.loc)
		if slot, _, _ := splitLoc(old); slot == m.from.slot {
			en.flags &^= flagNoOlderFound // CleanIndex has ignored the older copies on the new device
			e.setDeviceLoc(&en, c.loc)
			m.from.freeRecord(old, en.size)
			return
		}
	}
	m.to.freeRecord(c.loc, c.size)
}

// nextDropCount returns a storedRecord.dropCount that no record of the partition has, including the copies of a move
// that did not end. It skips the counts that moves have reserved; see log.partitionHomes.
func (l *log) nextDropCount(p int) uint32 {
	h := l.partitionHomes[p].Load() &^ homeAbsent
	current := uint32(h >> homeDropsShift)
	reserved := uint32(h >> homeTakenShift)
	return max(current+reserved, l.maxDropCounts[p].Load()) + 1
}
