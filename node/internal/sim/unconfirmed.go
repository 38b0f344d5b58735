package sim

import (
	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// kept is an answer of a strong namespace that does not count yet: see route.Votes.
type kept struct {
	l    *link
	id   uint64
	r    *wire.Reply
	view cluster.ViewKey
}

// number is for route.Votes.
func (c *Client) number() uint64 {
	c.numbered++
	return c.numbered
}

// asks decides for each sending of a read whether the client or the master sees to the votes.
func (c *Client) asks(x *call) bool {
	return x.Number != 0 && (x.kind == wire.KindGet || x.kind == wire.KindGetHeader) && route.Asks(c.d.W.now, c.votes.Resume, route.AskFrom) && c.rand.IntN(4) > 0
}

// newest is for route.Votes.
func (c *Client) newest(to cluster.NodeID) (newest uint64) {
	if r := c.nodes[to]; r != nil && r.link != nil {
		for _, x := range r.link.calls {
			if x.asks {
				newest = max(newest, x.Number)
			}
		}
	}
	return newest
}

// vote takes what the node says of votes.
func (l *link) vote(h wire.Header, payload []byte) {
	if h.Kind == wire.KindVoters {
		v := &wire.Voters{}
		if err := v.Parse(payload); err != nil {
			l.c.d.W.fail("node%d: voters do not parse: %v", l.to.ID, err)
		}
		l.voters[v.Namespace] = v
		return
	}
	r := wire.NewReader(payload)
	count, again, ask := l.c.votes.Heard(l.c.d.W.now, l.to.ID, h.ID, r.Bool())
	l.c.settle(count, ask)
	l.c.again(again)
}

// keep takes an answer that does not count yet.
func (l *link) keep(k *kept) {
	x := l.calls[k.id]
	if x == nil || !l.carries(x.key.space) {
		return
	}
	count, ask := l.c.votes.Came(l.c.d.W.now, l.to.ID, []route.Answer[*kept]{{What: k, Number: x.Number, Voters: l.voters[l.numbers[l.c.indexOf(x.key.space)]]}})
	l.c.settle(count, ask)
}

func (c *Client) settle(count []route.Answer[*kept], ask []route.Question) {
	for _, q := range ask {
		if r := c.nodes[q.To]; r != nil && r.link != nil {
			l := r.link
			l.send(&l.up, func() {
				l.receive(nil, wire.Header{Kind: wire.KindConfirm, ID: q.Number}, wire.AppendViewKey(nil, q.View))
			})
		}
	}
	for _, a := range count {
		c.replied(a.What.l, a.What.id, a.What.r, a.What.view)
	}
	c.tendVotes()
}

// tendVotes sees to it that reads are sent again when no voter speaks.
func (c *Client) tendVotes() {
	at := c.votes.Deadline()
	if c.tended != 0 || at == cluster.Never {
		return
	}
	c.tended = at
	c.d.W.at(at, func() {
		c.tended = 0
		again, _ := c.votes.Overdue(c.d.W.now) // nobody is asked when it is time to send again
		c.again(again)
		c.tendVotes()
	})
}

// again sends reads again whose answers do not count.
func (c *Client) again(list []route.Answer[*kept]) {
	for _, a := range list {
		if x := a.What.l.take(a.What.id); x != nil {
			c.resend(x)
		}
	}
}
