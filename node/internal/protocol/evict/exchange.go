package evict

import (
	"math"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/partition"
	"headroom/node/storage"
	"headroom/node/wire"
)

// resendAfter is how long a node waits for a member's reply before it sends its cutoffs again.
const resendAfter = 250 * time.Millisecond

// capacityLifetime is how long a member's reported capacity is used. It exceeds the IdleDelay before a reply.
const capacityLifetime = 2 * time.Second

// ReportedCutoffs summarizes the eviction cutoffs that the members of a View have reported for a namespace.
type ReportedCutoffs struct {
	All storage.Cutoffs // the union over all members
	// LRU is set if all members that have the namespace are configured with the LRU policy, which is then in force.
	LRU bool
}

// MergeReports merges the cutoffs that the members report for a namespace.
func MergeReports(members []*partition.MemberReport, name string) (r ReportedCutoffs) {
	r.LRU = true
	for _, m := range members {
		if ns := m.Namespace(name); ns != nil {
			c, _ := storage.ParseCutoffs(ns.Cutoffs) // the member has encoded them itself
			r.All = r.All.Union(c...)
			r.LRU = r.LRU && ns.EvictsLRU
		}
	}
	return r
}

// Exchange propagates the eviction cutoffs of one namespace between this node and the other members. The zero
// value is ready to use.
//
// Any member may propose a cutoff. It sends the cutoffs that it knows to the other members, which
// merge them with their own and send the result to all members in turn. Reports carry the cutoffs
// as well, so a returning node learns them before it serves or is merged.
//
// A new View enforces every cutoff that any member has accepted. Under the LRU policy, a member therefore accepts a
// cutoff only after all members have announced that they have renewed the records in use before it.
type Exchange struct {
	// knownCutoffs holds the cutoffs that are in force in the store, and the proposed cutoffs that some member has not
	// acknowledged yet.
	knownCutoffs storage.Cutoffs
	// accepted is the part of knownCutoffs that this node has acknowledged or will acknowledge; see Accept.
	accepted storage.Cutoffs
	// renewedBefore is this node's announcement in the current View; see Accept.
	renewedBefore hlc.Stamp
	peers         []peer // the other members of the View
}

// peer tracks the exchange with one other member.
type peer struct {
	node         cluster.NodeID
	knownCutoffs storage.Cutoffs // the cutoffs that the member is known to have
	sentCutoffs  storage.Cutoffs // the contents of the last message to the member
	sentAt       cluster.Instant // when that message was sent
	wantsReply   bool            // the member waits for a message

	renewedBefore     hlc.Stamp // the member's announcement
	sentRenewedBefore hlc.Stamp // this node's announcement in the last message to the member

	capacity        uint64          // the member's Load.Capacity
	capacityUntil   cluster.Instant // when capacity becomes outdated
	requestCapacity bool            // the next Tick requests a message
}

// LargestCapacity returns the largest Load.Capacity among the other members, and makes the next Tick request current
// values. The capacity of a member that has not reported it recently counts as unlimited.
func (e *Exchange) LargestCapacity(now cluster.Instant) (largest uint64) {
	for i := range e.peers {
		p := &e.peers[i]
		p.requestCapacity = true
		largest = max(largest, p.capacity)
		if now >= p.capacityUntil {
			largest = math.MaxUint64
		}
	}
	return largest
}

// Propose adds c to the known cutoffs, which Tick sends to the other members. It returns all known cutoffs.
func (e *Exchange) Propose(c storage.Cutoffs) storage.Cutoffs {
	if !e.knownCutoffs.Includes(c) {
		e.knownCutoffs = e.knownCutoffs.Union(c...)
	}
	return e.knownCutoffs
}

// Accept announces that this node has renewed its records in use before the given write time. It accepts the known
// cutoff of the LRU policy as far as all members have announced that. Until then, this node neither sends nor
// acknowledges that cutoff, so no member puts it in force. All other cutoffs are accepted at once.
func (e *Exchange) Accept(before hlc.Stamp) {
	if e.accepted.Includes(e.knownCutoffs) {
		return
	}

	c := slices.Clone(e.knownCutoffs)

	// The cutoff of the LRU policy is c[0]. Its full write time is accepted as a horizon, which evicts nothing.
	if c.CoverAllRecords() {
		c = append(c, storage.Cutoff{Expiry: horizonExpiry, Before: c[0].Before})
		e.renewedBefore = max(e.renewedBefore, min(c[0].Before, before))
		c[0].Before = min(c[0].Before, e.renewedBefore)
		for i := range e.peers {
			c[0].Before = min(c[0].Before, e.peers[i].renewedBefore)
		}
	}
	e.accepted = e.accepted.Union(c...)
}

