package keycopy

import (
	"maps"
	"slices"
	"time"
)

const (
	// changeInterval is the pause between two rounds of copying changes. A hot key is copied once in each round.
	changeInterval = 100 * time.Millisecond
	// maxAttempts limits the reads of a key within one round.
	maxAttempts = 3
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
	if status.Phase == Following && c.leastAdvanced() != nil { // a bulk event has just been seen
		status.Phase = Copying
	}
	c.Observer.Progress(status)
	return nil
}

// copyChanges copies every key that has changed on the source before the call. It compares those that have changed on
// the target, where another client may have written them.
func (c *copier) copyChanges() error {
	began := time.Now()
	before := c.status
	evictions := c.source.shards.evictions() // this round gets the last names of these keys

	// A key that was deferred, for example because it expired on the target, must not pass for a new change in the next round.
	for attempt := 0; attempt == 0 || attempt < maxAttempts && len(c.source.changed) > 0; attempt++ {
		if err := c.handleChanges(c.source, toWrite); err != nil {
			return err
		}
	}

	// Keys expire on both sides by themselves, so a write shows that a client is running. So does a deletion, unless the
	// source is evicting keys, which clients outside the scope and the copy's own reads also cause.
	isEvicting := c.source.shards.evictions() != c.handledEvictions
	c.handledEvictions = evictions
	hasClientDeleted := c.status.Deleted > before.Deleted && !isEvicting

	if c.status.Written > before.Written || hasClientDeleted {
		if !c.lastChangeAt.IsZero() {
			c.longestGap = max(c.longestGap, began.Sub(c.lastChangeAt))
		}
		c.lastChangeAt = began
	}

	if err := c.handleChanges(c.target, toCheck); err != nil {
		return err
	}
	c.changesCopiedAt = time.Now()
	c.status.Lag = time.Since(began)
	return nil
}

// handleChanges copies the keys that have changed on one side, if their databases have reached the stage from. A later
// pass covers the others. One pipeline covers all databases, so more of them take no more round trips.
func (c *copier) handleChanges(s *side, from stage) (err error) {
	if err := s.collectChanges(c.isInScope); err != nil {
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
	c.addDatabases()

	databases := c.sortedDatabases()
	for names := range slices.Chunk(slices.Sorted(maps.Keys(changed)), maxBatchKeys) {
		var keys []Key
		for _, db := range databases {
			for i := 0; i < len(names) && db.stage >= from; i++ {
				keys = append(keys, Key{db.number, names[i]})
			}
		}

		if err := c.readPairs(keys, false, c.copyBatch); err != nil {
			return err
		}
	}
	return nil
}
