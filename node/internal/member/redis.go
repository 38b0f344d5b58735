package member

import (
	"cmp"
	"slices"
	"sync/atomic"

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
)

// emptyRedisRecords has a record in the set of each database. It stands in for a key's body in the check for truncation.
var emptyRedisRecords = func() (bodies [record.RedisDatabases][]byte) {
	for i := range bodies {
		bodies[i], _ = record.AppendBody(nil, record.RedisSet(uint8(i)), record.Value{}, nil) // the name is short enough
	}
	return bodies
}()

// Prefetch loads the state that requests for some records will use into the processor's caches. It skips the records whose
// requests are forwarded.
func (ns *Namespace) Prefetch(kind wire.Kind, digests []record.Digest) {
	if len(digests) < minPrefetchRequests {
		return
	}

	var buf [32]record.Digest
	for group := range slices.Chunk(digests, len(buf)) {
		local := buf[:0]
		for i := range group {
			if ns.Routes.ForwardsTo(group[i].Partition()) == 0 {
				local = append(local, group[i])
			}
		}
		ns.prefetchAll(kind, local)
	}
}

// queryKeys serves or forwards a wire.KindRedisKeys. It reads no device.
func (ns *Namespace) queryKeys(q *txn.Request) {
	var query wire.KeyQuery
	if query.Parse(q.Body) != nil {
		ns.n.reply(q.From, &wire.Reply{Status: wire.StatusBadRequest})
		return
	}

	pid := q.Digest.Partition()
	if ticket, serves := ns.Routes.BeginMasterRead(pid); serves {
		if query.Digests > 0 { // a mere count names no key
			ns.Eviction.Accesses.RecordScan()
		}
		bins, ok := ns.encodeKeyReply(pid, query)
		if ok && ticket.Valid() && !ns.leaseExpired() {
			ns.n.reply(q.From, &wire.Reply{Bins: bins})
			return
		}
	}

	master := ns.MasterOf(pid)
	mayForward := master != 0 && master != ns.n.id && !q.Forwarded
	if mayForward && (query.Partitions == nil || ns.readsShortForms(master)) {
		ns.forward(ns.n.host.Now(), master, q)
	} else {
		ns.n.reply(q.From, &wire.Reply{Status: wire.StatusNotMaster})
	}
}

func (ns *Namespace) encodeKeyReply(pid int, q wire.KeyQuery) (_ []byte, ok bool) {
	if q.Partitions != nil {
		keys, ok := ns.countServedKeys(q.Database, q.Partitions)
		return wire.AppendU64(nil, uint64(keys)), ok
	}
	if q.Database != wire.CountChanges {
		page := ns.readKeyPage(pid, q)
		return page.Append(nil), true
	}

	counts := wire.ChangeCounts{Evictions: ns.Eviction.EvictedRecords()}
	for database := range counts.Writes {
		counts.Writes[database] = ns.RedisWrites[database].read()
	}
	return counts.Append(nil), true
}

// WriteCounter counts the intervals between two reads in which there was a write. Only the first write of an interval
// changes it, so the workers do not contend for its cache line.
type WriteCounter struct {
	state atomic.Uint64 // twice the count, plus one if there was a write since the last read
}

// Mark records a write.
func (c *WriteCounter) Mark() {
	if c.state.Load()&1 == 0 {
		c.state.Or(1)
	}
}

func (c *WriteCounter) read() uint64 {
	state := c.state.Load()
	if state&1 == 1 {
		c.state.CompareAndSwap(state, state+1) // it fails only if another read has done the same
	}
	return (state + 1) / 2
}

// MasterOf returns the acting master of a partition, or zero. During a View change, it may be wrong.
func (ns *Namespace) MasterOf(pid int) cluster.NodeID {
	plan := ns.CommittedPlan()
	i, ok := ns.Routes.Master(pid)
	if plan == nil || !ok || int(i) >= len(plan.View.Members) {
		return 0
	}
	return plan.View.Members[i].Node
}

func (ns *Namespace) readKeyPage(pid int, q wire.KeyQuery) (page wire.KeyPage) {
	second := ns.n.Now().UnixSeconds()
	var cut uint32 // the place of the first key that does not fit; zero while all keys fit
	visit := func(d *record.Digest, m *record.Meta) {
		if database, ok := ns.databaseOf(d, m, second); !ok || database != q.Database || cut != 0 {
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

	// The first batch suffices if all its entries are keys of the database.
	batch := min(int(cmp.Or(q.Digests, keysPerBatch))+1, keysPerBatch)
	page.Next = q.Cursor
	for range maxBatchesPerQuery {
		next, done := ns.store.ScanMeta(pid, storage.Cursor(page.Next), batch, visit)
		batch = keysPerBatch
		if done || cut != 0 {
			page.Next = cut // zero marks the end of the partition
			break
		}
		page.Next = uint32(next)
	}
	return page
}

// databaseOf returns the database of an index entry, if the entry is a Redis key that exists at that Unix second.
func (ns *Namespace) databaseOf(d *record.Digest, m *record.Meta, second uint32) (database uint8, ok bool) {
	database, ok = d.RedisDatabase()
	return database, ok && m.Live(second) && !ns.Truncation.Truncated(m.Version, emptyRedisRecords[database])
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
func (ns *Namespace) LargestRedisPartition() (skew RedisSkew, ok bool) {
	largest := 0
	for pid := range cluster.Partitions {
		if ns.MasterOf(pid) != ns.n.id {
			continue
		}

		records := ns.store.Partition(pid).Records
		skew.Partitions++
		skew.TotalRecords += records
		if records > skew.Records {
			largest, skew.Records = pid, records
		}
	}

	second := ns.n.Now().UnixSeconds()
	keys, others := 0, 0
	ns.store.ScanMeta(largest, 0, keysPerBatch, func(d *record.Digest, m *record.Meta) {
		if _, isKey := ns.databaseOf(d, m, second); isKey {
			skew.Sample = *d
			keys++
		} else if m.Live(second) {
			others++
		}
	})
	return skew, skew.Records > 0 && keys > others
}
