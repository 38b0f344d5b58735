package member

import (
	"cmp"
	"math"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// forwarder tracks the requests that this node has forwarded, and relays their responses or fails them.
type forwarder struct {
	*env
	lease     *lease
	responder *responder

	forwards forwardTable
}

// ForwardsInFlight returns the number of forwarded requests in flight.
func (f *forwarder) ForwardsInFlight() int { return f.forwards.len() }

// tryForward forwards a LocalCaller's request, or a get for a replica, if another node is its master. It takes no shard's lock.
func (ns *Namespace) tryForward(q *txn.Request) (ok bool) {
	to := ns.Routes.ForwardsTo(q.Digest.Partition())
	if to == 0 || (q.Forwarded && !q.ToReplica) || q.Deadline == 0 {
		return false
	}
	if !isRepeatableRead(q.Kind) { // for the others, see shedRelayedReplyIfBusy
		ns.reserveRecordBytes(q)
	}

	// A LocalCaller has just computed the deadline from the timeout, which saves reading the clock again.
	submittedAt := q.Deadline.Add(-time.Duration(q.DeadlineMS) * time.Millisecond)
	if q.DeadlineMS == 0 || q.Forwarded {
		submittedAt = ns.n.host.Now()
	}
	ns.forward(submittedAt, to, q)
	return true
}

// isRepeatableRead reports whether a request of this kind changes nothing, so that its client may send it again.
func isRepeatableRead(k wire.Kind) bool {
	if k == wire.KindRedis {
		return planted.Is(planted.RedisForwardRepeated)
	}
	return k == wire.KindGet || k == wire.KindGetHeader || k == wire.KindRedisKeys
}

// NumberedConn is a framing.Conn with a number that differs from those of most other connections.
type NumberedConn interface{ Number() uint32 }

// forwardingKey returns the key that selects a request's stripe. The requests of a pipeline have the same key, so
// they stay in order and share packets, while different clients use different cores.
func forwardingKey(from *txn.RequestSource) int {
	origin := from.Conn
	if batch, ok := origin.(*batchReply); ok {
		origin = batch.conn
	}

	var key uint32
	switch o := origin.(type) {
	case framing.LocalCaller:
		key = uint32(from.ID >> 32)
	case NumberedConn:
		key = o.Number()
	}
	return int(key & math.MaxInt32)
}

// forward passes a request on to its master, which does not forward it again.
func (ns *Namespace) forward(now cluster.Instant, master cluster.NodeID, q *txn.Request) {
	if q.Kind != wire.KindGet || !ns.tryZoneRead(now, master, q) {
		ns.sendForward(now, master, q, zoneRead{})
	}
}

// forwardedFrame returns the kind and the payload in which a node gets q. For a node of release 0.10, a partial read is
// the operate that it was, or else a get of the whole record.
func (ns *Namespace) forwardedFrame(to cluster.NodeID, q *txn.Request) (wire.Kind, framing.Message) {
	isPlain := q.Selection == wire.SelectRecord && q.HeldVersion == 0 && !q.ToReplica
	switch {
	case !isPlain && ns.readsShortForms(to):
		return wire.KindRead, (*wire.Read)(&q.Request)
	case q.Selection == wire.SelectOps:
		return wire.KindOperate, &q.Request
	}
	return q.Kind, &q.Request
}

// sendForward sends a request to another node. If it cannot be sent, the client gets StatusNotMaster and retries, which
// is safe because nothing was applied.
func (ns *Namespace) sendForward(now cluster.Instant, to cluster.NodeID, q *txn.Request, z zoneRead) {
	n := ns.n
	key := forwardingKey(&q.From)
	ns.Stats.Forwards.Add(uint32(key), 1)
	nsIndex, hasNamespace := ns.idOnPeer(to)
	if !hasNamespace || n.IsRemoved() {
		n.reply(q.From, &wire.Reply{Status: wire.StatusNotMaster})
		return
	}
	if len(q.Body) > wire.MaxBodyOfRelease10 && ns.releaseOf(to) == wire.OldestRelease {
		n.reply(q.From, &wire.Reply{Status: wire.StatusTooBig})
		return
	}

	// The request is registered before it is sent, because another goroutine may receive the response at once.
	stripe := n.host.ForwardingStripe(to, key)
	request := forwardedRequest{
		origin:   q.From,
		node:     to,
		gate:     &n.gatesOf(to).master,
		sentAt:   now,
		stripe:   uint8(stripe),
		isRead:   isRepeatableRead(q.Kind),
		deadline: cmp.Or(q.Deadline, cluster.Never),
		zoneRead: z,
	}
	q.ToReplica = z.isDetour
	if z.isDetour {
		request.deadline = wire.ReplicaDeadline(now, request.deadline)
	}
	id, ok := uint32(0), q.IsAdmitted || request.gate.admit()
	if ok {
		id, ok = n.forwards.add(&request)
	}
	if !ok {
		n.reply(q.From, n.overloaded(wire.QueueMaster))
		return
	}
	request.gate.waiting.Add(1)

	q.SentMS = uint32(time.Duration(now).Milliseconds()) // the receiver measures queueing against this node's clock
	q.DeadlineMS = wire.TimeoutMS(q.Deadline.Sub(now))
	kind, message := ns.forwardedFrame(to, q)
	h := wire.Header{Kind: kind, Flags: wire.FlagForwarded, ID: ns.nameHashTag | uint64(id)}
	if m := q.From.StageTimes; m != nil && !m.NodeSampledOnly {
		h.Flags |= wire.FlagStages
	}
	if q.FromGateway {
		h.Flags |= wire.FlagGateway
	}

	// Each node numbers its own namespaces, and the message carries the receiver's number.
	q.Namespace = nsIndex
	var sent bool
	if stripe == 0 {
		sent = n.host.Send(to, framing.Replication, h, message)
	} else {
		sent = n.host.SendStriped(to, framing.Replication, key, h, message)
	}
	q.Namespace = ns.id
	if sent {
		return
	}

	// A lost connection may have failed the request already. Only the caller that takes it from the table responds.
	if _, ok := n.forwards.take(id); ok {
		request.gate.waiting.Add(-1)
		request.recordFailure(now)
		n.reply(q.From, &wire.Reply{Status: wire.StatusNotMaster})
	}
}

// The frame ID of a forwarded request has its nameHashTag in the upper half, and its forwardTable ID in the lower.
const (
	tagMask   = 0xffffffff_00000000
	tagMarker = 1 << 63 // set in every tag
)

// nameHashTag returns the tag for a namespace's forwarded requests. The receiver checks the tag, because the
// receiver may have restarted with different namespaces.
func nameHashTag(name string) uint64 { return hashName(name)&tagMask | tagMarker }

// matchesLocalNamespace reports whether the namespace number in a forwarded request refers to the same
// namespace on this node as on the sender.
func (nt *namespaceTable) matchesLocalNamespace(id uint64, number uint8) bool {
	return int(number) < len(nt.namespaces) && nt.namespaces[number].nameHashTag == id&tagMask
}

// relayForwardedReply relays the response to a forwarded request.
func (f *forwarder) relayForwardedReply(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	request, ok := f.forwards.take(uint32(h.ID))
	if !ok {
		return // the request has already timed out
	}

	var stages wire.Stages
	var err error
	if h.Flags&wire.FlagStages != 0 {
		payload, err = stages.Parse(payload)
	}
	r := &s.reply // a local variable would be allocated
	*r = wire.Reply{}
	if err == nil {
		err = r.Parse(payload)
	}
	if err != nil {
		c.Close(err)
		*r = wire.Reply{Status: request.statusIfLost()}
	}

	now := s.sharedClock(f.lease).Mono
	request.recordReply(r, now)
	request.complete(r, s.CounterStripe)

	if r.Status == wire.StatusInDoubt {
		r.Status = request.statusIfLost() // release 0.10 takes every operate for a write
	}
	if r.Status == wire.StatusTimeout && now < request.deadline {
		r.Status = wire.StatusNotMaster // the master has overestimated the request's age, so the client retries
	}
	if f.responder.shedRelayedReplyIfBusy(&request, r) {
		*r = wire.Reply{Status: wire.StatusBusy}
	}

	if request.origin.StageTimes != nil {
		request.origin.StageTimes.MasterStages = new(stages)
	}
	f.responder.reply(request.origin, r)
}

// recordReply passes the master's reply to the gate of a request.
func (f *forwardedRequest) recordReply(r *wire.Reply, now cluster.Instant) {
	if !r.Status.Retryable() {
		f.gate.leave(now.Sub(f.sentAt))
		return
	}

	f.gate.waiting.Add(-1)
	f.recordFailure(now)
	if q := r.Queue(); q != wire.QueueNone && q != wire.QueueRecord {
		f.gate.rejected.Add(1)
	}
}

// failForwards fails the forwarded requests that are overdue or whose connection is lost. isLost may be nil.
func (f *forwarder) failForwards(isLost func(*forwardedRequest) bool) {
	now := f.host.Now()
	for _, r := range f.forwards.takeFailed(now, isLost) {
		r.gate.leave(now.Sub(r.sentAt))
		r.recordFailure(now)
		f.responder.reply(r.origin, &wire.Reply{Status: r.statusIfLost()})
	}
}
