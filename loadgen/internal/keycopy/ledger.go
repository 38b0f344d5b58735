package keycopy

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// ledger remembers the keys of all copies that use its file. It holds only numbers and salted hashes.
type ledger struct{ *table }

// serverID stands for one side in the ledger, under all its names.
type serverID uint64

// epoch stands for a period in which a database of one side has lost no keys. Its upper half is the lineage, a longer
// period in which no key has returned to an older value. A lower half of zero means that keys may be lost at any time.
type epoch uint64

// memo is the ledger's entry for one key of a pair of databases. It is the same for both directions.
type memo struct {
	base   version  // the last version that both sides had
	epochs [2]epoch // those of the two sides when they had it

	// A write is noted before it is sent, because it may take effect although the copy is killed. A key that was left
	// behind stays noted as an uncopyable version.
	pending   version
	pendingTo serverID // zero if nothing is pending
}

// openLedger opens or creates the ledger at path, and a temporary table in the same directory.
func openLedger(path string) (l ledger, temporary *table, err error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return l, nil, fmt.Errorf("%s is not a regular file", path)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return l, nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return l, nil, err
	}
	if l.table, err = newTable(f); err != nil {
		return l, nil, err
	}

	if f, err = os.CreateTemp(filepath.Dir(path), ".copy"); err == nil {
		os.Remove(f.Name())
		temporary, err = newTable(f)
	}
	if err != nil {
		l.file.Close()
	}
	return l, temporary, err
}

func (l ledger) memo(id rowID) memo {
	r := l.get(id)
	return memo{base: version{r[0], int64(r[1])}, epochs: [2]epoch{epoch(r[2]), epoch(r[3])},
		pending: version{r[4], int64(r[5])}, pendingTo: serverID(r[6])}
}

func (l ledger) putMemo(id rowID, m memo) {
	if m.base == absentKey && m.pendingTo == 0 {
		m = memo{} // frees the row
	}
	l.put(id, row{m.base.digest, uint64(m.base.expiresMS), uint64(m.epochs[0]), uint64(m.epochs[1]),
		m.pending.digest, uint64(m.pending.expiresMS), uint64(m.pendingTo)})
}

// covers reports whether a side has lost no keys since the memo was written, given its current epoch.
func (m memo) covers(e epoch) bool { return uint32(e) != 0 && slices.Contains(m.epochs[:], e) }

// sharesLineage reports whether a side has reverted no values since the memo was written, given its current epoch.
func (m memo) sharesLineage(e epoch) bool {
	return m.epochs[0]>>32 == e>>32 || m.epochs[1]>>32 == e>>32
}

// identify returns the ID of the first name that the ledger knows, or a new one, and gives that ID to all names. It never
// returns other. A wrong match deletes nothing, because the epochs differ.
func (l ledger) identify(names []string, other serverID) (id serverID, _ error) {
	err := l.update(func() {
		for _, name := range names {
			if known := serverID(l.get(l.hash("server", name))[0]); known != other {
				id = cmp.Or(id, known)
			}
		}
		id = cmp.Or(id, serverID(rand.Uint64()))

		for _, name := range names {
			l.put(l.hash("server", name), row{uint64(id)})
		}
	})
	return id, err
}

// findEpoch returns the epoch of a database: the one that an earlier copy has saved for the same history, or a new one.
func (l ledger) findEpoch(list shards, database int) epoch {
	first, history := list[0], list.history(database)
	lineage := epoch(l.hash("lineage", list.describe(database, (*shard).reverts)).number() << 32)
	if history == "" && first.changes == nil {
		return lineage
	}
	r := l.get(l.hash("epoch", history))
	e, commands, savedAt := epoch(r[0]), int64(r[1]), time.UnixMilli(int64(r[2]))

	// The history of a server other than a node can recur, after CONFIG RESETSTAT or with a reused process ID.
	elapsed := first.requestedAt.Sub(savedAt)
	wasReset := elapsed > 0 && list.commands() < commands
	hasRestarted := first.RunID == "" && time.Duration(first.Uptime.Value+1)*time.Second < elapsed
	if e == 0 {
		e = lineage | epoch(rand.Uint32())
	} else if !first.isNode() && (wasReset || hasRestarted) {
		e = epoch(rand.Uint64())
	}
	l.saveEpoch(list, database, e)
	return e
}

// saveEpoch lets later copies find an epoch, as long as the history of the database stays the same.
func (l ledger) saveEpoch(list shards, database int, e epoch) {
	if history := list.history(database); history != "" {
		r := row{uint64(e), uint64(list.commands()), uint64(time.Now().UnixMilli())}
		_ = l.update(func() { l.put(l.hash("epoch", history), r) }) // the next update reports a failure
	}
}

// updateMayReplace decides whether the copy may replace the keys of a database that the ledger does not know. Only the first
// copy between two databases may, until it has completed a pass. Afterwards, such a key was created on both sides. On a way
// back, the target's version may be the newer one. Any copy from nodes may be a way back whose ledger is elsewhere.
func (c *copier) updateMayReplace(db *database, wants bool) error {
	direction := func(from, to *side) rowID { return c.ledger.hash("direction", fmt.Sprint(from.id, to.id)) }
	completed := c.ledger.hash("pair", db.pairName)

	return c.ledger.update(func() {
		c.ledger.put(direction(c.source, c.target), row{1})
		if !wants {
			c.ledger.put(completed, row{1})
		}
		isWayBack := c.source.isNode() || c.ledger.get(direction(c.target, c.source)) != row{}
		db.mayReplace = c.ledger.get(completed) == row{} && (!isWayBack || c.TrustSource)
	})
}

// pairName names a database of both sides, in the same way for both directions.
func (c *copier) pairName(database int) string {
	source := fmt.Sprint(c.source.id, "/", c.source.number(database))
	target := fmt.Sprint(c.target.id, "/", c.target.number(database))
	return min(source, target) + " " + max(source, target)
}
