package storage

// loaderRun is how many entries a loader takes at a time.
const loaderRun = 128

// loader creates index entries for one goroutine of a restart. It allocates entries in batches and keeps its own
// counters. Goroutines that shared a lock or a counter for every record would mostly wait for its cache line.
type loader struct {
	e       *Engine
	run     [loaderRun]uint64 // locations of entries; those from next up to last are free
	next    int
	last    int
	entered int64
}

// take returns the next free entry, the same one until use is called. Errors are
// those of entryArena.alloc.
func (l *loader) take(force bool) (h uint32, err error) {
	if l.next == l.last {
		l.next = 0
		if l.last, err = l.e.entries.class.allocMany(l.run[:], force); err != nil {
			return 0, err
		}
	}
	return handle(l.run[l.next]), nil
}

// use counts the entry that take returned as used.
func (l *loader) use() {
	l.next++
	l.entered++
}

// addEntryLocked is like Engine.addEntryLocked, but uses one of the loader's entries.
func (l *loader) addEntryLocked(p int, r *stored, loc uint64) error {
	e := l.e
	if err := e.needTableLocked(&e.shards[p], r.meta.Tombstone); err != nil {
		return err
	}
	h, err := l.take(r.meta.Tombstone)
	if err != nil {
		return err
	}
	l.use()
	en := entry{digest: r.digest, handle: h, loc: loc, size: uint32(len(r.body))}
	en.setMeta(&r.meta)
	e.linkLocked(p, &en)
	return nil
}

// end frees the unused entries and adds the used ones to the engine's counters.
func (l *loader) end() {
	for ; l.next < l.last; l.next++ {
		l.e.entries.class.free(l.run[l.next])
	}
	l.e.indexBytes.Add(l.entered * entrySize)
	l.e.entryCount.Add(l.entered)
	l.entered = 0
}
