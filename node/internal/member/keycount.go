package member

import (
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

const (
	// sampledEntries is the number of a partition's index entries that sampleKeys reads.
	sampledEntries = 64
	// maxCheckedKeys is the number of keys up to which countKeys looks for expired ones.
	maxCheckedKeys = 256
)

// RedisKeyspace returns the keys of each database that this node masters. They are estimates until a truncation is swept.
func (ns *Namespace) RedisKeyspace() (counts [record.RedisDatabases]storage.KeyCount) {
	var mastered wire.PartitionSet
	for pid := range cluster.Partitions {
		if ns.MasterOf(pid) == ns.n.id {
			mastered.Add(pid)
		}
	}

	for database := range counts {
		counts[database] = ns.countKeys(uint8(database), &mastered)
	}
	return counts
}

// countServedKeys returns the keys of a database in some partitions. ok is false unless this node has served all of them
// meanwhile, and none has truncated records.
func (ns *Namespace) countServedKeys(database uint8, partitions *wire.PartitionSet) (keys int64, ok bool) {
	hashRoutes := func() (hash uint64, ok bool) {
		const oddFactor = 0x9e3779b97f4a7c15
		for pid := range partitions.All {
			ticket, serves := ns.Routes.BeginMasterRead(pid)
			if !serves || ns.Truncation.MayStoreTruncated(pid) {
				return 0, false
			}
			hash = hash*oddFactor + ticket.RouteVersion()
		}
		return hash, true
	}

	before, ok := hashRoutes()
	if !ok {
		return 0, false
	}
	keys = ns.countKeys(database, partitions).Keys
	after, ok := hashRoutes()
	return keys, ok && after == before
}

// countKeys sums the store's counters, which include the expired keys that the reaper has not removed yet. In a small
// database, such as that of an application's tests, it can afford to leave those out.
func (ns *Namespace) countKeys(database uint8, partitions *wire.PartitionSet) storage.KeyCount {
	if !ns.store.MayHaveRedisKeys(database) {
		return storage.KeyCount{}
	}

	sum := func(checksExpiry bool) (total storage.KeyCount) {
		for pid := range partitions.All {
			n := ns.store.RedisKeys(pid, database)
			isTruncated := n.Keys > 0 && ns.Truncation.MayStoreTruncated(pid)
			mayBeExpired := checksExpiry && n.Expiring > 0
			if isTruncated || mayBeExpired {
				if sample, isExact := ns.sampleKeys(pid, database); isExact || isTruncated {
					n = sample
				}
			}
			total.Keys += n.Keys
			total.Expiring += n.Expiring
		}
		return total
	}

	total := sum(false)
	if total.Expiring > 0 && total.Keys <= maxCheckedKeys {
		return sum(true)
	}
	return total
}

// sampleKeys estimates the existing keys of a database in a partition from its first entries.
func (ns *Namespace) sampleKeys(pid int, database uint8) (n storage.KeyCount, isExact bool) {
	second := ns.n.Now().UnixSeconds()
	_, isExact = ns.store.ScanMeta(pid, 0, sampledEntries, func(d *record.Digest, m *record.Meta) {
		if of, ok := ns.databaseOf(d, m, second); ok && of == database {
			n.Keys++
			n.Expiring += int64(min(m.Expiry, 1))
		}
	})
	if isExact {
		return n, true
	}

	stats := ns.store.Partition(pid)
	entries := stats.Records + stats.Tombstones
	return storage.KeyCount{Keys: n.Keys * entries / sampledEntries, Expiring: n.Expiring * entries / sampledEntries}, false
}
