package sim

import (
	"cmp"
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
)

// Hardware says how long the work of a healthy node takes. The zero value of each field means the default in brackets.
// DeviceConfig.Latency does the same for devices.
type Hardware struct {
	EventTime time.Duration // the CPU time for a message or a timer [5 µs]
	ViewTime  time.Duration // the CPU time for the plans of a new View [1 ms]
	SyncTime  time.Duration // the longest time that an fsync in the data directory takes [1 ms]
}

func (h Hardware) withDefaults() Hardware {
	h.EventTime = cmp.Or(h.EventTime, 5*time.Microsecond)
	h.ViewTime = cmp.Or(h.ViewTime, time.Millisecond)
	h.SyncTime = cmp.Or(h.SyncTime, time.Millisecond)
	return h
}

// RandomHardware returns the hardware of a seed, between a fast server and a small virtual machine on network storage.
func RandomHardware(seed uint64) Hardware {
	r := rand.New(rand.NewPCG(seed, 0xc9))
	return Hardware{
		EventTime: drawBetween(r, time.Microsecond, 30*time.Microsecond),
		ViewTime:  drawBetween(r, 200*time.Microsecond, 10*time.Millisecond),
		SyncTime:  drawBetween(r, 100*time.Microsecond, 20*time.Millisecond),
	}
}

// timeSlice is the CPU time that a node may owe before further events wait. Without it, nearly every frame of a
// burst would need an event of its own.
const timeSlice = 200 * time.Microsecond

// processor is the CPU of a node. An event takes effect at once, and its CPU time delays the following events.
type processor struct {
	busyUntil cluster.Instant
	queue     []queuedMessage // the messages that wait for the CPU
	wakeAt    cluster.Instant // when runQueued is next called, or zero
}

// compute charges the node for work that takes d on a healthy CPU.
func (n *Node) compute(d time.Duration) {
	if f := n.slowness.CPUFactor; f > 1 {
		d = time.Duration(float64(d) * f)
	}
	n.cpu.busyUntil = max(n.cpu.busyUntil, n.w.now).Add(d)
}

func (n *Node) owesCPUTime() bool { return n.cpu.busyUntil > n.w.now.Add(timeSlice) }

// isBusy reports whether a new event must wait for the CPU.
func (n *Node) isBusy() bool { return len(n.cpu.queue) > 0 || n.owesCPUTime() }

// runOnCPU runs fn as soon as the node has handled the earlier messages.
func (n *Node) runOnCPU(stream any, fn func()) {
	if !n.isBusy() {
		fn()
		return
	}
	if n.w.shareCPU != nil {
		stream, fn = nil, n.w.shareCPU(n, queuedMessage{stream, fn})
	}
	if stream != datagramStream || len(n.cpu.queue) < maxInboxMessages {
		n.cpu.queue = append(n.cpu.queue, queuedMessage{stream, fn})
	}
	n.awaitCPU()
}

// awaitCPU ensures that runQueued is called when the CPU is free.
func (n *Node) awaitCPU() {
	if n.cpu.wakeAt == 0 {
		n.cpu.wakeAt = max(n.cpu.busyUntil, n.w.now)
		n.w.scheduleAt(n.cpu.wakeAt, n.runQueued)
	}
}

// runQueued runs a tick if one is due, and then the messages of one time slice. It runs at least one message, so that
// neither timers nor messages starve.
func (n *Node) runQueued() {
	if n.cpu.wakeAt != n.w.now {
		return // the process has ended
	}
	if n.nextTickAt <= n.w.now {
		n.tick()
	}

	for first := true; len(n.cpu.queue) > 0 && (first || !n.owesCPUTime()); first = false {
		fn := n.cpu.queue[0].fn
		n.cpu.queue = n.cpu.queue[1:]
		fn()
	}

	n.cpu.wakeAt = 0
	if len(n.cpu.queue) > 0 {
		n.awaitCPU()
	}
}
