package storage

import (
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/record"
)

// KeyCount counts the keys of a Redis database. Keys that are expired, evicted or truncated count until they are removed.
type KeyCount struct {
	Keys     int64
	Expiring int64 // the keys with a TTL
}

// redisKeyCounts has the counts of each database by partition, or nil before the database's first key. The shard's mu
// guards a partition's count. The index file does not store the counts, so a start takes them from the entries.
type redisKeyCounts [record.RedisDatabases]atomic.Pointer[[cluster.Partitions]KeyCount]

// add adds an entry of partition p, or subtracts it.
func (c *redisKeyCounts) add(p int, en *entry, sign int64) {
	database, isKey := en.digest.RedisDatabase()
	if !isKey || en.isTombstone() || en.isObsolete() {
		return
	}
	if c[database].Load() == nil {
		c[database].CompareAndSwap(nil, new([cluster.Partitions]KeyCount))
	}

	count := &c[database].Load()[p]
	count.Keys += sign
	if en.expiry != 0 {
		count.Expiring += sign
	}
}

func (c *redisKeyCounts) clear(p int) {
	for database := range c {
		if counts := c[database].Load(); counts != nil {
			counts[p] = KeyCount{}
		}
	}
}

// MayHaveRedisKeys returns false if a database has had no key since Open.
func (e *Engine) MayHaveRedisKeys(database uint8) bool { return e.redisKeys[database].Load() != nil }

// RedisKeys returns the count of a database's keys in partition p. It reads no entry.
func (e *Engine) RedisKeys(p int, database uint8) KeyCount {
	counts := e.redisKeys[database].Load()
	if counts == nil {
		return KeyCount{}
	}

	e.shards[p].mu.Lock()
	defer e.shards[p].mu.Unlock()
	return counts[p]
}

// countRedisKeysLocked counts the keys of a partition that was loaded from the index file. It decodes no other entries.
func (e *Engine) countRedisKeysLocked(p int) {
	var buf entryBuffer
	var en entry
	for _, ref := range e.shards[p].pages {
		pg := e.pageAt(ref)
		for i := range int(pg.count) {
			copy(en.digest[len(en.digest)-digestTailSize:], e.encodedEntry(pg, i, &buf)[pg.entrySize-digestTailSize:])
			if _, isKey := en.digest.RedisDatabase(); isKey {
				e.loadEntryLocked(p, pg, i, &en)
				e.redisKeys.add(p, &en, added)
			}
		}
	}
}
