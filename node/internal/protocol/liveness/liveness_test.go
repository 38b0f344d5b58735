package liveness

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/wire"
)

const interval = 100 * time.Millisecond

// condition is the state of one node's hardware.
type condition struct {
	link, disk time.Duration  // the delays of its link and its disk
	acks       time.Duration  // how long its own replica writes wait, while heartbeats pass
	acksFrom   cluster.NodeID // the only peer for which they wait, or zero for all
	probes     time.Duration  // how long a probe takes to or from it
	loss       float64        // the fraction of its heartbeats that are lost
	lossIn     float64        // the fraction of the heartbeats to it that are lost
	behind     bool           // its View is older than that of the others
	silent     bool           // no heartbeat passes
	deaf       bool           // no heartbeat reaches it
	alone      bool           // it has committed a View of its own
	paused     bool           // its process does not run
}

// testCluster runs cores that exchange their reports once per interval. The nodes that its first node neither
// excludes nor misses form the View. That node must stay healthy.
type testCluster struct {
	now        cluster.Instant
	cores      []*Core
	conditions []condition
	needed     []cluster.NodeID // the nodes that the cluster cannot spare
	view       *cluster.View
	changes    []cluster.Instant                     // the times of the View changes
	probedAt   map[[2]cluster.NodeID]cluster.Instant // the last probe from one node to another
	keepsView  bool                                  // the next View is not committed yet
}

func newTestCluster(nodes int) *testCluster {
	tc := &testCluster{now: 1, cores: make([]*Core, nodes), conditions: make([]condition, nodes)}
	tc.probedAt = map[[2]cluster.NodeID]cluster.Instant{}
	for i := range nodes {
		tc.start(i, 1)
	}
	tc.run(2 * time.Second)
	tc.changes = nil
	return tc
}

func (tc *testCluster) start(i int, inc cluster.Incarnation) {
	tc.cores[i] = New(tc.now, Config{
		Self:     wire.Process{Node: cluster.NodeID(i + 1), Inc: inc},
		Interval: interval,
		CanSpare: func(nodes []cluster.NodeID) bool {
			return !slices.ContainsFunc(nodes, func(n cluster.NodeID) bool { return slices.Contains(tc.needed, n) })
		},
	})
}

func (tc *testCluster) hears(i, j int) bool {
	a, b := tc.conditions[i], tc.conditions[j]
	return !a.silent && !a.deaf && !b.silent && !b.paused
}

func (tc *testCluster) run(d time.Duration) {
	for end := tc.now.Add(d); tc.now < end; {
		tc.now = tc.now.Add(interval)
		for i, c := range tc.cores {
			if tc.conditions[i].paused {
				continue
			}
			c.Check(tc.now, tc.measure(i))
			for _, to := range c.LinksToProbe(tc.now) {
				tc.probedAt[[2]cluster.NodeID{c.cfg.Self.Node, to}] = tc.now
			}
		}
		if !tc.keepsView {
			tc.updateView()
		}
	}
}

func (tc *testCluster) measure(i int) *Measurements {
	own := tc.conditions[i]
	m := &Measurements{DiskDelay: own.disk, AckDelays: map[cluster.NodeID]time.Duration{}}
	m.ProbeDelays = map[cluster.NodeID]time.Duration{}
	for j, peer := range tc.cores {
		if j == i || !tc.hears(i, j) {
			continue
		}
		roundTrip := own.link + tc.conditions[j].link
		m.Links = append(m.Links, Link{Peer: peer.cfg.Self, Works: !tc.conditions[j].deaf, IsDeaf: tc.conditions[j].deaf,
			IsAhead: own.behind || tc.conditions[j].alone,
			EchoAge: roundTrip + interval, RoundTrip: roundTrip, Loss: max(tc.conditions[j].loss, own.lossIn),
			Report: peer.ReportFor(tc.cores[i].cfg.Self.Node)})
		if id := peer.cfg.Self.Node; own.acksFrom == 0 || own.acksFrom == id {
			m.AckDelays[id] = own.acks
		}

		link := [2]cluster.NodeID{cluster.NodeID(i + 1), peer.cfg.Self.Node}
		if at, ok := tc.probedAt[link]; ok && tc.now.Sub(at) < own.probes+tc.conditions[j].probes {
			m.ProbeDelays[link[1]] = tc.now.Sub(at)
		}
	}
	return m
}

