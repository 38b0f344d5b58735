package keycopy

import (
	"maps"
	"slices"
	"time"
)

const (
	// changeInterval is the pause between two rounds of copying changes. A hot key is copied once in each round.
	changeInterval = 100 * time.Millisecond
	// serverCheckInterval is the time between two calls of checkServers.
	serverCheckInterval = time.Second
)

// keepUp does the periodic work that is due, and reports the progress.
func (c *copier) keepUp() error {
	if time.Since(c.serversCheckedAt) >= serverCheckInterval {
		if err := c.checkServers(); err != nil {
			return err
		}
	}
	if time.Since(c.changesCopiedAt) >= changeInterval {
		if err := c.copyChanges(); err != nil {
			return err
		}
	}

	status := c.status
	if status.Phase == Following && c.leastAdvanced() != nil { // a new generation has just been seen
		status.Phase = Copying
	}
	c.Observer.Progress(status)
	return nil
}

// copyChanges copies every key that has changed on the source before the call. It checks those that have changed on the
// target, where another client may have written them.
func (c *copier) copyChanges() error {
	began := time.Now()
	before := c.status
	evictions := c.source.evictions() // this round gets the last names of these keys

	// A later pass covers the slots at lower stages.
	if err := c.handleChanges(c.source, toWrite, c.copyOrRecheck); err != nil {
		return err
	}
	if err := c.handleChanges(c.target, toCheck, c.recheckBatch); err != nil {
		return err
	}

	// Keys expire on both sides by themselves, so a write shows that a client is running. So does a deletion, unless the
	// source is evicting keys, which clients outside the scope and the copy's own reads also cause.
	isEvicting := c.source.evictions() != c.handledEvictions
	c.handledEvictions = evictions
	hasClientDeleted := c.status.Deleted > before.Deleted && !isEvicting

	if c.status.Written > before.Written || hasClientDeleted {
		if !c.lastChangeAt.IsZero() {
			c.longestGap = max(c.longestGap, began.Sub(c.lastChangeAt))
		}
		c.lastChangeAt = began
	}

	c.changesCopiedAt = time.Now()
	c.status.Lag = time.Since(began)
	return nil
}

// copyOrRecheck copies changed keys. A key that cannot be written must not pass for copied.
func (c *copier) copyOrRecheck(batch []pair) error {
	if err := c.copyBatch(batch); err != nil {
		return err
	}
	t := c.tolerance()
	return c.recheckBatch(slices.DeleteFunc(batch, func(p pair) bool { return p.compare(t) != occupied }))
}

// handleChanges passes to handle the keys that have changed on one side, if their slots have reached the stage from.
// One pipeline covers all databases, so the number of round trips does not depend on theirs.
func (c *copier) handleChanges(s *side, from stage, handle func([]pair) error) (err error) {
	if err := s.collectChanges(c.Pattern); err != nil {
		return err
	}
	changed := s.changed
	s.changed = map[string]bool{}
	if len(changed) == 0 || !c.accepted || c.CheckOnly {
		return nil
	}
	defer func() {
		if err != nil {
			maps.Copy(s.changed, changed)
		}
	}()

	// A notification names no database, and the change may be the first in its database.
	if err := c.refresh(s); err != nil {
		return err
	}
	if err := c.addDatabases(); err != nil {
		return err
	}

	databases := c.sortedDatabases()
	for names := range slices.Chunk(slices.Sorted(maps.Keys(changed)), maxBatchKeys) {
		var keys []Key
		for _, db := range databases {
			if c.source.uses(db.number) || s.uses(db.number) {
				keys = appendKeys(keys, db, names)
			}
		}
		keys = slices.DeleteFunc(keys, func(k Key) bool { return c.slotOf(k).stage < from })

		if err := c.readPairs(keys, false, handle); err != nil {
			return err
		}
	}
	return nil
}
