// Package sim runs whole clusters deterministically, on one thread and in virtual time. The same
// seed reproduces the same run, which TraceHash verifies. The package provides the clock, the
// network, disks that survive crashes, fault injection, load and invariant checks. The nodes are
// those of package member.
//
// Invariant: everything that happens is an event in one heap, and every random choice comes from
// the World's Rand, so a run does not depend on the host machine.
//
// Simulated clients use the SDK's routing. Messages, timers, view changes, syncs and device reads take virtual time,
// so a node can crash while a sync is pending. README.md has the commands, and coverage.go lists the faults and the
// checks.
//
// World time is the true virtual time, from which each node's own clocks may deviate. A twin is a
// second process with the ID of an existing node. Package member defines the other terms, such as View,
// ballot and lease.
//
// Start reading at World, then Node (node.go), process.go (a node's simulated host), Network
// (network.go), Hardware (cpu.go), FaultPlan (fault.go), Slowness (slowness.go) and check.go. For the data plane, read
// DataPlane (data.go), client.go and link.go, and the checks in history.go and converge.go.
package sim

import (
	"bytes"
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/wire"
)

// Config describes a World.
type Config struct {
	Nodes     int
	Seed      uint64
	Net       NetConfig
	Hardware  Hardware
	Interval  time.Duration // the heartbeat interval; zero means the default
	Seeds     int           // the number of nodes in each node's seed list; zero means all
	Multicast bool          // nodes announce themselves to a multicast group
	NoSeeds   bool
	// SkipInvariants leaves out the invariants that are checked after each event. Their cost is
	// quadratic in the number of nodes, which would distort measurements of CPU time.
	SkipInvariants bool
	// PausesStopClocks makes half of the pauses stop the node's clocks too, as when its machine is
	// suspended. Leases give no guarantee then, so set SkipInvariants.
	PausesStopClocks bool
	Racks            []cluster.RackID // by node ID − 1; a node without an entry has its own rack
	Witness          cluster.NodeID   // the node that votes but holds no replicas, or zero
	// MaxProbation is member.JoinConfig.MaxProbation, except that zero means shortProbation.
	MaxProbation time.Duration
	// Log, if not nil, receives a line for each notable event.
	Log func(line string)
}

// shortProbation lets a scenario inject fault after fault into one process, and still expect it back within seconds.
const shortProbation = 500 * time.Millisecond

// World is one simulated cluster. It is used by one goroutine.
type World struct {
	cfg             Config
	now             cluster.Instant
	rand            *rand.Rand
	queue           eventHeap
	lastEventSeq    uint64
	Nodes           []*Node // by ID − 1, followed by the twins
	addrs           []string
	Net             *Network
	data            *DataPlane // nil if the nodes have no namespaces
	checker         checker
	traceHash       uint64
	frameBuf        []byte // the buffer in which frames are encoded
	headerBuf       []byte // the buffer for frame headers
	frameArena      []byte // the unused rest of the block from which encode allocates frames
	eventsAtInstant int    // the number of events at the current instant
	needsCheck      bool   // a control plane has run a turn since the last checkAll
	faultsEnded     bool   // EndAllFaults was called, so scheduled faults have no effect
	rostersConflict bool   // nodes may leave because conflicting rosters were forced
	// OnEvent, if not nil, is called for each event of a node's failure detector.
	OnEvent func(n *Node, e heartbeat.Event)
	// OnCommit, if not nil, is called for each view that a node commits.
	OnCommit func(n *Node, v *cluster.View)
	// OnFrame, if not nil, is called with the kind of each frame that a node has handled.
	OnFrame func(k wire.Kind)
	// onCrashPoint, if not nil, is called at each step of a view change or a migration: see Node.markCrashPoint.
	onCrashPoint func(n *Node, migration bool)
	// shareCPU, if not nil, takes each message that must wait for a CPU, and returns a function that runs one of them.
	shareCPU func(n *Node, m queuedMessage) func()
	// FaultCounts counts the faults that happened, by kind.
	FaultCounts map[string]int
	// Events counts dispatched events.
	Events int
	// Err is the first violated invariant.
	Err error
}

// NewWorld returns a World whose nodes are all down. The caller must start them.
func NewWorld(cfg Config) *World {
	cfg.Hardware = cfg.Hardware.withDefaults()
	w := &World{
		cfg:         cfg,
		rand:        rand.New(rand.NewPCG(cfg.Seed, 0x5eed)),
		checker:     newChecker(),
		traceHash:   fnvOffset,
		headerBuf:   make([]byte, 0, 64),
		FaultCounts: map[string]int{},
	}
	w.Net = newNetwork(w, cfg.Net.withDefaults())
	for i := range cfg.Nodes {
		w.addNode(cluster.NodeID(i+1), fmt.Sprintf("10.0.0.%d:3000", i+1))
	}
	return w
}