func (tc *testCluster) updateView() {
	v := &cluster.View{}
	for j, c := range tc.cores {
		if self := c.cfg.Self; j == 0 || (tc.hears(0, j) && !tc.cores[0].Excludes(self.Node)) {
			v.Members = append(v.Members, cluster.Member{Node: self.Node, Inc: self.Inc})
		}
	}
	cluster.SortMembers(v.Members)
	if tc.view != nil && cluster.SameMembers(v.Members, tc.view.Members) {
		return
	}

	tc.view, tc.changes = v, append(tc.changes, tc.now)
	for _, m := range v.Members {
		tc.cores[m.Node-1].SetView(tc.now, v, noneHasLeft)
	}
}

func noneHasLeft(cluster.NodeID) bool { return false }

func (tc *testCluster) isMember(i int) bool { return tc.view.Index(cluster.NodeID(i+1)) >= 0 }

// timeUntilMember heals node i, and returns how long it stays out of the View.
func (tc *testCluster) timeUntilMember(i int) time.Duration {
	tc.conditions[i] = condition{}
	began := tc.now
	for !tc.isMember(i) && tc.now.Sub(began) < time.Hour {
		tc.run(interval)
	}
	return tc.now.Sub(began)
}

func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(r.Int64N(int64(high-low)))
}

// drawSlowness returns a condition with one delay between low and high.
func drawSlowness(r *rand.Rand, low, high time.Duration) (condition, Cause) {
	switch d := between(r, low, high); r.IntN(3) {
	case 0:
		return condition{link: d}, Network
	case 1:
		return condition{acks: d}, Network
	default:
		return condition{disk: d}, Disk
	}
}

func TestOneSlowNodeIsExcludedWithinASecondAndNamed(t *testing.T) {
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 1))
		tc := newTestCluster(3 + r.IntN(6))
		slow := 1 + r.IntN(len(tc.cores)-1)
		var cause Cause
		tc.conditions[slow], cause = drawSlowness(r, 301*time.Millisecond, 5*time.Second)
		tc.run(time.Second)

		if tc.isMember(slow) || len(tc.view.Members) != len(tc.cores)-1 {
			t.Fatalf("seed %d: the View is %v, want all but node%d", seed, tc.view, slow+1)
		}
		for i, c := range tc.cores {
			list := c.SlowMembers()
			if len(list) != 1 || int(list[0].Node) != slow+1 || list[0].Cause != cause || !list[0].Excluded {
				t.Fatalf("seed %d: node%d lists %+v, want node%d excluded for its %v", seed, i+1, list, slow+1, cause)
			}
		}
	}
}

func TestNoNodeIsExcludedIfAllAreSlowOrAllAreFastEnough(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 2))
		tc := newTestCluster(2 + r.IntN(6))
		typical := between(r, 100*time.Millisecond, 5*time.Second)
		low, high := typical, 2*typical
		if seed%2 == 0 {
			low, high = 0, 150*time.Millisecond // the delays of both ends of a link add up
		}

		for range 30 {
			for i := range tc.conditions {
				tc.conditions[i] = condition{link: between(r, low, high), disk: between(r, low, high), acks: between(r, low, high)}
			}
			tc.run(time.Second)
		}
		if len(tc.changes) > 0 {
			t.Fatalf("seed %d: %d View changes with delays between %v and %v", seed, len(tc.changes), low, high)
		}
	}
}

