package keycopy

import (
	"cmp"
	"context"
	"math"
	"slices"

	"headroom/loadgen/target/redis"
)

// refuseLostKeys is the pass over suspect slots.
func (c *copier) refuseLostKeys(ctx context.Context, db *database) error {
	return c.scanPairs(ctx, c.target, db, true, func(batch []pair) error {
		t := c.tolerance()
		for _, p := range batch {
			if p.compare(t) == extra {
				return refuse("the source may have lost keys, such as %v, because %s. The target keeps them. "+
					"Restore the source, delete them on the target, or leave that database out of the copy", p.Key, db.suspicion)
			}
		}
		return nil
	})
}

// refuseOtherData returns an error if the target has a key that the copy would change.
func (c *copier) refuseOtherData(ctx context.Context, db *database, advice string) error {
	return c.scanPairs(ctx, c.target, db, false, func(batch []pair) error {
		t := c.tolerance()
		for _, p := range batch {
			differs := p.target.obstacle != "" || p.compare(t) != noDifference
			if differs && p.target.kind != absent { // the key may have been evicted since the scan
				return refuse("the target has other data, such as %v; %s", p.Key, advice)
			}
			c.moved.set(p.Key, p.source.isCopyable())
		}
		return nil
	})
}

// inspect is the pass that precedes the first write.
func (c *copier) inspect(ctx context.Context, db *database) error {
	// A source without a stream must not change. So unless protect learns more, no key of the target is outdated.
	if len(c.source.streams) == 0 {
		db.doubt = "the source does not report its changes, so it may have lost the key"
	}

	if !c.Overwrite {
		return c.refuseOtherData(ctx, db, "--overwrite replaces or deletes such keys, and resumes an earlier copy")
	}

	// Most databases of a node are empty, and need no closer look.
	occupied, err := c.findOccupied(ctx, c.target, db)
	if err != nil || !slices.Contains(occupied, true) {
		return err
	}

	for _, other := range c.sortedDatabases() {
		occupied, err := c.findOccupied(ctx, c.source, other)
		if err != nil {
			return err
		}
		if slices.Contains(occupied, true) {
			return cmp.Or(c.protect(ctx, db), c.alertOtherCopies(db)) // in this order, because the alert counts as a write
		}
	}
	return c.refuseOtherData(ctx, db, "the source is empty, so check the order of the addresses")
}

// alertOtherCopies makes a running copy, whose keys this one may replace, check a database again before it ends. A node
// does not count the writes of copies, but it counts a script.
func (c *copier) alertOtherCopies(db *database) error {
	if !c.target.countChanges(db.number).isKnown() {
		return nil
	}

	script := redis.Request{Database: c.target.number(db.number), Commands: [][]string{{"EVAL", "return", "0"}}}
	if _, err := c.target.Do([]redis.Request{script}, redis.ReplyLimits{Items: 1}); err != nil {
		return c.target.blame(err)
	}

	err := c.refresh(c.target)
	db.changeCounts[Target] = c.target.countChanges(db.number)
	return err
}

// protect sets the evidence of a database, and records the keys that the target already has. It adds to inDoubt those that
// the source lacks, unless a client has probably deleted them there.
func (c *copier) protect(ctx context.Context, db *database) (err error) {
	if db.evidence, err = c.readReceipts(db); err != nil {
		return err
	}
	for primary := 0; err == nil && primary < len(c.target.Consoles); primary++ {
		err = c.scanPrimary(ctx, c.target, primary, db, func(keys []Key) (more bool, _ error) {
			return true, c.recordExisting(db, keys)
		})
	}
	if err == nil {
		err = c.readStringWrites(db)
	}
	if err != nil {
		return err
	}

	occupied, err := c.findOccupied(ctx, c.source, db)
	if err != nil || db.doubt == "" && (db.isIntact || !slices.Contains(occupied, false)) {
		return err
	}

	// The receipts of this copy depend on whether any key is in doubt, and precede its first write.
	return c.scanPairs(ctx, c.target, db, true, func(batch []pair) error {
		for _, p := range batch {
			if !occupied[c.source.Owner(p.Name)] {
				p.target.doubt = "its shard and database are empty on the source, so it never moved or was lost there"
			}
		}
		return c.keepForeign(batch)
	})
}

