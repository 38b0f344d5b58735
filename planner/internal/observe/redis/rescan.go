package redis

import (
	"context"
	"fmt"
	"time"

	"headroom/node/timer"
	"headroom/planner/internal/observe"
)

// rescan measures the same part of each database again, so that the difference shows which patterns grow. SCAN returns
// keys in the order of their hashes, so scanning the same number of keys yields nearly the same keys.
func (k *keyspace) rescan(ctx context.Context) error {
	began := time.Now()
	k.secondsBetweenScans = began.Sub(k.scannedAt).Seconds()
	for _, db := range k.databases {
		if !db.server.IsOpen() || len(db.measuredKeys) == 0 || db.drawsRandomKeys {
			continue
		}
		later, err := db.rescan(ctx, began.Add(2*observe.MaxSamplingTime))
		if err != nil {
			return fmt.Errorf("%s: %w", db.server.Addr, err)
		}
		db.rescanned = later
	}
	return nil
}

// rescan returns the database as it is now, or nil if it cannot be scanned by the deadline.
func (db *database) rescan(ctx context.Context, deadline time.Time) (*database, error) {
	if ok, err := db.server.selectDatabase(db.number); !ok {
		return nil, err
	}
	r, err := db.server.Request([]string{"DBSIZE"})
	if err != nil {
		return nil, err
	}
	later := &database{server: db.server, number: db.number, overheadBytes: db.overheadBytes, scanCursor: "0"}
	later.numKeys, _ = replyInteger(r[0])

	// A partial scan is repeated with as many keys. A complete one should stay complete although keys were added.
	want := len(db.measuredKeys)
	if db.allKeysListed {
		want = max(2*want, minMeasuredKeys)
	}
	for !later.scanEnded && len(later.measuredKeys) < want {
		if _, err := later.measurePage(); err != nil || time.Now().After(deadline) {
			return nil, err
		}
		if !timer.Sleep(ctx, observe.SamplePause) {
			return nil, ctx.Err()
		}
	}

	if !later.allKeysListed {
		later.measuredKeys = later.measuredKeys[:min(want, len(later.measuredKeys))]
		if len(later.measuredKeys) == 0 || later.numKeys == 0 {
			return nil, nil
		}
	}
	return later, nil
}
