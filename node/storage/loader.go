package storage

// loaderBatchSize is the number of index entries that an indexLoader allocates at a time.
const loaderBatchSize = 128

// indexLoader creates index entries for one goroutine of a restart. It allocates entries in batches and keeps its own
// counters. Goroutines that shared a lock or a counter for every record would mostly wait for its cache line.
type indexLoader struct {
	engine      *Engine
	freeEntries [loaderBatchSize]uint64 // locations of allocated entries; freeEntries[next:end] are unused
	next        int
	end         int
	entriesUsed int64
}

// peekEntry returns the handle of the next free entry. It keeps returning the same handle until consumeEntry is called.
// It fails with the same errors as entryArena.alloc.
func (l *indexLoader) peekEntry(force bool) (h uint32, err error) {
	if l.next == l.end {
		l.next = 0
		if l.end, err = l.engine.entries.slots.AllocMany(l.freeEntries[:], force); err != nil {
			return 0, err
		}
	}
	return handleAt(l.freeEntries[l.next]), nil
}

// consumeEntry counts the entry that peekEntry returned as used.
func (l *indexLoader) consumeEntry() {
	l.next++
	l.entriesUsed++
}

// addEntryLocked creates the entry for a record whose body is at loc.
func (l *indexLoader) addEntryLocked(p int, r *storedRecord, loc uint64, enc encoding) error {
	e := l.engine
	if err := e.ensureTableLocked(&e.shards[p], r.meta.Tombstone); err != nil {
		return err
	}
	h, err := l.peekEntry(r.meta.Tombstone)
	if err != nil {
		return err
	}
	l.consumeEntry()
	en := entry{digest: r.digest, handle: h, loc: loc, size: uint32(len(r.body)), encoding: enc}
	en.setMeta(&r.meta)
	e.linkEntryLocked(p, &en)
	return nil
}

// finish frees the unused entries and adds the used ones to the engine's counters.
func (l *indexLoader) finish() {
	for ; l.next < l.end; l.next++ {
		l.engine.entries.slots.Free(l.freeEntries[l.next])
	}
	l.engine.indexBytes.Add(l.entriesUsed * entrySize)
	l.engine.entryCount.Add(l.entriesUsed)
	l.entriesUsed = 0
}
