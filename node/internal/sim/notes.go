package sim

import (
	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/wire"
)

// noteConn answers notes with notes.
type noteConn struct {
	answering
	p  *process
	to cluster.NodeID
}

// Close implements member.Conn: nodes send nothing that is refused.
func (c *noteConn) Close(reason error) {
	c.p.n.w.fail("node%d refuses a note of node%d: %v", c.p.n.ID, c.to, reason)
}

// sendNote sends a frame as a datagram, which may be lost, come twice or late, also to
// another process than the one that was meant.
func (p *process) sendNote(to cluster.NodeID, h wire.Header, m member.Message) bool {
	if !p.alive() || to < 1 || int(to) > p.n.w.cfg.Nodes {
		return false
	}
	b, from := p.n.w.encode(nil, m), p.n.ID
	at := p.n.w.processOf(p.n, to)
	p.n.w.Net.datagram(p.n, at, func() {
		if at.Up && !p.n.w.Net.IsCut(p.n.end(), at.end()) {
			at.deliver(datagrams, func() {
				at.proc.core.Note(&noteConn{func(h wire.Header, m member.Message) { at.proc.sendNote(from, h, m) }, at.proc, from}, from, h, b)
				at.proc.beat(true)
				at.plan()
			})
		}
	})
	return true
}
