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
	localVersions := versionsByDigest(mine)
	for i := range theirs {
		remote := &theirs[i]
		local, exists := localVersions[remote.Digest]
		conflict := exists && j.transfer.lineages.Conflict(&remote.Digest, local, remote.Version)

		switch {
		case !exists && j.transfer.lineages.DeletedByUs(remote.Version): // the duplicate is dropped with the record
		case conflict && !remote.Version.Beats(local):
			c.keepLocalVersion(j, regimeRaise{digest: remote.Digest, ours: local, theirs: remote.Version})
		case conflict || !exists || remote.Version.Newer(local):
			// A client may write the record before it arrives, so mergeRecord decides again and counts the conflict.
			j.transfer.pendingDigests = append(j.transfer.pendingDigests, remote.Digest)
		}
	}
}

// restoreTombstones writes a tombstone over each local record that the duplicate's side has deleted without keeping a
// tombstone. It does the same for a cache record whose value may be outdated (a doubtful record; see
// lineage/renewal.go). The versions of the tombstones replace those in mine. restoreTombstones returns false if the
// store has rejected a tombstone.
func (c *Core) restoreTombstones(j *job, mine, theirs []wire.DigestVersion) bool {
	lineages := j.transfer.lineages
	if lineages == nil {
		return true
	}

	remoteVersions := versionsByDigest(theirs)
	for i := range mine {
		d := &mine[i].Digest
		local, exists := c.store.Meta(d)
		if tombstone, deleted := lineages.DeletedByThem(d, local, remoteVersions[*d]); deleted && exists {
			if _, _, _, err := c.store.PutNewer(d, tombstone, nil); err != nil {
				return false
			}
			mine[i].Version = tombstone.Version
		}
	}
	return true
}

// keepLocalVersion resolves a conflict that the local version wins. If that version needs a higher
// regime, it schedules the raise.
func (c *Core) keepLocalVersion(j *job, raise regimeRaise) {
	// Store.PutNewer compares regimes first. With a lower regime, the winner could not replace the loser in the fill.
	raise.regime = raise.theirs.Regime
	if m, ok := c.store.Meta(&raise.digest); ok && m.Version == raise.ours {
		raise.regime = m.LiftFor(raise.theirs, c.view.Key.Counter)
	}

	// A raise stores the record again, so it must wait until the body has been read.
	if raise.regime <= raise.ours.Regime {
		c.reportDiscarded(&raise.digest, raise.theirs)
	} else {
		j.transfer.regimeRaises = append(j.transfer.regimeRaises, raise)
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
func (c *Core) applyRegimeRaise(raise regimeRaise, r wire.MigrateRecord, found bool) {
	won := raise.ours.Newer(raise.theirs)
	if found && r.Meta.Version == raise.ours {
		r.Meta.Raise(raise.regime)
		_, _, _, err := c.store.PutNewer(&raise.digest, r.Meta, r.Body)
		won = won || err == nil
	}
	if won {
		c.reportDiscarded(&raise.digest, raise.theirs)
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
	// The duplicate omits records that have changed or are gone, so a response can cover more digests than it has records.
	requested := j.request.Digests
	covered := len(requested)
	if m.More { // a partial response covers the digests up to its last record
		if len(m.Records) == 0 {
			return false
		}
		covered = slices.Index(requested, m.Records[len(m.Records)-1].Digest) + 1
		if covered == 0 {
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

	// The digests leave the queue only when all records are stored, so a failure above skips none.
	j.transfer.pendingDigests = j.transfer.pendingDigests[covered:]
	c.countTransfer(j, bytes)
	return true
}

// mergeRecord merges one record of a duplicate.
func (c *Core) mergeRecord(j *job, r *wire.MigrateRecord) error {
	old, existed := c.store.Meta(&r.Digest)
	r.Meta, r.Body = j.transfer.lineages.RecordToMerge(&r.Digest, old.Version, r.Meta, r.Body)
	conflict := existed && j.transfer.lineages.Conflict(&r.Digest, old.Version, r.Meta.Version)
	if conflict {
		if old.Version.Beats(r.Meta.Version) { // the local record has changed since the comparison
			c.keepLocalVersion(j, regimeRaise{digest: r.Digest, ours: old.Version, theirs: r.Meta.Version})
			return nil
		}

		// The fetched version wins, but PutNewer would reject it if its regime were lower.
		r.Meta.Raise(r.Meta.LiftFor(old.Version, c.view.Key.Counter))
	}

	applied, _, _, err := c.store.PutNewer(&r.Digest, r.Meta, r.Body)
	if err == nil && applied && conflict {
		c.reportDiscarded(&r.Digest, old.Version)
	}
	return err
}
