package migrate

import (
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/record"
	"headroom/node/wire"
)

// queueMissingRecords compares the versions of some local records with those of a duplicate (a diverged replica), and
// queues the records that only the duplicate has, or has in a newer version. Conflicting versions are ordered by
// timestamp, because their regimes (View counters) only show which side has had more Views. A conflict that the local
// version wins needs no fetch.
func (c *Core) queueMissingRecords(j *job, mine, theirs []wire.DigestVersion) {
	other := versionsByDigest(mine)
	for i := range theirs {
		t := &theirs[i]
		v, ok := other[t.Digest]
		conflict := ok && j.transfer.lineages.Conflict(v, t.Version)
		switch {
		case !ok, !conflict && t.Version.Newer(v):
			j.transfer.pendingDigests = append(j.transfer.pendingDigests, t.Digest)
		case !conflict:
		case t.Version.Beats(v):
			j.transfer.pendingDigests = append(j.transfer.pendingDigests, t.Digest) // the conflict is counted when the record arrives
		default:
			c.keepLocalVersion(j, regimeRaise{digest: t.Digest, ours: v, theirs: t.Version})
		}
	}
}

// keepLocalVersion resolves a conflict that the local version wins. If that version needs a higher
// regime, it schedules the raise.
func (c *Core) keepLocalVersion(j *job, l regimeRaise) {
	l.regime = l.theirs.Regime
	if m, ok := c.store.Meta(&l.digest); ok && m.Version == l.ours {
		l.regime = m.LiftFor(l.theirs, c.view.Key.Counter)
	}
	if l.regime <= l.ours.Regime {
		c.reportDiscarded(&l.digest, l.theirs)
	} else {
		j.transfer.regimeRaises = append(j.transfer.regimeRaises, l)
	}
}

// regimeRaise is a conflict in which the local version needs a higher regime to win on all replicas; see
// record.Meta.LiftFor.
type regimeRaise struct {
	digest       record.Digest
	ours, theirs record.Version
	regime       uint32
}

// applyRegimeRaise raises the regime of the local version, unless the record has changed. It counts the
// other version as discarded if the local one has won.
func (c *Core) applyRegimeRaise(l regimeRaise, r wire.MigrateRecord, found bool) {
	won := l.ours.Newer(l.theirs)
	if found && r.Meta.Version == l.ours {
		r.Meta.Raise(l.regime)
		_, _, _, err := c.store.PutNewer(&l.digest, r.Meta, r.Body)
		won = won || err == nil
	}
	if won {
		c.reportDiscarded(&l.digest, l.theirs)
	}
}

// MergeLineages returns the lineages that decide whether a local version conflicts with a version on the member
// PartitionPlan.Duplicates[duplicate]. Call it after Commit. Transactions use the same ConflictDetector.
func (c *Core) MergeLineages(pid, duplicate int) *lineage.ConflictDetector {
	return c.plan.MergeLineages(pid, duplicate, c.replicaStates.Lineages[pid])
}

// reportDiscarded reports a version that lost a conflict.
func (c *Core) reportDiscarded(d *record.Digest, loser record.Version) {
	if c.cfg.OnDiscard != nil && !planted.Is(planted.ConflictNotCounted) {
		c.cfg.OnDiscard(*d, loser)
	}
}

// storeFetchedRecords merges the records that a duplicate sent in response to j.request. It returns false
// if the request must be repeated.
func (c *Core) storeFetchedRecords(j *job, m *wire.Migrate) bool {
	asked := j.request.Digests
	n := len(asked)
	if m.More { // the message was full, so it covers the digests up to its last record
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
		if err := c.mergeRecord(j, r); err != nil {
			return false
		}
		bytes += recordOverheadBytes + len(r.Body)
	}
	j.transfer.pendingDigests = j.transfer.pendingDigests[n:]
	c.countTransfer(j, bytes)
	return true
}

// mergeRecord merges one record of a duplicate.
func (c *Core) mergeRecord(j *job, r *wire.MigrateRecord) error {
	old, existed := c.store.Meta(&r.Digest)
	conflict := existed && j.transfer.lineages.Conflict(old.Version, r.Meta.Version)
	if conflict {
		if old.Version.Beats(r.Meta.Version) { // the local record has changed since the comparison
			c.keepLocalVersion(j, regimeRaise{digest: r.Digest, ours: old.Version, theirs: r.Meta.Version})
			return nil
		}
		r.Meta.Raise(r.Meta.LiftFor(old.Version, c.view.Key.Counter))
	}
	applied, _, _, err := c.store.PutNewer(&r.Digest, r.Meta, r.Body)
	if err == nil && applied && conflict {
		c.reportDiscarded(&r.Digest, old.Version)
	}
	return err
}
