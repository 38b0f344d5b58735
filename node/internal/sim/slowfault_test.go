package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// slowFault is the fault of a liveness scenario.
type slowFault struct {
	Slowness
	slowFor, healthyFor time.Duration // if set, the Slowness comes and goes
	pauseFor, runFor    time.Duration // if set, the process pauses again and again
	isRegular           bool          // these durations do not vary
	isDead              bool
}

// minHealthyTime is the shortest healthy time after which the next pause or slowness counts as a new episode.
const minHealthyTime = failoverGrace

func (f slowFault) comesAndGoes() bool { return f.slowFor > 0 || f.runFor > time.Second }

func (f slowFault) hasNarrowLink() bool { return f.In.BytesPerSecond > 0 || f.Out.BytesPerSecond > 0 }

// String lists the parts of the fault that are set.
func (f slowFault) String() string {
	var parts []string
	add := func(isSet bool, format string, args ...any) {
		if isSet {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	ms := func(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
	addLink := func(name string, l SlowLink) {
		add(l.Delay > 0, "%s delay %v and jitter %v", name, ms(l.Delay), ms(l.Jitter))
		add(l.Loss > 0, "%s loss %.0f %%", name, 100*l.Loss)
		add(l.BytesPerSecond > 0, "%s bandwidth %.0f B/s and buffer %v", name, l.BytesPerSecond, ms(l.Buffer))
	}

	addLink("inbound", f.In)
	addLink("outbound", f.Out)
	add(f.SyncTime > 0, "fsync %v", ms(f.SyncTime))
	add(f.DeviceLatency > 0, "device latency %v", ms(f.DeviceLatency))
	add(f.CPUFactor > 0, "CPU %.0f times slower", f.CPUFactor)
	add(f.pauseFor > 0, "pauses of %v after %v", ms(f.pauseFor), ms(f.runFor))
	add(f.slowFor > 0, "for %v after %v", ms(f.slowFor), ms(f.healthyFor))
	add(f.isDead, "dead")
	return strings.Join(parts, ", ")
}

// degree has the limits of each kind of slowness.
type degree struct {
	maxDelay, maxSyncTime, maxDeviceLatency, maxPause time.Duration
	maxLoss, minBytesPerSecond, maxCPUFactor          float64
	// isSteady rules out combinations, slowness that comes and goes, and processes that pause for longer than they run.
	isSteady bool
}

var (
	// anyDegree reaches beyond every timeout, except device-timeout, which package daemon implements.
	anyDegree = degree{
		maxDelay: 5 * time.Second, maxSyncTime: 20 * time.Second, maxDeviceLatency: 8 * time.Second, maxPause: 5 * time.Second,
		maxLoss: 0.95, minBytesPerSecond: 2e3, maxCPUFactor: 10_000,
	}
	// At tolerableDegree, a write needs less than opTimeout even if all nodes are slow.
	tolerableDegree = degree{
		maxDelay: 450 * time.Millisecond, maxSyncTime: 4 * time.Second,
		maxDeviceLatency: 300 * time.Millisecond, maxPause: 400 * time.Millisecond,
		maxLoss: 0.3, minBytesPerSecond: 20e3, maxCPUFactor: 100, isSteady: true,
	}
)

// slownessKinds add one kind of slowness to a fault. They draw from continuous ranges, because a protocol fails between
// its thresholds.
var slownessKinds = []func(r *rand.Rand, d degree, f *slowFault){
	func(r *rand.Rand, d degree, f *slowFault) {
		links := f.drawLinks(r)
		total := drawBetween(r, d.maxDelay/50, d.maxDelay) / time.Duration(len(links))
		jitter := time.Duration(float64(total) * r.Float64() * float64(r.IntN(2)))
		for _, l := range links {
			l.Delay, l.Jitter = total-jitter, jitter
		}
	},
	func(r *rand.Rand, d degree, f *slowFault) {
		f.SyncTime = drawBetween(r, 30*time.Millisecond, d.maxSyncTime)
	},
	func(r *rand.Rand, d degree, f *slowFault) {
		f.pauseFor = drawBetween(r, 50*time.Millisecond, d.maxPause)
		f.runFor = drawBetween(r, 10*time.Millisecond, time.Minute)
		if d.isSteady {
			f.runFor += 2 * f.pauseFor
		}
	},
	func(r *rand.Rand, d degree, f *slowFault) {
		f.DeviceLatency = drawBetween(r, d.maxDeviceLatency/100, d.maxDeviceLatency)
	},
	func(r *rand.Rand, d degree, f *slowFault) {
		rate, buffer := drawBetween(r, d.minBytesPerSecond, 20*d.minBytesPerSecond), drawBetween(r, time.Millisecond, d.maxDelay)
		for _, l := range f.drawLinks(r) {
			l.BytesPerSecond, l.Buffer = rate, buffer
		}
	},
	func(r *rand.Rand, d degree, f *slowFault) {
		f.CPUFactor = drawBetween(r, d.maxCPUFactor/100, d.maxCPUFactor)
	},
	func(r *rand.Rand, d degree, f *slowFault) {
		links := f.drawLinks(r)
		loss := (0.02 + (d.maxLoss-0.02)*r.Float64()) / float64(len(links))
		for _, l := range links {
			l.Loss = loss
		}
	},
}

// drawLinks returns one direction of the link, or both.
func (f *slowFault) drawLinks(r *rand.Rand) []*SlowLink {
	return [][]*SlowLink{{&f.In}, {&f.Out}, {&f.In, &f.Out}}[r.IntN(3)]
}

// drawSlowFault returns a random fault. Consecutive seeds go through the kinds of slowness.
func drawSlowFault(r *rand.Rand, seed uint64, d degree) slowFault {
	f := slowFault{isRegular: r.IntN(2) == 0}
	slownessKinds[seed%uint64(len(slownessKinds))](r, d, &f)
	if d.isSteady {
		return f
	}

	if r.IntN(5) == 0 {
		slownessKinds[r.IntN(len(slownessKinds))](r, d, &f)
	}
	if r.IntN(4) == 0 && f.pauseFor == 0 {
		f.slowFor, f.healthyFor = drawBetween(r, 300*time.Millisecond, time.Minute), drawBetween(r, 300*time.Millisecond, 2*time.Minute)
	}
	return f
}

// inject starts a fault on a node. The fault lasts until healAndCheck.
func (l *liveness) inject(n *Node, f slowFault) {
	switch {
	case f.isDead:
		l.World.countFault(FaultCrash)
		n.Crash(true)
	case f.slowFor > 0:
		l.alternate(f, cycle{f.slowFor, f.healthyFor}, func(d time.Duration) {
			s := f.Slowness
			s.EndsAt = l.World.now.Add(d)
			n.SetSlowness(s)
			l.World.After(d, func() { n.SetSlowness(Slowness{}) })
		})
	default:
		n.SetSlowness(f.Slowness)
	}

	if f.pauseFor > 0 {
		l.World.countFault(FaultPause)
		l.alternate(f, cycle{f.pauseFor, f.runFor}, func(d time.Duration) {
			n.Pause()
			l.World.After(d, n.Resume)
		})
	}
}

// cycle is the period of a fault that repeats.
type cycle struct{ slowFor, healthyFor time.Duration }

// alternate calls slowDown with the duration of each slow phase, and records the episodes.
func (l *liveness) alternate(f slowFault, c cycle, slowDown func(time.Duration)) {
	w := l.World
	slowFor, healthyFor := c.slowFor, c.healthyFor
	if !f.isRegular {
		slowFor, healthyFor = w.randomNear(slowFor), w.randomNear(healthyFor)
	}

	slowDown(slowFor)
	w.After(slowFor+healthyFor, func() {
		if l.healed {
			return
		}
		if healthyFor >= minHealthyTime {
			l.beginEpisode()
		}
		l.alternate(f, c, slowDown)
	})
}
