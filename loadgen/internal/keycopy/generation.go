package keycopy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/redisinfo"
)

// generation is the state of one primary at one time. Only a node reports a generation for each database. For other
// servers, hasChanged derives it from two states.
type generation struct {
	fields redisinfo.Fields // the reply to INFO
	keys   map[int]int64    // the number of keys in each database

	// The stream of changes, which may be nil, and its counts before info was requested.
	changes        *changeStream
	taken, flushes int64
}

func newGeneration(changes *changeStream) *generation {
	g := &generation{changes: changes, keys: map[int]int64{}}
	if changes != nil {
		g.taken = changes.taken
		g.flushes = changes.Flushes()
	}
	return g
}

func (g *generation) setInfo(info string) {
	g.fields = redisinfo.Parse(info)
	for number, db := range g.fields.Databases() {
		g.keys[number] = db.IntOrZero("keys")
	}
}

func (g *generation) number(field string) int64 { return g.fields.IntOrZero(field) }

// hasFieldTTLs reports whether any field of a hash expires. Redis and Valkey count them under different names.
func (g *generation) hasFieldTTLs() bool {
	for _, db := range g.fields.Databases() {
		if db.IntOrZero("subexpiry")+db.IntOrZero("keys_with_volatile_items") > 0 {
			return true
		}
	}
	return false
}

func (g *generation) isBeforeRedis7() bool {
	major, _, _ := strings.Cut(g.fields["redis_version"], ".")
	return parseInt(major) >= 1 && parseInt(major) < 7
}

func (g *generation) differsIn(old *generation, fields ...string) bool {
	return slices.ContainsFunc(fields, func(f string) bool { return g.fields[f] != old.fields[f] })
}

// isSameServer reports whether g and old come from one process, which has not been a replica in between.
func (g *generation) isSameServer(old *generation) bool {
	return !g.differsIn(old, "run_id", "process_id", "headroom_addr", "master_replid2")
}

// continues reports whether g comes from the server of old, or from a replica that had all of its writes.
func (g *generation) continues(old *generation) bool {
	hasTakenOver := g.fields["master_replid2"] == old.fields["master_replid"] &&
		g.number("second_repl_offset") > old.number("master_repl_offset")
	return hasTakenOver || g.isSameServer(old)
}

// hasSameStream reports whether all single changes since old have been reported.
func (g *generation) hasSameStream(old *generation) bool {
	return g.changes != nil && g.changes == old.changes
}

// hasBulkChange reports whether any database may have been flushed or swapped since old. The stream counts too, because
// a client can reset the statistics.
func (g *generation) hasBulkChange(old *generation) bool {
	return g.differsIn(old, "cmdstat_flushdb", "cmdstat_flushall", "cmdstat_swapdb") || g.hasSameStream(old) && g.flushes != old.flushes
}

// hasChanged reports whether a database has a new generation. g must continue old, and its stream must be up to date.
func (g *generation) hasChanged(old *generation, database int) bool {
	if field := fmt.Sprint("headroom_generation_db", database); g.fields[field] != "" {
		return g.differsIn(old, field)
	}
	if !g.hasBulkChange(old) || !g.hasSameStream(old) {
		return g.hasBulkChange(old)
	}

	// Each reported name adds or removes at most one key of a database. The database is therefore the same if its size
	// cannot have come from zero, or from that of another database.
	mayComeFrom := func(size int64) bool {
		return max(g.keys[database]-size, size-g.keys[database]) <= g.changes.taken-old.taken
	}
	for other, size := range old.keys {
		if other != database && mayComeFrom(size) && g.differsIn(old, "cmdstat_swapdb") {
			return true
		}
	}
	return mayComeFrom(0) || !mayComeFrom(old.keys[database])
}

// history returns a text that changes whenever a database may have lost keys in bulk. Unlike hasChanged, it needs no
// earlier state, so it covers all databases of a server other than a node.
func (s *side) history(database int) string {
	if generation := s.generations[0].fields[fmt.Sprint("headroom_generation_db", s.number(database))]; generation != "" {
		return generation
	}
	return s.joinFields("run_id", "process_id", "master_replid2", "cmdstat_flushdb", "cmdstat_flushall", "cmdstat_swapdb")
}

