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
