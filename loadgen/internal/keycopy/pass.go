package keycopy

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"headroom/loadgen/target/redis"
	"headroom/node/timer"
)

// bytesPerKey is the amount of data that the rate limit counts as one more key.
const bytesPerKey = 4 << 10

// runPasses runs passes until all databases are done, and then copies the changes that are due.
func (c *copier) runPasses(ctx context.Context) error {
	for db := c.leastAdvanced(); db != nil; db = c.leastAdvanced() {
		if c.hasTooManySetbacks() {
			return refuse("the servers were flushed or failed %d times during the copy; limit it to the other databases", maxSetbacks)
		}
		c.accepted = c.accepted || db.stage > toInspect
		if err := c.runPass(ctx, db); err != nil {
			return err
		}
	}

	if c.lastChangeAt.IsZero() { // the time until the first change is a gap too
		c.lastChangeAt = time.Now()
	}
	c.accepted = true
	c.hasCaughtUp = true
	c.status.Phase = Following
	return c.keepUp()
}

// leastAdvanced returns the database that needs the next pass, or nil.
func (c *copier) leastAdvanced() (least *database) {
	for _, db := range c.sortedDatabases() {
		if db.stage < done && (least == nil || db.stage < least.stage) {
			least = db
		}
	}
	return least
}

func (c *copier) runPass(ctx context.Context, db *database) (err error) {
	db.isSetBack = false
	switch db.stage {
	case toInspect:
		c.status.Phase = Inspecting
		err = c.inspect(ctx, db)
	case toWrite:
		c.status.Phase = Copying
		err = c.copyAll(ctx, db)
	default:
		c.status.Phase = Checking
		err = c.checkAll(ctx, db)
	}
	if err != nil || db.isSetBack {
		return err
	}

	db.stage++

	// Only the last pass must end with a check of the servers. An event during an earlier one still sets its database back.
	if c.leastAdvanced() == nil {
		return c.checkServers()
	}
	return nil
}

// inspect stops the copy if the target has other data before the first write, or keys that the source has lost since.
func (c *copier) inspect(ctx context.Context, db *database) error {
	if c.Overwrite && !c.accepted {
		return nil
	}
	return c.scanSide(ctx, c.target, db, c.accepted, func(batch []*pair) error {
		for _, p := range batch {
			if c.accepted && p.verdict == mayBeLost {
				return refuse("the source may have lost keys, such as %v, because %s. The target keeps them. "+
					"Restore the source, delete them on the target, or leave that database out of the copy", p.Key, bulkEvent)
			}
			if !c.accepted && p.verdict != agree && p.target.kind != absent {
				return refuse("the target has other data, such as %v; add --overwrite to copy anyway, or to resume an earlier copy", p.Key)
			}
		}
		return c.settle(slices.DeleteFunc(batch, func(p *pair) bool { return p.verdict != agree }))
	})
}

func (c *copier) copyAll(ctx context.Context, db *database) error {
	if err := c.updateMayReplace(db, c.Overwrite); err != nil {
		return err
	}
	if db.mayReplace {
		c.Observer.Replacing(db.number)
	}
	if err := c.scanBothSides(ctx, db, c.copyBatch); err != nil || db.isSetBack {
		return err
	}

	// The replaced keys may be those of another running copy. A node counts only this write of a copy, which makes that one
	// check again.
	if db.mayReplace && c.target.isNode() {
		if _, err := (unit{c.target, 0, db}).do("EVAL", "return", "0"); err != nil {
			return err
		}
	}

	// Without a stream, nothing reports a key that expired on the source between the two scans.
	if c.Overwrite && len(c.source.streams) == 0 {
		if err := c.scanSide(ctx, c.target, db, true, c.copyBatch); err != nil {
			return err
		}
	}
	return c.updateMayReplace(db, c.Overwrite && !db.mayReplace) // a repetition with TrustSource may still replace keys
}

func (c *copier) checkAll(ctx context.Context, db *database) error {
	if err := c.refresh(c.target); err != nil { // its counts must include the copy's own scripts
		return err
	}
	for _, s := range c.sides() {
		db.changeCounts[s.role] = s.countChanges(db.number)
	}

	db.checked = Checked{}
	err := c.scanBothSides(ctx, db, c.checkBatch)

	c.status.Checked = Checked{}
	for _, db := range c.databases {
		c.status.Equal += db.checked.Equal
		c.status.Transient += db.checked.Transient
	}
	return err
}

