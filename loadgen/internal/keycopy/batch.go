package keycopy

import "slices"

// copyBatch writes the keys that follow the source, and records the outcome for all keys.
func (c *copier) copyBatch(batch []*pair) error {
	var writes, settled []*pair
	for _, p := range batch {
		switch {
		case p.db.stage < toWrite: // the source has just lost keys
		case p.verdict == follow:
			writes = append(writes, p)
		default:
			settled = append(settled, p)
		}
	}

	if err := c.settle(settled); err != nil {
		return err
	}
	return c.writeWithinCapacity(writes)
}

// write notes the writes in the ledger, sends them, and records their outcomes.
func (c *copier) write(batch []*pair) error {
	err := c.ledger.update(func() {
		for _, p := range batch {
			m := memo{epochs: p.epochs, pending: p.comparison.source, pendingTo: c.target.id}
			if p.target.kind != absent {
				m.base = p.comparison.base
			}
			c.ledger.putMemo(p.id, m)
		}
	})
	if err != nil {
		return err
	}
	written, rejected, err := c.target.write(batch)
	if err != nil {
		return err
	}

	for _, p := range written {
		p.verdict = agree
		if p.source.isCopyable() {
			c.status.Written++
		} else if p.source.kind == absent {
			c.status.Deleted++
		}
	}
	if err := c.settle(written); err != nil {
		return err
	}

	// Another client has changed the remaining keys since they were read, so the next round compares them again.
	for _, p := range batch {
		if p.verdict != agree && !slices.Contains(rejected, p) {
			c.source.changed[p.Name] = true
		}
	}

	// A rejected key has an obstacle, so no older version of it may remain.
	if err := c.compare(rejected); err != nil {
		return err
	}
	return c.copyBatch(rejected)
}

// checkBatch counts the keys that are equal, and reports those that are not. It writes to neither side.
func (c *copier) checkBatch(batch []*pair) error {
	if slices.ContainsFunc(batch, func(p *pair) bool { return p.verdict != agree }) {
		if err := c.source.collectChanges(c.isInScope); err != nil {
			return err
		}
	}

	var settled []*pair
	for _, p := range batch {
		found, _ := c.findingOf(p)
		switch {
		case p.db.isSetBack: // a later pass checks it
		case p.verdict != agree && c.source.changed[p.Name] && !c.CheckOnly:
			p.db.checked.Transient++
		case p.verdict == follow && found == LeftBehind && p.target.kind == absent: // the target has rejected it
		default:
			settled = append(settled, p)
			if p.verdict == agree && p.source.isCopyable() && p.target.isCopyable() {
				p.db.checked.Equal++
			} else if p.verdict == agree && p.source.obstacle == "" {
				p.db.checked.Transient++
			}
		}
	}
	return c.settle(settled)
}

// settle records in the ledger the keys on which the sides agree, and reports the others.
func (c *copier) settle(batch []*pair) error {
	err := c.ledger.update(func() {
		for _, p := range batch {
			if p.verdict == agree && p.comparison.source == uncopyableKey {
				c.ledger.putMemo(p.id, memo{pending: uncopyableKey, pendingTo: c.target.id})
			} else if p.verdict == agree {
				c.ledger.putMemo(p.id, memo{base: p.comparison.source, epochs: p.epochs})
			}
		}
	})
	if err != nil {
		return err
	}

	for _, p := range batch {
		switch {
		case p.verdict == agree && p.source.obstacle != "":
			c.report(p, LeftBehind, p.source.obstacle)
		case p.verdict == agree:
			c.report(p, noFinding, "")
		case p.verdict == neverMoved:
			c.report(p, NeverMoved, p.target.obstacle)
		case p.verdict == follow || c.CheckOnly:
			c.report(p, Differs, p.comparison.describe())
		default:
			c.report(p, Kept, string(p.verdict))
		}
	}
	return c.findings.failure()
}

// report replaces the finding of a key, so that each key is named and counted once.
func (c *copier) report(p *pair, f Finding, reason string) {
	old, _ := c.findingOf(p)
	if f != noFinding {
		c.findings.put(p.id, row{uint64(f), uint64(p.source.estimatedBytes)})
		c.status.Found[f]++
	}
	if old != noFinding {
		c.status.Found[old]--
	}

	if f == noFinding && old != noFinding {
		c.findings.put(p.id, row{})
	} else if f != old {
		c.Observer.Found(f, p.Key, reason)
	}
}

// findingOf returns the last finding of a key, and its estimated size on the source at that time.
func (c *copier) findingOf(p *pair) (_ Finding, estimatedBytes int64) {
	if c.status.Found == (Findings{}) {
		return noFinding, 0
	}
	r := c.findings.get(p.id)
	return Finding(r[0]), int64(r[1])
}
