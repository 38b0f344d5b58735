package member

import (
	"slices"
	"sync"
	"time"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/record"
	"headroom/node/wire"
)

// Accept lists the namespaces that accept records shipped by another cluster.
type Accept struct {
	Cluster    uint8    // the shipping cluster's number
	Namespaces []string // empty means all
}

func (a Accept) covers(namespace string) bool {
	return len(a.Namespaces) == 0 || slices.Contains(a.Namespaces, namespace)
}

// shipmentTimeout is the timeout for storing a shipped record. After it the record is rejected, and the
// other cluster sends it again.
const shipmentTimeout = 2 * time.Second

// fromLink handles a frame from another cluster's link.
func (n *Node) fromLink(c framing.Conn, s *Session, h wire.Header, payload []byte) bool {
	var err error
	switch h.Kind {
	case wire.KindLinkHello:
		err = n.linkHello(c, s, h, payload)
	case wire.KindShip:
		err = n.receiveShip(c, s, h, payload)
	case wire.KindSums:
		err = n.receiveSums(c, s, h, payload)
	case wire.KindOffer:
		err = n.receiveOffer(c, s, h, payload)
	default:
		return false
	}
	if err != nil {
		c.Close(err)
	}
	return true
}

// linkHello decides what the other cluster may ship.
func (n *Node) linkHello(c framing.Conn, s *Session, h wire.Header, payload []byte) error {
	var q wire.LinkHello
	if err := q.Parse(payload); err != nil {
		return err
	}
	w := wire.LinkWelcome{Status: wire.StatusNotAllowed, Number: n.cfg.Number, WallMS: n.Now().WallMS}
	i := slices.IndexFunc(n.cfg.Accepts, func(a Accept) bool { return a.Cluster == q.Number })
	s.accepts = nil
	if i >= 0 && q.Number != n.cfg.Number && q.Protocol == wire.ProtocolV1 && (s.Limits == nil || s.Limits.Link == q.Number) {
		w.Status, s.accepts = wire.StatusOK, make([]bool, len(n.spaces))
		for j, x := range n.spaces {
			if x.votes == nil && n.cfg.Accepts[i].covers(x.cfg.Name) {
				s.accepts[j] = true
				w.Namespaces = append(w.Namespaces, x.cfg.Name)
			}
		}
	}
	c.Answer(wire.Header{Kind: wire.KindLinkWelcome, ID: h.ID}, &w)
	return nil
}

// accepted returns the namespace with that index, or nil if it accepts nothing on this session.
func (n *Node) accepted(s *Session, index uint8) *Space {
	if int(index) >= len(s.accepts) || !s.accepts[index] {
		return nil
	}
	return n.spaces[index]
}

// shipped is a Caller that collects the results for the records of one frame.
type shipped struct {
	conn    framing.Conn
	id      uint64
	mu      sync.Mutex      // guards all below
	answers framing.Encoded // one status per record
	left    int
}

// Replied implements Caller.
func (x *shipped) Replied(id uint64, r *wire.Reply) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.answers[id] = byte(r.Status)
	x.left--
	if x.left == 0 {
		x.conn.Reply(wire.Header{Kind: wire.KindShipped, ID: x.id}, &x.answers)
	}
}

// receiveShip stores shipped records, each with a separate write.
func (n *Node) receiveShip(c framing.Conn, s *Session, h wire.Header, payload []byte) error {
	var q wire.Ship
	if err := q.Parse(payload); err != nil || len(q.Records) == 0 {
		return framing.BadFrame(err)
	}
	x := &shipped{conn: c, id: h.ID, answers: make(framing.Encoded, len(q.Records)), left: len(q.Records)}
	space := n.accepted(s, q.Namespace)
	deadline := n.host.Now().Add(shipmentTimeout)
	for i := range q.Records {
		r := &q.Records[i]
		if st := n.checkShipment(space, r); st != wire.StatusOK {
			x.Replied(uint64(i), &wire.Reply{Status: st})
			continue
		}
		space.request(&txn.Request{Request: wire.Request{Namespace: uint8(space.ID()), Digest: r.Digest, Body: r.Body},
			Kind: wire.KindPut, From: txn.Origin{Conn: x, ID: uint64(i)}, Forwarded: true, Deadline: deadline, Shipped: &r.Meta})
	}
	return nil
}

// checkShipment returns the status with which to reject a record, or StatusOK to accept it.
func (n *Node) checkShipment(s *Space, r *wire.Shipment) wire.Status {
	m := &r.Meta
	switch {
	case s == nil:
		return wire.StatusNotAllowed
	case n.leaving.Load() && !n.inView():
		return wire.StatusShuttingDown
	case m.Tombstone && (m.Expiry != 0 || len(r.Body) > 0), !m.Tombstone && record.Body(r.Body).Validate() != nil:
		return wire.StatusBadRequest
	}
	return wire.StatusOK
}

// serving returns the namespace if the session may ship to it and this node serves the partition.
// Otherwise it returns nil.
func (n *Node) serving(s *Session, index uint8, pid int) *Space {
	space := n.accepted(s, index)
	if now := n.Now(); space == nil || !space.Routes.Serves(pid) || now.Mono >= now.Lease {
		return nil
	}
	return space
}

// receiveSums responds with the buckets of a partition whose hashes differ from the other
// cluster's.
func (n *Node) receiveSums(c framing.Conn, s *Session, h wire.Header, payload []byte) error {
	var q wire.Sums
	if err := q.Parse(payload); err != nil {
		return err
	}
	var answer framing.Encoded
	if space := n.serving(s, q.Namespace, int(q.Partition)); space != nil {
		buckets := uint64(0)
		for i, sum := range xdr.Sums(space.store, n.cfg.Number, &q) {
			if sum != q.Sums[i] {
				buckets |= 1 << i
			}
		}
		answer = wire.AppendU64(nil, buckets)
	}
	c.Reply(wire.Header{Kind: wire.KindDiffer, ID: h.ID}, &answer)
	return nil
}

// receiveOffer responds with one status per offered version, which shows whether this cluster lacks
// it. An empty response means that the sender should retry later.
func (n *Node) receiveOffer(c framing.Conn, s *Session, h wire.Header, payload []byte) error {
	var q wire.Offer
	if err := q.Parse(payload); err != nil {
		return err
	}
	answers := make(framing.Encoded, 0, len(q.Versions))
	for i := range q.Versions {
		v := &q.Versions[i]
		space := n.serving(s, q.Namespace, v.Digest.Partition())
		if space == nil {
			answers = nil
			break
		}
		m, found := space.store.Meta(&v.Digest)
		if !found || v.Version.Later(m.Version.Global(n.cfg.Number)) {
			answers = append(answers, byte(wire.StatusOK))
		} else {
			answers = append(answers, byte(wire.StatusExists))
		}
	}
	c.Reply(wire.Header{Kind: wire.KindWanted, ID: h.ID}, &answers)
	return nil
}
