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

// XDRAcceptRule lists the namespaces that accept records shipped by another cluster.
type XDRAcceptRule struct {
	Cluster    uint8    // the shipping cluster's number
	Namespaces []string // empty means all
}

func (a XDRAcceptRule) includesNamespace(namespace string) bool {
	return len(a.Namespaces) == 0 || slices.Contains(a.Namespaces, namespace)
}

// shipmentTimeout is the timeout for storing a shipped record. After it the record is rejected, and the
// other cluster sends it again.
const shipmentTimeout = 2 * time.Second

// xdrReceiver serves the links of other clusters. A Session holds the state of each link.
type xdrReceiver struct {
	*env
	*namespaceTable
	lease   *lease
	service *serviceState
}

// receiveXDRFrame handles a frame from another cluster's link.
func (xr *xdrReceiver) receiveXDRFrame(c framing.Conn, s *Session, h wire.Header, payload []byte) bool {
	var err error
	switch h.Kind {
	case wire.KindLinkHello:
		err = xr.receiveLinkHello(c, s, h, payload)
	case wire.KindShip:
		err = xr.receiveShipment(c, s, h, payload)
	case wire.KindSums:
		err = xr.receiveBucketHashes(c, s, h, payload)
	case wire.KindOffer:
		err = xr.receiveVersionOffer(c, s, h, payload)
	default:
		return false
	}
	if err != nil {
		c.Close(err)
	}
	return true
}

// receiveLinkHello handles the handshake of another cluster's XDR link, and responds with the namespaces that
// the link may ship.
func (xr *xdrReceiver) receiveLinkHello(c framing.Conn, s *Session, h wire.Header, payload []byte) error {
	var hello wire.LinkHello
	if err := hello.Parse(payload); err != nil {
		return err
	}

	rule := slices.IndexFunc(xr.cfg.XDRAcceptRules, func(a XDRAcceptRule) bool { return a.Cluster == hello.ClusterNumber })
	isAcceptedSource := rule >= 0 && hello.ClusterNumber != xr.cfg.ClusterNumber
	matchesCredentials := s.Limits == nil || s.Limits.XDRSourceCluster == hello.ClusterNumber

	welcome := wire.LinkWelcome{Status: wire.StatusNotAllowed, ClusterNumber: xr.cfg.ClusterNumber, WallMS: xr.lease.Now().WallMS}
	s.acceptsShipments = nil
	if isAcceptedSource && matchesCredentials && hello.Protocol == wire.ProtocolV1 {
		welcome.Status = wire.StatusOK
		s.acceptsShipments = make([]bool, len(xr.namespaces))
		for j, ns := range xr.namespaces {
			if !ns.wantsStrong() && xr.cfg.XDRAcceptRules[rule].includesNamespace(ns.cfg.Name) {
				s.acceptsShipments[j] = true
				welcome.Namespaces = append(welcome.Namespaces, ns.cfg.Name)
			}
		}
	}

	c.ReplyOrDrop(wire.LinkWelcomeHeader(h.ID), &welcome)
	return nil
}

// acceptingNamespace returns the namespace with the given index, or nil if the session may not ship records to it.
func (xr *xdrReceiver) acceptingNamespace(s *Session, index uint8) *Namespace {
	if int(index) >= len(s.acceptsShipments) || !s.acceptsShipments[index] {
		return nil
	}
	return xr.namespaces[index]
}

// shipmentReply is a LocalCaller that collects the results for the records of one frame.
type shipmentReply struct {
	conn           framing.Conn
	id             uint64
	mu             sync.Mutex      // guards all below
	statuses       framing.Encoded // one status per record
	pendingRecords int
}

// Replied implements LocalCaller.
func (s *shipmentReply) Replied(id uint64, r *wire.Reply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.statuses[id] = byte(r.Status)
	s.pendingRecords--
	if s.pendingRecords == 0 {
		s.conn.Reply(wire.Header{Kind: wire.KindShipped, ID: s.id}, &s.statuses)
	}
}