// Two nodes find a third late at different times, so the vote of the first may be about to end when the second makes a majority.
func TestAnExclusionLeavesTimeToCommitItsView(t *testing.T) {
	exclusions := 0
	for gap := time.Duration(0); gap < minProbation; gap += interval {
		tc := newTestCluster(3)
		tc.keepsView = true
		var excludedFor time.Duration
		run := func(d time.Duration) {
			for range d / interval {
				tc.run(interval)
				if tc.cores[2].IsExcluded() {
					excludedFor += interval
				}
			}
		}

		for observer := range 2 {
			tc.conditions[observer] = condition{acks: time.Second, acksFrom: 3}
			run(bucketIntervals * interval)
			tc.conditions[observer] = condition{}
			run(gap)
		}
		run(3 * minProbation)

		if excludedFor == 0 {
			continue // the votes did not overlap
		}
		exclusions++
		if excludedFor < minProbation-interval || excludedFor > 2*minProbation {
			t.Errorf("with %v between the delays, the exclusion lasts %v, want about %v", gap, excludedFor, minProbation)
		}
	}

	if exclusions < 20 {
		t.Errorf("proves nothing: only %d exclusions", exclusions)
	}
}

// Only the nodes that replicate to a narrow link can notice it. Neither the excluded node nor the quiesced node3 does.
func TestAnExcludedNodeCountsLikeADeadOneInTheVoteOnAnother(t *testing.T) {
	for _, first := range []condition{{silent: true}, {disk: time.Second}} {
		for observers := 1; observers <= 2; observers++ {
			tc := newTestCluster(5)
			tc.conditions[4] = first
			tc.run(2 * time.Second)

			for i := range observers {
				tc.conditions[i] = condition{acks: time.Second, acksFrom: 4}
			}
			tc.run(2 * time.Second)

			if want := observers == 1; tc.isMember(3) != want || tc.isMember(4) {
				t.Errorf("node5 has %+v, and %d nodes wait for node4: the View is %v", first, observers, tc.view)
			}
		}
	}
}

// The votes are set directly, because a node that finds most of its peers late blames none.
func TestVotesNeverExcludeMostNodes(t *testing.T) {
	for nodes := 3; nodes <= 7; nodes++ {
		tc := newTestCluster(nodes)
		tc.run(time.Second)
		c := tc.cores[0]

		for gone := range nodes / 2 {
			for blamed := 1; gone+blamed < nodes-1; blamed++ {
				var all []wire.Process
				for _, p := range c.peers[:gone+blamed] {
					all = append(all, p.Peer)
				}
				c.votes = all[gone:]
				for _, p := range c.peers {
					p.Report.Votes = c.votes
				}

				want := all
				if 2*len(all) > nodes {
					want = all[:gone]
				}
				if got := c.addOutvoted(slices.Clone(all[:gone])); !slices.Equal(got, want) {
					t.Errorf("%d nodes, of which %d are excluded and %d blamed: got %v, want %v", nodes, gone, blamed, got, want)
				}
			}
		}
	}
}

// The members ignore the writes that an excluded node still has in flight.
func TestWritesOfAnOldViewKeepNoNodeExcluded(t *testing.T) {
	tc := newTestCluster(3)
	tc.conditions[1].disk = time.Second
	tc.run(2 * time.Second)

	tc.conditions[1] = condition{acks: time.Minute, behind: true}
	for began := tc.now; !tc.isMember(1); tc.run(interval) {
		if tc.now.Sub(began) > 2*minProbation {
			t.Fatal("the node has not returned")
		}
	}
}

// The load may delay only the replica writes, or fill a buffer and delay the heartbeats too.
func TestALoadThatSaturatesEachLinkInTurnEndsTheExclusions(t *testing.T) {
	testmark.Slow(t)
	for _, saturated := range []condition{{acks: time.Second}, {link: time.Second}} {
		for nodes := 3; nodes <= 7; nodes++ {
			tc := newTestCluster(nodes)
			busiest := 1
			for end := tc.now.Add(relapseMemory); tc.now < end; tc.run(interval) {
				if !tc.isMember(busiest) {
					busiest = 1 + busiest%(nodes-1)
				}
				clear(tc.conditions)
				tc.conditions[busiest] = saturated
			}

			if len(tc.view.Members) != nodes || len(tc.changes) > 10 {
				t.Errorf("%+v: the View is %v after %d changes, want all %d nodes after at most 10",
					saturated, tc.view, len(tc.changes), nodes)
			}
		}
	}
}

