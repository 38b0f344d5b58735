package member

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/evict"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// evictDeadline is the deadline of a delete that evicts a record.
const evictDeadline = 2 * time.Second

// Eviction connects package evict with a namespace's store and the other members.
//
// Calls of Step must not overlap. The other methods may be called from any goroutine.
type Eviction struct {
	s    *Space
	core evict.Core // belongs to the caller of Step

	mu       sync.Mutex // guards exchange; a leaf lock
	exchange evict.Exchange

	threshold atomic.Int32  // see SetThreshold
	evicted   atomic.Uint64 // see Evicted
	reclaimed atomic.Uint64 // see evict.Load.Reclaimed
	deletes   atomic.Int64  // deletes that wait for their reply
	active    atomic.Bool   // see Active
	stalled   atomic.Bool   // see Stalled
}

// SetThreshold sets the usage above which this node evicts, in percent of the memory limit or of
// a device. With zero, the node only follows the evictions of other members.
func (e *Eviction) SetThreshold(pct int) { e.threshold.Store(int32(pct)) }

// Evicted returns the number of records that were evicted while this node was their master.
func (e *Eviction) Evicted() uint64 { return e.evicted.Load() }

// Active reports whether records were evicted within the last minute.
func (e *Eviction) Active() bool { return e.active.Load() }

// Stalled reports whether the usage exceeds the threshold and eviction cannot bring it back.
func (e *Eviction) Stalled() bool { return e.stalled.Load() }

// Floor implements txn.Evictions.
func (e *Eviction) Floor(expiry uint32) hlc.Stamp { return e.s.store.Cutoffs().Floor(expiry) }

// EvictsTombstones implements txn.Evictions. A linked cluster needs tombstones for all of
// keep-deletes, because it does not learn this cluster's cutoffs.
func (e *Eviction) EvictsTombstones() bool {
	c := e.s.Committed()
	return e.threshold.Load() > 0 && c != nil && !c.Eviction.Unsupported && !c.Policy.Shipped && !e.s.linked()
}

// Step does a bounded amount of work, and returns the delay until the next call. It must be called
// on every member, even on one without a threshold, because a cutoff needs all members' replies.
func (e *Eviction) Step() time.Duration {
	s := e.s
	now := s.n.Now()
	c := s.Committed()
	if s.votes != nil {
		return evict.IdleDelay
	}
	if c == nil || s.n.frozen.Load() {
		e.core.Pause(now.Mono)
		return evict.PollDelay
	}
	threshold := int(e.threshold.Load())
	// If a member ships the namespace, it would ship evictions as deletes.
	if threshold > 0 && !c.Policy.Shipped {
		e.updateFills(c)
		load := evict.Load{
			Threshold: threshold,
			Usages:    s.store.Usages(),
			Reclaimed: e.reclaimed.Load(),
			Deletes:   int(e.deletes.Load()),
		}
		e.propose(e.core.Watch(now.Mono, load, func() evict.Sample { return e.sample(now, c) }))
	} else {
		e.core.Disable(now.Mono)
	}
	e.stalled.Store(e.core.Stalled())
	waiting := e.spread(now.Mono)
	if e.core.Enforce(s.store.Cutoffs()) {
		e.core.Sweep(now.Mono, &evictionSweep{e, now, s.expiryLinks()})
	}
	e.active.Store(e.core.Active(now.Mono))
	return e.core.Delay(waiting, threshold > 0)
}

// updateFills tells the core about the replicas that this node lacks, if they matter to it.
func (e *Eviction) updateFills(c *viewplan.Namespace) {
	f := evict.Fills{Declined: e.s.declined.Load()}
	if !f.Declined && !e.core.IsFreeingSpace() {
		return
	}
	self := uint16(c.View.Index(e.s.n.id))
	e.s.Copies(func(r *partition.Report) {
		for pid, k := range &r.Copies {
			f.Filling = f.Filling || k.State == lineage.Subset
			if k.State == lineage.None && slices.Contains(c.Plan.Parts[pid].Replicas, self) {
				f.Missing++
			} else if !e.s.store.Partition(pid).Empty() {
				f.Held++
			}
		}
	})
	e.core.SetFills(f)
}

// sample takes a uniform sample of the index.
func (e *Eviction) sample(now txn.Now, c *viewplan.Namespace) evict.Sample {
	x := evict.Sample{
		Known:      e.knownCutoffs(),
		Entries:    make([]evict.Entry, 0, evict.SampleSize),
		NowMS:      now.WallMS,
		ByDeleting: c.Eviction.Unsupported,
	}
	links := e.s.expiryLinks()
	e.s.store.Sample(evict.SampleSize, func(m *record.Meta, size int) {
		keeps := x.ByDeleting || links.NeedsTombstone(m)
		x.Entries = append(x.Entries, evict.Entry{Meta: *m, Size: size, KeepsTombstone: keeps})
	})
	x.SafeMS = e.s.n.Clock.SafeMS()
	return x
}

