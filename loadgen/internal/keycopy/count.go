package keycopy

import (
	"context"
	"fmt"
	"time"

	"headroom/loadgen/probe"
	"headroom/node/timer"
)

const (
	// maxMiscounts limits the repetitions of a check whose count disagrees. SCAN repeats keys while a table shrinks.
	maxMiscounts = 3
	// maxCountLag exceeds the time for which a node counts a key that has expired.
	maxCountLag = 2 * time.Second
	// maxRecountTime limits the wait for Kvrocks, which reads all keys to count them.
	maxRecountTime = time.Hour
)

// scanAndCount is like scanPrimary, but also compares the number of listed keys with the server's own count.
func (c *copier) scanAndCount(ctx context.Context, u unit, visit func([]Key) error) (listing, error) {
	before, changesBefore, err := c.countKeys(ctx, u)
	if err != nil {
		return listing{}, err
	}
	listed, err := c.scanPrimary(ctx, u, visit)

	for end := time.Now().Add(maxCountLag); err == nil && !u.db.isSetBack; {
		after, changesAfter, err := c.countKeys(ctx, u)
		if err != nil {
			return listed, err
		}

		// A key that has come or gone meanwhile may or may not be listed. Without a stream, only other applications may write.
		slack := changesAfter - changesBefore
		if len(u.streams) == 0 && after != before {
			slack = listed.outOfScope
		}
		if after <= listed.all+slack && listed.all-slack <= max(before, after) {
			break
		}

		if time.Now().After(end) {
			c.repeatMiscounted(u.db, fmt.Sprintf("the source counts %d keys in database %d, but lists %d", after, u.db.number, listed.all))
			break
		}
		if !timer.Sleep(ctx, changeInterval) {
			return listed, ErrInterrupted
		}
	}
	return listed, err
}

func (c *copier) repeatMiscounted(db *database, reason string) {
	db.miscounts++
	if db.miscounts >= maxMiscounts {
		c.status.Unproven = reason
		return
	}
	db.isSetBack = true
	c.Observer.Repeating(reason)
}

// countKeys returns the server's count of the keys, and the number of changes that it has reported until then.
func (c *copier) countKeys(ctx context.Context, u unit) (keys, changes int64, _ error) {
	// Kvrocks reports its last count, and counts again in the background on request.
	const countedAt = "last_dbsize_scan_timestamp"
	if err := c.refresh(u.side); err != nil {
		return 0, 0, err
	}
	stale := u.shards[u.primary]
	for stale.Product == probe.ProductKvrocks && u.shards[u.primary].Info[countedAt] == stale.Info[countedAt] {
		if _, err := u.do("DBSIZE", "SCAN"); err != nil {
			return 0, 0, err
		}
		if !timer.Sleep(ctx, changeInterval) || time.Since(stale.requestedAt) > maxRecountTime {
			return 0, 0, ErrInterrupted
		}
		if err := c.refresh(u.side); err != nil {
			return 0, 0, err
		}
	}

	reply, err := u.do("DBSIZE")
	if err == nil {
		err = u.collectChanges(c.isInScope)
	}
	if stream := u.shards[u.primary].changes; stream != nil {
		changes = stream.taken
	}
	return parseInt(reply.Text), changes, err
}