func TestALastingDelayIsExcludedOnEachNodeInTurn(t *testing.T) {
	tc := newTestCluster(3)
	for i := range 4 {
		slow := 1 + i%2
		tc.conditions[slow].link = time.Second
		tc.run(5 * time.Second)
		if tc.isMember(slow) {
			t.Fatalf("delay %d has not excluded node%d", i, slow+1)
		}
		tc.timeUntilMember(slow)
	}
}

func TestInAClusterOfTwoOnlyASlowDiskShowsWhichNodeIsSlow(t *testing.T) {
	tc := newTestCluster(2)
	tc.conditions[1].link = time.Second
	tc.run(time.Minute)
	if len(tc.changes) > 0 {
		t.Error("a slow link has excluded one of its ends")
	}
	if got := tc.cores[0].ReportFor(2).ExtraLease; got != time.Second {
		t.Errorf("the extra lease is %v, want the round trip of 1s", got)
	}

	tc.conditions[1] = condition{disk: time.Second}
	tc.run(time.Second)
	if tc.isMember(1) {
		t.Error("the node with the slow disk is still a member")
	}
}

func TestANeededNodeStaysWithALongerLease(t *testing.T) {
	tc := newTestCluster(3)
	tc.needed = []cluster.NodeID{2}
	tc.conditions[1].link = 2 * time.Second
	tc.run(time.Minute)

	if len(tc.changes) > 0 {
		t.Error("the node with the last replica was excluded")
	}
	if list := tc.cores[0].SlowMembers(); len(list) != 1 || list[0].Excluded {
		t.Errorf("SlowMembers() = %+v, want node2, not excluded", list)
	}
	if healthy, slow := tc.cores[0].MayBeSlow(), tc.cores[1].MayBeSlow(); healthy || !slow {
		t.Errorf("MayBeSlow() is %v on a healthy node and %v on the slow one", healthy, slow)
	}
	if to, from := tc.cores[0].ReportFor(2).ExtraLease, tc.cores[1].ReportFor(1).ExtraLease; min(to, from) < 2*time.Second {
		t.Errorf("the extra leases are %v and %v, which a round trip of 2s would outlast", to, from)
	}
}

// longestRoundTrip is the longest round trip at which the leases of a node follow each other without a gap.
const longestRoundTrip = 10300 * time.Millisecond

// No node serves while a member's echoes arrive after the leases that they grant have expired.
func TestANeededNodeIsExcludedOnlyWhileNoLeaseIsLongEnough(t *testing.T) {
	for delay := 300 * time.Millisecond; delay <= 2*longestRoundTrip; delay += time.Second {
		tc := newTestCluster(3)
		tc.needed = []cluster.NodeID{2}
		tc.conditions[1].link = delay
		tc.run(time.Minute)
		if got, want := tc.isMember(1), delay <= longestRoundTrip; got != want {
			t.Errorf("with a delay of %v, the node is a member: %v, want %v", delay, got, want)
		}

		tc.conditions[1].link = time.Second
		tc.run(longestRoundTrip + time.Second)
		if !tc.isMember(1) {
			t.Errorf("the node stays out after its delay has fallen from %v to 1s", delay)
		}
	}
}

func TestANeededNodeAtTheLongestRoundTripDoesNotComeAndGo(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for jitter := interval; jitter < longestRoundTrip; jitter *= 2 {
		tc := newTestCluster(3)
		tc.needed = []cluster.NodeID{2}
		for range 600 {
			tc.conditions[1].link = between(r, longestRoundTrip-jitter, longestRoundTrip+jitter)
			tc.run(time.Second)
		}
		if len(tc.changes) > 10 {
			t.Errorf("a jitter of %v causes %d View changes in ten minutes, want at most 10", jitter, len(tc.changes))
		}
	}
}

