package sim

import (
	"cmp"
	"math"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/watchdog"
	"headroom/node/wire"
)

// NetConfig says how the network behaves. The zero value of each field means
// the default in brackets; a negative probability means none.
type NetConfig struct {
	Latency   time.Duration // the minimum one-way latency [200 µs]
	Jitter    time.Duration // the mean of an exponentially distributed extra latency [100 µs]
	Loss      float64       // the loss rate; heartbeats are lost, and frames are delayed by retransmission [0]
	Duplicate float64       // the probability that a heartbeat arrives twice [0]
	Spike     float64       // probability that a heartbeat or frame is late by up to SpikeMax [0]
	SpikeMax  time.Duration // the longest delay of a spike [20 ms]
	SlowFrame float64       // probability that a frame is late by up to 100 ms, which prolongs view changes [0]
	// SendFailure is the probability that a data plane frame cannot be sent, because its connection is
	// down or full [0].
	SendFailure   float64
	EventBatching float64 // probability that a node waits for more events before it acts [0]
	// Stripes is the number of connections for replication, and for migration, between two nodes [1].
	Stripes int
	// ReportClosedPorts makes the host of a killed process report the closed port. Otherwise the host is
	// silent.
	ReportClosedPorts bool
}

func (c NetConfig) withDefaults() NetConfig {
	c.Latency = cmp.Or(c.Latency, 200*time.Microsecond)
	c.Jitter = cmp.Or(c.Jitter, 100*time.Microsecond)
	c.SpikeMax = cmp.Or(c.SpikeMax, 20*time.Millisecond)
	return c
}

const (
	// retransmitDelay is the delay of a frame after a lost packet or on a cut link: about one QUIC
	// probe timeout.
	retransmitDelay = 15 * time.Millisecond
	// maxSlowFrameDelay is the longest delay of a slow frame: as long as one phase of a view change may take.
	maxSlowFrameDelay = 100 * time.Millisecond
	// connTimeout is how long a connection survives a cut link. Frames sent
	// on it are lost when it breaks.
	connTimeout = 1500 * time.Millisecond
	// holdRetryInterval is the interval at which Hold is called again for a held frame.
	holdRetryInterval = time.Millisecond
)

// Network carries heartbeats (lossy, unordered) and frames (in order per
// connection, lost only with the connection).
type Network struct {
	w        *World
	cfg      NetConfig
	cutLinks map[[2]cluster.NodeID]bool // keyed by sender and receiver
	// extraDelays holds the longest extra delay of each congested direction.
	extraDelays map[[2]cluster.NodeID]time.Duration
	// firewalledLinks holds the directions in which a firewall answers heartbeats with "port
	// closed" and stops everything else.
	firewalledLinks map[[2]cluster.NodeID]bool
	// pathFaults holds the pairs of nodes whose connections stall. See hangs.go.
	pathFaults   map[[2]cluster.NodeID]*pathFault
	stalledConns map[connDirection]*stalledConn
	backoffs     map[connDirection]watchdog.Backoff
	// stripes holds the state of the additional connections (see stripeKey) that are closed or hung.
	stripes map[stripeKey]stripeState
	// cutFromMulticast holds the nodes that the multicast group does not reach.
	cutFromMulticast map[cluster.NodeID]bool
	// conns holds the connections between nodes, one for each direction and channel.
	conns map[connKey]*conn
	// Hold, if not nil, is called for each frame that is about to arrive. While it returns true,
	// that frame and the later ones on its connection wait.
	Hold func(from, to cluster.NodeID, kind wire.Kind) bool
	// Drop, if not nil, selects frames that cannot be sent.
	Drop func(from, to cluster.NodeID, kind wire.Kind, payload []byte) bool
	// Bytes, Heartbeats and Frames count the traffic sent.
	Bytes, Heartbeats, Frames uint64

	lostDatagrams, duplicatedDatagrams, latePackets int // counted for World.FaultCounts
	stripedFrames                                   int // the number of frames sent on stripes other than 0

	stripeLostAt cluster.Instant // when loseStripe last closed a stripe, or zero
}

// connKey identifies one direction of a connection between two hosts.
type connKey struct {
	from, to int // indexes in World.Nodes
	channel      // frames are ordered within a channel, but not between channels
}

// conn is one direction of a connection between two processes, with its frames in flight.
type conn struct {
	key               any    // the connection's connKey, which identifies the stream for Node.deliver
	deliverFunc       func() // calls tryDeliver for this connection; allocated once
	fromInc, toInc    cluster.Incarnation
	queue, spareQueue []frame // spareQueue is a buffer that queue reuses
	deliveryScheduled bool
	unreadFrames      int  // the frames that have arrived, and wait for the receiver's CPU
	heldAtSender      bool // the first frame is delayed at its sender, and is lost if the sender dies
	lastDeliveryAt    cluster.Instant
	stalledAt         cluster.Instant // when a cut link began to block the first frame, or zero
}

type frame struct {
	kind    wire.Kind
	payload []byte
	readyAt cluster.Instant // when the frame has crossed the slow links on its way
}

