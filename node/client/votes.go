package client

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/internal/scratch"
	"headroom/node/wire"
)

// votes holds the strong-consistency responses that await confirmation by voters. Their calls
// stay in their slots, so deadlines and lost connections end them as usual.
type votes struct {
	lastSeq  atomic.Uint64 // sequence number of the last read or confirmation request
	resumeAt atomic.Int64  // when the client may collect votes again; a copy of Votes.ResumeAt that needs no lock

	mu sync.Mutex // guards Votes; no other lock is taken under it
	route.Votes[*heldReply]
}

// nextSeq returns the next sequence number for a read or a confirmation request.
func (v *votes) nextSeq() uint64 { return v.lastSeq.Add(1) }

// heldReply is a reply that awaits confirmation.
type heldReply struct {
	conn    *conn
	header  wire.Header
	payload []byte
}

var heldReplyPool = sync.Pool{New: func() any { return new(heldReply) }}

// maxFramesWhileHeld is the maximum number of frames to process before unconfirmed replies are checked.
// They are normally checked when the input is drained, which may never happen on a busy client.
const maxFramesWhileHeld = 64

// errNoVoterList is the error for an unconfirmed reply that arrives before the list of voters.
var errNoVoterList = fmt.Errorf("%w: unconfirmed reply before the list of voters", wire.ErrFrame)

// setVoters records which voters must confirm this node's responses.
func (cn *conn) setVoters(payload []byte) {
	v := new(wire.Voters)
	if err := v.Parse(payload); err != nil {
		cn.closeMalformed(err)
		return
	}
	index := slices.Index(cn.namespaceNumbers, v.Namespace) // needs no lock: only this goroutine changes namespaceNumbers
	if index < 0 {
		return
	}
	for len(cn.voters) <= index {
		cn.voters = append(cn.voters, nil)
	}
	cn.voters[index] = v
	cn.client.strongNamespaces[index].Store(true)
}

// holdReply holds an unconfirmed reply until the input is drained.
func (cn *conn) holdReply(h wire.Header, payload []byte) {
	namespace, number, ok := cn.sequenceNumberOf(h.ID)
	switch {
	case !ok:
		cn.client.lateReplies.Add(1)
		return
	case int(namespace) >= len(cn.voters) || cn.voters[namespace] == nil:
		cn.closeMalformed(errNoVoterList)
		return
	case number == 0: // the read was sent before the client knew that the namespace has strong consistency
		if call := cn.takeCall(h.ID, &unconfirmed, cn.client.Now()); call != nil {
			call.op.ReadSeq = cn.client.votes.nextSeq()
			cn.client.resend(call, cn.client.Now())
		}
		return
	}

	k := heldReplyPool.Get().(*heldReply)
	k.conn = cn
	k.header = h
	k.payload = append(k.payload[:0], payload...)
	k.header.Flags &^= wire.FlagUnconfirmed
	cn.heldReplies = append(cn.heldReplies, route.HeldResponse[*heldReply]{Payload: k, ReadSeq: number, Voters: cn.voters[namespace]})
}

// sequenceNumberOf returns the namespace and sequence number of a call. ok is false if the call does not
// exist.
func (cn *conn) sequenceNumberOf(id uint64) (namespace uint8, number uint64, ok bool) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	call := cn.findCallLocked(id)
	if call == nil {
		return 0, 0, false
	}
	return call.Namespace, call.op.ReadSeq, true
}

// handleDrained runs when all frames received so far have been handled.
func (cn *conn) handleDrained() {
	cn.confirmHeldReplies()
	cn.client.cfg.AfterDone()
}

// confirmHeldReplies counts the unconfirmed responses as votes, and completes those that are confirmed.
func (cn *conn) confirmHeldReplies() {
	if len(cn.heldReplies) == 0 {
		return
	}
	c := cn.client
	from := cn.peerID()
	c.votes.mu.Lock()
	count, ask := c.votes.AddResponses(c.Now(), from, cn.heldReplies)
	c.votes.mu.Unlock()
	c.requestVotes(ask)
	completeConfirmed(count)
	clear(count)
	cn.heldReplies = count[:0]
	cn.framesSinceHeld = 0
}

// completeConfirmed completes the calls whose responses are confirmed.
func completeConfirmed(list []route.HeldResponse[*heldReply]) {
	for _, a := range list {
		k := a.Payload
		k.conn.handleReply(k.header, k.payload)
		k.free()
	}
}

// requestVotes sends confirmation requests to voters. A request that cannot be sent counts as unanswered.
func (c *Client) requestVotes(list []route.VoteRequest) {
	for _, q := range list {
		if cn := c.connTo(q.To); cn != nil {
			_ = cn.link.Append(func(b []byte) []byte {
				at := len(b)
				b = wire.AppendViewKey(wire.AppendHeader(b, wire.Header{Kind: wire.KindConfirm, ID: q.Seq}), q.View)
				wire.PutLength(b, at)
				return b
			})
		}
	}
}

// connTo returns the connection to a member, or nil.
func (c *Client) connTo(id cluster.NodeID) *conn {
	for _, n := range c.routes.Load().nodes {
		if n.id == id {
			return n.conn.Load()
		}
	}
	return nil
}

// newestReadSeq returns the sequence number of the latest read in flight to a node whose response will
// confirm its View, or zero.
func (c *Client) newestReadSeq(to cluster.NodeID) uint64 {
	if cn := c.connTo(to); cn != nil {
		return cn.newestReadSeq.Load()
	}
	return 0
}

// handleVote processes this node's response to a confirmation request.
func (cn *conn) handleVote(number uint64, payload []byte) {
	r := wire.NewReader(payload)
	yes := r.Bool()
	if err := r.Done(); err != nil {
		cn.closeMalformed(err)
		return
	}
	c := cn.client
	from := cn.peerID()
	now := c.Now()
	c.votes.mu.Lock()
	count, again, ask := c.votes.HandleVote(now, from, number, yes)
	c.votes.resumeAt.Store(int64(c.votes.ResumeAt))
	c.votes.mu.Unlock()
	c.requestVotes(ask)
	completeConfirmed(count)
	c.resendUnconfirmed(again, now)
}

// sweepVotes requests confirmations from voters that have no read in flight, and resends the
// reads that were not confirmed in time.
func (c *Client) sweepVotes(now cluster.Instant) {
	c.votes.mu.Lock()
	again, ask := c.votes.TakeOverdue(now)
	c.votes.resumeAt.Store(int64(c.votes.ResumeAt))
	c.votes.mu.Unlock()
	c.requestVotes(ask)
	c.resendUnconfirmed(again, now)
}

// unconfirmed stands for the reply to a read that has to be repeated.
var unconfirmed = wire.Reply{Status: wire.StatusUnavailable}

// resendUnconfirmed resends reads whose responses were not confirmed.
func (c *Client) resendUnconfirmed(list []route.HeldResponse[*heldReply], now cluster.Instant) {
	for _, a := range list {
		k := a.Payload
		if call := k.conn.takeCall(k.header.ID, &unconfirmed, now); call != nil {
			call.node.stats.retries.Add(1)
			c.resend(call, now)
		}
		k.free()
	}
}

func (r *heldReply) free() {
	r.conn = nil
	if cap(r.payload) <= scratch.MaxKeptBytes {
		heldReplyPool.Put(r)
	}
}
