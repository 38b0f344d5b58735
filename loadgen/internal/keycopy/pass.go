package keycopy

import (
	"cmp"
	"context"
	"slices"
	"time"

	"headroom/node/timer"
)

const (
	// bytesPerKey is the amount of data that the rate limit counts as one more key.
	bytesPerKey = 4 << 10
	// maxRememberedKeys bounds the memory for the keys that are left behind, and for those in doubt.
	maxRememberedKeys = 1_000_000
)

// leftKey describes a key that was left behind. Its obstacle is empty once the key has been copied or deleted.
type leftKey struct {
	obstacle       string
	estimatedBytes int64
}

// runPasses runs passes until all slots are done, and then copies the changes that are due.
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

	if c.status.Phase != Following {
		c.sumChecks()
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
	db.beginPass()
	next := db.stage + 1

	switch db.stage {
	case suspect:
		c.status.Phase = Inspecting
		err = c.refuseLostKeys(ctx, db)
		if c.accepted {
			next = toWrite
		}
	case toInspect:
		c.status.Phase = Inspecting
		err = c.inspect(ctx, db)
	case toWrite:
		c.status.Phase = Copying
		err = c.scanBothSides(ctx, db, c.copyBatch)

		// Without a stream, nothing reports a key that expired on the source between the two scans.
		if err == nil && c.Overwrite && len(c.source.streams) == 0 {
			err = c.scanPairs(ctx, c.target, db, true, c.copyBatch)
		}
	default:
		c.status.Phase = Checking
		err = c.scanBothSides(ctx, db, c.checkBatch)
	}

	// Only the last pass must end with a check of the servers. An event during an earlier one still sets its slots back.
	if err == nil {
		db.endPass(next)
	}
	if err == nil && c.leastAdvanced() == nil {
		err = c.checkServers()
	}
	return err
}

// scanBothSides passes the keys of both sides to handle. It begins with the keys that only the target has, because
// deleting them frees space.
func (c *copier) scanBothSides(ctx context.Context, db *database, handle func([]pair) error) error {
	if err := c.scanPairs(ctx, c.target, db, true, handle); err != nil {
		return err
	}
	return c.scanPairs(ctx, c.source, db, false, handle)
}

