package transport

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quic-go/quic-go"

	"headroom/node/cluster"
	"headroom/node/sizing"
	"headroom/node/wire"
)

// One goroutine encrypts and decrypts all packets of a QUIC connection, which is enough for about
// four cores. Large machines therefore spread replication and migration over several connections,
// called stripes. Stripe 0 is the connection that every pair of nodes has. The others are optional:
// while one is missing, its frames take stripe 0.
//
// Each txn core and each migrating partition uses one stripe. When a stripe closes, both nodes resend their
// unacknowledged writes. Forwarded requests use the stripe of their client's connection or pipeline, so they still
// share packets. They are never retransmitted: if their stripe breaks, reads are retried and writes are in doubt. A
// stripe that has become surplus is therefore closed only after 70 idle seconds.
//
// Package sizing gives the number of stripes, and two nodes of different sizes use the smaller number.
//
// Frames can overtake each other when they change stripes, and small ones overtake large ones (large.go). For example:
//
//	stripe 2  version 1 of x ------------------- delayed ------------------> ignored
//	stripe 0       version 1 again --> stored    version 2 --> stored
//
// No guarantee depends on the order of frames:
//
//  1. A record has one write in flight, so only a duplicate can arrive late. The replica ignores it, because it
//     stores only newer versions. After a delete, the tombstone rejects it: a tombstone lasts at least 60 s, and a
//     connection closes within 25 s if it hangs or cannot send a large frame.
//  2. Every frame of a txn core carries its view, and takes effect only in that view.
//  3. A response names its operation by an ID that changes with each view and each new master. A late response
//     matches nothing.
//  4. Writes of different records are not ordered, even on one connection. A batch is not atomic, and strong
//     consistency covers single records.
//  5. Two forwarded requests for one record are concurrent, because a client that needs an order waits for the first
//     response.
//  6. The messages of a fill are numbered. The receiver applies them only in order, and the sender repeats them after
//     a gap.

// errNoProtocol is the QUIC error for the TLS alert no_application_protocol (RFC 9001 §8.1).
const errNoProtocol quic.TransportErrorCode = 0x178

// stripesFor returns the number of connections of a class that a node wants with each peer.
func stripesFor(class Class, cores, peers int) int {
	switch class {
	case ClassReplication:
		return sizing.ReplicationConnections(cores, peers)
	case ClassBulk:
		return sizing.MigrationConnections(cores, peers)
	}
	return 1
}

// ExtraFileDescriptors returns the maximum number of file descriptors that a node with the given number of cores needs for its
// additional UDP sockets and TCP stripes. A small node has neither.
func ExtraFileDescriptors(cores int, replication Protocol) int {
	files := sizing.Sockets(cores) - 1
	if replication == TCP {
		const peers, ends = 2, 2 // the total is highest with two peers, and both ends may dial at once
		files += peers * ends * (stripesFor(ClassReplication, cores, peers) - 1)
	}
	return files
}

// connPurpose holds the class and the stripe of a connection. Both ends learn them from the protocol
// name (RFC 7301).
type connPurpose struct {
	class  Class
	stripe int
}

// The options that end a protocol name. They select nothing, but release 0.10 requires them.
const (
	keepaliveOption = ";keepalive"
	drainOption     = ";drain"
)

// partsOption precedes keepaliveOption if large frames travel in parts; see large.go. Release 0.10 does not know it.
const partsOption = ";parts"

// maxPartOf returns the most payload that follows one header on a connection with the given protocol name.
func maxPartOf(alpn string) int {
	if strings.Contains(alpn, partsOption) {
		return wire.MaxPart
	}
	return wire.MaxPayload
}

// IsOfRelease10 reports whether the peer of a client or replication connection reads at most wire.MaxSharedPayload.
func (c *Conn) IsOfRelease10() bool { return c.peer.Class.reorders() && c.maxPart != wire.MaxPart }

// protocols returns the protocol names to offer or accept, the preferred one first. A small node does not know the names of the
// optional stripes, and declines their handshakes.
func (p connPurpose) protocols() (names []string) {
	name := alpns[p.class]
	if p.stripe > 0 {
		name += "+" + strconv.Itoa(p.stripe) + drainOption
	}
	if p.class.reorders() {
		names = append(names, name+partsOption+keepaliveOption)
	}
	names = append(names, name+keepaliveOption)
	if p.stripe > 0 {
		return names
	}

	// The plain name lets the oldest releases get as far as wire.Release.Check.
	return append(names, name)
}