func newNetwork(w *World, cfg NetConfig) *Network {
	return &Network{
		w:                w,
		cfg:              cfg,
		cutLinks:         map[[2]cluster.NodeID]bool{},
		firewalledLinks:  map[[2]cluster.NodeID]bool{},
		extraDelays:      map[[2]cluster.NodeID]time.Duration{},
		pathFaults:       map[[2]cluster.NodeID]*pathFault{},
		cutFromMulticast: map[cluster.NodeID]bool{},
		conns:            map[connKey]*conn{},
		stripes:          map[stripeKey]stripeState{},
		stalledConns:     map[connDirection]*stalledConn{},
		backoffs:         map[connDirection]watchdog.Backoff{},
	}
}

// Cut blocks the traffic from one node to another. The opposite direction stays open.
func (n *Network) Cut(from, to cluster.NodeID) { n.cutLinks[[2]cluster.NodeID{from, to}] = true }

// Heal undoes Cut.
func (n *Network) Heal(from, to cluster.NodeID) {
	delete(n.cutLinks, [2]cluster.NodeID{from, to})
	delete(n.firewalledLinks, [2]cluster.NodeID{from, to})
}

// Reject is like Cut, but models a firewall that rejects packets, so that the port of a live node appears
// closed.
func (n *Network) Reject(from, to cluster.NodeID) {
	n.Cut(from, to)
	n.firewalledLinks[[2]cluster.NodeID{from, to}] = true
}

// HealAll undoes all cuts.
func (n *Network) HealAll() {
	clear(n.cutLinks)
	clear(n.extraDelays)
	clear(n.firewalledLinks)
	for _, a := range n.w.Nodes {
		for _, b := range n.w.Nodes[:a.ID-1] {
			n.endPathFault(a, b)
		}
	}
}

// StopRandomFaults stops packet loss, duplication, random delays and send failures.
func (n *Network) StopRandomFaults() {
	n.cfg.Loss = 0
	n.cfg.Duplicate = 0
	n.cfg.Spike = 0
	n.cfg.SlowFrame = 0
	n.cfg.SendFailure = 0
}

// IsCut reports whether the traffic from one node to another is blocked.
func (n *Network) IsCut(from, to cluster.NodeID) bool { return n.cutLinks[[2]cluster.NodeID{from, to}] }

func (n *Network) randomLatency() time.Duration {
	// The jitter is exponentially distributed, with the mean NetConfig.Jitter.
	d := n.cfg.Latency + time.Duration(-math.Log(1-n.w.rand.Float64())*float64(n.cfg.Jitter))
	if n.chance(n.cfg.Spike) {
		n.latePackets++
		d += time.Duration(n.w.rand.Int64N(int64(n.cfg.SpikeMax)))
	}
	return d
}

// randomExtraDelay returns a random delay for a direction in extraDelays, and zero for any other.
func (n *Network) randomExtraDelay(from, to cluster.NodeID) time.Duration {
	if maxDelay := n.extraDelays[[2]cluster.NodeID{from, to}]; maxDelay > 0 {
		return time.Duration(n.w.rand.Int64N(int64(maxDelay)))
	}
	return 0
}

func (n *Network) chance(p float64) bool { return p > 0 && n.w.rand.Float64() < p }

// sendHeartbeat sends a heartbeat. peerID is the ID under which the sender knows the receiver, or zero. The
// sender is notified of a closed port only if peerID is nonzero.
func (n *Network) sendHeartbeat(from *Node, to *Node, peerID cluster.NodeID, b []byte) {
	n.Heartbeats++
	n.Bytes += uint64(len(b))
	n.sendDatagram(from, to, len(b), func() { n.deliverHeartbeat(from, to, peerID, b) })
}

// sendDatagram calls arrive when a datagram is delivered, which may happen twice or never.
func (n *Network) sendDatagram(from, to *Node, bytes int, arrive func()) {
	copies := 1
	if n.chance(n.cfg.Duplicate) {
		n.duplicatedDatagrams++
		copies = 2
	}
	for range copies {
		delay, lost := n.crossSlowLinks(from, to, packet{bytes: bytes})
		if lost || n.chance(n.cfg.Loss) {
			n.lostDatagrams++
			continue
		}
		n.w.After(delay+n.randomLatency()+n.randomExtraDelay(from.ID, to.ID), arrive)
	}
}

func (n *Network) deliverHeartbeat(from, to *Node, peerID cluster.NodeID, b []byte) {
	cut := n.IsCut(from.endpoint(), to.endpoint())
	if to.Up && !cut {
		addr := from.addr()
		if to.deliversNow() {
			to.receiveHeartbeat(b, addr)
		} else {
			to.deliver(datagramStream, func() { to.receiveHeartbeat(b, addr) })
		}
		return
	}

	// A machine whose process is down replies with ICMP "port unreachable", and so does a firewall that rejects packets.
	closed := !cut && !to.Up && n.cfg.ReportClosedPorts && !to.HostDown && !n.IsCut(to.endpoint(), from.endpoint())
	if peerID != 0 && (closed || n.firewalledLinks[[2]cluster.NodeID{from.ID, to.ID}]) {
		n.w.After(n.randomLatency(), func() {
			if from.Up {
				from.deliver(datagramStream, func() { from.handlePortClosed(peerID) })
			}
		})
	}
}