// scanPairs passes to handle the keys of one side that the current pass covers. For onlyExtra, see readPairs.
func (c *copier) scanPairs(ctx context.Context, s *side, db *database, onlyExtra bool, handle func([]pair) error) error {
	handleAndPace := func(batch []pair) error {
		bytes := 0
		for _, p := range batch {
			bytes += p.source.bytes
		}
		return cmp.Or(handle(batch), c.pace(ctx, bytes/bytesPerKey))
	}

	c.status.Side = s.role
	c.status.Scanned, c.status.Total = 0, 0
	for _, g := range s.generations {
		if !s.isHeadroom && c.Pattern == AllKeys {
			c.status.Total += g.keys[s.number(db.number)]
		}
	}

	for primary := range s.Consoles {
		if !db.isInPass(s, primary) {
			continue
		}
		err := c.scanPrimary(ctx, s, primary, db, func(keys []Key) (more bool, _ error) {
			c.status.Scanned += int64(len(keys))
			keys = slices.DeleteFunc(keys, func(k Key) bool { return !c.slotOf(k).inPass })
			return db.isInPass(s, primary), c.readPairs(keys, onlyExtra, handleAndPace)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// scanPrimary lists the keys of one primary in the scope, within the rate limit. It follows changes in between.
func (c *copier) scanPrimary(ctx context.Context, s *side, primary int, db *database, visit func([]Key) (more bool, _ error)) error {
	const batchesPerSec = 10
	count := int(min(max(c.KeysPerSec/batchesPerSec, 1), maxBatchKeys))

	for cursor, more := "0", s.hasDatabase[db.number]; more; {
		names, next, err := s.scanPage(primary, db.number, cursor, c.Pattern, count)
		if err != nil {
			return err
		}
		if more, err = visit(appendKeys(nil, db, names)); err != nil {
			return err
		}
		cursor = next
		more = more && cursor != "0"

		scanned := len(names)
		if more && c.Pattern != AllKeys { // the server has also visited the keys that do not match
			scanned = count
		}
		if err := cmp.Or(c.keepUp(), c.pace(ctx, scanned)); err != nil {
			return err
		}
	}
	return nil
}

func appendKeys(keys []Key, db *database, names []string) []Key {
	for _, name := range names {
		keys = append(keys, Key{db.number, name})
	}
	return keys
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

// copyBatch writes the keys that differ.
func (c *copier) copyBatch(batch []pair) error {
	t := c.tolerance()
	needsWrite := func(p pair) bool {
		d := p.compare(t)
		return d != noDifference && d != occupied
	}

	// The source may have lost its keys just before they were read.
	if slices.ContainsFunc(batch, needsWrite) {
		if err := c.refresh(c.source); err != nil {
			return err
		}
	}
	writable := slices.DeleteFunc(slices.Clone(batch), func(p pair) bool { return c.slotOf(p.Key).stage < toWrite })
	if err := c.keepForeign(writable); err != nil {
		return err
	}

	// A write that fails may have taken effect, so a key counts as moved beforehand.
	var writes []*entry
	for _, p := range writable {
		if p.source.isCopyable() && p.compare(t) != occupied {
			c.moved.set(p.Key, true)
		}
		if needsWrite(p) {
			writes = append(writes, p.source)
		}
	}
	if err := c.write(writes); err != nil {
		return err
	}

	// From now on, a key of such a name is another client's.
	for _, p := range writable {
		if p.source.kind == absent {
			c.moved.set(p.Key, false)
			c.leftOver.set(p.Key, false)
		}
	}
	return c.recordLeftBehind(batch)
}

// write writes entries to the target, and counts them.
func (c *copier) write(entries []*entry) error {
	if len(entries) == 0 {
		return nil
	}
	if err := c.leaveFirstReceipts(entries); err != nil {
		return err
	}
	if err := c.target.write(entries); err != nil {
		return err
	}

	for _, e := range entries {
		delete(c.inDoubt, e.Key)
		if e.isCopyable() {
			c.status.Written++
		} else if e.kind == absent {
			c.status.Deleted++
		}
	}
	c.status.InDoubt = int64(len(c.inDoubt))
	return nil
}

// checkBatch counts the keys by the result of their comparison.
func (c *copier) checkBatch(batch []pair) error {
	return c.reportDifferences(batch, func(p pair, d difference) {
		switch s := c.slotOf(p.Key); {
		case d != noDifference:
			s.changed++
		case p.source.obstacle != "" || c.inDoubt[p.Key] != "": // reported already
		case p.target.obstacle != "":
			c.Observer.Found(Kept, p.Key, p.target.obstacle)
		case p.source.kind == absent || p.target.kind == absent:
			s.expired++
		default:
			s.equal++
		}
	})
}

// recheckBatch reports the keys that differ, among keys that the check has already counted.
func (c *copier) recheckBatch(batch []pair) error {
	return c.reportDifferences(batch, func(pair, difference) {})
}

// reportDifferences counts and reports the keys that differ and will not be copied again. It passes the others to visit.
func (c *copier) reportDifferences(batch []pair, visit func(pair, difference)) error {
	if !c.CheckOnly {
		if err := c.keepForeign(batch); err != nil {
			return err
		}
	}

	t := c.tolerance()
	differences := make([]difference, len(batch))
	for i, p := range batch {
		if p.compare(t) == missing { // only a write reveals that the target rejects a key
			p.source.obstacle = c.leftBehind[p.Key].obstacle
		}
		differences[i] = p.compare(t)
	}

	// A change or a new generation explains a difference, and leads to another copy of the key.
	if slices.ContainsFunc(differences, func(d difference) bool { return d != noDifference }) {
		if err := c.source.collectChanges(c.Pattern); err != nil {
			return err
		}
		if err := cmp.Or(c.refresh(c.source), c.refresh(c.target)); err != nil {
			return err
		}
	}

	for i, p := range batch {
		s := c.slotOf(p.Key)
		isPending := c.source.changed[p.Name] && !c.CheckOnly && differences[i] != occupied
		switch {
		case s.stage != done && !s.inPass || s.stage < toCheck: // a later pass checks it
		case differences[i] == noDifference || isPending:
			visit(p, differences[i])
		case s.lastDiffering == nil || *s.lastDiffering != p.Key:
			s.lastDiffering = new(p.Key)
			s.differing++
			c.status.Differing++
			c.Observer.Found(Differs, p.Key, string(differences[i]))
		}
	}
	return c.recordLeftBehind(batch)
}

// recordLeftBehind counts the keys that currently cannot be copied, and reports each of them once.
func (c *copier) recordLeftBehind(batch []pair) error {
	for _, p := range batch {
		earlier, isReported := c.leftBehind[p.Key]
		if earlier.obstacle != "" {
			c.status.LeftBehind--
			c.leftBehind[p.Key] = leftKey{}
		}
		if p.source.obstacle == "" {
			continue
		}

		c.status.LeftBehind++
		c.leftBehind[p.Key] = leftKey{p.source.obstacle, p.source.estimatedBytes}
		if !isReported {
			c.Observer.Found(LeftBehind, p.Key, p.source.obstacle)
		}
	}

	if len(c.leftBehind) > maxRememberedKeys {
		return refuse("more than %d keys cannot be copied", maxRememberedKeys)
	}
	return nil
}