// After a pause of the observers, the echoes that have waited for them look like a long round trip.
func TestAPauseOfTheOthersDoesNotExcludeANeededNode(t *testing.T) {
	tc := newTestCluster(3)
	tc.needed = []cluster.NodeID{2}
	tc.conditions[1].disk = time.Second
	tc.run(10 * time.Second)

	const pause = 2 * longestRoundTrip
	tc.now = tc.now.Add(pause)
	tc.conditions[1].link = pause
	tc.run(interval)
	tc.conditions[1].link = 0
	tc.run(time.Minute)
	if len(tc.changes) > 0 {
		t.Errorf("the View changes at %v, want no change", tc.changes)
	}
}

func TestTheOtherReplicaOfANodeThatNoLeaseCoversStays(t *testing.T) {
	for _, pair := range [][2]int{{1, 2}, {2, 1}} {
		late, hopeless := pair[0], pair[1]
		tc := newTestCluster(5)
		for _, c := range tc.cores {
			c.cfg.CanSpare = func(nodes []cluster.NodeID) bool {
				remains := func(n cluster.NodeID) bool { return !slices.Contains(nodes, n) && tc.view.Index(n) >= 0 }
				return remains(2) || remains(3)
			}
		}

		// The votes against both nodes are cast before a View drops either.
		tc.conditions[late].link = 500 * time.Millisecond
		tc.conditions[hopeless].link = 2 * longestRoundTrip
		tc.keepsView = true
		tc.run(time.Minute)
		tc.keepsView = false
		tc.run(time.Minute)

		if !tc.isMember(late) || tc.isMember(hopeless) || len(tc.changes) != 1 {
			t.Errorf("the View is %v after %d changes, want one change that drops only node%d", tc.view, len(tc.changes), hopeless+1)
		}
	}
}

func TestAnExcludedNodeReturnsAtOnceIfItIsNeeded(t *testing.T) {
	tc := newTestCluster(3)
	tc.conditions[1].link = time.Second
	tc.run(time.Minute)

	tc.needed = []cluster.NodeID{2}
	tc.run(3 * interval)
	if !tc.isMember(1) || tc.cores[1].IsExcluded() {
		t.Fatal("the needed node is still excluded")
	}

	// CanSpare may be wrong about a member, and right again once the member is gone.
	tc.needed = nil
	tc.run(time.Minute)
	if !tc.isMember(1) {
		t.Error("the node was excluded again within a minute")
	}

	tc.start(2, 2)
	tc.run(2 * time.Second)
	if tc.isMember(1) {
		t.Error("the node stays although another one has joined, and it is not needed")
	}
}

func TestALongPauseEarnsNoLongLease(t *testing.T) {
	tc := newTestCluster(3)
	tc.conditions[1].paused = true
	tc.run(8 * time.Second)

	tc.conditions[1].paused = false
	tc.now = tc.now.Add(interval)
	m := tc.measure(0)
	m.Links[0].EchoAge, m.Links[0].RoundTrip = 8*time.Second, 8*time.Second
	tc.cores[0].Check(tc.now, m)
	if got := tc.cores[0].ReportFor(2).ExtraLease; got != 0 {
		t.Errorf("the extra lease is %v, for which the next View would have to wait", got)
	}
}

func TestTheTimeUntilAReturnGrowsWithEachRelapse(t *testing.T) {
	testmark.Slow(t)
	f := func(fault condition, waits ...time.Duration) {
		t.Helper()
		tc := newTestCluster(5)
		for relapse, want := range waits {
			tc.conditions[1] = fault
			tc.run(2 * time.Second)
			if got := tc.timeUntilMember(1); got < want || got > want+4*interval {
				t.Errorf("%+v, relapse %d: the node returns after %v, want %v", fault, relapse, got, want)
			}
		}

		tc.run(11 * time.Minute)
		tc.conditions[1] = fault
		tc.run(2 * time.Second)
		if got := tc.timeUntilMember(1); got > waits[0]+4*interval {
			t.Errorf("%+v: after 11 healthy minutes the node returns after %v, want %v", fault, got, waits[0])
		}
	}
	f(condition{silent: true}, 0, 3*time.Second, 24*time.Second, 192*time.Second, 10*time.Minute, 10*time.Minute)
	f(condition{disk: time.Second}, 3*time.Second, 24*time.Second, 192*time.Second, 10*time.Minute)
	f(condition{loss: 0.6}, 3*time.Second, 24*time.Second)
	f(condition{lossIn: 0.6}, 3*time.Second, 24*time.Second)
	f(condition{acks: time.Second}, 192*time.Second, 10*time.Minute)
}

