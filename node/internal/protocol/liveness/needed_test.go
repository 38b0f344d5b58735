package liveness

import (
	"testing"
	"time"

	"headroom/node/cluster"
)

const longestWait = 10 * time.Second

func TestOnlyTheLinksOfANeededSlowNodeGetAnExtraWait(t *testing.T) {
	tc := newTestCluster(4)
	tc.needed = []cluster.NodeID{1, 2, 3, 4}
	tc.conditions[1].disk = time.Second
	tc.run(5 * time.Second)

	for _, c := range tc.cores {
		for _, p := range c.peers {
			from, to := c.cfg.Self.Node, p.Peer.Node
			var wantWait, wantLease time.Duration
			if from == 2 || to == 2 {
				wantWait = longestWait
			}
			if from == 2 {
				wantLease = longestWait
			}

			if got := c.ExtraWait(to); got != wantWait {
				t.Errorf("node%d waits %v longer for node%d, want %v", from, got, to, wantWait)
			}
			if got := c.ReportFor(to).ExtraLease; got != wantLease {
				t.Errorf("node%d grants node%d an extra lease of %v, want %v", from, to, got, wantLease)
			}
		}
	}

	tc.conditions[1] = condition{}
	tc.run(5 * time.Second)
	if got := max(tc.cores[0].ExtraWait(2), tc.cores[1].ExtraWait(1)); got != 0 {
		t.Errorf("the extra wait is %v after the node has recovered", got)
	}
}

func TestOnePeersOpinionEarnsNoLongLease(t *testing.T) {
	tc := newTestCluster(3)
	m := tc.measure(0)
	m.Links[0].Report.Needed = true
	tc.cores[0].Check(tc.now, m)
	if got := tc.cores[0].ReportFor(2).ExtraLease; got != 0 {
		t.Errorf("the extra lease is %v, for which an exclusion would have to wait", got)
	}
}

func TestANeededNodeIsWaitedForOnlyIfItsPausesEndInTime(t *testing.T) {
	for pause, want := range map[time.Duration]time.Duration{2 * time.Second: longestWait, 12 * time.Second: 0} {
		tc := newTestCluster(3)
		tc.needed = []cluster.NodeID{2}
		for range 3 {
			tc.conditions[1].paused = true
			tc.run(pause)
			tc.conditions[1].paused = false
			tc.run(time.Second)
		}
		if got := tc.cores[0].ExtraWait(2); got != want {
			t.Errorf("pauses of %v: the extra wait is %v, want %v", pause, got, want)
		}
	}
}

func TestANeededNodeIsWaitedForAfterASlowJoin(t *testing.T) {
	f := func(join time.Duration, needed []cluster.NodeID, want time.Duration) {
		t.Helper()
		tc := newTestCluster(3)
		tc.needed = needed
		tc.conditions[1].silent = true
		tc.run(time.Minute)

		tc.conditions[1].silent, tc.keepsView = false, true
		tc.run(join)
		tc.keepsView = false
		tc.run(time.Minute)
		if got := tc.cores[0].ExtraWait(2); got != want {
			t.Errorf("a join of %v, with %v needed: the extra wait is %v, want %v", join, needed, got, want)
		}

		tc.run(relapseMemory)
		if got := tc.cores[0].ExtraWait(2); got != 0 {
			t.Errorf("a join of %v: the extra wait is still %v after %v", join, got, relapseMemory)
		}
	}
	f(time.Second, []cluster.NodeID{2}, 0)
	f(6*time.Second, []cluster.NodeID{2}, longestWait)
	f(6*time.Second, nil, 0)
}

func TestAnOutageInOneDirectionIsNoSlowJoin(t *testing.T) {
	tc := newTestCluster(3)
	tc.needed = []cluster.NodeID{2}
	tc.conditions[1].silent = true
	tc.run(time.Second)

	tc.conditions[1], tc.keepsView = condition{deaf: true}, true
	tc.run(time.Minute)
	tc.conditions[1], tc.keepsView = condition{}, false
	tc.run(time.Second)
	if got := tc.cores[0].ExtraWait(2); got != 0 {
		t.Errorf("the extra wait is %v, want none", got)
	}
}
