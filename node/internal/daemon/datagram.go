package daemon

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// sendDatagram sends a frame in a single datagram, which may be lost.
func (nw *nodeNetwork) sendDatagram(to cluster.NodeID, h wire.Header, m framing.Message) error {
	return nw.endpoint.SendDatagram(to, appendFrame(make([]byte, 0, 64), h, m))
}

// receiveDatagram processes a frame that arrived as a datagram. It ignores those before the first View,
// when there is nothing to confirm and the endpoint may not be ready.
func (nw *nodeNetwork) receiveDatagram(from cluster.NodeID, b []byte) {
	if nw.core.View() == nil {
		return
	}
	if len(b) < wire.HeaderSize {
		nw.badHeartbeats.Add(1)
		return
	}
	h, err := wire.ParseHeader(b)
	if err != nil || int(h.Length) != len(b)-wire.HeaderSize {
		nw.badHeartbeats.Add(1)
		return
	}
	nw.core.ReceiveDatagram(datagramConn{nw, from}, from, h, b[wire.HeaderSize:])
}

// datagramConn replies to a frame that arrived as a datagram with another datagram. It uses a connection if
// this node cannot send datagrams.
type datagramConn struct {
	net *nodeNetwork
	to  cluster.NodeID
}

func (c datagramConn) ReplyBuffered(h wire.Header, m framing.Message) { c.ReplyOrDrop(h, m) }
func (c datagramConn) Reply(h wire.Header, m framing.Message)         { c.ReplyOrDrop(h, m) }
func (c datagramConn) ReplyOrDrop(h wire.Header, m framing.Message) {
	c.net.send(c.to, framing.Datagram, h, m) // after a failure, the peer retries
}
func (c datagramConn) ReplyAll(n int, answer func(i int) (wire.Header, framing.Message)) {
	for i := range n {
		c.ReplyOrDrop(answer(i))
	}
}
func (c datagramConn) Close(error)             { c.net.badHeartbeats.Add(1) }
func (c datagramConn) FrameAge() time.Duration { return 0 }
