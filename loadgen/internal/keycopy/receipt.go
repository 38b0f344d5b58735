package keycopy

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/target/redis"
)

// A receipt is a claim that a copy leaves on its target, for later copies. It is loaded as a script that consists of a
// comment: that is no key in any scope, all nodes share it, and a copy from any machine can ask whether it exists.
const receiptPrefix = "-- headroom-loadgen copy: "

// receipts returns the receipts in which holder makes a claim about a database of peer, one for each of the peer's names.
func receipts(holder, peer *side, db *database, claim string) (list []string) {
	for _, name := range peer.names() {
		list = append(list, fmt.Sprintf("%sdatabase %d from %q/%d %q", receiptPrefix, holder.number(db.number), name, peer.number(db.number), claim))
	}
	return list
}

// names returns the names of the primaries, of which some outlast a restart, and others a failover.
func (s *side) names() []string {
	names := slices.Concat(s.spec.Addrs, s.Slots.Nodes, s.identities())
	for _, g := range s.generations {
		if id := g.fields["master_replid2"]; strings.Trim(id, "0") != "" {
			names = append(names, id)
		}
	}
	return slices.Compact(names)
}

// The claims. Those that contain a history are found only while that side has lost no keys.
const (
	begunClaim  = "has begun"
	sharedClaim = "has found a key that another client created"
)

func intactClaim(source *side, db *database, pattern string) string {
	return fmt.Sprintf("has only keys %q that the source has not lost, as of %s", pattern, source.history(db.number))
}

// completeClaim also lapses with any write to a peer that counts them.
func completeClaim(holder, peer *side, db *database, pattern string) string {
	return fmt.Sprintf("has all keys %q, as of %s %s %v", pattern, holder.history(db.number), holder.evictions(), peer.countChanges(db.number))
}

// stringWritesClaim lapses when the peer runs a command that can give a key a shared integer. See copier.readIdleTimes.
func stringWritesClaim(peer *side, pattern string) string {
	counts := peer.joinFields("run_id", "cmdstat_set", "cmdstat_setex", "cmdstat_psetex", "cmdstat_setnx", "cmdstat_getset",
		"cmdstat_mset", "cmdstat_msetnx", "cmdstat_incr", "cmdstat_incrby", "cmdstat_decr", "cmdstat_decrby",
		"cmdstat_rename", "cmdstat_renamenx", "cmdstat_move", "cmdstat_copy", "cmdstat_restore")
	return fmt.Sprintf("has all keys %q after the writes %s", pattern, counts)
}

// endReceipt claims that a complete copy ended at a Unix time that begins with digits. A receipt can be looked up, but
// not read, so a copy leaves one for each prefix of the time.
func endReceipt(holder *side, db *database, pattern, digits string) string {
	return fmt.Sprintf("%sdatabase %d had all keys %q at %s", receiptPrefix, holder.number(db.number), pattern, digits)
}

// unixDigits is the length of a Unix time in seconds.
const unixDigits = 10

// readEnd returns the Unix time at which the latest complete copy to the source ended, or zero.
func (c *copier) readEnd(db *database) (int64, error) {
	known := ""
	for digit := '9'; digit >= '0' && len(known) < unixDigits; {
		guess := known + string(digit)
		found, err := c.source.hasReceipt([]string{endReceipt(c.source, db, c.Pattern, guess), endReceipt(c.source, db, AllKeys, guess)})
		switch {
		case err != nil:
			return 0, err
		case found:
			known, digit = guess, '9'
		default:
			digit--
		}
	}
	return parseInt(known), nil
}

// progressReceipts returns the receipts for a repetition of the copy.
func (c *copier) progressReceipts(db *database) []string {
	list := receipts(c.target, c.source, db, begunClaim)

	// The idle times may still put a key in doubt. The way back is repeated with the receipts on its source.
	if len(c.inDoubt) == 0 && db.stage >= toWrite && !db.checksIdleTimes {
		list = append(list, receipts(c.target, c.source, db, intactClaim(c.source, db, c.Pattern))...)
	}
	return list
}

// leaveFirstReceipts must precede the writes.
func (c *copier) leaveFirstReceipts(writes []*entry) error {
	for _, e := range writes {
		if db := c.databases[e.Database]; !db.hasReceipts {
			if err := c.target.loadReceipts(c.progressReceipts(db)); err != nil {
				return err
			}
			db.hasReceipts = true
		}
	}
	return nil
}

// leaveSharedReceipt keeps a repetition with Overwrite from taking another client's keys for deleted ones.
func (c *copier) leaveSharedReceipt(db *database) error {
	if db.isShared {
		return nil
	}
	err := c.target.loadReceipts(receipts(c.target, c.source, db, sharedClaim))
	db.isShared = err == nil
	return err
}