// joinFields returns some fields of all primaries.
func (s *side) joinFields(names ...string) (text string) {
	for _, g := range s.generations {
		for _, name := range names {
			text += g.fields[name] + " "
		}
	}
	return text
}

// evictions returns a text that changes with each eviction.
func (s *side) evictions() string {
	return cmp.Or(s.generations[0].fields["headroom_evictions"], s.joinFields("evicted_keys"))
}

// changeCounts is what a node counts for its whole cluster. The values are only compared.
type changeCounts struct {
	writes    string // the writes of other clients to one database
	evictions string
}

func (c changeCounts) isKnown() bool { return c.writes != "" }

// countChanges returns the counts of a database, or zero if the side does not report them.
func (s *side) countChanges(database int) changeCounts {
	if writes := s.generations[0].fields[fmt.Sprint("headroom_writes_db", s.number(database))]; writes != "" {
		return changeCounts{writes, s.evictions()}
	}
	return changeCounts{}
}

// refresh reads the generations of one side, and sets back the slots of each unit that has a new one.
func (c *copier) refresh(s *side) error {
	now, err := s.readGenerations()
	if err != nil {
		return err
	}
	for _, g := range now {
		if err := c.checkRole(s, g); err != nil {
			return s.blame(err)
		}
	}

	successors := make([]*generation, len(s.generations)) // nil if no primary continues the old one
	for i, old := range s.generations {
		if at := slices.IndexFunc(now, func(g *generation) bool { return g.continues(old) }); at >= 0 {
			successors[i] = now[at]
		}
		if successors[i] != nil && successors[i].hasBulkChange(old) {
			if err := s.collectChanges(c.Pattern); err != nil {
				return err
			}
		}
	}

	for i, old := range s.generations {
		c.compareGenerations(s, old, successors[i], func(slot int) bool { return int(s.knownSlots.Owner[slot]) == i })
	}
	if s.knownSlots != nil && s.knownSlots != s.Slots {
		hasMoved := func(slot int) bool { return s.knownSlots.Node(uint16(slot)) != s.Slots.Node(uint16(slot)) }
		for _, db := range c.databases {
			c.setBack(db, toWrite, hasMoved)
		}
	}

	s.generations = now
	s.knownSlots = s.Slots
	return nil
}

// checkRole returns an error if a server's keys cannot be trusted at present.
func (c *copier) checkRole(s *side, g *generation) error {
	isReplica := g.fields["role"] == "slave"
	switch {
	case g.fields["loading"] == "1":
		return errors.New("it is loading its data")
	case isReplica && s == c.source && c.Follow:
		return errors.New("it is a replica, which may lack the latest writes: follow its primary")
	case isReplica && s == c.target && !c.CheckOnly:
		return errors.New("it is a replica: copy to its primary")
	}
	return nil
}

// compareGenerations sets back the units of one shard, whose slots are those for which owns is true. now is nil if no
// primary continues old.
func (c *copier) compareGenerations(s *side, old, now *generation, owns func(slot int) bool) {
	if s == c.target && now != nil && now.isSameServer(old) {
		c.status.Evicted += max(now.number("evicted_keys")-old.number("evicted_keys"), 0)
	}

	// A source that does not report its changes must not change, so its evictions are losses.
	hasLostKeys := s == c.source && now != nil && now.changes == nil && now.differsIn(old, "headroom_evictions", "evicted_keys")

	cause := "a database was flushed or swapped"
	if now == nil || s.isHeadroom {
		cause = "a server has restarted or failed over, or was flushed"
	}

	isSetback := false
	for _, db := range c.databases {
		if hasLostKeys {
			db.doubt = "the source has evicted keys during this copy"
		}

		// A flush does not affect a database that has never had keys.
		hasChanged := now == nil || s.uses(db.number) && now.hasChanged(old, s.number(db.number))

		isUndone := false
		if hasChanged && s == c.source {
			db.suspicion = cause
			isUndone = c.setBack(db, suspect, owns)
		} else if hasChanged || now.changes != old.changes || !now.isSameServer(old) { // single changes may have been missed
			isUndone = c.setBack(db, toWrite, owns)
			db.hasReceipts = false // the target may have lost them, or the source has new names
		}
		isSetback = isSetback || hasChanged && isUndone
	}

	if isSetback {
		c.setbacks++
		c.Observer.Repeating(s.blame(errors.New(cause)).Error())
	}
}
