package heartbeat

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/wire"
)

// Otherwise a backward step of the paused node's machine clock would seem to agree with the peer's clock.
func TestHeartbeatsThatWaitedDuringAPauseDoNotSetAPeersClockBack(t *testing.T) {
	const startMS = 1_800_000_000_000
	for pause := time.Second; pause <= 2*wallclock.DefaultTolerance; pause += time.Second {
		b := newBus(t)
		paused, peer := b.add(1, 1, "a1", "a1"), b.add(2, 1, "a2", "a1")
		for _, c := range b.cores {
			c.SetClock(b.now, wire.Clock{Status: wire.ClockConfirmed, NodeMS: startMS, MachineMS: startMS})
		}
		b.run(time.Second)

		var waiting []Outgoing
		for end := b.now.Add(pause); b.now < end; b.now = b.now.Add(10 * time.Millisecond) {
			peer.Tick(b.now)
			waiting = append(waiting, peer.TakeEffects().Heartbeats...)
		}

		readings := 0
		trueMS := startMS + time.Duration(b.now).Milliseconds()
		for _, o := range waiting {
			b.deliver(1, o)
			paused.EachPeerClock(b.now, func(_ cluster.Member, c wallclock.Peer) {
				readings++
				if behind := time.Duration(trueMS-c.NodeMS) * time.Millisecond; behind > maxClockReadingAge {
					t.Fatalf("after a pause of %v, the peer's clock seems %v behind", pause, behind)
				}
			})
		}
		if readings == 0 {
			t.Errorf("proves nothing: no reading after a pause of %v", pause)
		}
	}
}

// On a slow link, no heartbeat echoes a recent one.
func TestTheCorrectionOfAPeersClockIsSeenOnASlowLink(t *testing.T) {
	const startMS = 1_800_000_000_000
	clockAt := func(now cluster.Instant, ahead time.Duration) wire.Clock {
		ms := startMS + (time.Duration(now) + ahead).Milliseconds()
		return wire.Clock{Status: wire.ClockConfirmed, NodeMS: ms, MachineMS: ms}
	}

	for delay := time.Duration(0); delay <= 2*maxClockReadingAge; delay += 500 * time.Millisecond {
		b := newBus(t)
		observer, peer := b.add(1, 1, "a1", "a1"), b.add(2, 1, "a2", "a1")
		observer.SetClock(b.now, clockAt(b.now, 0))
		peer.SetClock(b.now, clockAt(b.now, time.Hour))
		b.run(time.Second)

		b.runWithDelay(20*time.Second, delay)
		peer.SetClock(b.now, clockAt(b.now, 0))
		b.runWithDelay(20*time.Second, delay)

		ahead := time.Hour
		observer.EachPeerClock(b.now, func(_ cluster.Member, c wallclock.Peer) {
			ahead = time.Duration(c.NodeMS-clockAt(b.now, 0).NodeMS) * time.Millisecond
		})
		if ahead.Abs() > wallclock.DefaultTolerance {
			t.Errorf("with a delay of %v, the corrected clock seems %v ahead", delay, ahead)
		}
	}
}

// runWithDelay runs the cores for d, and delivers each heartbeat after delay. Those in flight at the end are lost.
func (b *bus) runWithDelay(d, delay time.Duration) {
	type flight struct {
		from      int
		heartbeat Outgoing
		arrivesAt cluster.Instant
	}

	var flights []flight
	for end := b.now.Add(d); b.now < end; b.now = b.now.Add(10 * time.Millisecond) {
		for i, c := range b.cores {
			c.Tick(b.now)
			for _, o := range c.TakeEffects().Heartbeats {
				flights = append(flights, flight{i, o, b.now.Add(delay)})
			}
		}
		for ; len(flights) > 0 && flights[0].arrivesAt <= b.now; flights = flights[1:] {
			b.deliver(flights[0].from, flights[0].heartbeat)
		}
	}
}