// leaveFinalReceipts brings the receipts up to date, and adds those for the way back if the target lacks no key.
func (c *copier) leaveFinalReceipts() error {
	isComplete := !c.status.StillWritten && c.status.Differing == 0 && c.status.Evicted == 0
	now := fmt.Sprint(c.tolerance().nowMS / 1000)

	// Once its fields with TTLs have expired, the way back cannot recognize a hash that was left behind.
	isPartial := map[int]bool{}
	for k, left := range c.leftBehind {
		if left.obstacle == expiringFields {
			isPartial[k.Database] = true
		}
	}

	var list []string
	for _, db := range c.databases {
		if !db.hasReceipts && !db.hasEqualKeys() { // no key of this database has moved
			continue
		}
		list = append(list, c.progressReceipts(db)...)
		if !isComplete || isPartial[db.number] {
			continue
		}

		list = append(list, receipts(c.target, c.source, db, completeClaim(c.target, c.source, db, c.Pattern))...)
		list = append(list, receipts(c.target, c.source, db, stringWritesClaim(c.source, c.Pattern))...)
		for i := range now {
			list = append(list, endReceipt(c.target, db, c.Pattern, now[:i+1]))
		}
	}
	return c.target.loadReceipts(list)
}

// evidence is what the receipts say about the keys that only the target has. It is zero for a first copy between two sides.
type evidence struct {
	isIntact bool   // the source has lost none of the keys that an earlier copy moved
	doubt    string // why none of these keys may be deleted; empty if they may

	checksIdleTimes bool  // a key may be deleted only if it has been idle since endedAt
	endedAt         int64 // the Unix time at which the copy in the opposite direction ended
	hasNewStrings   bool  // a client may have written a string to any database of the target since endedAt
}

func (c *copier) readReceipts(db *database) (e evidence, err error) {
	has := func(holder, peer *side, claims ...string) (found bool) {
		for _, claim := range claims {
			if err == nil && !found {
				found, err = holder.hasReceipt(receipts(holder, peer, db, claim))
			}
		}
		return found
	}

	// A node reports no counts while a member does not respond, which may have restarted or evicted keys.
	source := c.source
	reportsLosses := !source.isHeadroom || source.countChanges(db.number).isKnown()

	switch {
	case has(source, c.target, begunClaim):
		e.isIntact = reportsLosses &&
			has(source, c.target, completeClaim(source, c.target, db, c.Pattern), completeClaim(source, c.target, db, AllKeys))
		e.checksIdleTimes = e.isIntact && !c.target.isHeadroom
		e.doubt = "the copy to the source was incomplete or had another scope, or the source may have lost keys since"
	case has(c.target, source, sharedClaim):
		e.doubt = "another client created keys there during the earlier copy"
	case has(c.target, source, begunClaim): // a repetition
		e.isIntact = reportsLosses && has(c.target, source, intactClaim(source, db, c.Pattern), intactClaim(source, db, AllKeys))
		e.doubt = "the earlier copy had another scope, or the source may have lost keys since"
	case source.isHeadroom: // probably the way back, but a node loses its receipts with its keys
		e.doubt = "the source has no record of a copy from this database, so the key never moved or was lost there"
	}

	if e.isIntact {
		e.doubt = ""
	}
	if err == nil && e.checksIdleTimes {
		e.endedAt, err = c.readEnd(db)
	}
	return e, err
}

// readStringWrites sets hasNewStrings. It must follow the scan that fills leftOver, and precede the first write.
func (c *copier) readStringWrites(db *database) error {
	if !db.checksIdleTimes {
		return nil
	}
	if err := c.refresh(c.target); err != nil {
		return err
	}

	isUnwritten, err := c.source.hasReceipt(slices.Concat(
		receipts(c.source, c.target, db, stringWritesClaim(c.target, c.Pattern)),
		receipts(c.source, c.target, db, stringWritesClaim(c.target, AllKeys))))
	db.hasNewStrings = !isUnwritten
	return err
}

func (s *side) loadReceipts(list []string) error {
	var commands [][]string
	for _, receipt := range list {
		commands = append(commands, []string{"SCRIPT", "LOAD", receipt})
	}
	_, err := s.Consoles[0].DoAll(commands...)
	return s.blameUnlessScriptless(err)
}

// hasReceipt reports whether any of the receipts exists.
func (s *side) hasReceipt(list []string) (bool, error) {
	command := []string{"SCRIPT", "EXISTS"}
	for _, receipt := range list {
		command = append(command, fmt.Sprintf("%x", sha1.Sum([]byte(receipt))))
	}

	replies, err := s.Consoles[0].DoAll(command)
	if err != nil {
		return false, s.blameUnlessScriptless(err)
	}
	return slices.Contains(replies[0].Words(), "1"), nil
}

// blameUnlessScriptless is like blame, but accepts a server that lacks or forbids scripts.
func (s *side) blameUnlessScriptless(err error) error {
	if redis.IsRejection(err) || !redis.MayRecover(err) {
		return nil
	}
	return s.blame(err)
}