// releaseOf returns the release of a peer that has negotiated the given protocol name.
func releaseOf(alpn string) wire.Release {
	if !strings.HasSuffix(alpn, keepaliveOption) {
		return wire.UnsupportedRelease
	}
	return wire.OldestRelease
}

// purposeOf is the inverse of protocols, for the names that acceptedProtocols returns.
func purposeOf(alpn string) (p connPurpose, ok bool) {
	withoutOptions, _, _ := strings.Cut(alpn, ";")
	name, stripe, _ := strings.Cut(withoutOptions, "+")
	class := slices.Index(alpns[:], name)
	p.class = Class(class)
	p.stripe, _ = strconv.Atoi(stripe) // zero if there is none
	return p, class >= 0
}

// acceptedProtocols returns the protocol names that a machine with this number of cores accepts for the given classes.
func acceptedProtocols(cores int, of ...Class) (names []string) {
	for _, class := range of {
		for stripe := range stripesFor(class, cores, 1) { // a node wants the most stripes when it has one peer
			names = append(names, connPurpose{class, stripe}.protocols()...)
		}
	}
	return names
}

// isDeclined reports whether a dial failed because the peer does not accept the protocol name.
func isDeclined(err error) bool {
	var te *quic.TransportError
	return errors.As(err, &te) && te.Remote && te.ErrorCode == errNoProtocol
}

// stripeGroup identifies the stripes of one class with one node.
type stripeGroup struct {
	node  cluster.NodeID
	class Class
}

// stripeTable lists the open connections of each group, indexed by stripe number up to the highest open stripe. Stripe
// 0 and missing stripes are nil. A table is never changed once it is published.
type stripeTable map[stripeGroup][]*Conn

// trackStripeLocked adds an optional stripe to the table, or removes it. Both nodes send on a
// replication stripe, but only the dialing node sends on a bulk stripe.
func (h *host) trackStripeLocked(c *Conn, open bool) {
	onlyReceives := c.accepted && c.peer.Class == ClassBulk
	if c.peer.Stripe == 0 || onlyReceives {
		return
	}

	// Senders read the table without a lock, so the change is made to a copy.
	table := stripeTable{}
	group := stripeGroup{c.peer.Node, c.peer.Class}
	maps.Copy(table, *h.stripes.Load())
	conns := make([]*Conn, sizing.MaxConnections)
	copy(conns, table[group])

	if open {
		conns[c.peer.Stripe] = c
	} else if conns[c.peer.Stripe] == c { // a newer connection may have taken its place
		conns[c.peer.Stripe] = nil
	}
	for len(conns) > 0 && conns[len(conns)-1] == nil {
		conns = conns[:len(conns)-1]
	}

	table[group] = conns
	if len(conns) == 0 {
		delete(table, group)
	}
	h.stripes.Store(&table)
}

// stripesInUse returns the stripes of a class on which this node sends to node. More are open for a while after the
// number of peers has grown.
func (e *Endpoint) stripesInUse(node cluster.NodeID, class Class) []*Conn {
	conns := (*e.stripes.Load())[stripeGroup{node, class}]
	if len(conns) == 0 {
		return nil
	}
	return conns[:min(len(conns), stripesFor(class, e.cfg.Cores, int(e.numPeers.Load())))]
}

// Stripe returns the optional connection of a class to node that carries the frames with the given
// key, which must not be negative. It returns nil if they take stripe 0. The choice changes only
// when a stripe opens or closes, or the number of peers changes.
func (e *Endpoint) Stripe(node cluster.NodeID, class Class, key int) *Conn {
	conns := e.stripesInUse(node, class)
	if len(conns) == 0 {
		return nil
	}
	return conns[key%len(conns)]
}

// OpenStripes returns the number of optional connections of a class on which this node sends to node.
func (e *Endpoint) OpenStripes(node cluster.NodeID, class Class) (n int) {
	for _, c := range e.stripesInUse(node, class) {
		if c != nil {
			n++
		}
	}
	return n
}

// stripeDrainTime is how long a surplus stripe must be idle before it is closed. It exceeds the longest timeout of a
// request, which is a minute.
const stripeDrainTime = 70 * time.Second

// countStripeReads returns the number of reads that have returned data on the open stripes from first on.
func (h *host) countStripeReads(group stripeGroup, first int) (reads uint64) {
	for stripe, c := range (*h.stripes.Load())[group] {
		if c != nil && stripe >= first {
			reads += c.progress.dataReads.Load()
		}
	}
	return reads
}