// addNode adds a node that is down, on a host of its own.
func (w *World) addNode(id cluster.NodeID, addr string) *Node {
	n := &Node{w: w, ID: id, hostIndex: len(w.Nodes), nextTickAt: cluster.Never, timerAt: cluster.Never}
	n.timerFunc = n.onTimer
	w.addrs, w.Nodes = append(w.addrs, addr), append(w.Nodes, n)
	return n
}

// Now returns the virtual time since the start of the world.
func (w *World) Now() cluster.Instant { return w.now }

// Node returns the node with that id.
func (w *World) Node(id cluster.NodeID) *Node { return w.Nodes[id-1] }

// liveNodes yields the nodes that are up.
func (w *World) liveNodes() iter.Seq[*Node] {
	return func(yield func(*Node) bool) {
		for _, n := range w.Nodes {
			if n.Up && !yield(n) {
				return
			}
		}
	}
}

// After schedules fn; events at the same instant run in the order they were
// scheduled.
func (w *World) After(d time.Duration, fn func()) { w.scheduleAt(w.now.Add(max(d, 0)), fn) }

func (w *World) scheduleAt(t cluster.Instant, fn func()) {
	w.lastEventSeq++
	w.queue.push(event{at: t, seq: w.lastEventSeq, fn: fn})
}

// maxEventsPerInstant is the number of events at one virtual instant beyond which the run counts as livelocked. A
// legitimate burst has a few hundred events.
const maxEventsPerInstant = 100_000

// Run lets d of virtual time pass, or stops at the first violation, which it
// returns.
func (w *World) Run(d time.Duration) error {
	end := w.now.Add(d)
	w.RunUntil(end, func() bool { return false })
	return w.Err
}

// RunUntil runs until done returns true or the time reaches end, and reports whether done returned true.
func (w *World) RunUntil(end cluster.Instant, done func() bool) bool {
	for w.Err == nil && len(w.queue) > 0 && w.queue[0].at <= end {
		e := w.queue.pop()
		w.Events++
		if e.at > w.now {
			w.now = e.at
			w.eventsAtInstant = 0
		}
		w.eventsAtInstant++
		if w.eventsAtInstant > maxEventsPerInstant {
			w.fail("livelock: %d events ran without virtual time advancing; a core probably returns a Deadline in the past", maxEventsPerInstant)
		}

		e.fn()
		if w.needsCheck && !w.cfg.SkipInvariants { // only a turn of a control plane can break these invariants
			w.needsCheck = false
			w.checkAll()
		}
		if done() {
			return true
		}
	}

	if w.Err == nil {
		w.now = max(w.now, end)
	}
	return false
}

// TraceHash returns a hash of everything that happened so far.
func (w *World) TraceHash() uint64 { return w.traceHash }

// addToTrace mixes an event's name, arguments and time into the trace hash.
func (w *World) addToTrace(what string, args ...uint64) {
	h := fnvWord(fnvWord(fnvOffset, w.traceHash), uint64(w.now))
	for i := range len(what) {
		h = (h ^ uint64(what[i])) * fnvPrime
	}
	for _, a := range args {
		h = fnvWord(h, a)
	}
	w.traceHash = h
}

// The parameters of the 64-bit FNV-1a hash.
const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

func fnvWord(h, v uint64) uint64 {
	h = (h ^ v) * fnvPrime
	return h ^ h>>32 // otherwise the high half of v would never affect the low half of h
}

// arenaSize is the size of the blocks from which encode allocates frames. One block holds hundreds of frames.
const arenaSize = 16 << 10

// hasHeader reports whether a simulated frame starts with its flags and ID. Other frames need neither.
func hasHeader(c framing.TrafficClass, k wire.Kind) bool {
	return c == framing.Replication || c == framing.Bulk || k == wire.KindProgress || k == wire.KindCutoffs
}

// encodeHeader encodes the flags and ID of a frame that has a header. The result is valid until the next call.
func (w *World) encodeHeader(c framing.TrafficClass, h wire.Header) []byte {
	w.headerBuf = w.headerBuf[:0]
	if hasHeader(c, h.Kind) {
		w.headerBuf = wire.AppendU64(append(w.headerBuf, h.Flags), h.ID)
	}
	return w.headerBuf
}

// encode returns head followed by the encoding of m.
func (w *World) encode(head []byte, m framing.Message) []byte {
	w.frameBuf = m.Append(append(w.frameBuf[:0], head...))
	n := len(w.frameBuf)

	// A large frame gets its own allocation, so at most an eighth of a block stays unused.
	if n > arenaSize/8 {
		return bytes.Clone(w.frameBuf)
	}
	if n > len(w.frameArena) {
		w.frameArena = make([]byte, arenaSize)
	}
	b := w.frameArena[:n:n]
	w.frameArena = w.frameArena[n:]
	copy(b, w.frameBuf)
	return b
}

func (w *World) logf(format string, args ...any) {
	if w.cfg.Log != nil {
		w.cfg.Log(fmt.Sprintf("%7.1fms ", float64(w.now)/1e6) + fmt.Sprintf(format, args...))
	}
}
