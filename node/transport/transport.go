// Package transport owns the sockets of nodes and clients. It carries wire frames over QUIC, and
// signed datagrams (heartbeats and datagram frames) on the same UDP port. Clients and replication can also
// use TLS over TCP. The package authenticates peers. It closes connections that hang. It does
// not interpret other frames than its keepalives, track membership or detect failed nodes.
//
// Each node dials three QUIC connections to each peer: one for membership, one for replication and, on first use, one
// for migration. Heartbeats use the same port, but stay outside QUIC's queues and congestion control. Two nodes
// replicate in both directions over the connection that the node with the lower ID has dialed, and keep the other as
// a fallback. Writes and acknowledgements for one peer are sent in batches, because QUIC's cost is mostly per packet.
//
// Invariant: reading and writing never wait for each other. A connection has one reader,
// a goroutine or an event loop, which calls the Handler. It has at most one flusher goroutine, the only one that
// blocks on the peer. Other goroutines append to a bounded buffer, and may write to a TCP socket
// if that does not block. No lock of a Conn is held across a call to its carrier or a callback.
//
// Lock order: the mutexes of Mesh and of the heartbeat sockets, then that of host, to start a
// goroutine. The mutexes of Conn and link are never held together with another.
//
// Start reading at Conn (writer.go and reader.go) and carrier.go. Then read Endpoint for
// listening, Mesh for connections between nodes, heartbeat.go for heartbeats, datagram.go, and Dialer
// for clients. stripes.go and sockets.go spread the work over the cores of a large machine.
// progress.go and watcher.go detect hung connections, and idle.go keeps idle ones small.
// large.go keeps large frames from delaying small ones.
// loop.go serves many clients on one goroutine, and fallback.go moves connections from QUIC to TCP.
package transport

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/fdlimit"
	"headroom/node/internal/inflight"
	"headroom/node/transport/certs"
	"headroom/node/wire"
)

// Errors that callers branch on.
var (
	// ErrBackpressure means that the connection has MaxPending bytes waiting to be sent. Nothing was
	// appended; shed or retry later.
	ErrBackpressure = errors.New("transport: send buffer is full because the peer is too slow")
	// ErrClosed means that the connection, dialer or endpoint is closed.
	ErrClosed = errors.New("transport: closed")
	// ErrNotConnected means that the mesh has no connection to the node yet. Nothing was sent; a dial
	// is in progress unless the node is unknown.
	ErrNotConnected = errors.New("transport: not connected")
	// ErrPortClosed means that the peer's host reports that its port is closed.
	ErrPortClosed = errors.New("transport: port refused")
	// ErrPeerRejected is wrapped when either end rejects the other's identity.
	ErrPeerRejected = errors.New("transport: peer refused")
	// ErrStalled means that the peer has accepted no bytes for stallTimeout.
	ErrStalled = errors.New("transport: peer stopped reading")
	// ErrHung means that one end sent data and received nothing in return, not even a keepalive.
	ErrHung = errors.New("transport: the connection hangs")
)

var errConnLimit = errors.New("too many connections")

// Class separates traffic that must not delay each other. Each class has its own connection, with its own congestion
// and flow control.
type Class uint8

// The classes. ClassClient carries requests of clients; the others connect
// nodes.
const (
	ClassClient Class = iota
	ClassControl
	ClassReplication
	ClassBulk
	numClasses // the number of classes
)

// alpns are the protocol names of the classes (RFC 7301). An incompatible wire format gets new version numbers here,
// and nodes with different versions reject each other.
//
// The last two take the suffix +N for stripe N. A peer first offers the name with the suffix ;keepalive, and keepalives
// are sent only if that name is selected. A stripe carries forwarded requests only if its name also has ;drain before
// that suffix. The option ;parts stands between the two.
var alpns = [numClasses]string{"headroom-client/1", "headroom-node-ctl/1", "headroom-node-repl/1", "headroom-node-bulk/1"}

// String returns "client", "control", "replication" or "bulk".
func (c Class) String() string {
	if c >= numClasses {
		return fmt.Sprintf("class%d", uint8(c))
	}
	return [numClasses]string{"client", "control", "replication", "bulk"}[c]
}

