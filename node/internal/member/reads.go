package member

import (
	"slices"
	"sync"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/routing"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// optimisticRead is a read that skips the shard's lock. The caller reads the record first. Namespace.isReadValid
// then checks that this node served the partition throughout, and that no write of the record is in flight. A
// node that was paused in between therefore does not return stale data.
type optimisticRead struct {
	namespace *Namespace
	ticket    routing.ReadTicket
	// barrierTerm is quorum.Barrier.Term from before the record was read, if isStrong is set.
	barrierTerm uint64
	isStrong    bool
	meta        record.Meta
	body        []byte
	found       bool
}

// beginRead starts a read if this node serves the partition. The caller then reads the record.
func (ns *Namespace) beginRead(d *record.Digest) (r optimisticRead, serves bool) {
	r.namespace = ns
	r.ticket, serves = ns.Routes.BeginMasterRead(d.Partition())
	return r, serves && !(planted.Is(planted.LeaseBeforeRead) && ns.leaseExpired())
}

// isReadValid reports whether the result of a read may be returned at now.
func (ns *Namespace) isReadValid(r *optimisticRead, d *record.Digest, now txn.ClockReading) bool {
	ns.Eviction.RecordRead(d, r.found && r.meta.Live(now.UnixSeconds())) // before the checks, so that a freeze finds it
	if r.found && ns.needsDelete(&r.meta, now.UnixSeconds()) {
		return false
	}
	return (now.HasLease() || planted.Is(planted.LeaseBeforeRead)) && r.ticket.Valid() && ns.Routes.IsReplicated(d)
}

// recordBarrierTerm prepares the read for mustWait. Call it before reading the record, but after the read has begun: the
// ticket then shows that the namespace's consistency has not changed.
func (r *optimisticRead) recordBarrierTerm() {
	r.isStrong = r.namespace.IsStrong()
	if r.isStrong {
		r.barrierTerm = r.namespace.votes.Barrier.Term()
	}
}

// mustWait reports whether the response has to wait for other voters, or for the sync of the record d.
func (r *optimisticRead) mustWait(d *record.Digest) bool {
	ns := r.namespace
	return r.isStrong && !(ns.votes.Barrier.IsOwnMajority(r.barrierTerm) && ns.isDurable(d))
}

// markUsed reports to the eviction policy that a client has used the record d, which the read has returned.
func (r *optimisticRead) markUsed(d *record.Digest) {
	if r.found {
		r.namespace.Eviction.MarkUsed(d)
	}
}

// wholeGet is a get of all bins. It must not be modified.
var wholeGet = txn.Request{Kind: wire.KindGet}

// executorPool holds the executors for partial reads of Redis keys.
var executorPool = sync.Pool{New: func() any { return new(redis.Executor) }}

// replyTo returns the response to the get q of the record. Its bins may alias r.body.
func (r *optimisticRead) replyTo(q *txn.Request, now txn.ClockReading) wire.Reply {
	if r.found && r.namespace.Truncation.Truncated(r.meta.Version, r.body) {
		return wire.Reply{Status: wire.StatusNotFound}
	}
	if r.found && r.meta.Unreadable {
		return wire.Reply{Status: wire.StatusUnavailable}
	}
	if !r.found || !r.meta.Live(now.UnixSeconds()) {
		return wire.Reply{Status: wire.StatusNotFound}
	}
	if q.Selection != wire.SelectRedis {
		return txn.Reader{}.Reply(q, &r.meta, r.body)
	}

	e := executorPool.Get().(*redis.Executor)
	defer executorPool.Put(e)
	reply := txn.Reader{Redis: e, NowMS: now.WallMS, Strong: r.namespace.IsStrong()}.Reply(q, &r.meta, r.body)
	reply.Bins = slices.Clone(reply.Bins)
	e.Trim()
	return reply
}

// readInPlace reads a record from memory, and copies only the response to q. The result has no body and no ticket.
func (ns *Namespace) readInPlace(q *txn.Request) (r optimisticRead, reply wire.Reply) {
	now := ns.n.Now()
	ns.store.GetMany([]record.Digest{q.Digest}, func(_ int, m record.Meta, body []byte, found bool) bool {
		r = optimisticRead{namespace: ns, meta: m, body: body, found: found}
		reply = r.replyTo(q, now)
		reply.Bins, r.body = slices.Clone(reply.Bins), nil
		return false
	})
	return r, reply
}

// expiresByDelete reports whether an expired record exists until its master has deleted it. With strong consistency it
// does, because a later master with a slower clock would otherwise return it again.
func (ns *Namespace) expiresByDelete() bool {
	return ns.IsStrong() && !planted.Is(planted.ExpiredByOwnClock)
}

// expiryTimeMS returns the time by which a stored record has ceased to exist.
func (ns *Namespace) expiryTimeMS(wallMS int64) int64 {
	if ns.expiresByDelete() {
		return txn.StrongExpiryTime * 1000
	}
	return wallMS
}

// needsDelete reports whether a record has expired at the Unix time sec, but exists until it is deleted.
func (ns *Namespace) needsDelete(m *record.Meta, sec uint32) bool {
	return m.Expired(sec) && ns.expiresByDelete()
}

// deleteIfExpired does the reaper's work for the record of a request, which then waits for that delete. So no client has
// to wait for the reaper's pass until a record is gone. A Redis key has an expiry of its own.
func (ns *Namespace) deleteIfExpired(q *txn.Request) {
	isExempt := q.Kind == wire.KindRedis || q.ExpectedVersion != (record.Version{})
	if !ns.expiresByDelete() || isExempt || !ns.Routes.Serves(q.Digest.Partition()) {
		return
	}
	if m, ok := ns.store.Meta(&q.Digest); ok && m.Expiry != 0 && m.Expired(uint32(ns.n.Clock.SafeMS()/1000)) {
		ns.deleteVersion(record.DigestVersion{Digest: q.Digest, Version: m.Version}, 0, nil, q.Deadline)
	}
}

// runRequest runs a single-record request whose deadline is set.
func (ns *Namespace) runRequest(q *txn.Request) {
	if q.Kind == wire.KindRedisKeys {
		ns.queryKeys(q)
		return
	}
	ns.deleteIfExpired(q)
	ns.withPartitionCore(q.Digest.Partition(), func(core *txn.Core) { core.HandleRequest(ns.n.Now(), q) })
}

// deleteVersion deletes a record if it still has the given version. A nonzero backdate is the stamp for the
// tombstone (see txn.Request.BackdatedStamp). The reply goes to caller.
func (ns *Namespace) deleteVersion(v record.DigestVersion, backdate hlc.Stamp, caller framing.LocalCaller, deadline cluster.Instant) {
	ns.runRequest(&txn.Request{
		Request:         wire.Request{Namespace: ns.id, Digest: v.Digest},
		ExpectedVersion: v.Version,
		BackdatedStamp:  backdate,
		Kind:            wire.KindDelete,
		From:            txn.RequestSource{Conn: caller},
		Forwarded:       true, // a node that has stopped being the master does not pass the delete on
		IsAdmitted:      true, // expiry and eviction limit themselves, and an overload needs the space that they free
		Deadline:        deadline,
	})
}
