package storage

// A node counts how often it has dropped each partition, and stamps each record with that count. Recovery ignores
// records with an older count. A new count is saved in NAME.volume before any record uses it, so dropped records do
// not reappear after a crash.

// maxPagesFreedAtOnce is the size, in index pages, up to which a dropped partition is freed before the drop returns.
// Freeing takes about 100 ns for each record, and the commit of a view may drop all partitions.
const maxPagesFreedAtOnce = 4

// DropPartition removes all records and tombstones of partition p. The space of a large partition is freed in the
// background.
func (e *Engine) DropPartition(p int) { e.dropIf(p, func(*shard) bool { return true }) }

// dropIf drops partition p if the condition holds under its lock, and reports whether it did.
func (e *Engine) dropIf(p int, condition func(*shard) bool) bool {
	return e.emptyIndexIf(p, func(sh *shard) bool {
		holds := condition(sh)
		if holds && e.log != nil {
			e.log.resetPartition(p)
		}
		return holds
	})
}

// unloadPartition removes a partition from the index, but leaves its stored records valid.
func (e *Engine) unloadPartition(p int) {
	e.emptyIndexIf(p, func(*shard) bool {
		e.log.partitionHomes[p].Or(homeAbsent)
		return true
	})
}

// emptyIndexIf calls prepare under the lock of partition p. If prepare returns true, it removes the partition's entries.
// It returns the result of prepare.
func (e *Engine) emptyIndexIf(p int, prepare func(*shard) bool) bool {
	e.dropMu.Lock()
	defer e.dropMu.Unlock()

	sh := &e.shards[p]
	sh.mu.Lock()
	if !prepare(sh) {
		sh.mu.Unlock()
		return false
	}
	pages, rows := e.detachLocked(p)
	sh.mu.Unlock()

	if len(pages) <= maxPagesFreedAtOnce {
		e.freeDetached(pages, rows, e.freeBody)
		return true
	}

	// Each partition waits for the one before, so that freeing takes at most one core.
	previous := e.dropsFreed
	freed := make(chan struct{})
	e.dropsFreed = freed
	go func() {
		defer close(freed)
		if previous != nil {
			<-previous
		}
		e.freeDetached(pages, rows, e.freeBody)
	}()
	return true
}

// awaitDrops returns when the records of all partitions that were dropped before the call are freed. Until then they
// count as live in their blocks, although the index does not have them.
func (e *Engine) awaitDrops() {
	e.dropMu.Lock()
	freed := e.dropsFreed
	e.dropMu.Unlock()

	if freed != nil {
		<-freed
	}
}
