// Package watchdog decides when a connection hangs. It is a state machine without I/O: package
// transport runs it for each connection, and the simulator for the connections that it breaks.
//
// QUIC raises its packet size to the path MTU and never lowers it. If the MTU falls, small packets keep a connection
// alive while its stream waits forever for a large one. Heartbeats are small too, so neither QUIC's idle timeout nor
// the failure detector notices. Progress must be checked in the stream itself.
//
// An endpoint that has received data sends something back, if only a keepalive, so a slow request does not look like
// a hang. A connection is stalled if an endpoint has sent data, or has received part of a frame, and then receives
// nothing. That alone does not tell a broken connection from a paused peer or a congested link, where a new
// connection would not help. The caller therefore probes the peer with a handshake, which those causes delay as well.
// For example, between two nodes:
//
//	silence  probe      Tick returns
//	0.2 s               Wait
//	0.4 s               Wait
//	0.6 s               Probe
//	0.8 s    Succeeded  Wait: the peer is reachable, but its keepalive may still be on the way
//	1.0 s               Wait
//	1.2 s               Replace: the new connection discovers the MTU again
//
// A node sends its keepalive to another node within one TickInterval, and any input ends the stall.
// If no probe succeeds, the connection is abandoned after MaxSilence. Each stall doubles
// the silence before the next probe, up to a limit (Backoff). On a client's connection, only the client checks.
//
// Invariant: before MaxSilence, a connection is replaced only if a handshake has succeeded during the
// stall, and the connection has stayed silent for longer than that handshake took.
//
// Time is counted in calls of Tick. A process that lacks CPU time makes fewer calls, so all limits
// stretch. Start reading at Monitor.
package watchdog

import "time"

// TickInterval is the time between two calls of Monitor.Tick.
const TickInterval = 200 * time.Millisecond

// The numbers of silent intervals before the first probe. With NodeSilentIntervals, a hung connection is
// replaced after about 1.2 s. Clients wait longer, because thousands of them may probe one node.
const (
	NodeSilentIntervals   = 3
	ClientSilentIntervals = 8
)

const (
	// MaxSilence is the silence after which a connection is closed although no probe has succeeded.
	MaxSilence = 20 * time.Second
	// maxBackoffDoublings bounds the backoff to 4.8 s for nodes and 12.8 s for clients, both below MaxSilence.
	maxBackoffDoublings = 3
	// backoffExpiry is the time without a stall after which the backoff ends.
	backoffExpiry = time.Minute
)

// Backoff doubles the silence that a Monitor tolerates after each stall. It outlives a connection: the caller
// passes it to the Monitor of the replacement. The zero value means no recent stall.
type Backoff struct {
	doublings int
	expiresAt time.Duration
}

// Expired reports whether the backoff has ended, so that the caller can drop b.
func (b *Backoff) Expired(now time.Duration) bool { return now >= b.expiresAt }

// ProbeState is the state of the handshake that Tick has requested.
type ProbeState uint8

// These are the values of ProbeState.
const (
	Pending ProbeState = iota
	Succeeded
	Failed
)

// Sample describes the past interval of a connection.
type Sample struct {
	// Now is the time on a monotonic clock.
	Now time.Duration
	// Silent is set if this end expects input and was ready to read it, but none has arrived.
	Silent bool
	// Probe is the state of the probe that was requested last.
	Probe ProbeState
}

// Action is the step that the caller must take after Monitor.Tick.
type Action uint8

// These are the values of Action. After Replace or Abandon, the caller closes the connection and drops the Monitor.
const (
	Wait    Action = iota
	Probe          // start a handshake with the peer, and report its state in the next Samples
	Replace        // the peer responds to a handshake, but not on this connection
	Abandon        // the peer has responded to nothing for MaxSilence
)

// Monitor watches one end of a connection. Set IntervalsBeforeProbe before the first Tick.
type Monitor struct {
	// IntervalsBeforeProbe is the number of silent intervals before the first probe: NodeSilentIntervals or ClientSilentIntervals.
	IntervalsBeforeProbe int

	// silentTicks is the length of the current silence, in intervals. The fields after it hold values of
	// silentTicks, and are zero until they are set.
	silentTicks int
	probeTick   int // when the last probe began
	retryTick   int // when the next probe begins, because the last one has failed
	replaceTick int // when the connection is replaced, because a probe has succeeded
}

// Unreachable reports whether the connection is stalled and no probe has succeeded yet.
func (m *Monitor) Unreachable() bool { return m.probeTick != 0 && m.replaceTick == 0 }

// Tick evaluates one interval. It may change b.
func (m *Monitor) Tick(s Sample, b *Backoff) Action {
	if !s.Silent {
		*m = Monitor{IntervalsBeforeProbe: m.IntervalsBeforeProbe}
		return Wait
	}
	m.silentTicks++
	switch {
	case m.replaceTick != 0:
		if m.silentTicks >= m.replaceTick {
			return Replace
		}
	case m.silentTicks >= int(MaxSilence/TickInterval):
		return Abandon
	case m.probeTick == 0:
		return m.startProbing(s.Now, b)
	case m.retryTick != 0:
		if m.silentTicks >= m.retryTick {
			m.probeTick, m.retryTick = m.silentTicks, 0
			return Probe
		}
	case s.Probe == Succeeded:
		// The peer needs one interval to send a keepalive, which may be as slow as the handshake.
		m.replaceTick = m.silentTicks + 1 + (m.silentTicks - m.probeTick)
	case s.Probe == Failed:
		m.retryTick = m.silentTicks + m.IntervalsBeforeProbe
	}
	return Wait
}

// startProbing requests the first probe once the connection has been silent for long enough.
func (m *Monitor) startProbing(now time.Duration, b *Backoff) Action {
	if b.Expired(now) {
		b.doublings = 0
	}
	if m.silentTicks < m.IntervalsBeforeProbe<<b.doublings {
		return Wait
	}
	b.doublings, b.expiresAt = min(b.doublings+1, maxBackoffDoublings), now+backoffExpiry
	m.probeTick = m.silentTicks
	return Probe
}