// receiveShipment stores shipped records, each with a separate write.
func (xr *xdrReceiver) receiveShipment(c framing.Conn, s *Session, h wire.Header, payload []byte) error {
	var q wire.ShipRequest
	if err := q.Parse(payload); err != nil || len(q.Records) == 0 {
		return framing.BadFrameError(err)
	}
	x := &shipmentReply{conn: c, id: h.ID, statuses: make(framing.Encoded, len(q.Records)), pendingRecords: len(q.Records)}
	ns := xr.acceptingNamespace(s, q.Namespace)
	deadline := xr.host.Now().Add(shipmentTimeout)
	for i := range q.Records {
		r := &q.Records[i]
		if st := xr.checkShipment(ns, r); st != wire.StatusOK {
			x.Replied(uint64(i), &wire.Reply{Status: st})
			continue
		}
		ns.runRequest(&txn.Request{Request: wire.Request{Namespace: uint8(ns.ID()), Digest: r.Digest, Body: r.Body},
			Kind: wire.KindPut, From: txn.RequestSource{Conn: x, ID: uint64(i)}, Forwarded: true, Deadline: deadline, ShippedMeta: &r.Meta})
	}
	return nil
}

// checkShipment returns the status with which to reject a record, or StatusOK to accept it.
func (xr *xdrReceiver) checkShipment(ns *Namespace, r *wire.Shipment) wire.Status {
	m := &r.Meta
	switch {
	case ns == nil:
		return wire.StatusNotAllowed
	case xr.service.hasLeft():
		return wire.StatusShuttingDown
	case m.Tombstone && (m.Expiry != 0 || len(r.Body) > 0), !m.Tombstone && record.Body(r.Body).Validate() != nil:
		return wire.StatusBadRequest
	}
	return wire.StatusOK
}

// servingNamespace returns the namespace if the session may ship to it and this node serves the partition.
// Otherwise it returns nil.
func (xr *xdrReceiver) servingNamespace(s *Session, index uint8, pid int) *Namespace {
	ns := xr.acceptingNamespace(s, index)
	if now := xr.lease.Now(); ns == nil || !ns.Routes.Serves(pid) || !now.HasLease() {
		return nil
	}
	return ns
}

// receiveBucketHashes responds with the buckets of a partition whose hashes differ from the other cluster's. The
// response is empty if this node does not serve the partition, or the session may not ship to the namespace.
func (xr *xdrReceiver) receiveBucketHashes(c framing.Conn, s *Session, h wire.Header, payload []byte) error {
	var q wire.BucketHashes
	if err := q.Parse(payload); err != nil {
		return err
	}
	var answer framing.Encoded
	if ns := xr.servingNamespace(s, q.Namespace, int(q.Partition)); ns != nil {
		answer = wire.AppendU64(nil, xdr.DifferingBuckets(ns.store, xr.cfg.ClusterNumber, &q))
	}
	c.Reply(wire.Header{Kind: wire.KindDiffer, ID: h.ID}, &answer)
	return nil
}

// receiveVersionOffer responds with one status per offered version: StatusOK if this cluster wants the version, and
// StatusExists if it has the same or a later one. An empty response means that the sender should retry later.
func (xr *xdrReceiver) receiveVersionOffer(c framing.Conn, s *Session, h wire.Header, payload []byte) error {
	var q wire.VersionOffer
	if err := q.Parse(payload); err != nil {
		return err
	}
	answers := make(framing.Encoded, 0, len(q.Versions))
	for i := range q.Versions {
		v := &q.Versions[i]
		ns := xr.servingNamespace(s, q.Namespace, v.Digest.Partition())
		if ns == nil {
			answers = nil
			break
		}
		m, found := ns.store.Meta(&v.Digest)
		if !found || v.Version.Later(m.Version.Global(xr.cfg.ClusterNumber)) {
			answers = append(answers, byte(wire.StatusOK))
		} else {
			answers = append(answers, byte(wire.StatusExists))
		}
	}
	c.Reply(wire.Header{Kind: wire.KindWanted, ID: h.ID}, &answers)
	return nil
}
