package sim

import (
	"cmp"
	"math"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/watchdog"
	"headroom/node/wire"
)

// NetConfig says how the network behaves. The zero value of each field means
// the default in brackets; a negative probability means none.
type NetConfig struct {
	Latency   time.Duration // one way, least [200 µs]
	Jitter    time.Duration // mean of what is added, exponential [100 µs]
	Loss      float64       // of pulses; frames are sent again and so delayed [0]
	Duplicate float64       // of pulses [0]
	Spike     float64       // probability that a pulse or frame is late by up to SpikeMax [0]
	SpikeMax  time.Duration // [20 ms]
	SlowFrame float64       // probability that a frame is late by up to 100 ms, which spreads rounds [0]
	Refused   float64       // probability that a frame of the data plane is not taken for sending: its connection is down or full [0]
	Batch     float64       // probability that a node waits for more events before it acts [0]
	// Stripes is the number of connections for replication, and for migration, between two nodes [1].
	Stripes int
	// Refuse says that the host of a killed process answers that the port is closed.
	// Without it the host is lost, too, and silent.
	Refuse bool
}

func (c NetConfig) withDefaults() NetConfig {
	c.Latency = cmp.Or(c.Latency, 200*time.Microsecond)
	c.Jitter = cmp.Or(c.Jitter, 100*time.Microsecond)
	c.SpikeMax = cmp.Or(c.SpikeMax, 20*time.Millisecond)
	return c
}

const (
	// retransmit is by how much a frame is late if a packet of it was lost or its link
	// was cut: about a QUIC probe timeout.
	retransmit = 15 * time.Millisecond
	// slowFrameMax is as long as a phase of a round may take.
	slowFrameMax = 100 * time.Millisecond
	// connTimeout is how long a connection survives a cut link. Frames sent
	// on it are lost when it breaks.
	connTimeout = 1500 * time.Millisecond
	// heldFor is how long a frame waits until Hold is asked again.
	heldFor = time.Millisecond
)

// Network carries pulses (lossy, unordered) and frames (in order per
// connection, lost only with the connection).
type Network struct {
	w   *World
	cfg NetConfig
	cut map[[2]cluster.NodeID]bool // from, to
	// clogged directions hold everything back by up to that long.
	clogged map[[2]cluster.NodeID]time.Duration
	// reject are directions in which a firewall answers pulses with "port
	// closed" and stops everything else.
	reject map[[2]cluster.NodeID]bool
	// faults holds the pairs of nodes whose connections stall. See hangs.go.
	faults   map[[2]cluster.NodeID]*pathFault
	stalls   map[flow]*stall
	backoffs map[flow]watchdog.Backoff
	// stripes holds the optional stripes that are not open.
	stripes map[stripeOf]stripeState
	// groupCut are the nodes that the multicast group does not reach.
	groupCut map[cluster.NodeID]bool
	// conns holds, per direction and class, when the last frame arrives.
	conns map[connKey]*conn
	// Hold, if not nil, is asked about each frame that is about to arrive. While it
	// says so, the frame waits, and what follows it on its connection.
	Hold func(from, to cluster.NodeID, kind wire.Kind) bool
	// Drop, if not nil, says which frames are not taken for sending.
	Drop func(from, to cluster.NodeID, kind wire.Kind, payload []byte) bool
	// Bytes and Pulses count what was sent.
	Bytes, Pulses, Frames uint64

	lost, doubled, late int // pulses; pulses and frames
	striped             int // frames sent on optional stripes
}

type connKey struct {
	from, to int // hosts
	channel      // frames of one arrive in the order they were sent, channels overtake each other
}

type conn struct {
	key            any    // its connKey, the stream of what it delivers
	arrive         func() // tries to deliver
	fromInc, toInc cluster.Incarnation
	queue, spare   []frame // spare: the queue's next memory
	busy           bool
	again          bool // the front frame was lost, or waits at its sender: with the sender it is gone
	last           cluster.Instant
	stalledAt      cluster.Instant // first failed try of the frame in front; zero: none
}