func TestAViewOfItsOwnCountsAsOneDrop(t *testing.T) {
	tc := newTestCluster(3)
	for relapse, want := range []time.Duration{0, 3 * time.Second, 24 * time.Second} {
		tc.conditions[1] = condition{deaf: true, alone: true}
		tc.run(5 * interval)
		if got := tc.timeUntilMember(1); got < want || got > want+4*interval {
			t.Errorf("relapse %d: the node returns after %v, want %v", relapse, got, want)
		}

		for _, c := range tc.cores { // the View that ends the split
			c.SetView(tc.now, tc.view, noneHasLeft)
		}
	}
}

func TestAReturnThatIsNeverCommittedCountsAsADrop(t *testing.T) {
	tc := newTestCluster(3)
	tc.conditions[1].disk = time.Second
	tc.run(2 * time.Second)

	// The probation ends, but the node is slow again before it has stored the View.
	tc.conditions[1], tc.keepsView = condition{}, true
	tc.run(4 * time.Second)
	tc.conditions[1].disk = time.Second
	tc.run(time.Second)
	for _, i := range []int{0, 2} {
		tc.cores[i].SetView(tc.now, tc.view, noneHasLeft)
	}

	tc.keepsView = false
	if got, want := tc.timeUntilMember(1), 24*time.Second; got < want {
		t.Errorf("the node returns after %v, want %v", got, want)
	}
}

func TestARestartedNodeReturnsAtOnce(t *testing.T) {
	tc := newTestCluster(3)
	for inc := cluster.Incarnation(2); inc < 10; inc++ {
		tc.conditions[1] = condition{silent: inc%2 == 0, disk: time.Second}
		tc.run(5 * time.Second)
		tc.start(1, inc)
		if got := tc.timeUntilMember(1); got > interval {
			t.Errorf("incarnation %d joins after %v", inc, got)
		}
	}
}

func TestAnyPatternCausesAtMostTenViewChangesInTenMinutes(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 3))
		tc := newTestCluster(3 + r.IntN(3))
		longestCalm := time.Second << r.IntN(9)
		for tc.now < cluster.Instant(25*time.Minute) {
			slow, _ := drawSlowness(r, 200*time.Millisecond, 2*time.Second)
			tc.conditions[1] = []condition{slow, {silent: true}, {paused: true}}[r.IntN(3)]
			tc.run(between(r, interval, 3*time.Second))
			tc.conditions[1] = condition{}
			tc.run(between(r, interval, longestCalm))
		}

		for i := 10; i < len(tc.changes); i++ {
			if took := tc.changes[i].Sub(tc.changes[i-10]); took < 10*time.Minute {
				t.Fatalf("seed %d: 11 View changes in %v", seed, took)
			}
		}
	}
}

func TestRepeatedPausesAreBlamedOnTheCPU(t *testing.T) {
	for nodes := 2; nodes <= 4; nodes++ {
		tc := newTestCluster(nodes)
		for range 5 {
			tc.conditions[1].paused = true
			tc.run(time.Second)
			tc.conditions[1].paused = false
			tc.run(time.Second)
		}
		if list := tc.cores[0].SlowMembers(); len(list) != 1 || list[0].Cause != CPU || !list[0].Excluded {
			t.Errorf("%d nodes: SlowMembers() = %+v, want node2 excluded for its CPU", nodes, list)
		}
	}
}