// reorders reports whether small frames may overtake large ones on the connections of a class.
func (c Class) reorders() bool { return c == ClassClient || c == ClassReplication }

// role returns the role that the dialing side of a class must have.
func (c Class) role() certs.Role {
	if c == ClassClient {
		return certs.RoleClient
	}
	return certs.RoleNode
}

// Handler receives the frames and events of connections. For one Conn the calls never overlap: Opened,
// then Frames and Drained by the connection's reader, then Closed. Calls for different Conns
// are concurrent. None may block for long: while Frames runs, nothing is read from that connection.
type Handler interface {
	// Opened is called before the first frame, for accepted and for dialed connections (for a dialed one, before Dial
	// returns). It may set c.State and send.
	Opened(c *Conn)
	// Frames is called for each frame. payload is valid during the call only.
	// Reply with c.Put, which costs no wake-up, or later from another
	// goroutine with c.Append.
	Frames(c *Conn, h wire.Header, payload []byte)
	// Drained is called when no complete frame is left in the read buffer; frames added with Put are flushed after it
	// returns.
	Drained(c *Conn)
	// Closed is called once, last, with the reason.
	Closed(c *Conn, err error)
}

// ClientHandler is a Handler that can serve the requests of several clients together, in an event loop.
type ClientHandler interface {
	// IsNonblocking reports whether Frames usually handles such a frame within microseconds, and never waits.
	IsNonblocking(h wire.Header) bool
	Previewer
}

// Previewer is a Handler that looks ahead at the frames of accepted client connections and of replication connections.
type Previewer interface {
	// Preview is called by the reader of c with the unhandled input of c, and of the connections that it serves together
	// with c. Each input starts with a frame and may end within one. Preview must not change or keep the bytes.
	Preview(c *Conn, inputs [][]byte)
}

// Peer describes the other end of a Conn. Its certificate vouches for the identity, unless the endpoint is insecure.
type Peer struct {
	certs.Identity
	Class Class
	// Stripe numbers the connections of one class between two nodes. See Endpoint.Stripe.
	Stripe int
	Addr   net.Addr
}

// Config configures an Endpoint. Credentials (or Insecure and Node) and
// Handler are required.
type Config struct {
	// Node is this node. Zero means the one that Credentials name.
	Node cluster.NodeID
	// Credentials authenticate this node. They are ignored if Insecure is set.
	Credentials certs.Credentials
	// Insecure skips the verification of peers. It is for trusted networks only.
	Insecure bool

	// Addr is the UDP address to listen on, "host:port"; port 0 lets the
	// system choose, an empty host means all.
	Addr string
	// PacketConn replaces the UDP socket, for simulated networks. Heartbeats go
	// through it, too, and refused ports are not reported. The endpoint closes it.
	PacketConn net.PacketConn

	// Protocol says how clients may connect. With QUIC, no TCP port is opened. With TCP, Listen fails if it cannot open the TCP
	// port. The UDP port is always opened, because nodes need it. Empty means Auto, or QUIC if PacketConn is set.
	Protocol Protocol
	// Replication is the protocol of replication connections. With TCP they use TLS over TCP
	// if the peer has the same setting and its TCP port is reachable. Otherwise they use QUIC,
	// as all other connections between nodes do, and a Mesh keeps trying TCP.
	Replication Protocol

	// Cores is the machine's number of cores. It determines the number of UDP sockets, and of
	// connections with each node. Zero means one of each. It also limits the event loops; zero: GOMAXPROCS.
	Cores int

	// Handler receives frames of every connection.
	Handler Handler
	// OnHeartbeat receives the payload of every authentic heartbeat, replayed ones
	// included. The payload is valid during the call only. Calls may
	// overlap. Nil drops heartbeats.
	OnHeartbeat func(payload []byte, from net.Addr)
	// OnDatagram receives each authentic datagram frame of another node, replayed ones included. The
	// payload is valid only during the call. The function must not block. Nil drops datagram frames.
	OnDatagram func(from cluster.NodeID, payload []byte)
	// OnPortClosed is called when the host of node reports that the port of addr is closed. That report can be forged. The
	// call comes from the goroutine of the peer's heartbeat socket, or from within SendDatagram. It must not block. Nil
	// ignores the reports.
	OnPortClosed func(node cluster.NodeID, addr string)

	// MaxPending bounds the bytes waiting to be sent on one connection. Large frames count only in part; see
	// large.go. Zero means DefaultMaxPending.
	MaxPending int
	// Budget counts the bytes in buffers, and throttles clients. Nil means no limit.
	Budget *inflight.Budget
	// MaxConns bounds the accepted connections of clients. Those of nodes have a limit of their own,
	// so that clients cannot keep a node from joining. Zero means DefaultMaxConns.
	MaxConns int
	// FDGuard rejects TCP connections when file descriptors are short. It may be nil.
	FDGuard *fdlimit.Guard
	// Log receives state changes. If it is nil, nothing is logged.
	Log *slog.Logger
}

