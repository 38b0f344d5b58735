package storage

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/timer"
)

// Compaction is a pass over the index that moves bodies and index segments out of sparse spans, so that slots of
// other sizes can use the pages (see package slab). It runs in the background. Near the limit, writes that take new
// pages also advance the pass, so that they cannot outrun it.
//
// The background pass uses at most a quarter of a core.

const (
	// A pass starts if it would free more than 1/idleWasteDivisor of the allocated memory, or 1/tightWasteDivisor
	// near the memory limit. Near the limit, allocated memory grows by at most 1/tightWasteDivisor during the pass.
	idleWasteDivisor  = 8
	tightWasteDivisor = 64
	// A move compacts about one index page under one lock. A background step makes movesPerStep moves.
	movesPerStep = 16
)

type compactor struct {
	// baseBytes is the allocated memory (slab.Budget.AllocatedBytes) at the last check whether to start a pass, minus the
	// memory that the pass has freed since.
	baseBytes atomic.Int64
	partition atomic.Int64 // the partition that the pass has reached

	mu               sync.Mutex // guards the fields below, and changes of the atomic fields above
	cursor           Cursor
	running, stopped bool
	moved            []entry // the scratch buffer of movePage
}

// compactedCapacity returns the number of live bytes that fit into the memory limit after compaction, whatever the slot
// sizes, because a full span wastes at most a sixteenth. Below that usage, the limit makes no allocation fail. The
// result is zero if there is no limit.
func (e *Engine) compactedCapacity() int64 { return e.memory.Limit.Load() / 16 * 15 }

// RunCompaction compacts memory until ctx is done.
func (e *Engine) RunCompaction(ctx context.Context) {
	for {
		began, pause := time.Now(), time.Second
		running := true
		for i := 0; running && i < movesPerStep; i++ {
			timer.Yield()
			running = e.compact(1)
		}
		if running {
			pause = pauseFactor * time.Since(began)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// paceCompaction advances the compaction pass if the pass has fallen behind the writes. A write calls it before it
// locks a partition.
func (e *Engine) paceCompaction() {
	if e.compactionLags() {
		e.compact(0)
	}
}

// compactionLags reports whether allocated memory has grown faster than the pass has advanced. A whole pass earns the
// writes 1/tightWasteDivisor of compactedCapacity, and each finished partition earns its part of that. Growth below
// compactedCapacity does not count.
func (e *Engine) compactionLags() bool {
	c, capacity := &e.compactor, e.compactedCapacity()
	earned := capacity / tightWasteDivisor * c.partition.Load() / cluster.Partitions
	return capacity > 0 && e.memory.AllocatedBytes.Load() > max(capacity, c.baseBytes.Load())+earned
}

// compact starts a pass if one is due, and advances it by the given number of moves, or further while it lags. It
// reports whether the pass is still running.
func (e *Engine) compact(moves int) bool {
	c := &e.compactor
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return false
	}

	if !c.running {
		allocated := e.memory.AllocatedBytes.Load()
		c.baseBytes.Store(allocated)

		// The closer the memory is to its limit, the less waste is tolerated.
		tolerated := allocated / idleWasteDivisor
		if capacity := e.compactedCapacity(); capacity > 0 {
			tolerated = min(tolerated, max(capacity-allocated, allocated/tightWasteDivisor))
		}
		c.running = e.memory.Reclaimable() > tolerated
		if c.running {
			e.memory.MarkSpansToDrain()
		}
	}

	for ; c.running && (moves > 0 || e.compactionLags()); moves-- {
		before := e.memory.AllocatedBytes.Load()
		c.cursor = e.movePage(int(c.partition.Load()), c.cursor)
		freed := max(before-e.memory.AllocatedBytes.Load(), 0)
		c.baseBytes.Add(-freed)
		if c.cursor == scanEnd {
			c.cursor = 0
			c.partition.Store((c.partition.Load() + 1) % cluster.Partitions)
			c.running = c.partition.Load() > 0
		}
	}

	if !c.running {
		c.baseBytes.Store(e.memory.AllocatedBytes.Load())
	}
	return c.running
}

// movePage compacts the page of partition p at c, and the bodies of its records. It returns the next cursor.
func (e *Engine) movePage(p int, c Cursor) (next Cursor) {
	sh := &e.shards[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()

	next = scanEnd
	moved := e.compactor.moved[:0]
	refs := e.pagesFromLocked(sh, c)
	for i := range refs {
		if start := Cursor(refs[i].position); start > c {
			next = start
			break
		}

		refs[i].handle = e.segments.Move(refs[i].handle)
		pg := e.pageAt(refs[i])
		pg.segments[0] = refs[i].handle
		for s := 1; s < len(pg.usedSegments()); s++ {
			pg.segments[s] = e.segments.Move(pg.segments[s])
		}
		if !e.GetMayBlock() {
			moved = e.moveBodiesLocked(p, pg, moved)
		}
	}

	// The entries are saved last, because that may rebuild their pages.
	var en entry
	for i := range moved {
		e.lookupLocked(sh, &moved[i].digest, &en)
		en.loc = moved[i].loc
		e.saveEntryLocked(&en)
	}
	e.compactor.moved = moved
	e.assertPartitionLocked(p)
	return next
}

// moveBodiesLocked compacts the bodies of a page. It appends the entries of those that moved to dst, with the new location.
func (e *Engine) moveBodiesLocked(p int, pg *page, dst []entry) []entry {
	var en entry
	for i := range int(pg.count) {
		e.loadEntryLocked(p, pg, i, &en)
		if e.bodyMemory(en.size) == 0 {
			continue
		}
		if to := e.slab.Move(en.loc); to != en.loc {
			en.loc = to
			dst = append(dst, en)
		}
	}
	return dst
}
