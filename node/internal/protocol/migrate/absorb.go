package migrate

import (
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/record"
	"headroom/node/wire"
)

// queueWanted compares the versions of some records with those of a duplicate. It
// queues the records that the duplicate has newer, or alone. Versions that conflict are
// ordered by their stamps, as their regimes only tell which side counted more Views. A
// conflict that our version wins is settled at once.
func (c *Core) queueWanted(j *job, mine, theirs []wire.DigestVersion) {
	other := versions(mine)
	for i := range theirs {
		t := &theirs[i]
		v, ok := other[t.Digest]
		conflict := ok && j.leg.sides.Conflict(v, t.Version)
		switch {
		case !ok, !conflict && t.Version.Newer(v):
			j.leg.queue = append(j.leg.queue, t.Digest)
		case !conflict:
		case t.Version.Beats(v):
			j.leg.queue = append(j.leg.queue, t.Digest) // counted when it is here
		default:
			c.outlive(j, lift{digest: t.Digest, ours: v, theirs: t.Version})
		}
	}
}

// outlive lets our version of a record win.
func (c *Core) outlive(j *job, l lift) {
	l.regime = l.theirs.Regime
	if m, ok := c.store.Meta(&l.digest); ok && m.Version == l.ours {
		l.regime = m.LiftFor(l.theirs, c.view.Key.Counter)
	}
	if l.regime <= l.ours.Regime {
		c.discard(&l.digest, l.theirs)
	} else {
		j.leg.lifts = append(j.leg.lifts, l)
	}
}

// lift is a conflict that our version of a record wins only, or surely, when it
// is given a higher regime; see record.Meta.LiftFor.
type lift struct {
	digest       record.Digest
	ours, theirs record.Version
	regime       uint32
}

// lift gives our version the regime, if it has not changed since, and counts the
// other as discarded if ours has won.
func (c *Core) lift(l lift, r wire.MigrateRecord, found bool) {
	won := l.ours.Newer(l.theirs)
	if found && r.Meta.Version == l.ours {
		r.Meta.Raise(l.regime)
		_, _, _, err := c.store.PutNewer(&l.digest, r.Meta, r.Body)
		won = won || err == nil
	}
	if won {
		c.discard(&l.digest, l.theirs)
	}
}

// Sides tells which versions of our copy and of a duplicate conflict. duplicate is a
// place in Part.Duplicates. Call it after Commit. Transactions use the same Sides.
func (c *Core) Sides(pid, duplicate int) *lineage.Sides {
	return c.plan.Sides(pid, duplicate, c.report.Lineages[pid])
}

// discard tells of a version that lost a conflict.
func (c *Core) discard(d *record.Digest, loser record.Version) {
	if c.cfg.Discarded != nil && !planted.Is(planted.ConflictNotCounted) {
		c.cfg.Discarded(*d, loser)
	}
}

// fetched stores the records that a duplicate sent in answer to j.asking.
func (c *Core) fetched(j *job, m *wire.Migrate) bool {
	asked := j.asking.Digests
	n := len(asked)
	if m.More { // a full message, cut after its last record
		if len(m.Records) == 0 {
			return false
		}
		n = slices.Index(asked, m.Records[len(m.Records)-1].Digest) + 1
		if n == 0 {
			return false
		}
	}
	bytes := 0
	for i := range m.Records {
		r := &m.Records[i]
		if r.Digest.Partition() != int(j.pid) {
			return false
		}
		if err := c.absorb(j, r); err != nil {
			return false
		}
		bytes += recordOverhead + len(r.Body)
	}
	j.leg.queue = j.leg.queue[n:]
	c.moved(j, bytes)
	return true
}

// absorb takes in one record of a duplicate.
func (c *Core) absorb(j *job, r *wire.MigrateRecord) error {
	old, existed := c.store.Meta(&r.Digest)
	conflict := existed && j.leg.sides.Conflict(old.Version, r.Meta.Version)
	if conflict {
		if old.Version.Beats(r.Meta.Version) { // ours is another than when we asked
			c.outlive(j, lift{digest: r.Digest, ours: old.Version, theirs: r.Meta.Version})
			return nil
		}
		r.Meta.Raise(r.Meta.LiftFor(old.Version, c.view.Key.Counter))
	}
	applied, _, _, err := c.store.PutNewer(&r.Digest, r.Meta, r.Body)
	if err == nil && applied && conflict {
		c.discard(&r.Digest, old.Version)
	}
	return err
}