const (
	// DefaultMaxPending is the default of Config.MaxPending. Its 8 MiB are half of a connection's
	// flow-control window.
	DefaultMaxPending = 8 << 20
	// DefaultMaxConns is the default of Config.MaxConns. An idle connection takes about 30 KiB over TCP and
	// 100 KiB over QUIC, so 4096 take 120 to 400 MiB.
	DefaultMaxConns = 4096
	// maxPeerConns limits the accepted connections from nodes. It is several times the number that the
	// largest cluster opens to one node.
	maxPeerConns = 4096
)

func (c Config) withDefaults() (Config, error) {
	if c.Insecure {
		var err error
		c.Credentials, err = certs.NewInsecure(certs.Identity{Role: certs.RoleNode, Node: c.Node})
		if err != nil {
			return c, fmt.Errorf("insecure credentials: %w", err)
		}
	}
	c.Node = cmp.Or(c.Node, c.Credentials.Identity.Node)
	c.Protocol = effectiveProtocol(c.PacketConn, c.Protocol)
	c.MaxPending = cmp.Or(c.MaxPending, DefaultMaxPending)
	c.MaxConns = cmp.Or(c.MaxConns, DefaultMaxConns)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.Replication != TCP || c.PacketConn != nil {
		c.Replication = QUIC
	}
	return c, c.validate()
}

func (c *Config) validate() error {
	id := c.Credentials.Identity
	switch {
	case id.Role != certs.RoleNode:
		return fmt.Errorf("transport: the credentials of %v cannot run a node: create node credentials with `headroom-node certs node`", id)
	case id.Node != c.Node:
		return fmt.Errorf("transport: the credentials belong to %v, but the configured node is %v", id.Node, c.Node)
	case len(c.Credentials.Secret) == 0:
		return errors.New("transport: credentials without cluster secret")
	case c.Handler == nil:
		return errors.New("transport: Config.Handler is nil")
	case c.MaxPending < wire.MaxPart:
		return fmt.Errorf("transport: MaxPending %d, want at least %d", c.MaxPending, wire.MaxPart)
	case c.MaxConns < 1:
		return fmt.Errorf("transport: MaxConns %d, want at least 1", c.MaxConns)
	}
	return nil
}

// Time limits. Heartbeats detect dead nodes much sooner than QUIC's idle timeout, which is only a fallback.
const (
	meshIdleTimeout = 15 * time.Second // MaxIdleTimeout between nodes
	// meshKeepAlive is the QUIC keep-alive period between nodes. It is long because each pair of nodes has four
	// connections. For every packet on them, QUIC's timers wake up several threads of an idle node.
	meshKeepAlive = 6 * time.Second
	// clientKeepAlive is 10 s, as a period of 1 s costs 0.3 core per 1000 idle
	// connections (measured). QUIC allows at most half the idle timeout.
	clientKeepAlive   = 10 * time.Second
	clientIdleTimeout = 30 * time.Second
	// handshakeIdleTimeout bounds a handshake, and openTimeout the exchange of
	// greetings after it.
	handshakeIdleTimeout = 3 * time.Second
	openTimeout          = 3 * time.Second
	// stallTimeout is how long a peer may accept no bytes while it keeps its connection alive. Then the
	// connection is closed, and its buffers are freed.
	stallTimeout = 20 * time.Second
)
