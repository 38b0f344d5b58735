package server

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// sendNote sends a note, which is a frame in a single datagram. A note may be lost.
func (n *Node) sendNote(to cluster.NodeID, h wire.Header, m framing.Message) error {
	return n.endpoint.SendNote(to, appendFrame(make([]byte, 0, 64), h, m))
}

// receiveNote processes a frame that arrived as a datagram. It ignores notes before the first View,
// when there is nothing to confirm and the endpoint may not be ready.
func (n *Node) receiveNote(from cluster.NodeID, b []byte) {
	if n.core.View() == nil {
		return
	}
	if len(b) < wire.HeaderSize {
		n.badHeartbeats.Add(1)
		return
	}
	h, err := wire.ParseHeader(b)
	if err != nil || int(h.Length) != len(b)-wire.HeaderSize {
		n.badHeartbeats.Add(1)
		return
	}
	n.core.ReceiveDatagram(noteConn{n, from}, from, h, b[wire.HeaderSize:])
}

// noteConn replies to a note (a frame sent as a datagram) with another note. It uses a connection if
// this node cannot send notes.
type noteConn struct {
	node *Node
	to   cluster.NodeID
}

func (c noteConn) ReplyBuffered(h wire.Header, m framing.Message) { c.ReplyOrDrop(h, m) }
func (c noteConn) Reply(h wire.Header, m framing.Message)         { c.ReplyOrDrop(h, m) }
func (c noteConn) ReplyOrDrop(h wire.Header, m framing.Message) {
	memberHost{c.node}.Send(c.to, framing.Datagram, h, m) // after a failure, the peer retries
}
func (c noteConn) ReplyAll(n int, answer func(i int) (wire.Header, framing.Message)) {
	for i := range n {
		c.ReplyOrDrop(answer(i))
	}
}
func (c noteConn) Close(error)             { c.node.badHeartbeats.Add(1) }
func (c noteConn) FrameAge() time.Duration { return 0 }