// recordExisting adds keys of the target to moved or to leftOver, and looks for signs of an application that has stayed there.
// It reads no values, because that would end their idle times.
func (c *copier) recordExisting(db *database, keys []Key) error {
	_, targets, err := c.readBothKinds(keys, true)
	if err != nil {
		return err
	}
	for _, k := range keys {
		c.moved.set(k, true)
	}

	// Other types belong to an application that cannot have moved, such as a queue, which may have strings and hashes too.
	// A user who limits the scope has ruled that out.
	mayBeShared := !c.source.spec.NamesDB && c.Pattern == AllKeys

	for _, e := range targets { // the source lacks these
		c.moved.set(e.Key, false)
		c.leftOver.set(e.Key, e.isCopyable())

		if mayBeShared && e.hasOtherType() {
			db.doubt = cmp.Or(db.doubt, "it may belong to an application that stayed; name the database in the addresses to delete it")
		}
		if err := c.keep(e, e.doubt); err != nil {
			return err
		}
	}
	return nil
}

// readIdleTimes gives a doubt to each of the target's entries that has been used since the copy from the target ended. It
// must precede any read of their values, which ends the idle time on a server without CLIENT NO-TOUCH.
//
// Older servers without an LRU policy share one object among all keys with the same small integer. Its idle time says
// nothing: a read of any of these keys ends it, and a new key does not.
func (c *copier) readIdleTimes(targets []*entry) error {
	const sharedRefCount = math.MaxInt32

	commands := func(e *entry) [][]string {
		if !e.isCopyable() || !c.databases[e.Database].checksIdleTimes {
			return nil
		}
		return [][]string{{"OBJECT", "IDLETIME", e.Name}, {"OBJECT", "REFCOUNT", e.Name}}
	}

	now := c.tolerance().nowMS / 1000
	return c.target.exchange(targets, commands, func(e *entry, replies []redis.Reply) error {
		switch idle := replies[0]; {
		case idle.Err != nil: // as with an LFU policy
			e.doubt = "its server does not report idle times, so a client may have created it since the copy"
		case idle.Text == "": // the key has just expired, or was deleted
			e.markAbsent()
		case parseInt(replies[1].Text) == sharedRefCount:
			if c.databases[e.Database].hasNewStrings {
				e.doubt = "a client has written strings there since the copy, and a small integer has no idle time of its own"
			}
		case now-parseInt(idle.Text) > c.databases[e.Database].endedAt+1: // all three are rounded down
			e.doubt = "a client has used it there since the copy, and may have created it"
		}
		return nil
	})
}

// keepForeign gives an obstacle to each of the target's entries that this copy must not delete or replace. Every batch needs
// that, because another client of the target may create a key at any time.
func (c *copier) keepForeign(batch []pair) (err error) {
	const createdMeanwhile = "another client has created it there during this copy"

	t := c.tolerance()
	for _, p := range batch {
		db := c.databases[p.Database]
		holdsData := p.target.isCopyable() && !t.hasExpired(p.target)
		hasMoved := c.moved.has(p.Key)
		isKnown := hasMoved || c.leftOver.has(p.Key)

		switch {
		case !holdsData || p.compare(t) == noDifference:
		case p.source.isCopyable():
			if !c.Overwrite && !hasMoved {
				p.target.obstacle = createdMeanwhile
			}
		case p.source.kind != absent && isKnown: // an older version of a key that is left behind
		case hasMoved && len(c.source.streams) > 0: // the source has deleted it during this copy
		case isKnown:
			err = c.keep(p.target, cmp.Or(db.doubt, p.target.doubt))
		default:
			err = cmp.Or(c.leaveSharedReceipt(db), c.keep(p.target, createdMeanwhile))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keep adds a key of the target to inDoubt and reports it, unless reason is empty.
func (c *copier) keep(target *entry, reason string) error {
	if reason == "" {
		return nil
	}
	if c.inDoubt[target.Key] == "" {
		c.Observer.Found(Kept, target.Key, reason)
	}
	target.obstacle = reason
	c.inDoubt[target.Key] = reason

	c.status.InDoubt = int64(len(c.inDoubt))
	if len(c.inDoubt) > maxRememberedKeys {
		return refuse("more than %d keys of the target may never have moved, or were lost on the source; "+
			"limit the copy, or delete the outdated keys first", maxRememberedKeys)
	}
	return nil
}

// findOccupied reports for each primary whether it has a key in the scope.
func (c *copier) findOccupied(ctx context.Context, s *side, db *database) ([]bool, error) {
	occupied := make([]bool, len(s.Consoles))
	for i := range occupied {
		err := c.scanPrimary(ctx, s, i, db, func(keys []Key) (more bool, _ error) {
			occupied[i] = len(keys) > 0
			return !occupied[i], nil
		})
		if err != nil {
			return nil, err
		}
	}
	return occupied, nil
}
