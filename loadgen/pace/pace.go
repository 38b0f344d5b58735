// Package pace decides when operations are due. It provides rate profiles, arrival schedules
// and precise waiting.
//
// # Intended start times
//
// A generator that waits for each response sends almost nothing while its target stalls, and so hardly measures the
// stall. That error is called coordinated omission. A Schedule never depends on the target or on delays in the
// generator, and response time is measured from the scheduled time. For example, an operation is due every 10 ms and
// takes 1 ms. Only one may be in flight, and the target stalls from 10 to 40 ms:
//
//	due  sent  done  service time  response time
//	  0     0     1             1              1
//	 10    10    41            31             31
//	 20    41    42             1             22
//	 30    42    43             1             13
//
// # Schedules
//
// A rate Profile is piecewise linear, and its integral is the number of arrivals up to a time. Each worker (lane)
// computes its own arrival times from the inverse of that integral, so no dispatcher is needed. A ramp from 0 to
// 100/s in 10 s has 5t² arrivals by second t, so arrival 5 is due at 1 s, and arrival 20 at 2 s. With four lanes,
// Constant gives lane 1 the arrivals 1, 5, 9 and so on. Poisson takes exponentially distributed steps with a mean of
// four instead, so its arrivals remain a Poisson process when the rate varies.
//
// # Waking on time
//
// The generator's own delay counts as response time, so it must be small. A kernel timer is tens of microseconds
// late. One goroutine, the Spinner, therefore watches the clock and wakes each lane. Between clock reads it passes
// through Go's network poller, so responses are read at once, even on one core. It offers its core to other threads
// every 50 µs. If the process gets less than 70 % of a core for 50 ms, the workers use kernel timers for 0.25 s, and
// for up to a minute if that repeats. As root against a remote target, the generator also disables CPU idle states,
// because a halted core of a virtual machine wakes late.
//
// Other work must not stall the lanes:
//
//   - An operation allocates nothing, unless it is a scan, a batch or a sample for the latency breakdown. Go's TLS
//     adds one small object for each record that it reads, and the Aerospike client allocates for each request.
//   - The work at the end of each second calls timer.Yield between short steps. Package hlog merges and encodes
//     histograms in reused buffers.
//   - AvoidStalls postpones garbage collection by up to 64 MiB, or until GOMEMLIMIT is reached.
//
// # When the generator busy-waits
//
// With --precise auto, the generator sleeps with --local-nodes or a device, while other processes need the core, and
// under a CPU limit that busy-waiting could exhaust. Beside a target on the same machine, a busy-waiting generator uses
// at most half of the cores. The waiting is generator.spin_cpu_pct in run.json, and does not count toward a bottleneck.
//
// Start reading at Schedule, then Profile.
package pace

import (
	"math"
	"math/rand/v2"
	"time"
)

// Clock is a monotonic clock that starts at zero. Reading it costs about 40 ns.
type Clock struct {
	base time.Time
	now  func() time.Time // nil for the system's clock
}

// NewClock starts a clock.
func NewClock() Clock { return Clock{base: time.Now()} }

// NewVirtualClock starts a clock that follows now.
func NewVirtualClock(now func() time.Time) Clock { return Clock{base: now(), now: now} }

// Now returns the time since the clock started.
func (c Clock) Now() time.Duration {
	if c.now != nil {
		return c.now().Sub(c.base)
	}
	return time.Since(c.base)
}

// ToWall converts a reading of this clock to wall-clock time. It assumes that the wall clock has not been set
// since c started.
func (c Clock) ToWall(at time.Duration) time.Time { return c.base.Add(at) }

// FromWall converts a wall-clock time to a reading of this clock. It is the inverse of ToWall.
func (c Clock) FromWall(t time.Time) time.Duration { return t.Sub(c.base) }

// Never is the time that a Schedule returns after its last arrival.
const Never = time.Duration(math.MaxInt64)

// Schedule yields the intended start times of the operations of one lane (worker), in ascending order and
// counted from zero. After the last arrival, Next always returns Never.
type Schedule interface {
	Next() time.Duration
}

// Poisson is a Poisson arrival process, which models independent users. The superposition of the lanes'
// processes is a Poisson process with the total rate. For a time-varying rate, the arrivals of a unit-rate
// process are mapped through the inverse of the profile's cumulative count, which is exact.
type Poisson struct {
	cumulativeArrivals float64 // cumulative expected arrivals of all lanes at the time of the last arrival
	numLanes           float64
	cursor             profileCursor
	rng                *rand.Rand
}

// NewPoisson returns the process of one lane, whose rate is that of p divided by lanes. r should not be used
// for anything else, so that the same seed gives the same arrivals for every workload.
func NewPoisson(p *Profile, lanes int, r *rand.Rand) *Poisson {
	return &Poisson{numLanes: float64(lanes), cursor: profileCursor{profile: p}, rng: r}
}

// Next implements Schedule.
func (p *Poisson) Next() time.Duration {
	p.cumulativeArrivals += p.rng.ExpFloat64() * p.numLanes
	return p.cursor.timeOfArrival(p.cumulativeArrivals)
}

// Constant is one lane's share of evenly spaced arrivals, which are dealt round-robin to the lanes.
type Constant struct {
	next, stride uint64
	cursor       profileCursor
}

// NewConstant returns the given lane's share of p. It requires 0 <= lane < lanes.
func NewConstant(p *Profile, lane, lanes int) *Constant {
	return &Constant{next: uint64(lane), stride: uint64(lanes), cursor: profileCursor{profile: p}}
}

// Next implements Schedule.
func (c *Constant) Next() time.Duration {
	at := c.cursor.timeOfArrival(float64(c.next))
	c.next += c.stride
	return at
}

// Trace is one lane's share of recorded arrivals, which are dealt round-robin to the lanes.
type Trace struct {
	times        []time.Duration
	next, stride int
}

// NewTrace returns the given lane's share of times, which must be in ascending order. The slice is not
// copied.
func NewTrace(times []time.Duration, lane, lanes int) *Trace {
	return &Trace{times: times, next: lane, stride: lanes}
}

// Next implements Schedule.
func (t *Trace) Next() time.Duration {
	if t.next >= len(t.times) {
		return Never
	}
	at := t.times[t.next]
	t.next += t.stride
	return at
}