// scanBothSides begins with the keys that only the target has, because deleting them frees space.
func (c *copier) scanBothSides(ctx context.Context, db *database, handle func([]*pair) error) error {
	if err := c.scanSide(ctx, c.target, db, true, handle); err != nil {
		return err
	}
	return c.scanSide(ctx, c.source, db, false, handle)
}

// scanSide passes to handle the keys of one side in the scope. For onlyExtra, see readPairs.
func (c *copier) scanSide(ctx context.Context, s *side, db *database, onlyExtra bool, handle func([]*pair) error) error {
	visit := func(keys []Key) error {
		return c.readPairs(keys, onlyExtra, func(batch []*pair) error {
			bytes := 0
			for _, p := range batch {
				bytes += p.source.bytes
			}
			return cmp.Or(handle(batch), c.pace(ctx, bytes/bytesPerKey))
		})
	}

	c.status.Side = s.role
	c.status.Scanned, c.status.Total = 0, 0
	for _, shard := range s.shards {
		c.status.Total += shard.Databases[s.number(db.number)].Keys.Value
	}

	scan := c.scanPrimary
	if s == c.source && db.stage == toCheck {
		scan = c.scanAndCount
	}
	for primary := 0; primary < len(s.Consoles) && s.hasDatabase(db.number); primary++ {
		if _, err := scan(ctx, unit{s, primary, db}, visit); err != nil {
			return err
		}
	}
	return nil
}

// unit is one database on one primary.
type unit struct {
	*side
	primary int
	db      *database
}

// listing counts the keys that a scan has returned.
type listing struct{ all, outOfScope int64 }

// scanPrimary visits the keys in the scope, within the rate limit. It follows changes in between. The server
// lists all names, so that they can be counted.
func (c *copier) scanPrimary(ctx context.Context, u unit, visit func([]Key) error) (listed listing, _ error) {
	const batchesPerSec = 10

	for cursor := "0"; !u.db.isSetBack; {
		count := int(min(max(c.KeysPerSec/batchesPerSec, 1), maxBatchKeys, float64(u.replyBytes()/keyReplyBytes)))
		reply, err := u.do("SCAN", cursor, "COUNT", strconv.Itoa(count))
		if err != nil {
			return listed, err
		}
		page := reply.Elements()
		if len(page) != 2 {
			return listed, u.blame(refuse("the reply to SCAN is invalid"))
		}

		var keys []Key
		names := page[1].Words()
		for _, name := range names {
			if c.isInScope(name) {
				keys = append(keys, Key{u.db.number, name})
			}
		}
		listed.outOfScope += int64(len(names) - len(keys))
		listed.all += int64(len(names))
		c.status.Scanned += int64(len(names))

		if err := visit(keys); err != nil {
			return listed, err
		}
		cursor = page[0].Text
		if err := cmp.Or(c.keepUp(), c.pace(ctx, len(names))); err != nil || cursor == "0" {
			return listed, err
		}
	}
	return listed, nil
}

// do sends one command in the unit's database.
func (u unit) do(command ...string) (redis.Reply, error) {
	if err := u.Select(u.number(u.db.number)); err != nil {
		return redis.Reply{}, u.blame(err)
	}
	replies, err := u.Consoles[u.primary].DoAll(command)
	if err != nil {
		return redis.Reply{}, u.blame(err)
	}
	return replies[0], nil
}

// pace waits until the rate limit has allowed that many keys. If a slow server has put the copy behind that rate, the
// copy catches up on at most one second.
func (c *copier) pace(ctx context.Context, keys int) error {
	if earliest := time.Now().Add(-time.Second); c.pacedUntil.Before(earliest) {
		c.pacedUntil = earliest
	}
	c.pacedUntil = c.pacedUntil.Add(time.Duration(float64(keys) / c.KeysPerSec * float64(time.Second)))

	if ctx.Err() != nil || !timer.Sleep(ctx, time.Until(c.pacedUntil)) {
		return ErrInterrupted
	}
	return nil
}