// sendFrame queues a frame on a connection.
func (n *Network) sendFrame(from, to *Node, ch channel, kind wire.Kind, payload []byte) {
	if ch.stripe > 0 {
		if n.stripes[stripeKey{nodePair(from.ID, to.ID), ch.stripe}] != stripeOpen {
			return
		}
		n.stripedFrames++
	}
	k := connKey{from.hostIndex, to.hostIndex, ch}
	c := n.conns[k]
	if c == nil || c.fromInc != from.Inc || c.toInc != to.Inc || !to.Up {
		c = &conn{key: k, fromInc: from.Inc, toInc: to.Inc}
		c.deliverFunc = func() { n.tryDeliver(k, c) }
		n.conns[k] = c
	}
	n.Frames++
	n.Bytes += uint64(len(payload)) + wire.HeaderSize
	var delay time.Duration
	if to.Up { // without acknowledgements, congestion control keeps the frames off the link
		delay, _ = n.crossSlowLinks(from, to, packet{bytes: len(payload) + wire.HeaderSize, isFrame: true})
	}
	c.queue = append(c.queue, frame{kind, payload, n.w.now.Add(delay)})
	if !c.deliveryScheduled {
		n.scheduleNextFrame(k, c)
	}
}

// scheduleNextFrame schedules the arrival of the first queued frame.
func (n *Network) scheduleNextFrame(k connKey, c *conn) {
	c.deliveryScheduled = len(c.queue) > 0
	if !c.deliveryScheduled {
		return
	}
	d := n.randomLatency() + n.randomExtraDelay(n.w.Nodes[k.from].ID, n.w.Nodes[k.to].ID)
	c.heldAtSender = false
	for i := 0; i < 5 && n.chance(n.cfg.Loss); i++ {
		d += retransmitDelay
		c.heldAtSender = true
	}
	if n.chance(n.cfg.SlowFrame) {
		c.heldAtSender = true
		d += time.Duration(n.w.rand.Int64N(int64(maxSlowFrameDelay)))
	}
	// Frames follow each other without waiting for a round trip, and never overtake
	// each other.
	n.w.scheduleAt(max(n.w.now.Add(d), c.lastDeliveryAt, c.queue[0].readyAt), c.deliverFunc)
}

// tryDeliver delivers the queued frames. It retries later if the link is cut, and drops the frames
// if the connection has broken.
func (n *Network) tryDeliver(k connKey, c *conn) {
	from, to := n.w.Nodes[k.from], n.w.Nodes[k.to]
	receiverIsGone := !to.Up || to.Inc != c.toInc
	senderRestarted := from.Up && from.Inc != c.fromInc
	lostWithSender := c.heldAtSender && !from.Up
	broken := n.conns[k] != c || receiverIsGone || senderRestarted || lostWithSender

	if n.IsCut(from.endpoint(), to.endpoint()) && !broken {
		if c.stalledAt == 0 {
			c.stalledAt = n.w.now
		}
		if n.w.now.Sub(c.stalledAt) < connTimeout && from.Up {
			n.w.After(retransmitDelay, c.deliverFunc)
			return
		}
		broken = true
		if from.Up && k.class == framing.Replication { // the receiver may be waiting for responses among the lost frames
			to.deliver(c.key, func() { to.connectionLost(from.ID, k.stripe) })
		}
	}

	if broken {
		c.queue = nil
		c.deliveryScheduled = false
		if n.conns[k] == c {
			delete(n.conns, k)
		}
		if from.Up && from.Inc == c.fromInc && k.class == framing.Replication {
			from.deliver(c.key, func() { from.connectionLost(to.ID, k.stripe) })
		}
		return
	}
	c.stalledAt = 0

	// All queued frames are already in flight, so they arrive together with the first frame, like a window of packets.
	// A slow link spreads them out.
	burst := c.queue
	held := slices.IndexFunc(burst, func(f frame) bool {
		return f.readyAt > n.w.now || n.Hold != nil && n.Hold(from.ID, to.ID, f.kind)
	})
	if held == 0 {
		n.w.After(holdRetryInterval, c.deliverFunc)
		return
	}
	c.queue = c.spareQueue[:0]
	if held > 0 {
		burst, c.queue = burst[:held], append(c.queue, burst[held:]...)
	}

	c.lastDeliveryAt = n.w.now
	c.unreadFrames += len(burst)
	source := inboundKey{from.ID, c.fromInc, k.channel}
	for _, f := range burst {
		if to.deliversNow() {
			to.receiveFrame(c, source, f.kind, f.payload)
		} else {
			to.deliver(c.key, func() { to.receiveFrame(c, source, f.kind, f.payload) })
		}
	}
	c.spareQueue = burst
	n.scheduleNextFrame(k, c)
}
