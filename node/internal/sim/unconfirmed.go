package sim

import (
	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// unconfirmedReply is the reply to a strong-consistency read that the voters have not confirmed
// yet; see route.Votes.
type unconfirmedReply struct {
	link  *clientLink
	id    uint64
	reply *wire.Reply
	view  cluster.ViewKey
}

// nextVoteNumber implements route.Votes.NextSeq.
func (c *Client) nextVoteNumber() uint64 {
	c.lastVoteNumber++
	return c.lastVoteNumber
}

// chooseClientConfirmation decides whether the client, rather than the master, collects the votes that confirm
// one attempt of a read. It randomly chooses the client for three in four eligible attempts.
func (c *Client) chooseClientConfirmation(x *call) bool {
	isGet := (x.kind == wire.KindGet || x.kind == wire.KindGetHeader) && !x.SentToReplica
	return x.ReadSeq != 0 && isGet && route.ShouldCollectVotes(c.d.World.now, c.votes.ResumeAt, route.MinInFlightForVotes) &&
		c.rand.IntN(4) > 0
}

// newestUnconfirmedRead implements route.Votes.NewestReadSeq.
func (c *Client) newestUnconfirmedRead(to cluster.NodeID) (newest uint64) {
	if r := c.nodes[to]; r != nil && r.link != nil {
		for _, x := range r.link.calls {
			if x.clientConfirms {
				newest = max(newest, x.ReadSeq)
			}
		}
	}
	return newest
}

// handleVote handles a list of voters, or one voter's response.
func (l *clientLink) handleVote(h wire.Header, payload []byte) {
	if h.Kind == wire.KindVoters {
		v := &wire.Voters{}
		if err := v.Parse(payload); err != nil {
			l.c.d.World.fail("node%d sent an invalid voter list: %v", l.to.ID, err)
		}
		l.voters[v.Namespace] = v
		return
	}
	r := wire.NewReader(payload)
	confirmed, retries, requests := l.c.votes.HandleVote(l.c.d.World.now, l.to.ID, h.ID, r.Bool())
	l.c.applyVoteResults(confirmed, requests)
	l.c.retryReads(retries)
}

// holdReply holds back the reply to a read until the voters have confirmed the master's View.
func (l *clientLink) holdReply(k *unconfirmedReply) {
	x := l.calls[k.id]
	if x == nil || !l.servesNamespace(x.key.namespaceIndex) {
		return
	}
	voters := l.voters[l.namespaceNumbers[l.c.namespaceIndex(x.key.namespaceIndex)]]
	answers := []route.HeldResponse[*unconfirmedReply]{{Payload: k, ReadSeq: x.ReadSeq, Voters: voters}}
	confirmed, requests := l.c.votes.AddResponses(l.c.d.World.now, l.to.ID, answers)
	l.c.applyVoteResults(confirmed, requests)
}

// applyVoteResults sends the given requests for votes, and completes the reads whose replies are confirmed.
func (c *Client) applyVoteResults(confirmed []route.HeldResponse[*unconfirmedReply], requests []route.VoteRequest) {
	for _, q := range requests {
		if r := c.nodes[q.To]; r != nil && r.link != nil {
			l := r.link
			l.send(&l.toNode, func() {
				l.receive(nil, wire.Header{Kind: wire.KindConfirm, ID: q.Seq}, wire.AppendViewKey(nil, q.View))
			})
		}
	}
	for _, a := range confirmed {
		c.handleReply(a.Payload.link, a.Payload.id, a.Payload.reply, a.Payload.view)
	}
	c.scheduleVoteTimeout()
}

// scheduleVoteTimeout schedules the retry of the reads for which no voter responds.
func (c *Client) scheduleVoteTimeout() {
	at := c.votes.Deadline()
	if c.voteTimeoutAt != 0 || at == cluster.Never {
		return
	}
	c.voteTimeoutAt = at
	c.d.World.scheduleAt(at, func() {
		c.voteTimeoutAt = 0
		retries, _ := c.votes.TakeOverdue(c.d.World.now) // at this deadline, TakeOverdue returns only retries and no requests for votes
		c.retryReads(retries)
		c.scheduleVoteTimeout()
	})
}

// retryReads resends the reads whose replies could not be confirmed.
func (c *Client) retryReads(list []route.HeldResponse[*unconfirmedReply]) {
	for _, a := range list {
		if x := a.Payload.link.removeCall(a.Payload.id, &wire.Reply{Status: wire.StatusUnavailable}); x != nil {
			c.resend(x)
		}
	}
}