type frame struct {
	kind    wire.Kind
	payload []byte
}

func newNetwork(w *World, cfg NetConfig) *Network {
	return &Network{w: w, cfg: cfg, cut: map[[2]cluster.NodeID]bool{}, reject: map[[2]cluster.NodeID]bool{},
		clogged: map[[2]cluster.NodeID]time.Duration{}, faults: map[[2]cluster.NodeID]*pathFault{}, groupCut: map[cluster.NodeID]bool{},
		conns: map[connKey]*conn{}, stripes: map[stripeOf]stripeState{},
		stalls: map[flow]*stall{}, backoffs: map[flow]watchdog.Backoff{}}
}

// Cut stops what goes from one node to the other; the way back stays open.
func (n *Network) Cut(from, to cluster.NodeID) { n.cut[[2]cluster.NodeID{from, to}] = true }

// Heal undoes Cut.
func (n *Network) Heal(from, to cluster.NodeID) {
	delete(n.cut, [2]cluster.NodeID{from, to})
	delete(n.reject, [2]cluster.NodeID{from, to})
}

// Reject is Cut by a firewall that answers: the sender's port probes are
// refused although the node lives.
func (n *Network) Reject(from, to cluster.NodeID) {
	n.Cut(from, to)
	n.reject[[2]cluster.NodeID{from, to}] = true
}

// HealAll undoes all cuts.
func (n *Network) HealAll() {
	clear(n.cut)
	clear(n.clogged)
	clear(n.reject)
	for _, a := range n.w.Nodes {
		for _, b := range n.w.Nodes[:a.ID-1] {
			n.unhang(a, b)
		}
	}
}

// Quiet stops loss, duplication and lateness.
func (n *Network) Quiet() {
	n.cfg.Loss, n.cfg.Duplicate, n.cfg.Spike, n.cfg.SlowFrame, n.cfg.Refused = 0, 0, 0, 0, 0
}

// IsCut reports whether that direction is cut.
func (n *Network) IsCut(from, to cluster.NodeID) bool { return n.cut[[2]cluster.NodeID{from, to}] }

func (n *Network) latency() time.Duration {
	d := n.cfg.Latency + time.Duration(-math.Log(1-n.w.rand.Float64())*float64(n.cfg.Jitter))
	if n.chance(n.cfg.Spike) {
		n.late++
		d += time.Duration(n.w.rand.Int64N(int64(n.cfg.SpikeMax)))
	}
	return d
}

// lag is what a clogged direction adds.
func (n *Network) lag(from, to cluster.NodeID) time.Duration {
	if most := n.clogged[[2]cluster.NodeID{from, to}]; most > 0 {
		return time.Duration(n.w.rand.Int64N(int64(most)))
	}
	return 0
}

func (n *Network) chance(p float64) bool { return p > 0 && n.w.rand.Float64() < p }

// sendPulse sends a datagram to the node with address addr.
func (n *Network) sendPulse(from *Node, to *Node, known cluster.NodeID, b []byte) {
	n.Pulses++
	n.Bytes += uint64(len(b))
	n.datagram(from, to, func() { n.arrive(from, to, known, b) })
}

// datagram calls arrive when a datagram is there, which may be twice or never.
func (n *Network) datagram(from, to *Node, arrive func()) {
	copies := 1
	if n.chance(n.cfg.Duplicate) {
		n.doubled++
		copies = 2
	}
	for range copies {
		if n.chance(n.cfg.Loss) {
			n.lost++
			continue
		}
		n.w.After(n.latency()+n.lag(from.ID, to.ID), arrive)
	}
}

