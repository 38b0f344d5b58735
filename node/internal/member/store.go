package member

import (
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/compression"
	"headroom/node/hlc"
	"headroom/node/internal/member/durable"
	"headroom/node/internal/member/reclaim"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/xdrlink"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// Store is the engine that holds a namespace's records. *storage.Engine implements it and documents
// the methods.
type Store interface {
	txn.Store
	reclaim.Store
	durable.LogPositions

	DeviceToAwait(p int) int
	GetMayBlock() bool
	Get(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok bool)
	GetCached(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok bool)
	AppendCompressed(dst []byte, d *record.Digest, v record.Version, original []byte) (out []byte, ok bool)
	Dictionary() *compression.Dictionary
	NeedsDeviceRead(d *record.Digest) bool
	GetMany(digests []record.Digest, f func(i int, m record.Meta, body []byte, ok bool) (more bool))
	GetBatch(b storage.Batch) []storage.GetResult
	PrefetchRecords(digests []record.Digest)
	PrefetchBucketHash(d *record.Digest)
	Scan(p int, cursor storage.Cursor, max int, fn func(d *record.Digest, m *record.Meta, body []byte)) (next storage.Cursor, done bool)
	ScanMeta(p int, cursor storage.Cursor, max int, fn func(d *record.Digest, m *record.Meta)) (next storage.Cursor, done bool)
	MayHaveRedisKeys(database uint8) bool
	RedisKeys(p int, database uint8) storage.KeyCount
	SkipWrittenSince(p int, cursor storage.Cursor, stamp hlc.Stamp) storage.Cursor
	Bounds() storage.Bounds
	BucketHashes(p int, sums *[wire.SubBuckets]uint64)
	NextStamp() hlc.Stamp
	DropPartition(p int)
	RemoveDurably(d *record.Digest, v record.Version) bool
	Regimes(p int) []uint32
	AddUptime(d time.Duration) error

	Fullness(p, extra int) float64
	BodySize(d *record.Digest) int
	OnDevices() bool
	NumDevices() int
	DeviceSlotOf(p int) int
	NumHealthyDevices() int
	ProbeWorkingDevices(withWrites bool)
	DetachFailedDevices()
	Access(p int) storage.Access
	Recovery() storage.Recovery
	Flush() error
	UnflushedSince(p int) cluster.Instant
	PartitionsUnflushedBefore(t cluster.Instant) []int
	RetireDictionaries() error
	Shutdown() error
}

// trackingStore adapts the engine for the transaction cores. It tracks writes of tombstones, of records
// with a TTL, and of truncated records.
type trackingStore struct {
	Store
	namespace *Namespace
}

// setAndKeyTracker tracks whether stored records may contain a set name or a key. The index does not show that.
type setAndKeyTracker struct {
	since      hlc.Stamp   // records with an earlier stamp may predate this process, and so may contain both
	sets, keys atomic.Bool // a record with a set, or with a key, was stored since startup
}

// mayDropSetOrKey reports whether the stored record may have a set name or a key that body lacks. It implements
// txn.Config.MayDropSetOrKey.
func (ns *Namespace) mayDropSetOrKey(d *record.Digest, body record.Body) bool {
	m, ok := ns.store.Meta(d)
	if !ok {
		return false
	}

	unknown := m.Version.Stamp < ns.setsAndKeys.since
	mayHaveSet := unknown || ns.setsAndKeys.sets.Load()
	mayHaveKey := unknown || ns.setsAndKeys.keys.Load()
	return (mayHaveSet && !body.HasSet()) || (mayHaveKey && !body.HasKey())
}

// trackWrite updates the namespace's setAndKeyTracker, origin, provenance and Reaper for a version that is about to be
// stored. It may set m.Shortens.
func (s trackingStore) trackWrite(m *record.Meta, body record.Body) {
	names := &s.namespace.setsAndKeys
	if body.HasSet() && !names.sets.Load() {
		names.sets.Store(true)
	}
	if body.HasKey() && !names.keys.Load() {
		names.keys.Store(true)
	}
	s.namespace.markIfExpiredOnArrival(m)
	s.namespace.origin.TrackVersion(m)
	if m.Expiry == 0 && !m.Tombstone {
		return
	}
	s.namespace.provenance.RecordDelete(m.Version.Regime)
	s.namespace.Reaper.RecordTTLOrTombstone()
}

// MaxBody implements txn.Store. It returns the size of the largest record that every member can store.
func (s trackingStore) MaxBody() int {
	if c := s.namespace.plan.Load(); c != nil && c.Policy.MaxRecordBytes != 0 {
		return min(s.Store.MaxBody(), int(c.Policy.MaxRecordBytes))
	}
	return s.Store.MaxBody()
}

// Put implements txn.Store. It rejects a record that another member or an XDR destination could not store.
func (s trackingStore) Put(d *record.Digest, m record.Meta, body []byte) error {
	cannotBeShipped := len(body) > record.MaxSizeOfRelease10 && slices.ContainsFunc(s.namespace.shippers, (*xdrlink.Shipper).HasRelease10)
	if len(body) > s.MaxBody() || cannotBeShipped {
		return record.ErrTooBig
	}
	if !m.Version.Stamp.IsRenewal() {
		s.namespace.Eviction.Accesses.RecordWrite(d)
	} else if old, exists := s.Store.Meta(d); exists {
		s.namespace.Eviction.Accesses.RecordRenewal(old.Version)
	}
	s.trackWrite(&m, body)

	if s.namespace.cfg.CommitToDevice {
		s.namespace.logPositions.BeginWrite(d.Partition())
		defer s.namespace.logPositions.EndWrite(d.Partition(), s.Store)
	}
	return s.Store.Put(d, m, body)
}

// PutNewer implements txn.Store and migrate.Store.
func (s trackingStore) PutNewer(d *record.Digest, m record.Meta, body []byte) (bool, record.Meta, bool, error) {
	s.trackWrite(&m, body)
	if !m.Tombstone && s.namespace.Truncation.Truncated(m.Version, body) && s.namespace.marksReplaceTombstones() {
		return false, record.Meta{}, false, nil // ignore a truncated record, such as one sent by a node that was absent
	}

	if s.namespace.cfg.CommitToDevice {
		s.namespace.logPositions.BeginWrite(d.Partition())
		defer s.namespace.logPositions.EndWrite(d.Partition(), s.Store)
	}
	applied, old, existed, err := s.Store.PutNewer(d, m, body)
	if applied && !m.Tombstone && s.namespace.Truncation.Truncated(m.Version, body) {
		s.namespace.Truncation.RequestSweep(d.Partition())
	}
	return applied, old, existed, err
}

// migrationStore adapts the engine for the migration core.
type migrationStore struct{ trackingStore }

func (s migrationStore) Partition(p int) migrate.PartitionSize {
	st := s.Store.Partition(p)
	return migrate.PartitionSize{Records: int(st.Records + st.Tombstones), Bytes: st.Bytes}
}

// GetMayBlock implements migrate.Store. A parallel migration reads outside its lock even from memory.
func (s migrationStore) GetMayBlock() bool {
	return s.namespace.readsFromDevice || s.namespace.cfg.ParallelMigration
}

func (s migrationStore) DropPartition(pid int) { s.namespace.dropPartitionRecords(pid) }

// dropPartitionRecords removes the records of a partition, unless its replica is offline. The caller holds the
// migration lock.
func (ns *Namespace) dropPartitionRecords(pid int) {
	ns.migration.writesOutsideLock.Wait()
	ns.Routes.WithdrawReplica(pid)

	// A leaving node keeps the records on its devices. When it returns, migration then sends only the differences.
	keepsSpare := ns.n.leaving.Load() && ns.store.OnDevices() && ns.store.Access(pid) == storage.Online && !ns.isOutdated(pid)
	if !keepsSpare && !ns.migration.core.IsOffline(pid) {
		ns.store.DropPartition(pid)
	}
}
