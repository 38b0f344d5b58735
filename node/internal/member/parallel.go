package member

import (
	"sync"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// With NamespaceConfig.ParallelMigration, a migration copies no record while it holds the migration lock. The sender reads
// the records with a Fetch, and encodes them when it flushes the outbox. The receiver stores the records
// before it passes the message to the migration core, which finds them already stored.

// outboxQueueCount is the number of goroutines that can encode migration messages at the same time.
const outboxQueueCount = 16

// outbox holds the messages produced under the migration lock until they are sent. A partition's
// messages are sent in order, because they share a queue that one goroutine at a time drains.
type outbox struct {
	mu      sync.Mutex // guards all below; a leaf lock
	queues  [outboxQueueCount][]migrationMessage
	sending [outboxQueueCount]bool
}

type migrationMessage struct {
	to         cluster.NodeID
	partition  int
	message    framing.Message
	hasRecords bool
}

// add queues a message. A message with records is encoded when it is sent, which is safe because the core
// never modifies records. Other messages are encoded immediately.
func (o *outbox) add(to cluster.NodeID, m *wire.Migrate) {
	x := migrationMessage{to: to, partition: int(m.Partition), hasRecords: m.Step == wire.StepRecords}
	if x.hasRecords {
		x.message = new(*m)
	} else {
		x.message = new(framing.Encoded(m.Append(nil)))
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queues[x.partition%outboxQueueCount] = append(o.queues[x.partition%outboxQueueCount], x)
}

// flush calls send for each queued message. It skips the queues that another goroutine is already draining.
func (o *outbox) flush(send func(migrationMessage)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.queues {
		for len(o.queues[i]) > 0 && !o.sending[i] {
			list := o.queues[i]
			o.queues[i], o.sending[i] = nil, true
			o.mu.Unlock()
			for _, x := range list {
				send(x)
			}
			o.mu.Lock()
			o.sending[i] = false
		}
	}
}

// sendMigrateLocked sends a message of the migration core, or leaves that to unlockMigration.
func (ns *Namespace) sendMigrateLocked(to cluster.NodeID, m *wire.Migrate) {
	// The replica stays incomplete until its node is upgraded. A large record is alone in its message.
	if len(m.Records) == 1 && !ns.readsBody(to, m.Records[0].Body) {
		ns.n.log.Warn("migration waits: a record exceeds the limit of release 0.10; upgrade the node", "peer", to.String())
		return
	}

	if ns.cfg.ParallelMigration {
		ns.migration.outbox.add(to, m)
	} else {
		ns.sendMigrate(migrationMessage{to, int(m.Partition), m, m.Step == wire.StepRecords})
	}
}

func (ns *Namespace) sendMigrate(x migrationMessage) {
	if x.hasRecords && ns.sendsCompressedTo(x.to) {
		ns.sendCompressedBatch(x)
		return
	}
	h := wire.Header{Kind: wire.KindMigrate}
	ns.n.host.SendStriped(x.to, framing.Bulk, x.partition, h, x.message)
}

// unlockMigration releases the migration's lock and sends the messages that were queued under it.
func (ns *Namespace) unlockMigration() {
	ns.migration.mu.Unlock()
	if ns.cfg.ParallelMigration {
		ns.migration.outbox.flush(ns.sendMigrate)
	}
}

// storeRecordsOutsideLock stores the records of a fill without holding the migration lock, if the migration core
// would accept them now. The caller still passes m to the core afterwards. The core has not counted m yet, so it
// applies m as usual and finds the records already stored. Freezes, commits and drops first wait for
// migrator.writesOutsideLock, so this function never stores a record after one of them.
func (ns *Namespace) storeRecordsOutsideLock(from cluster.NodeID, m *wire.Migrate) {
	if !ns.cfg.ParallelMigration || m.Step != wire.StepRecords || !ns.beginStoring(from, m) {
		return
	}
	defer ns.migration.writesOutsideLock.Done()
	for i := range m.Records {
		r := &m.Records[i]
		if _, _, _, err := (trackingStore{ns.store, ns}).PutNewer(&r.Digest, r.Meta, r.Body); err != nil {
			return // the core gets the same error, and handles it
		}
	}
}

// beginStoring reports whether the migration core would store the records of m. If so, the caller must call
// migrator.writesOutsideLock.Done after it has stored them.
func (ns *Namespace) beginStoring(from cluster.NodeID, m *wire.Migrate) bool {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()
	ok := ns.migration.core.WouldStore(from, m)
	if ok {
		ns.migration.writesOutsideLock.Add(1)
	}
	return ok
}
