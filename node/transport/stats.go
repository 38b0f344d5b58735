package transport

import (
	"sync/atomic"

	"headroom/node/transport/certs"
)

// Stats counts what happened on an Endpoint or Dialer since its start. All
// counters only grow; read them at any time.
type Stats struct {
	// Only a Dialer counts frames, bytes and writes. On a node, all cores would contend for these
	// counters; Endpoint.Traffic sums up the connections instead.
	FramesIn, BytesIn   atomic.Uint64 // on all connections; updated per read
	FramesOut, BytesOut atomic.Uint64 // frames: one per Append, Put or Send
	Writes              atomic.Uint64 // batches given to QUIC or TCP

	Accepted     atomic.Uint64 // connections accepted from authenticated peers
	Dialed       atomic.Uint64 // connections dialed with success
	DialErrors   atomic.Uint64
	RefusedPeers atomic.Uint64 // peers rejected, in either direction, for a wrong CA, role or node ID
	OverLimit    atomic.Uint64 // connections beyond MaxConns
	Retries      atomic.Uint64 // handshakes that required address validation first
	BadOpenings  atomic.Uint64 // accepted connections without our greeting
	Malformed    atomic.Uint64 // connections closed for a malformed frame
	Stalled      atomic.Uint64 // connections closed because the peer stalled; see ErrStalled
	Hung         atomic.Uint64 // connections closed with ErrHung, by either end

	Backpressure atomic.Uint64 // sends rejected with ErrBackpressure
	NotConnected atomic.Uint64 // mesh sends rejected with ErrNotConnected

	// Revoked is the last peer that was rejected because of revoked credentials. A caller may reset the field to nil
	// after it has reported the peer.
	Revoked atomic.Pointer[certs.Identity]

	PulsesIn, PulsesOut atomic.Uint64
	PulsesGarbage       atomic.Uint64 // non-QUIC datagrams that are not a validly signed heartbeat or datagram frame
	PulsesRefused       atomic.Uint64 // reports that a peer's port is closed
	PulsesFailed        atomic.Uint64 // heartbeats that were not sent for any other reason

	AnnouncementsIn, AnnouncementsOut atomic.Uint64 // datagrams received from and sent to the multicast group
}

// countIfEnabled adds n to a counter of frames, bytes or writes, if the host keeps those.
func (h *host) countIfEnabled(counter *atomic.Uint64, n int) {
	if h.countsFrames {
		counter.Add(uint64(n))
	}
}

// Socket is the state of a UDP socket. Its sizes are in bytes of kernel memory: a datagram of 1,200 bytes takes 2,304.
// Drops counts the datagrams that did not fit into the receive buffer since the socket was opened.
type Socket struct {
	ReceiveUsed, ReceiveBuffer int64
	SendUsed, SendBuffer       int64
	Drops                      uint64
}