// RenewedBefore returns the write time before which this node needs to renew no more records.
func (e *Exchange) RenewedBefore() hlc.Stamp {
	return max(e.renewedBefore, e.accepted.MinUnevictedStamp(storage.AllRecords))
}

// IsAwaited reports whether another member has announced more renewals than this node, and so waits for it.
func (e *Exchange) IsAwaited() bool {
	renewed := e.RenewedBefore()
	return slices.ContainsFunc(e.peers, func(p peer) bool { return p.renewedBefore > renewed })
}

// Accepted returns the cutoffs that this node passes on to other members.
func (e *Exchange) Accepted() storage.Cutoffs {
	e.Accept(0) // accepts everything but the cutoff of the LRU policy
	return e.accepted
}

// Commit continues the exchange with the members of a new View, all of which know r.All.
func (e *Exchange) Commit(self cluster.NodeID, v *cluster.View, r ReportedCutoffs) {
	e.accepted = e.accepted.Union(r.All...)
	e.renewedBefore = 0 // records have new masters
	e.peers = nil
	for _, m := range v.Members {
		if m.Node != self {
			e.peers = append(e.peers, peer{node: m.Node, knownCutoffs: r.All, sentCutoffs: r.All})
		}
	}
}

// TickResult holds the messages to send and the cutoffs to enforce after a call of Tick.
type TickResult struct {
	Sends         []Send          // the messages that are due; a lost one is repeated
	AgreedCutoffs storage.Cutoffs // the cutoffs that all members know, which the caller puts in force
	AwaitsAcks    bool            // some member has not acknowledged all known cutoffs yet
}

// Send is a message to a member. The caller fills in the namespace and the capacity.
type Send struct {
	To  cluster.NodeID
	Msg wire.Cutoffs
}

// Tick returns the messages to send and the cutoffs to put in force.
func (e *Exchange) Tick(now cluster.Instant) TickResult {
	accepted := e.Accepted()
	renewed := e.RenewedBefore()
	r := TickResult{AgreedCutoffs: accepted}
	for i := range e.peers {
		p := &e.peers[i]

		// A cutoff takes effect only when every member knows it.
		lacks := !p.knownCutoffs.Includes(accepted) || p.renewedBefore < e.renewedBefore
		if lacks {
			r.AgreedCutoffs = r.AgreedCutoffs.Intersect(p.knownCutoffs)
			r.AwaitsAcks = true
		}

		isResendDue := lacks && now.Sub(p.sentAt) >= resendAfter
		hasNews := !slices.Equal(p.sentCutoffs, accepted) || p.sentRenewedBefore != e.renewedBefore
		if p.wantsReply || p.requestCapacity || hasNews || isResendDue {
			p.sentCutoffs = accepted
			p.sentRenewedBefore = e.renewedBefore
			p.sentAt = now
			r.Sends = append(r.Sends, Send{p.node,
				wire.Cutoffs{WantReply: lacks || p.requestCapacity, Cutoffs: wire.AppendU64(accepted.Append(nil), uint64(renewed))}})
			p.wantsReply = false
			p.requestCapacity = false
		}
	}
	return r
}

// Receive handles a member's message m. The parameter "theirs" holds the decoded m.Cutoffs. It ignores nodes outside
// the View.
func (e *Exchange) Receive(now cluster.Instant, from cluster.NodeID, theirs storage.Cutoffs, m *wire.Cutoffs) {
	if i := slices.IndexFunc(e.peers, func(p peer) bool { return p.node == from }); i >= 0 {
		p := &e.peers[i]
		e.knownCutoffs = e.knownCutoffs.Union(theirs...)
		p.knownCutoffs = theirs

		// The announcement follows the cutoffs, and proposes a cutoff.
		rest := wire.NewReader(m.Cutoffs[min(len(theirs.Append(nil)), len(m.Cutoffs)):])
		p.renewedBefore = hlc.Stamp(rest.U64())
		e.Propose(storage.Cutoffs{{Expiry: storage.AllRecords, Before: p.renewedBefore}})

		p.wantsReply = p.wantsReply || m.WantReply
		p.capacity, p.capacityUntil = m.Capacity, now.Add(capacityLifetime)
	}
}
