package member

import (
	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

const (
	// A key query visits the index in batches, with one acquisition of the engine's lock for each. It may run on a
	// replication connection, so it ends after about a quarter of a millisecond.
	keysPerBatch       = 256
	maxBatchesPerQuery = 16
	// sampledKeys is the number of index entries per partition from which RedisKeyspace extrapolates.
	sampledKeys = 64
)

// emptyRedisRecords has a record in the set of each database. It stands in for a key's body in the check for truncation.
var emptyRedisRecords = func() (bodies [record.RedisDatabases][]byte) {
	for i := range bodies {
		bodies[i], _ = record.AppendBody(nil, record.RedisSet(uint8(i)), record.Value{}, nil) // the name is short enough
	}
	return bodies
}()

// AnnounceRedis sets the Redis fields of this node's partition.Settings. Call it before the node runs.
func (n *Node) AnnounceRedis(namespace, addr string) {
	n.redisNamespace = namespace
	n.redisAddr = addr
}

// peerKnowsRedis reports whether a member's release understands the requests of the Redis gateway.
func (s *Namespace) peerKnowsRedis(id cluster.NodeID) bool {
	plan := s.CommittedPlan()
	i := plan.View.Index(id)
	return i >= 0 && plan.Settings[i].KnowsRedis
}

// Prefetch loads the state that requests for some records will use into the processor's caches.
func (s *Namespace) Prefetch(kind wire.Kind, digests []record.Digest) {
	if len(digests) >= minPrefetchRequests {
		s.prefetchAll(kind, digests)
	}
}

// queryKeys serves or forwards a wire.KindRedisKeys. It reads no device.
func (s *Namespace) queryKeys(q *txn.Request) {
	var query wire.KeyQuery
	if query.Parse(q.Body) != nil {
		s.n.reply(q.From, &wire.Reply{Status: wire.StatusBadRequest})
		return
	}

	pid := q.Digest.Partition()
	if ticket, serves := s.Routes.BeginMasterRead(pid); serves {
		page := s.readKeyPage(pid, query)
		if ticket.Valid() && !s.leaseExpired() {
			s.n.reply(q.From, &wire.Reply{Bins: page.Append(nil)})
			return
		}
	}

	if master := s.MasterOf(pid); master != 0 && master != s.n.id && !q.Forwarded {
		s.forward(master, q)
	} else {
		s.n.reply(q.From, &wire.Reply{Status: wire.StatusNotMaster})
	}
}

// MasterOf returns the acting master of a partition, or zero. During a View change, it may be wrong.
func (s *Namespace) MasterOf(pid int) cluster.NodeID {
	plan := s.CommittedPlan()
	i, ok := s.Routes.Master(pid)
	if plan == nil || !ok || int(i) >= len(plan.View.Members) {
		return 0
	}
	return plan.View.Members[i].Node
}

func (s *Namespace) readKeyPage(pid int, q wire.KeyQuery) (page wire.KeyPage) {
	second := uint32(s.n.Now().WallMS / 1000)
	var cut uint32 // the place of the first key that does not fit
	visit := func(d *record.Digest, m *record.Meta) {
		if database, ok := s.databaseOf(d, m, second); !ok || database != q.Database || cut != 0 {
			return
		}

		if q.Digests > 0 {
			// A cursor cannot separate keys with the same place.
			if n := len(page.Digests); n >= int(q.Digests) && page.Digests[n-1].Place() != d.Place() {
				cut = d.Place()
				return
			}
			page.Digests = append(page.Digests, *d)
		}
		page.Count++
	}

	page.Next = q.Cursor
	for range maxBatchesPerQuery {
		next, done := s.store.ScanMeta(pid, storage.Cursor(page.Next), keysPerBatch, visit)
		if done || cut != 0 {
			page.Next = cut
			break
		}
		page.Next = uint32(next)
	}
	return page
}

// databaseOf returns the database of an index entry, if the entry is a Redis key that exists at that Unix second.
func (s *Namespace) databaseOf(d *record.Digest, m *record.Meta, second uint32) (database uint8, ok bool) {
	database, ok = d.RedisDatabase()
	return database, ok && m.Live(second) && !s.Truncation.Truncated(m.Version, emptyRedisRecords[database])
}

// RedisKeyspace estimates the keys of each database that this node masters, and those among them that have a TTL. The
// result is exact while no partition has more than sampledKeys entries.
func (s *Namespace) RedisKeyspace() (keys, expiring [record.RedisDatabases]float64) {
	second := uint32(s.n.Now().WallMS / 1000)
	for pid := range cluster.Partitions {
		stats := s.store.Partition(pid)
		if stats.Records == 0 || s.MasterOf(pid) != s.n.id {
			continue
		}

		weight := max(1, float64(stats.Records+stats.Tombstones)/sampledKeys)
		s.store.ScanMeta(pid, 0, sampledKeys, func(d *record.Digest, m *record.Meta) {
			if database, ok := s.databaseOf(d, m, second); ok {
				keys[database] += weight
				if m.Expiry != 0 {
					expiring[database] += weight
				}
			}
		})
	}
	return keys, expiring
}

// RedisSkew describes the largest of the partitions that a node masters.
type RedisSkew struct {
	Sample       record.Digest // one of its Redis keys
	Records      int64
	TotalRecords int64 // the records of all these partitions
	Partitions   int
}

// LargestRedisPartition reads each partition's counters, and a few index entries of the largest. ok is false unless
// most of those are Redis keys.
func (s *Namespace) LargestRedisPartition() (skew RedisSkew, ok bool) {
	largest := 0
	for pid := range cluster.Partitions {
		if s.MasterOf(pid) != s.n.id {
			continue
		}

		records := s.store.Partition(pid).Records
		skew.Partitions++
		skew.TotalRecords += records
		if records > skew.Records {
			largest, skew.Records = pid, records
		}
	}

	second := uint32(s.n.Now().WallMS / 1000)
	keys, others := 0, 0
	s.store.ScanMeta(largest, 0, keysPerBatch, func(d *record.Digest, m *record.Meta) {
		if _, isKey := s.databaseOf(d, m, second); isKey {
			skew.Sample = *d
			keys++
		} else if m.Live(second) {
			others++
		}
	})
	return skew, skew.Records > 0 && keys > others
}
