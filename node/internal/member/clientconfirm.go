package member

import (
	"slices"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// Before a strong read is returned, a majority of the voters must confirm that the View is current. A client
// with many reads in flight queries the voters itself, over the connections that already carry its requests,
// which costs the nodes almost nothing. The master sends the client the View and the voters to query, and
// then responds to reads immediately. Package client/route implements the client's side.

// sentVoters records the last list of a namespace's voters that was sent to a connection's client.
type sentVoters struct {
	barrierTerm      uint64 // quorum.Barrier.Term when the voters were sent; zero if nothing was sent
	clientCanConfirm bool   // the client received a list of voters
}

// sendVoters sends a session's client the voters to query, unless it has them already. It returns
// the term in which they are valid, and false if clients cannot confirm the View themselves.
func (ns *Namespace) sendVoters(c framing.Conn, s *Session) (term uint64, canConfirm bool) {
	if s.voters == nil {
		s.voters = make([]sentVoters, len(ns.n.namespaces))
	}
	sent := &s.voters[ns.id]
	if current := ns.votes.Barrier.Term(); current != sent.barrierTerm {
		m := wire.Voters{Namespace: uint8(slices.Index(ns.n.numbering.Load().namespaces[:], ns))}
		m.View, m.Nodes = ns.votes.Barrier.Voters(current)
		*sent = sentVoters{current, len(m.Nodes) > 0}
		if sent.clientCanConfirm {
			c.ReplyBuffered(wire.Header{Kind: wire.KindVoters}, &m)
		}
	}
	return sent.barrierTerm, sent.clientCanConfirm
}

// serveGetAtOnce responds to a strong get without a confirmation round, and reports whether it did. In the given term, either this
// node is its own majority, or the client has received the voters and flags is wire.FlagUnconfirmed.
func (ns *Namespace) serveGetAtOnce(c framing.Conn, s *Session, q *txn.Request, term uint64, flags uint8) bool {
	r := &s.reply
	var ok bool
	*r, ok = ns.tryLockFreeRead(s, q)
	if !ok || term != ns.votes.Barrier.Term() || !ns.isDurable(&q.Digest) {
		return false
	}
	h, m := ns.n.replyFrame(q.From.ID, q.From.StageTimes, r.Status, r)
	h.Flags |= flags
	c.ReplyBuffered(h, m)
	return true
}
