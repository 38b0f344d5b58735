package member

import (
	"errors"
	"fmt"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/stats"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// Session is a node's state for one connection. Only the goroutine that receives the connection's
// frames uses it.
type Session struct {
	Class framing.TrafficClass
	Peer  cluster.NodeID // the node at the other end; zero for a client
	// Stripe is the index of this connection among those of the same class to Peer; see Host.SendStriped.
	Stripe int
	// CounterStripe selects which cache line of each stats.Counter this connection updates, so that connections do not
	// contend for one.
	CounterStripe uint32
	// Limits are the restrictions of a client's credentials; nil means none.
	Limits *ClientLimits

	numberingEpoch   uint64       // the version of the namespace numbers in the client's first map
	voters           []sentVoters // per namespace, the voters last sent to the client
	acceptsShipments []bool       // per namespace, whether it accepts records from the XDR cluster

	clock         txn.ClockReading // see sharedClock
	clockUsesLeft int

	isInsisting   bool // the current request has wire.FlagsInsisting
	queueDelay    queueDelayEstimator
	sampler       stats.Sampler
	req           txn.Request
	replicateMsg  wire.Replicate
	resolveMsg    wire.ResolveRequest
	batch         wire.Batch
	digests       []record.Digest // the digests in batch
	routes        []uint64        // the route of each digest before it was read
	scan          scanner
	migrateMsg    wire.Migrate
	reply         wire.Reply
	recordBuf     []byte     // scratch for a record read
	batchReplyBuf []byte     // scratch for a batch reply
	heldBatch     *heldBatch // strong reads that wait until the connection has no more input, or nil
}

// sharedClock returns a clock reading that a few frames share, as the records of a batch do. The frames have arrived
// together, because HandleInputDrained discards the reading.
func (s *Session) sharedClock(l *lease) txn.ClockReading {
	if s.clockUsesLeft == 0 {
		s.clock, s.clockUsesLeft = l.Now(), recordsPerClockRead
	}
	s.clockUsesLeft--
	return s.clock
}

// Receive handles a frame from a client or another node. payload is valid only during the call, and
// Receive may modify it. The caller passes the frames of one connection in order, one at a time,
// and calls HandleInputDrained when no more have arrived.
func (n *Node) Receive(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	if s.heldBatch != nil {
		s.countHeldFrame()
	}
	s.queueDelay.framesInRead++
	isKnownKind := false
	switch s.Class {
	case framing.Client:
		isKnownKind = n.receiveClientFrame(c, s, h, payload)
	case framing.Replication:
		isKnownKind = n.receiveReplicationFrame(c, s, h, payload)
	case framing.Bulk:
		isKnownKind = h.Kind == wire.KindMigrate
		if isKnownKind {
			n.receiveMigrate(c, s, h, payload)
		}
	case framing.Control:
		isKnownKind = n.receiveControlFrame(c, s, h, payload)
	}
	if !isKnownKind {
		c.Close(fmt.Errorf("%w: kind %d on a %v connection", wire.ErrFrame, h.Kind, s.Class))
	}
}

// HandleInputDrained reports that Receive has been called for all frames that have arrived on a connection.
func (n *Node) HandleInputDrained(s *Session) {
	s.clockUsesLeft = 0
	s.queueDelay.endRead()
	if s.heldBatch != nil {
		s.flushHeldBatch()
	}
}

func (n *Node) receiveClientFrame(c framing.Conn, s *Session, h wire.Header, payload []byte) (isKnownKind bool) {
	requestedScanFlags := h.Flags & scanFlags
	atMostOnce := h.Flags&wire.FlagAtMostOnce != 0
	clientState := h.Flags & wire.FlagsOfClientState
	if clientState != 0 && h.Kind != wire.KindScan {
		n.recordClientState(clientState)
	}
	s.isInsisting = clientState == wire.FlagsInsisting
	h.Flags &= wire.FlagStages | wire.FlagUnconfirmed | wire.FlagReplica // a client may not set FlagForwarded

	if startsWithNamespace(h.Kind) && len(payload) > 0 && !n.translateNamespaceNumber(c, s, h, payload) {
		return true
	}
	if s.Limits != nil && !n.isRequestAllowed(s.Limits, h.Kind, payload) {
		n.recordDeniedRequest(s.Limits)
		c.ReplyBuffered(wire.Header{Kind: wire.KindReply, ID: h.ID}, &wire.Reply{Status: wire.StatusNotAllowed})
		return true
	}

	// A client that resends an in-doubt write could apply it twice, which would break linearizability.
	if !atMostOnce && n.isStrongWrite(h.Kind, payload) {
		status := wire.StatusStrong

		// StatusStrong makes a client forget that an earlier attempt is in doubt. During a conversion, that attempt may
		// have been applied, so the client must get the status only if its next attempt can succeed.
		if !n.namespaces[payload[0]].votes.IsOpen() {
			status = wire.StatusUnavailable
		}
		c.ReplyBuffered(wire.Header{Kind: wire.KindReply, ID: h.ID}, &wire.Reply{Status: status})
		return true
	}

	switch h.Kind {
	case wire.KindHello:
		n.receiveHello(c, s, h, payload)
	case wire.KindGet, wire.KindGetHeader, wire.KindPut, wire.KindDelete, wire.KindTouch, wire.KindOperate:
		n.receiveRequest(c, s, h, payload)
	case wire.KindBatchGet, wire.KindBatchPut:
		n.receiveBatch(c, s, h, payload)
	case wire.KindScan:
		h.Flags |= requestedScanFlags
		n.receiveScan(c, s, h, payload)
	case wire.KindConfirm:
		n.respondToConfirmQuery(c, h, payload)
	default:
		return n.receiveXDRFrame(c, s, h, payload)
	}
	return true
}

func (n *Node) receiveReplicationFrame(c framing.Conn, s *Session, h wire.Header, payload []byte) (isKnownKind bool) {
	switch h.Kind {
	case wire.KindReplicate, wire.KindChange, wire.KindCompressed, wire.KindAdopt, wire.KindResolve:
		n.receiveReplicaRequest(c, s, h, payload)
	case wire.KindDictionary:
		n.receiveDictionary(c, s.Peer, payload)
	case wire.KindReplicated, wire.KindResolved:
		n.receiveReplicaResponse(c, s, h, payload)
	case wire.KindReply:
		n.relayForwardedReply(c, s, h, payload)
	case wire.KindConfirm:
		n.respondToConfirmQuery(c, h, payload)
	case wire.KindConfirmed:
		n.receiveConfirmVote(c, s.Peer, h, payload)
	case wire.KindLinkProbe:
		c.ReplyOrDrop(wire.Header{Kind: wire.KindLinkProbed, ID: h.ID}, new(framing.Encoded(payload)))
	case wire.KindLinkProbed:
		n.linkProbes.end(s.Peer, cluster.Instant(h.ID))
	case wire.KindGet, wire.KindGetHeader, wire.KindPut, wire.KindDelete, wire.KindTouch, wire.KindOperate,
		wire.KindRedis, wire.KindRedisKeys, wire.KindRead:
		if len(payload) > 0 && !n.matchesLocalNamespace(h.ID, payload[0]) {
			c.Reply(wire.Header{Kind: wire.KindReply, ID: h.ID}, &wire.Reply{Status: wire.StatusNotMaster})
			break
		}
		h.Flags |= wire.FlagForwarded
		n.receiveRequest(c, s, h, payload)
	default:
		return false
	}
	return true
}

// ReceiveDatagram handles a frame of class Datagram from another node. It does not block.
func (n *Node) ReceiveDatagram(c framing.Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	switch h.Kind {
	case wire.KindConfirm:
		n.respondToConfirmQuery(c, h, payload)
	case wire.KindConfirmed:
		n.receiveConfirmVote(c, from, h, payload)
	default:
		c.Close(framing.BadFrameError(nil))
	}
}

func (n *Node) receiveControlFrame(c framing.Conn, s *Session, h wire.Header, payload []byte) (isKnownKind bool) {
	switch {
	case h.Kind == wire.KindProgress:
		n.receiveProgress(c, s.Peer, h, payload)
	case h.Kind == wire.KindCutoffs:
		n.receiveCutoffs(c, s.Peer, h, payload)
	case h.Kind == wire.KindSeal:
		n.receiveSeal(c, s.Peer, payload)
	case h.Kind >= wire.KindPrepare && h.Kind <= wire.KindWant:
		m, err := wire.ParseViewMessage(h.Kind, slices.Clone(payload))
		if err != nil {
			c.Close(err)
			break
		}
		n.host.Post(func(now cluster.Instant) { n.control.membership.Receive(now, s.Peer, m) })
	default:
		return false
	}
	return true
}

func (n *Node) receiveMigrate(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	if h.Flags&wire.FlagCompressedBatch != 0 {
		var err error
		if payload, err = expandBatch(payload); err != nil {
			c.Close(err)
			return
		}
	}

	m := &s.migrateMsg
	if err := m.Parse(payload); err != nil {
		c.Close(err)
	} else if int(m.Namespace) < len(n.namespaces) { // an unknown namespace was meant for an earlier process of this node
		n.namespaces[m.Namespace].receiveMigrate(s.Peer, m)
	}
}

// receiveConfirmVote passes a voter's response to the namespace's read barrier. The low byte of the frame ID is
// the namespace, and the rest is the sequence number of the confirmation round.
func (n *Node) receiveConfirmVote(c framing.Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	r := wire.NewReader(payload)
	confirmed := r.Bool()
	nsIndex := int(uint8(h.ID))
	if err := r.Done(); err != nil || nsIndex >= len(n.namespaces) || !n.namespaces[nsIndex].wantsStrong() {
		c.Close(framing.BadFrameError(err))
		return
	}
	n.namespaces[nsIndex].votes.Barrier.Receive(from, h.ID>>8, confirmed)
}

// receiveCutoffs handles a member's KindCutoffs message.
func (n *Node) receiveCutoffs(c framing.Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	// The frame ID carries the sender's evict.Load.Capacity.
	m := wire.Cutoffs{Capacity: h.ID}
	err := m.Parse(payload)
	theirs, bad := storage.ParseCutoffs(m.Cutoffs)
	if err = errors.Join(err, bad); err != nil {
		c.Close(err)
		return
	}
	at := slices.IndexFunc(n.namespaces, func(ns *Namespace) bool { return ns.cfg.Name == m.Namespace })
	if at < 0 {
		return
	}
	n.namespaces[at].Eviction.Receive(from, theirs, &m)
}

// receiveSeal handles another member's report of its progress in sealing the View.
func (n *Node) receiveSeal(c framing.Conn, from cluster.NodeID, payload []byte) {
	var m wire.Seal
	if err := m.Parse(payload); err != nil {
		c.Close(err)
		return
	}
	n.host.Post(func(cluster.Instant) { n.control.sealer.Receive(from, m) })
}

// receiveReplicaRequest handles a request from another node's transaction core: a replicated write, an
// unacknowledged write that the previous master hands over (an adoption), or a duplicate resolution query for this
// node's version of a record.
func (n *Node) receiveReplicaRequest(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	var err error
	var nsIndex uint8
	var pid int
	switch h.Kind {
	case wire.KindResolve:
		err = s.resolveMsg.Parse(payload)
		nsIndex, pid = s.resolveMsg.Namespace, s.resolveMsg.Digest.Partition()
	case wire.KindChange:
		err = (*wire.Change)(&s.replicateMsg).Parse(payload)
		nsIndex, pid = s.replicateMsg.Namespace, s.replicateMsg.Digest.Partition()
	default:
		err = s.replicateMsg.Parse(payload)
		nsIndex, pid = s.replicateMsg.Namespace, s.replicateMsg.Digest.Partition()
	}
	if err != nil {
		c.Close(err)
		return
	}
	if int(nsIndex) >= len(n.namespaces) {
		return // meant for an earlier process of this node; the sender retries in the next View
	}

	if h.Kind == wire.KindCompressed {
		transit := &n.namespaces[nsIndex].transit
		buf := transit.takeBuffer()
		defer transit.buffers.Put(buf)
		if !transit.expandRecord(s.Peer, &s.replicateMsg, buf) {
			c.Reply(wire.Header{Kind: wire.KindReplicated, ID: h.ID}, new(statusByte(wire.StatusNoDictionary)))
			return
		}
		h.Kind = wire.KindReplicate
	}

	n.namespaces[nsIndex].withPartitionCore(pid, func(core *txn.Core) {
		core.Receive(s.sharedClock(&n.lease), txn.RequestSource{Conn: c, ID: h.ID}, h.Kind, &s.replicateMsg, &s.resolveMsg)
	})
	n.namespaces[nsIndex].checkReplicaSpace(pid)
}

// receiveReplicaResponse passes a response to the transaction core that sendTxnMessage encoded in the frame ID.
func (n *Node) receiveReplicaResponse(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	id, nsIndex, shard := splitTxnFrameID(h.ID)
	if nsIndex >= len(n.namespaces) || shard >= len(n.namespaces[nsIndex].shards) || len(payload) < 1 {
		c.Close(framing.BadFrameError(nil))
		return
	}

	if h.Kind == wire.KindReplicated {
		if wire.Status(payload[0]) == wire.StatusNoDictionary {
			n.namespaces[nsIndex].sendDictionary(s.Peer, shard)
		}
		n.namespaces[nsIndex].withShardCore(shard, func(core *txn.Core) {
			core.ReceiveReplicated(s.sharedClock(&n.lease), s.Peer, id, wire.Status(payload[0]))
		})
		return
	}

	var res wire.ResolveReply
	if err := res.Parse(payload); err != nil {
		c.Close(err)
		return
	}
	n.namespaces[nsIndex].withShardCore(shard, func(core *txn.Core) { core.ReceiveResolved(n.Now(), s.Peer, id, &res) })
}
