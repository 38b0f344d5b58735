package keycopy

import (
	"errors"
	"slices"

	"headroom/loadgen/probe"
)

// refresh reads the state of one side. After a bulk event, it ends epochs and sets databases back.
func (c *copier) refresh(s *side) error {
	now, err := s.readShards()
	if err != nil {
		return err
	}
	for _, shard := range now {
		if err := c.checkRole(s, shard); err != nil {
			return s.blame(err)
		}
	}
	if now.anySuccessor(s.shards, (*shard).hasBulkChange) {
		if err := s.collectChanges(c.isInScope); err != nil {
			return err
		}
	}

	old := s.shards
	s.shards = now
	isSetback := false
	for _, db := range c.databases {
		isSetback = c.refreshDatabase(s, old, db) || isSetback
	}
	s.knownSlots = s.Slots

	if isSetback {
		c.setbacks++
		c.Observer.Repeating(s.blame(errors.New(bulkEvent)).Error())
	}
	return c.checkEvictions(s, old)
}

const bulkEvent = "a server has restarted or failed over, or a database was flushed or swapped"

// refreshDatabase compares one side of a database with its old state, and reports whether a bulk event has undone work.
func (c *copier) refreshDatabase(s *side, old shards, db *database) (isSetback bool) {
	now, number := s.shards, s.number(db.number)
	hasChanged := now.anySuccessor(old, func(now, old *shard) bool { return now.hasChanged(old, number) })
	isSame := slices.EqualFunc(now, old, (*shard).isSameServer)

	// A watched source may fail over or evict keys, but a replica of the target may lack the copy's latest writes.
	isWatched := s == c.source && len(s.streams) > 0
	keepsKeys := isWatched || isSame && now.evictions() == old.evictions()
	switch {
	case keepsKeys && !hasChanged:
		c.ledger.saveEpoch(now, number, db.epochs[s.role])
	case now.history(number) == old.history(number): // the statistics were reset
		c.ledger.saveEpoch(now, number, 0)
		fallthrough
	default:
		db.epochs[s.role] = c.ledger.findEpoch(now, number)
	}

	hasSameStreams := slices.EqualFunc(now, old, func(a, b *shard) bool { return a.changes == b.changes })
	switch {
	case hasChanged && s.hasHadKeys[number] && s == c.source:
		return c.setBack(db, toInspect)
	case hasChanged && s.hasHadKeys[number]:
		return c.setBack(db, toWrite)
	case !isSame || !hasSameStreams || s.knownSlots.Owner != s.Slots.Owner: // single changes may have been missed
		c.setBack(db, toWrite)
	}
	return false
}

// checkRole returns an error if a server's keys cannot be trusted at present.
func (c *copier) checkRole(s *side, now *shard) error {
	isReplica := now.Role == probe.RoleReplica
	switch {
	case now.IsLoading:
		return errors.New("it is loading its data")
	case now.Role == probe.RoleUnknown && s == c.source:
		return errors.New("it does not report whether it is a primary, so it may lack the latest writes")
	case isReplica && s == c.source && (c.Follow || !now.IsLinkUp):
		return errors.New("it is a replica, which may lack the latest writes: copy from its primary")
	case isReplica && s == c.target && !c.CheckOnly:
		return errors.New("it is a replica: copy to its primary")
	}
	return nil
}
