package sim

import (
	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// unconfirmedReply is the reply to a strong-consistency read that the voters have not confirmed
// yet; see route.Votes.
type unconfirmedReply struct {
	l    *link
	id   uint64
	r    *wire.Reply
	view cluster.ViewKey
}

// nextNumber implements route.Votes.Next.
func (c *Client) nextNumber() uint64 {
	c.lastNumber++
	return c.lastNumber
}

// confirmsItself decides for each attempt of a read whether the client collects the votes, instead
// of the master.
func (c *Client) confirmsItself(x *call) bool {
	isGet := x.kind == wire.KindGet || x.kind == wire.KindGetHeader
	return x.Number != 0 && isGet && route.Asks(c.d.W.now, c.votes.Resume, route.AskFrom) && c.rand.IntN(4) > 0
}

// newest implements route.Votes.Newest.
func (c *Client) newest(to cluster.NodeID) (newest uint64) {
	if r := c.nodes[to]; r != nil && r.link != nil {
		for _, x := range r.link.calls {
			if x.clientConfirms {
				newest = max(newest, x.Number)
			}
		}
	}
	return newest
}

// handleVote handles a list of voters, or one voter's response.
func (l *link) handleVote(h wire.Header, payload []byte) {
	if h.Kind == wire.KindVoters {
		v := &wire.Voters{}
		if err := v.Parse(payload); err != nil {
			l.c.d.W.fail("node%d sent an invalid voter list: %v", l.to.ID, err)
		}
		l.voters[v.Namespace] = v
		return
	}
	r := wire.NewReader(payload)
	count, again, ask := l.c.votes.Heard(l.c.d.W.now, l.to.ID, h.ID, r.Bool())
	l.c.settle(count, ask)
	l.c.retryReads(again)
}

// holdReply keeps a reply until it is confirmed.
func (l *link) holdReply(k *unconfirmedReply) {
	x := l.calls[k.id]
	if x == nil || !l.carries(x.key.space) {
		return
	}
	voters := l.voters[l.numbers[l.c.indexOf(x.key.space)]]
	answers := []route.Answer[*unconfirmedReply]{{What: k, Number: x.Number, Voters: voters}}
	count, ask := l.c.votes.Came(l.c.d.W.now, l.to.ID, answers)
	l.c.settle(count, ask)
}

func (c *Client) settle(count []route.Answer[*unconfirmedReply], ask []route.Question) {
	for _, q := range ask {
		if r := c.nodes[q.To]; r != nil && r.link != nil {
			l := r.link
			l.send(&l.up, func() {
				l.receive(nil, wire.Header{Kind: wire.KindConfirm, ID: q.Number}, wire.AppendViewKey(nil, q.View))
			})
		}
	}
	for _, a := range count {
		c.handleReply(a.What.l, a.What.id, a.What.r, a.What.view)
	}
	c.tendVotes()
}

// tendVotes schedules the retry of the reads for which no voter responds.
func (c *Client) tendVotes() {
	at := c.votes.Deadline()
	if c.votesCheckAt != 0 || at == cluster.Never {
		return
	}
	c.votesCheckAt = at
	c.d.W.at(at, func() {
		c.votesCheckAt = 0
		again, _ := c.votes.Overdue(c.d.W.now) // Overdue returns no requests for votes at this deadline
		c.retryReads(again)
		c.tendVotes()
	})
}

// retryReads resends the reads whose replies could not be confirmed.
func (c *Client) retryReads(list []route.Answer[*unconfirmedReply]) {
	for _, a := range list {
		if x := a.What.l.take(a.What.id); x != nil {
			c.resend(x)
		}
	}
}
