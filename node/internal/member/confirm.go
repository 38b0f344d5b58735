package member

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// answerConfirm replies whether this node is still in the sender's View.
func (n *Node) answerConfirm(c framing.Conn, h wire.Header, payload []byte) {
	r := wire.NewReader(payload)
	k := r.ViewKey()
	if err := r.Done(); err != nil {
		c.Close(err)
		return
	}
	v := n.view.Load()
	yes := framing.Encoded(wire.AppendBool(nil, v != nil && v.Key == k && !n.frozen.Load() || planted.Is(planted.ConfirmsOldView)))
	c.Answer(wire.Header{Kind: wire.KindConfirmed, ID: h.ID}, &yes)
}

func (n *Node) receiveConfirmed(c framing.Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	r := wire.NewReader(payload)
	yes, space := r.Bool(), int(uint8(h.ID))
	if err := r.Done(); err != nil || space >= len(n.spaces) || n.spaces[space].votes == nil {
		c.Close(framing.BadFrame(err))
		return
	}
	n.spaces[space].votes.Barrier.Receive(from, h.ID>>8, yes)
}

// replyConfirmed sends a reply once the View is confirmed. The caller holds the shard's lock.
func (s *Space) replyConfirmed(to txn.Origin, r *wire.Reply) {
	kept := *r
	kept.Bins = slices.Clone(r.Bins)
	s.votes.Barrier.WhenConfirmed(s.votes.Barrier.Term(), 1, len(kept.Bins), func(ok bool) {
		if !ok {
			kept = wire.Reply{Status: wire.StatusUnavailable} // nothing was applied, so the client retries
		}
		s.n.reply(to, &kept)
	})
}

// answerConfirmed sends a page of a scan once the View is confirmed.
func (p *scanner) answerConfirmed(r wire.ScanReply) {
	p.space.votes.Barrier.WhenConfirmed(p.term, 1, p.used, func(ok bool) {
		if !ok {
			r = wire.ScanReply{Status: wire.StatusNotMaster, Next: p.q.Cursor}
		}
		p.answer(r)
	})
}
