package liveness

import (
	"testing"
	"time"

	"headroom/node/cluster"
)

// Node 1 is quiesced, so only the link between the other two has traffic. Each of them finds the other late.
func TestAProbeShowsWhichEndOfALinkIsNarrow(t *testing.T) {
	for _, ends := range [][2]int{{1, 2}, {2, 1}} {
		narrow, healthy := ends[0], ends[1]
		tc := newTestCluster(3)
		tc.conditions[narrow] = condition{acks: time.Second, acksFrom: cluster.NodeID(healthy + 1), probes: 2 * time.Second}
		tc.run(3 * time.Second)
		if tc.isMember(narrow) || !tc.isMember(healthy) {
			t.Errorf("the View is %v, want one without the narrow node%d", tc.view, narrow+1)
		}
	}
}

func TestANodeReturnsOnlyWhenItsProbesAreInTime(t *testing.T) {
	tc := newTestCluster(5)
	tc.conditions[1] = condition{link: time.Second}
	tc.run(2 * time.Second)

	// Without load, the heartbeats are in time again.
	tc.conditions[1] = condition{probes: time.Second}
	tc.run(20 * time.Second)
	if len(tc.changes) != 1 {
		t.Fatalf("%d View changes, want only the exclusion", len(tc.changes))
	}

	// The failed probe has extended the probation from 3 s to 24 s.
	if got := tc.timeUntilMember(1); got < 5*time.Second || got > 10*time.Second {
		t.Errorf("the node returns %v after the repair, want the rest of 24 s", got)
	}
}

func TestNoLinkIsProbedWithoutAPossibleExclusion(t *testing.T) {
	f := func(name string, setUp func(tc *testCluster)) {
		t.Helper()
		tc := newTestCluster(5)
		setUp(tc)
		tc.run(time.Minute)
		if len(tc.probedAt) > 0 {
			t.Errorf("%s: the probes are %v, want none", name, tc.probedAt)
		}
	}
	f("all are healthy", func(*testCluster) {})
	f("the slow node is needed", func(tc *testCluster) {
		tc.needed = []cluster.NodeID{2}
		tc.conditions[1].acks = time.Second
	})
	f("all are slow", func(tc *testCluster) {
		for i := range tc.conditions {
			tc.conditions[i].acks = time.Second
		}
	})
}

func TestOneNodesVoteCausesFewProbes(t *testing.T) {
	tc := newTestCluster(5)
	tc.conditions[1] = condition{acks: time.Second, acksFrom: 3}
	probes := map[cluster.Instant]bool{}
	for range time.Minute / interval {
		tc.run(interval)
		if at, ok := tc.probedAt[[2]cluster.NodeID{1, 3}]; ok {
			probes[at] = true
		}
	}

	if len(probes) != 6 || len(tc.changes) > 0 {
		t.Errorf("%d probes and %d View changes in a minute, want 6 and none", len(probes), len(tc.changes))
	}
}

// All connections are slow, but only one has traffic.
func TestProbesThatAreAllSlowExcludeNoNode(t *testing.T) {
	tc := newTestCluster(5)
	for i := range tc.conditions {
		tc.conditions[i].probes = time.Second
	}
	tc.conditions[1].acks, tc.conditions[1].acksFrom = 2*time.Second, 3
	tc.run(time.Minute)

	if len(tc.probedAt) == 0 || len(tc.changes) > 0 {
		t.Errorf("%d links were probed, and the View changed %d times; want probes and no change", len(tc.probedAt), len(tc.changes))
	}
}

func TestAFirstExclusionIsShortWithAnyHeartbeatInterval(t *testing.T) {
	for d := interval; d <= 3*time.Second; d += interval {
		tc := newTestCluster(5)
		for _, c := range tc.cores {
			c.cfg.Interval = d
		}
		tc.conditions[1] = condition{disk: 10 * d}
		tc.run(40 * d)

		if got := tc.timeUntilMember(1); got < minProbation || got > minProbation+time.Second {
			t.Errorf("interval %v: the node returns %v after the repair, want %v", d, got, minProbation)
		}
	}
}
