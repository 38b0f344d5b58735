package keycopy

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/record"
)

// A batch has at most maxBatchKeys keys, and ends once its values on both sides reach maxBatchBytes. That hides the round
// trips to a distant server.
const (
	maxBatchKeys  = 2000
	maxBatchBytes = 4 << 20
)

// pair is one key on both sides.
type pair struct {
	Key
	db             *database
	source, target *entry
	id             rowID    // in the ledger and in copier.findings
	epochs         [2]epoch // those of both sides before the key was read, so that a later loss ends them

	comparison comparison
	verdict    verdict
}

// readPairs reads and compares keys, and passes them to handle in batches. With onlyExtra, it skips the keys that the
// source has.
func (c *copier) readPairs(keys []Key, onlyExtra bool, handle func([]*pair) error) error {
	var pairs []*pair
	for _, k := range keys {
		db := c.databases[k.Database]
		pairs = append(pairs, &pair{Key: k, db: db, id: c.ledger.hash("key", db.pairName, k.Name), epochs: db.epochs,
			source: &entry{Key: k, kind: absent}, target: &entry{Key: k, kind: absent}})
	}

	if err := c.source.readKinds(pairs); err != nil {
		return err
	}
	pairs = slices.DeleteFunc(pairs, func(p *pair) bool { return onlyExtra && p.source.kind != absent })
	if err := cmp.Or(c.target.readKinds(pairs), c.source.readSizes(pairs), c.target.readSizes(pairs)); err != nil {
		return err
	}

	for len(pairs) > 0 {
		n := 0
		for space := int64(maxBatchBytes); n < len(pairs) && space > 0; n++ {
			c.addKnownObstacles(pairs[n])
			space -= pairs[n].source.estimatedBytes + pairs[n].target.estimatedBytes
		}

		batch := pairs[:n]
		if err := cmp.Or(c.source.readValues(batch), c.target.readValues(batch)); err != nil {
			return err
		}
		batch = slices.DeleteFunc(batch, c.deferTorn)
		if err := c.compare(batch); err != nil {
			return err
		}
		if err := handle(batch); err != nil {
			return err
		}
		clear(batch) // frees the values
		pairs = pairs[n:]
	}
	return nil
}

// deferTorn leaves a key that has changed while it was read to the next round of changes.
func (c *copier) deferTorn(p *pair) (isDeferred bool) {
	isTorn := (p.source.isTorn || p.target.isTorn) && !c.CheckOnly
	if isTorn {
		c.source.changed[p.Name] = true
	}
	return isTorn
}

// addKnownObstacles marks the entries whose values need not be read.
func (c *copier) addKnownObstacles(p *pair) {
	if p.source.isCopyable() && !c.target.hasDatabase(p.Database) {
		p.source.obstacle = "the target lacks this database"
	}
	if p.target.isCopyable() && !c.source.hasDatabase(p.Database) {
		p.target.obstacle = "the source lacks this database"
	}

	// Reading an oversized hash after each of its changes would load the source, so it must shrink first.
	if p.source.estimatedBytes > record.MaxSize {
		if found, bytes := c.findingOf(p); found == LeftBehind && bytes > record.MaxSize && p.source.estimatedBytes >= bytes {
			p.source.obstacle = tooLarge
		}
	}
}

// compare sets the verdict of each pair.
func (c *copier) compare(batch []*pair) error {
	t := c.tolerance()
	for _, p := range batch {
		p.comparison = comparison{tolerance: t, source: c.versionOf(p.source), target: c.versionOf(p.target)}
		p.verdict = decide(p.comparison)
	}
	if !slices.ContainsFunc(batch, func(p *pair) bool { return p.verdict != agree }) {
		return nil
	}

	// Either side may have lost its keys just before they were read.
	if err := cmp.Or(c.refresh(c.source), c.refresh(c.target)); err != nil {
		return err
	}
	for _, p := range batch {
		if p.verdict != agree {
			c.addMemo(p)
			p.verdict = decide(p.comparison)
		}
	}
	return nil
}

// addMemo completes a comparison from the ledger.
func (c *copier) addMemo(p *pair) {
	m, known := c.ledger.memo(p.id), &p.comparison
	known.base = m.base
	known.sourceIsIntact = m.covers(p.db.epochs[Source])
	known.targetIsIntact = m.covers(p.db.epochs[Target])
	isTrusted := c.TrustSource && !c.hasCaughtUp // the user cannot vouch for a later event
	known.sourceMayBeOlder = !m.sharesLineage(p.db.epochs[Source]) && !isTrusted
	known.mayReplace = p.db.mayReplace

	switch {
	case m.pending == uncopyableKey:
		if m.pendingTo == c.source.id && p.source.kind == absent && p.target.isCopyable() {
			p.target.obstacle = "an earlier copy left it behind"
			known.target = uncopyableKey
		}
	case m.pendingTo == c.target.id && known.same(known.target, m.pending),
		m.pendingTo == c.source.id && known.same(known.source, m.pending):
		known.base = m.pending // the write has taken effect
	}
}

func (c *copier) versionOf(e *entry) version {
	switch {
	case e.kind == absent:
		return absentKey
	case e.obstacle != "":
		return uncopyableKey
	}
	return version{c.ledger.hash(append([]string{string(e.kind), e.Name}, e.value...)...).number(), e.expiresMS}
}

func (c *copier) tolerance() tolerance {
	// The lead shrinks after a slow reply, but a key that counted as expired must stay so: the ledger has forgotten it.
	if now := time.Now().Add(c.maxClockLead); now.After(c.latestClock) {
		c.latestClock = now
	}

	t := tolerance{nowMS: c.latestClock.UnixMilli()}
	if !c.source.hasExpireTime || !c.target.hasExpireTime { // other clients' commands can run between PTTL and TIME
		t.expiryMS = time.Second.Milliseconds()
	}
	return t
}