// evictionSweep implements evict.Replicas for one step.
type evictionSweep struct {
	e     *Eviction
	now   txn.Now
	links *xdr.Deliveries
}

func (w *evictionSweep) Entries(pid int) int64 {
	st := w.e.s.store.Partition(pid)
	return st.Records + st.Tombstones
}

func (w *evictionSweep) Free(pid int, deleting storage.Cutoffs) int {
	removed, buried := w.e.s.reapEvicted(pid, uint32(w.now.WallMS/1000), w.links)
	return removed + buried + w.e.deleteEvicted(w.now, pid, deleting)
}

func (w *evictionSweep) Deletes() int { return int(w.e.deletes.Load()) }

// deleteEvicted deletes the records of a partition that deleting evicts, if this node is their
// master. It returns the number of deletes that it has started.
func (e *Eviction) deleteEvicted(now txn.Now, pid int, deleting storage.Cutoffs) int {
	s := e.s
	if deleting == nil || !s.Routes.Serves(pid) {
		return 0
	}
	var victims []record.DigestVersion
	var cursor storage.Cursor
	for done := false; !done; {
		cursor, done = s.store.Each(pid, cursor, reapVisit, func(d *record.Digest, m *record.Meta) {
			if deleting.Evicts(m) && m.Live(uint32(now.WallMS/1000)) {
				victims = append(victims, record.DigestVersion{Digest: *d, Version: m.Version})
			}
		})
	}
	var backdate hlc.Stamp
	if s.linked() { // the tombstone must not win against a later version that is still to be shipped here
		backdate = s.backdate(0)
	}
	for _, v := range victims {
		e.deletes.Add(1)
		s.deleteVersion(v, backdate, e, now.Mono.Add(evictDeadline))
	}
	return len(victims)
}

// Replied implements Caller for the deletes of deleteEvicted.
func (e *Eviction) Replied(_ uint64, r *wire.Reply) {
	e.deletes.Add(-1)
	if r.Status == wire.StatusOK {
		e.evicted.Add(1)
		e.reclaimed.Add(1)
	}
}

// propose adds to the known cutoffs, and returns all of them.
func (e *Eviction) propose(c storage.Cutoffs) storage.Cutoffs {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.exchange.Propose(c)
}

// knownCutoffs returns the cutoffs that are in force or proposed.
func (e *Eviction) knownCutoffs() storage.Cutoffs { return e.propose(e.s.store.Cutoffs()) }

// report returns partition.NamespaceReport.Cutoffs.
func (e *Eviction) report() []byte {
	if planted.Is(planted.CutoffsNotReported) {
		return storage.Cutoffs(nil).Append(nil)
	}
	return e.knownCutoffs().Append(nil)
}

// commit puts the cutoffs of all members in force. Call it before the namespace serves in the View.
func (e *Eviction) commit(c *viewplan.Namespace) {
	if e.s.votes != nil {
		return
	}
	e.propose(c.Eviction.All)
	e.s.store.Evict(c.Eviction.All)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.exchange.Commit(e.s.n.id, c.View, c.Eviction)
}

// spread sends the messages that are due, and puts the cutoffs that all members know in force. It
// reports whether some cutoffs still wait for a member.
func (e *Eviction) spread(now cluster.Instant) (waiting bool) {
	e.mu.Lock()
	round := e.exchange.Tick(now)
	e.mu.Unlock()
	for _, x := range round.Sends {
		x.Msg.Namespace = e.s.cfg.Name
		e.s.n.host.Send(x.To, framing.Control, wire.Header{Kind: wire.KindCutoffs}, &x.Msg)
	}
	e.s.store.Evict(round.Agreed)
	return round.Waiting
}

// receiveCutoffs handles a member's KindCutoffs message.
func (n *Node) receiveCutoffs(c framing.Conn, from cluster.NodeID, payload []byte) {
	var m wire.Cutoffs
	err := m.Parse(payload)
	theirs, bad := storage.ParseCutoffs(m.Cutoffs)
	if err = errors.Join(err, bad); err != nil {
		c.Close(err)
		return
	}
	at := slices.IndexFunc(n.spaces, func(s *Space) bool { return s.cfg.Name == m.Namespace })
	if at < 0 {
		return
	}
	e := n.spaces[at].Eviction
	e.mu.Lock()
	defer e.mu.Unlock()
	e.exchange.Receive(from, theirs, m.WantReply)
}
