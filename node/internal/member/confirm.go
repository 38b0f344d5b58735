package member

import (
	"slices"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// respondToConfirmQuery replies whether this node is still in the sender's View.
func (vs *viewState) respondToConfirmQuery(c framing.Conn, h wire.Header, payload []byte) {
	r := wire.NewReader(payload)
	k := r.ViewKey()
	if err := r.Done(); err != nil {
		c.Close(err)
		return
	}

	// A frozen node does not confirm, because the View is about to end. The two loads can race with a commit, which
	// is harmless: the next View serves nothing until this node has sealed it, and sealing follows the update of
	// the View.
	v := vs.view.Load()
	inView := v != nil && v.Key == k && !vs.frozen.Load()
	confirmed := framing.Encoded(wire.AppendBool(nil, inView || planted.Is(planted.ConfirmsOldView)))
	c.ReplyOrDrop(wire.Header{Kind: wire.KindConfirmed, ID: h.ID}, &confirmed)
}

// replyWhenViewConfirmed sends a reply once the View is confirmed. The caller holds the shard's lock.
func (ns *Namespace) replyWhenViewConfirmed(to txn.RequestSource, r *wire.Reply) {
	kept := *r
	kept.Bins = slices.Clone(r.Bins)
	ns.votes.Barrier.WhenConfirmed(ns.votes.Barrier.Term(), 1, len(kept.Bins), func(ok bool) {
		if !ok {
			kept = wire.Reply{Status: wire.StatusUnavailable} // nothing was applied, so the client retries
		}
		ns.n.reply(to, &kept)
	})
}