// On a busy machine, the processes stall in turn.
func TestNodesThatAllPauseNowAndThenPutNoneOnProbation(t *testing.T) {
	tc := newTestCluster(4)
	for turn := range 100 {
		stalled := &tc.conditions[turn%4]
		stalled.paused = true
		tc.run(3 * interval)
		*stalled = condition{link: time.Second}
		if turn >= 4 { // every node has paused
			tc.run(4 * interval)
		}
		*stalled = condition{}
		tc.run(interval)

		isSingledOut := func(s SlowMember) bool { return !s.AllAreSlow }
		if list := tc.cores[0].SlowMembers(); slices.ContainsFunc(list, isSingledOut) {
			t.Fatalf("turn %d: SlowMembers() = %+v", turn, list)
		}
	}
}

func TestAnExcludedNodeStaysOutOfServiceDuringAShortOutage(t *testing.T) {
	tc := newTestCluster(3)
	tc.conditions[1].link = time.Second
	tc.run(2 * time.Second)

	tc.conditions[1].silent = true
	tc.run(5 * time.Second)
	if !tc.cores[1].IsExcluded() {
		t.Error("the node would serve its outdated replicas after 5s of isolation")
	}
	tc.run(10 * time.Second)
	if tc.cores[1].IsExcluded() {
		t.Error("the node is still out of service after 15s of isolation, although the others may be dead")
	}
}

func TestANodeStopsServingAloneWhenLateHeartbeatsArrive(t *testing.T) {
	tc := newTestCluster(3)
	tc.conditions[1].silent = true
	tc.run(time.Second)
	alone := tc.cores[1]
	alone.SetView(tc.now, &cluster.View{Members: []cluster.Member{{Node: 2, Inc: 1}}}, noneHasLeft)
	tc.run(time.Second)
	if !alone.MayServe(tc.now) {
		t.Error("one side of a network partition may not serve")
	}

	tc.conditions[1] = condition{link: 2 * time.Second}
	tc.now = tc.now.Add(interval)
	alone.Check(tc.now, tc.measure(1))
	if alone.MayServe(tc.now) {
		t.Error("the node may serve beside the majority, whose late heartbeats it receives")
	}
}

func TestDisksAreProbedOnlyWhileOneIsSlow(t *testing.T) {
	tc := newTestCluster(3)
	countProbes := func() (n int) {
		for range time.Minute / interval {
			tc.run(interval)
			if tc.cores[0].ShouldProbeDisks(tc.now, false) {
				n++
			}
		}
		return n
	}

	if n := countProbes(); n != 0 {
		t.Errorf("%d probes in a healthy minute", n)
	}
	tc.conditions[1].disk = time.Second
	if n := countProbes(); n < 25 || n > 40 {
		t.Errorf("%d probes in a minute beside a slow disk, want about one every two seconds", n)
	}
}

// On a machine without spare CPU time, a disk operation seems slow whenever its goroutine has to wait.
func TestStarvedNodesBlameNoDisk(t *testing.T) {
	tc := newTestCluster(4)
	for turn := range 40 {
		stalled := &tc.conditions[turn%4]
		stalled.paused = true
		tc.run(2 * interval)
		stalled.paused = false
		tc.run(3 * interval)

		if turn == 4 { // every node has paused
			tc.conditions[1].disk = 600 * time.Millisecond
		}
		if tc.cores[2].Excludes(2) {
			t.Fatalf("node 2 is excluded in turn %d", turn)
		}
	}
}

// A narrow link cannot be seen without load, and so gets a long probation. Loss can, in either direction.
func TestANodeReturnsSoonAfterItsLossHasEnded(t *testing.T) {
	for _, c := range []condition{{loss: 0.7}, {lossIn: 0.7}, {loss: 0.4, acks: time.Second}, {lossIn: 0.4, acks: time.Second}} {
		tc := newTestCluster(5)
		tc.conditions[1] = c
		tc.run(10 * time.Second)

		if got := tc.timeUntilMember(1); got < minProbation || got > minProbation+time.Second {
			t.Errorf("%+v: the node returns %v after the repair, want %v", c, got, minProbation)
		}
	}
}
