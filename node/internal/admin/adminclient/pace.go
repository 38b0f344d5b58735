package adminclient

import (
	"context"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/adminconn"
	"headroom/node/client"
	"headroom/node/internal/daemon"
	"headroom/node/transport"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// maxPause limits the pause after a step of bulk work. The pause is proportional to the step's duration, which may have
// been long for a reason unrelated to load.
const maxPause = 5 * time.Second

// Throttle throttles bulk work. With a fixed rate it limits the bytes per second of all callers
// together. Otherwise it pauses between steps while a node reports rising foreground latency.
type Throttle struct {
	nanosPerByte float64 // nanoseconds per byte; zero without a fixed rate
	stopPolling  func()  // ends the polling; nil if the nodes are not polled

	mu         sync.Mutex // guards all below
	nextStepAt time.Time  // when the fixed rate allows the next step
	dutyCycles []float64  // the duty cycle that each node allows
}

// RateFlag adds --rate, the limit in bytes per second to pass to Flags.NewThrottle. It is negative by default.
func RateFlag(f *pflag.FlagSet) *units.Bytes {
	rate := units.Bytes(-1)
	command.Var(f, &rate, "rate", "",
		"limit in bytes per second, 0 for none (default: full speed, backing off when the latency of other clients rises)",
		units.ParseByteRateOrZero)
	return &rate
}

// NewThrottle returns a Throttle for work on db's cluster. A rate of zero means no limit, and with a negative rate the
// pace adapts to the foreground latency. The caller must call Close.
func (f *Flags) NewThrottle(db *client.Client, bytesPerSecond int64) (*Throttle, error) {
	p := newThrottle(bytesPerSecond)
	if bytesPerSecond >= 0 {
		return p, nil
	}
	d, err := f.newDialer()
	if err != nil {
		return nil, err
	}
	var probes []probeFunc
	for _, m := range db.Members() {
		probes = append(probes, newNodeProbe(d, m.Addr, f.Timeout))
	}
	stop := p.startPolling(probes)
	p.stopPolling = func() {
		stop()
		d.Close()
	}
	return p, nil
}

func newThrottle(bytesPerSecond int64) *Throttle {
	p := &Throttle{nextStepAt: time.Now()}
	if bytesPerSecond > 0 {
		p.nanosPerByte = float64(time.Second) / float64(bytesPerSecond)
	}
	return p
}

// Close ends the polling of the nodes.
func (t *Throttle) Close() {
	if t.stopPolling != nil {
		t.stopPolling()
	}
}

// newNodeProbe polls the node at addr over a connection of its own, so that the round trip does
// not include the bulk work's queue.
func newNodeProbe(d *transport.Dialer, addr string, timeout time.Duration) probeFunc {
	var conn *adminconn.Conn
	return func(ctx context.Context) (r probeReading, err error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if conn == nil {
			opened, err := adminconn.Dial(ctx, d, addr)
			if err != nil {
				return r, err
			}
			conn = opened
		}
		sentAt := time.Now()
		if err = conn.Call(ctx, daemon.AdminForeground, &r.Foreground); err != nil {
			conn.Close(err)
			conn = nil
		}
		r.roundTrip = time.Since(sentAt)
		return r, err
	}
}

// WaitAfterStep records a step of bulk work, and waits until the next step is due. n is the number of bytes that the step
// transferred, and worked is its duration. Idle time earns no credit for a later burst.
func (t *Throttle) WaitAfterStep(ctx context.Context, n int, worked time.Duration) error {
	t.mu.Lock()
	dutyCycle := 1.0
	for _, s := range t.dutyCycles {
		dutyCycle = min(dutyCycle, s)
	}
	now := time.Now()
	if t.nextStepAt.Before(now) {
		t.nextStepAt = now
	}

	// The pause makes worked / (worked + pause) equal to the lowest duty cycle of any node.
	pause := time.Duration(float64(worked) * (1/dutyCycle - 1))
	fixedRateDelay := t.nextStepAt.Sub(now)
	wait := fixedRateDelay + min(pause, maxPause)
	t.nextStepAt = t.nextStepAt.Add(time.Duration(float64(n) * t.nanosPerByte))
	t.mu.Unlock()
	return Sleep(ctx, wait)
}

// A step of a Stepper ends at either of these limits.
const (
	maxStepBytes    = 1 << 20
	maxStepDuration = 100 * time.Millisecond
)

// Stepper divides one worker's stream of records into the steps of a Throttle. A partition is too large for a step,
// because it can hold gigabytes. The methods are not safe for concurrent use.
type Stepper struct {
	throttle  *Throttle
	startedAt time.Time // the start of the current step
	bytes     int       // the bytes of the current step
}

// NewStepper returns a Stepper whose first step starts now.
func (t *Throttle) NewStepper() *Stepper { return &Stepper{throttle: t, startedAt: time.Now()} }

// Add counts transferred bytes, and calls EndStep if they complete a step.
func (s *Stepper) Add(ctx context.Context, bytes int) error {
	s.bytes += bytes
	if s.bytes < maxStepBytes && time.Since(s.startedAt) < maxStepDuration {
		return nil
	}
	return s.EndStep(ctx)
}

// EndStep ends the current step, and waits until the next one is due.
func (s *Stepper) EndStep(ctx context.Context) error {
	err := s.throttle.WaitAfterStep(ctx, s.bytes, time.Since(s.startedAt))
	s.startedAt = time.Now()
	s.bytes = 0
	return err
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return context.Cause(ctx)
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
