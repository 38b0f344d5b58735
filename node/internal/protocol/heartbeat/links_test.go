package heartbeat

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// Whatever a grantor reports, the holder's lease must end before the time that the grantor would give the next proposer.
func TestAHolderNeverOutlastsItsGrant(t *testing.T) {
	b := newBus(t)
	holder, grantor := b.add(1, 1, "a:1", "b:1"), b.add(2, 1, "b:1", "a:1")
	b.run(time.Second)
	v := &cluster.View{Key: cluster.ViewKey{Counter: 1, Proposer: 2, Inc: 1}, Members: []cluster.Member{grantor.self, holder.self}}
	holder.SetView(b.now, v, false)
	grantor.SetView(b.now, v, false)

	// f returns the time that is left of the lease after the grantor has sent the report for d.
	f := func(report wire.Liveness, d time.Duration) time.Duration {
		t.Helper()
		grantor.SetLiveness(b.now, func(cluster.NodeID) wire.Liveness { return report })
		for range d / time.Millisecond {
			b.run(time.Millisecond)
			if held, granted := holder.LeaseExpiry(v), grantor.GrantedLeaseExpiry(1, 1); held > granted {
				t.Fatalf("%+v: the lease lasts until %v, but its grantor assumes %v", report, held, granted)
			}
		}
		return holder.LeaseExpiry(v).Sub(b.now)
	}

	if left := f(wire.Liveness{ExtraLease: 2 * time.Second}, time.Second); left < 2*time.Second {
		t.Errorf("%v are left of a lease with two extra seconds", left)
	}
	if left := f(wire.Liveness{}, 3*time.Second); left <= 0 || left > holder.LeaseDuration() {
		t.Errorf("%v are left of an ordinary lease", left)
	}
	if left := f(wire.Liveness{Excluded: true}, time.Second); left > 0 {
		t.Errorf("%v are left of the lease of an excluded node", left)
	}
}

// Package liveness acts on a loss rate of 55 %. Heavy loss must reach that within a failover, and one outage never.
func TestRecentLossSeparatesHeavyLossFromAnOutage(t *testing.T) {
	var outage arrivalStats
	outage.observe(time.Second, DefaultInterval, 100)
	if outage.recentLossRate > 0.25 {
		t.Errorf("one outage counts as a loss rate of %.2f, want at most 0.25", outage.recentLossRate)
	}

	var lossy arrivalStats
	for range 10 { // two of three heartbeats are lost for 3 s
		lossy.observe(3*DefaultInterval, DefaultInterval, 2)
	}
	if lossy.recentLossRate < 0.55 {
		t.Errorf("heavy loss counts as a rate of %.2f, want at least 0.55", lossy.recentLossRate)
	}
}
