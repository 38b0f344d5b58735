package member

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// maxMigrationReadTime limits the duration of one migration Fetch, so that it does not starve other reads. A
// disk that reads 80 records a second reads 4 or 5 in that time.
const maxMigrationReadTime = 50 * time.Millisecond

// Fetch reads records from a device. The Host calls Read, which blocks on the device, and then
// Done, which delivers the result. It holds no lock during either call. If the Host drops a Fetch,
// the waiting operation continues at its deadline or in the next View.
type Fetch interface {
	// Partition returns the partition whose device is read.
	Partition() int
	// IsBulk reports whether the read is for a migration, which has lower priority than requests.
	IsBulk() bool
	Read()
	Done()
}

// recordLoad is the Fetch that reads one record for a transaction core.
type recordLoad struct {
	namespace *Namespace
	shard     int
	request   txn.LoadRequest
	result    txn.Record
	gate      *gate
	queuedAt  cluster.Instant
	isTimed   bool // deviceState.readTimer times this read
}

func (l *recordLoad) Partition() int { return l.request.Digest.Partition() }

func (l *recordLoad) IsBulk() bool { return false }

func (l *recordLoad) Read() {
	l.isTimed = l.namespace.devices.readTimer.begin(l.namespace.n.host.Now())
	l.result.Meta, l.result.Body, l.result.Found = l.namespace.store.GetCached(&l.request.Digest, nil)
}

func (l *recordLoad) Done() {
	now := l.namespace.n.host.Now()
	l.gate.leave(now.Sub(l.queuedAt))
	if l.isTimed {
		l.namespace.devices.readTimer.end(now)
	}
	l.namespace.withShardCore(l.shard, func(core *txn.Core) { core.HandleLoadResult(l.namespace.n.Now(), l.request.ID, &l.result) })
}

// submitLoadsLocked submits a shard's loads to the Host. It reports whether any were rejected, in which
// case the core has new effects.
func (ns *Namespace) submitLoadsLocked(shard int, loads []txn.LoadRequest) (again bool) {
	core := ns.shards[shard].core
	for _, l := range loads {
		g := ns.gates.readsOf(l.Digest.Partition())
		load := &recordLoad{namespace: ns, shard: shard, request: l, gate: g, queuedAt: ns.n.host.Now()}
		if (!l.IsNewWork || g.admit()) && ns.n.host.Fetch(ns, load) {
			g.waiting.Add(1)
		} else {
			core.LoadRejected(ns.n.Now(), l.ID)
			again = true
		}
	}
	return again
}

// migrationRead is the Fetch that reads a batch of one partition's records for a migration.
type migrationRead struct {
	namespace *Namespace
	view      cluster.ViewKey
	request   *migrate.Read
	result    migrate.ReadResult
}

func (m *migrationRead) Partition() int { return int(m.request.Partition) }

func (m *migrationRead) IsBulk() bool { return true }

// Read implements Fetch. It stops when the View changes, because the migration that needed the
// records has ended.
func (m *migrationRead) Read() {
	ns := m.namespace
	began := ns.n.host.Now()
	shouldStop := func() bool {
		return ns.CommittedPlan().View.Key != m.view || ns.n.host.Now().Sub(began) > maxMigrationReadTime
	}
	if !ns.readsFromDevice {
		m.result = m.request.Load(ns.store.Get, shouldStop)
		return
	}

	batch := storage.Batch{Digests: m.request.Digests, MaxBytes: wire.MaxRecordBytes, Background: true, ShouldStop: shouldStop}
	results := ns.store.GetBatch(batch)

	// Load requests the records in the order of their digests, which is that of the results.
	takeNext := func(_ *record.Digest, dst []byte) (record.Meta, []byte, bool) {
		r := &results[0]
		results = results[1:]
		return r.Meta, append(dst, r.Body...), r.Found
	}
	m.result = m.request.Load(takeNext, func() bool { return len(results) == 0 })
}

func (m *migrationRead) Done() {
	m.namespace.withMigrationCore(func(core *migrate.Core) { core.HandleReadResult(m.namespace.n.host.Now(), m.request.ID, m.result) })
	m.namespace.n.host.WakeMigration(m.namespace)
}

// submitMigrationReadsLocked submits a migration's reads to the Host. The caller holds the migration lock.
func (ns *Namespace) submitMigrationReadsLocked(reads []*migrate.Read) {
	for _, r := range reads {
		if !ns.n.host.Fetch(ns, &migrationRead{namespace: ns, view: ns.CommittedPlan().View.Key, request: r}) {
			// The queue is full. An empty result makes the core send nothing and retry the read later.
			ns.migration.core.HandleReadResult(ns.n.host.Now(), r.ID, migrate.ReadResult{})
		}
	}
}
