package member

import (
	"sync"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// With SpaceConfig.Parallel, a migration copies no record under the migration's lock. The sender
// reads records by a Fetch, and encodes them from an outbox. The receiver stores them ahead of the
// migration core, which then finds them in place.

// outboxQueues is the number of goroutines that can encode migration messages at the same time.
const outboxQueues = 16

// outbox holds the messages produced under the migration lock until they are sent. A partition's
// messages are sent in order, because they share a queue that one goroutine at a time drains.
type outbox struct {
	mu      sync.Mutex // guards all below; a leaf lock
	queues  [outboxQueues][]outgoing
	sending [outboxQueues]bool
}

type outgoing struct {
	to        cluster.NodeID
	partition int
	message   framing.Message
}

// add queues a message. Only messages with records are encoded later, because the core never
// modifies records.
func (o *outbox) add(to cluster.NodeID, m *wire.Migrate) {
	x := outgoing{to: to, partition: int(m.Partition)}
	if m.Step == wire.StepRecords {
		x.message = new(*m)
	} else {
		x.message = new(framing.Encoded(m.Append(nil)))
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queues[x.partition%outboxQueues] = append(o.queues[x.partition%outboxQueues], x)
}

// flush sends the queues that no other goroutine is sending.
func (o *outbox) flush(send func(outgoing)) {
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
func (s *Space) sendMigrateLocked(to cluster.NodeID, m *wire.Migrate) {
	if s.cfg.Parallel {
		s.mig.outbox.add(to, m)
	} else {
		s.sendMigrate(outgoing{to, int(m.Partition), m})
	}
}

func (s *Space) sendMigrate(x outgoing) {
	s.n.host.SendStriped(x.to, framing.Bulk, x.partition, wire.Header{Kind: wire.KindMigrate}, x.message)
}

// unlockMigration releases the migration's lock and sends the messages that were queued under it.
func (s *Space) unlockMigration() {
	s.mig.mu.Unlock()
	if s.cfg.Parallel {
		s.mig.outbox.flush(s.sendMigrate)
	}
}

// storeAhead stores the records of a fill outside the migration lock, if the core would accept them
// now. The core treats this like a partially stored message: it has not counted the message, and
// applies it again. Freezes, commits and drops wait for migrator.storing, so no record is stored
// after them.
func (s *Space) storeAhead(from cluster.NodeID, m *wire.Migrate) {
	if !s.cfg.Parallel || m.Step != wire.StepRecords || !s.beginStoring(from, m) {
		return
	}
	defer s.mig.storing.Done()
	for i := range m.Records {
		r := &m.Records[i]
		if _, _, _, err := (records{s.store, s}).PutNewer(&r.Digest, r.Meta, r.Body); err != nil {
			return // the core gets the same error, and handles it
		}
	}
}

func (s *Space) beginStoring(from cluster.NodeID, m *wire.Migrate) bool {
	s.mig.mu.Lock()
	defer s.mig.mu.Unlock()
	ok := s.mig.core.WouldStore(from, m)
	if ok {
		s.mig.storing.Add(1)
	}
	return ok
}