func (n *Network) arrive(from, to *Node, known cluster.NodeID, b []byte) {
	cut := n.IsCut(from.end(), to.end())
	if to.Up && !cut {
		if addr := from.addr(); to.prompt() {
			to.receivePulse(b, addr)
		} else {
			to.deliver(datagrams, func() { to.receivePulse(b, addr) })
		}
		return
	}
	closed := !cut && !to.Up && n.cfg.Refuse && !to.HostDown && !n.IsCut(to.end(), from.end())
	if known != 0 && (closed || n.reject[[2]cluster.NodeID{from.ID, to.ID}]) {
		n.w.After(n.latency(), func() {
			if from.Up {
				from.deliver(datagrams, func() { from.refused(known) })
			}
		})
	}
}

// sendFrame queues a frame on a connection.
func (n *Network) sendFrame(from, to *Node, ch channel, kind wire.Kind, payload []byte) {
	if ch.stripe > 0 {
		if n.stripes[stripeOf{pairOf(from.ID, to.ID), ch.stripe}] != stripeOpen {
			return
		}
		n.striped++
	}
	k := connKey{from.host, to.host, ch}
	c := n.conns[k]
	if c == nil || c.fromInc != from.Inc || c.toInc != to.Inc || !to.Up {
		c = &conn{key: k, fromInc: from.Inc, toInc: to.Inc}
		c.arrive = func() { n.tryDeliver(k, c) }
		n.conns[k] = c
	}
	n.Frames++
	n.Bytes += uint64(len(payload)) + wire.HeaderSize
	c.queue = append(c.queue, frame{kind, payload})
	if !c.busy {
		n.next(k, c)
	}
}

// next puts the front frame under way.
func (n *Network) next(k connKey, c *conn) {
	c.busy = len(c.queue) > 0
	if !c.busy {
		return
	}
	d := n.latency() + n.lag(n.w.Nodes[k.from].ID, n.w.Nodes[k.to].ID)
	c.again = false
	for i := 0; i < 5 && n.chance(n.cfg.Loss); i++ {
		d += retransmit
		c.again = true
	}
	if n.chance(n.cfg.SlowFrame) {
		c.again = true
		d += time.Duration(n.w.rand.Int64N(int64(slowFrameMax)))
	}
	// Frames follow each other without waiting for a round trip, and never overtake
	// each other.
	n.w.at(max(n.w.now.Add(d), c.last), c.arrive)
}

func (n *Network) tryDeliver(k connKey, c *conn) {
	from, to := n.w.Nodes[k.from], n.w.Nodes[k.to]
	broken := n.conns[k] != c || !to.Up || to.Inc != c.toInc || from.Up && from.Inc != c.fromInc ||
		c.again && !from.Up
	if n.IsCut(from.end(), to.end()) && !broken {
		if c.stalledAt == 0 {
			c.stalledAt = n.w.now
		}
		if n.w.now.Sub(c.stalledAt) < connTimeout && from.Up {
			n.w.After(retransmit, c.arrive)
			return
		}
		broken = true
	}
	if broken {
		c.queue, c.busy = nil, false
		if n.conns[k] == c {
			delete(n.conns, k)
		}
		if from.Up && from.Inc == c.fromInc && k.class == member.Replication {
			from.deliver(c.key, func() { from.connectionLost(to.ID, k.stripe) })
		}
		return
	}
	c.stalledAt = 0
	// What waits behind the front frame was sent as well. It arrives together with it,
	// as a window of packets does.
	burst := c.queue
	held := slices.IndexFunc(burst, func(f frame) bool { return n.Hold != nil && n.Hold(from.ID, to.ID, f.kind) })
	if held == 0 {
		n.w.After(heldFor, c.arrive)
		return
	}
	c.queue = c.spare[:0]
	if held > 0 {
		burst, c.queue = burst[:held], append(c.queue, burst[held:]...)
	}
	c.last = n.w.now
	source := connOf{from.ID, c.fromInc, k.channel}
	for _, f := range burst {
		if to.prompt() {
			to.receiveFrame(source, f.kind, f.payload)
		} else {
			to.deliver(c.key, func() { to.receiveFrame(source, f.kind, f.payload) })
		}
	}
	c.spare = burst
	n.next(k, c)
}
