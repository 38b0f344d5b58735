package heartbeat

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// fixedLiveness treats all peers alike.
type fixedLiveness struct {
	report    wire.Liveness
	extraWait time.Duration
}

func (l fixedLiveness) ReportFor(cluster.NodeID) wire.Liveness { return l.report }
func (l fixedLiveness) ExtraWait(cluster.NodeID) time.Duration { return l.extraWait }

func TestTheExtraWaitLastsUntilAnotherNodeSuspectsThePeer(t *testing.T) {
	const extraWait = 5 * time.Second
	for _, tt := range []struct {
		name        string
		waiting     int // how many of the two observers wait
		least, most time.Duration
	}{
		{"none waits", 0, 500 * time.Millisecond, 700 * time.Millisecond},
		{"one waits", 1, 500 * time.Millisecond, 700 * time.Millisecond},
		{"both wait", 2, extraWait, extraWait + 700*time.Millisecond},
	} {
		b := newBus(t)
		observers := []*Core{b.add(1, 1, "a", "c"), b.add(2, 1, "b", "c")}
		b.add(3, 1, "c")
		b.run(time.Second)
		for _, c := range observers[:tt.waiting] {
			c.SetLiveness(b.now, fixedLiveness{extraWait: extraWait})
		}

		b.mute["c"] = true
		began := b.now
		for len(ids(observers[0]))+len(ids(observers[1])) > 2 && b.now.Sub(began) < 2*extraWait {
			b.run(time.Millisecond)
		}
		if took := b.now.Sub(began); took < tt.least || took > tt.most {
			t.Errorf("%s: the silent node is lost after %v, want %v to %v", tt.name, took, tt.least, tt.most)
		}
	}
}

func TestTheExtraWaitEndsWhenAnotherMemberIsLost(t *testing.T) {
	b := newBus(t)
	observer := b.add(1, 1, "a", "c")
	v := &cluster.View{Members: []cluster.Member{b.add(3, 1, "c").self, b.add(2, 1, "b", "c").self, observer.self}}
	b.run(time.Second)
	observer.SetView(b.now, v, false)
	observer.SetLiveness(b.now, fixedLiveness{extraWait: time.Minute})

	b.mute["b"], b.mute["c"] = true, true
	b.run(2 * time.Second)
	if got := ids(observer); len(got) != 2 {
		t.Fatalf("the peers are %v during the wait, want both", got)
	}
	observer.EachLink(b.now, func(l Link) {
		if !l.Works {
			t.Errorf("the silence of node%d counts as an outage during the wait, and not as a delay", l.Peer.Node)
		}
	})

	observer.Exclude(b.now, 2, 1)
	b.run(time.Millisecond)
	if got := ids(observer); len(got) != 0 {
		t.Errorf("the peers are %v after the loss of node2, want none", got)
	}
}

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
		grantor.SetLiveness(b.now, fixedLiveness{report: report})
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
	if _, ordinary := holder.LeaseExpiries(v); ordinary <= b.now || ordinary.Sub(b.now) > holder.LeaseDuration() {
		t.Errorf("%v are left of the same lease without its extra time", ordinary.Sub(b.now))
	}
	if left := f(wire.Liveness{}, 3*time.Second); left <= 0 || left > holder.LeaseDuration() {
		t.Errorf("%v are left of an ordinary lease", left)
	}
	if left := f(wire.Liveness{Excluded: true}, time.Second); left > 0 {
		t.Errorf("%v are left of the lease of an excluded node", left)
	}
}

// Package liveness acts on an estimate of 50 %. Heavy loss must reach that within a failover, and one outage never.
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
