package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// livenessScenarios leave nodes slow for good, and require that the cluster serves nevertheless. The other scenarios
// end their faults first, so they cannot see a cluster that waits for a slow node.
var livenessScenarios = []scenario{
	{"liveness-minority-ap", onLiveness(slowMinority, false)},
	{"liveness-minority-strong", onLiveness(slowMinority, true)},
	{"liveness-all-ap", onLiveness(allSlow, false)},
	{"liveness-all-strong", onLiveness(allSlow, true)},
	{"liveness-last-copy-ap", onLiveness(slowLastCopy, false)},
	{"liveness-last-copy-strong", onLiveness(slowLastCopy, true)},
}

// The targets for a cluster with a slow minority.
const (
	failoverGrace = 3 * time.Second // after this time, no more calls fail than if the slow nodes were dead
	// Partial loss gets lossGrace instead: the heartbeats of three seconds are too few to tell a harmful rate from 30 %.
	lossGrace, maxPartialLoss = 15 * time.Second, 2.0 / 3
	// A call fails after opTimeout, the SDK's default. At most maxLateFraction may take longer than lateCallTime.
	lateCallTime    = time.Second
	maxLateFraction = 0.01
	targetPeriod    = 10 * time.Minute
	maxViewChanges  = 10 // for each slow node, in targetPeriod
	// maxFailovers is the number of episodes of slowness that may cost a failover. Each takes two view changes.
	maxFailovers = maxViewChanges / 2
	// maxRejoinTime is the time within which a healed node must be a member again.
	maxRejoinTime = 15 * time.Minute
)

// liveness is one run of a liveness scenario. Its methods leave their errors in World.Err.
type liveness struct {
	*DataPlane
	r        *rand.Rand
	slow     []*Node
	episodes []cluster.Instant // when the slowness began or returned
	calls    []finishedCall    // the calls that ended after the first episode began
	commits  map[*Node]int     // the number of each node's commits before the first episode
	healed   bool

	newestView *cluster.View // the last view of the healthy nodes
}

// finishedCall is the outcome of a call.
type finishedCall struct {
	key        *testKey
	start, end cluster.Instant
	status     wire.Status
}

func (c finishedCall) failed() bool {
	return c.status != wire.StatusOK && c.status != wire.StatusNotFound
}

func (c finishedCall) String() string {
	return fmt.Sprintf("key %d of partition %d at %v, which ended as %v after %v", c.key.index, c.key.pid(), c.start, c.status, c.end.Sub(c.start))
}

// livenessSetup is the input of a liveness scenario.
type livenessSetup struct {
	seed   uint64
	strong bool
	log    func(string)
}

func onLiveness(run func(livenessSetup) *liveness, strong bool) func(uint64, func(string)) (result, error) {
	return onData(func(seed uint64, log func(string)) (*DataPlane, int, error) {
		l := run(livenessSetup{seed, strong, log})
		return l.DataPlane, len(l.episodes), l.World.Err
	})
}

// newRand returns the generator of the run, which differs between the consistency modes.
func (s livenessSetup) newRand() *rand.Rand {
	if s.strong {
		return rand.New(rand.NewPCG(s.seed, 0x11fe5))
	}
	return rand.New(rand.NewPCG(s.seed, 0x11fe))
}

// start starts a healthy cluster under load. It has devices if the fault needs them, and in a third of the other runs.
func (s livenessSetup) start(r *rand.Rand, nodes, rf int, f slowFault) *liveness {
	ns := NamespaceConfig{RF: rf, Available: !s.strong}
	if f.DeviceLatency > 0 || r.IntN(3) == 0 {
		ns.DeviceConfig = someDevices(r)
	}
	net := NetConfig{ReportClosedPorts: true, EventBatching: 0.5 * float64(r.IntN(2)), Loss: 0.01 * float64(r.IntN(2))}
	cfg := Config{Nodes: nodes, Seed: s.seed, Net: net, Hardware: RandomHardware(s.seed), Log: s.log, MaxProbation: targetPeriod}
	d := NewDataPlane(cfg, DataConfig{Namespaces: []NamespaceConfig{ns}, Keys: 96, UsedPartitions: 24, DeletableKeys: 20, Shards: 2})
	d.lateReadsDisabled = true
	if !s.strong {
		d.ledger = newConflictLedger(d)
	}

	l := &liveness{DataPlane: d, r: r, commits: map[*Node]int{}}
	if d.startTwoClients() != nil || d.WriteAllKeys(d.Clients[0]) != nil {
		return l
	}
	l.setThinkTime(200 * time.Millisecond)
	l.run(time.Second + d.World.randomUpTo(5*time.Second))
	return l
}

func (l *liveness) run(d time.Duration) { _ = l.World.Run(d) }

func (l *liveness) setThinkTime(d time.Duration) {
	for _, c := range l.Clients {
		c.Workload = Workload{Writes: 0.45, Deletes: 0.05, ThinkTime: d}
	}
}

// slowMinority makes a minority arbitrarily slow, which may include the principal. Each partition keeps a replica on a
// healthy node, so no call would fail if the slow nodes were dead.
func slowMinority(s livenessSetup) *liveness {
	r := s.newRand()
	return slowMinorityWith(s, r, drawSlowFault(r, s.seed, anyDegree))
}

func slowMinorityWith(s livenessSetup, r *rand.Rand, f slowFault) *liveness {
	nodes, rf, count := 3+r.IntN(3), 2, 1
	if r.IntN(4) == 0 {
		rf, count = 3, (nodes-1)/2
	}
	l := s.start(r, nodes, rf, f)
	for _, i := range r.Perm(nodes)[:count] {
		l.slow = append(l.slow, l.World.Nodes[i])
	}

	// The long runs are for the limit on view changes, so a light load suffices.
	period := time.Minute
	if f.comesAndGoes() || r.IntN(4) == 0 {
		period = targetPeriod
	}
	l.begin(f)
	l.World.After(30*time.Second, func() { l.setThinkTime(2 * time.Second) })
	l.requestViewChange(20 * time.Second)
	l.run(period)

	l.checkNoCallFails(f)
	l.checkMembers(f, l.healthyNodes())
	l.checkViewCount(f, l.healthyNodes())
	l.checkNoLastingSplit(f)
	l.healAndCheck()
	return l
}

// allSlow makes all nodes slow, but not so slow that a call needs longer than its timeout. No node may be excluded, and
// the cluster must serve.
func allSlow(s livenessSetup) *liveness {
	r := s.newRand()
	f := drawSlowFault(r, s.seed, tolerableDegree)
	l := s.start(r, 2+r.IntN(4), 2, f)
	l.slow = l.World.Nodes

	l.setThinkTime(time.Second)
	l.begin(f)
	l.requestViewChange(10 * time.Second)
	l.run(2 * adaptTime)

	l.checkServed(f, nil)
	if !f.hasNarrowLink() { // the busiest of equal links looks like the only narrow one until its node has been excluded
		l.checkMembers(f, l.World.Nodes)
	}
	l.checkViewCount(f, l.World.Nodes)
	l.healAndCheck()
	return l
}

// slowLastCopy makes one node slow in a cluster without redundancy. If the node is fast enough for the calls' timeout,
// all partitions must be served. Otherwise no more calls may fail than if it were dead. The node must then return after
// each silence, so the view changes have no limit.
func slowLastCopy(s livenessSetup) *liveness {
	r := s.newRand()
	isTolerable := r.IntN(3) > 0
	f := drawSlowFault(r, s.seed, anyDegree)
	if isTolerable {
		f = drawSlowFault(r, s.seed, tolerableDegree)
	}
	l := s.start(r, 3+r.IntN(3), 1, f)
	if l.World.Err != nil {
		return l
	}

	n := l.masterNamespace(0, l.keys[0].pid()).p.n
	l.slow = []*Node{n}
	dependsOnNode := map[*testKey]bool{}
	addKeysOfNode := func() {
		for _, k := range l.keys {
			dependsOnNode[k] = dependsOnNode[k] || n.proc.namespaces[0].Routes.Serves(k.pid())
		}
	}
	addKeysOfNode()

	l.setThinkTime(time.Second)
	l.begin(f)
	l.requestViewChange(10 * time.Second)
	l.run(2 * adaptTime)

	l.checkMembers(f, l.healthyNodes())
	if isTolerable {
		l.checkServed(f, nil)
		l.checkViewCount(f, l.healthyNodes())
	} else {
		addKeysOfNode() // the quiesced node has handed some of its partitions to the slow one
		l.checkServed(f, dependsOnNode)
	}
	l.healAndCheck()
	return l
}

func (l *liveness) healthyNodes() []*Node {
	return slices.DeleteFunc(slices.Clone(l.World.Nodes), func(n *Node) bool { return slices.Contains(l.slow, n) })
}

// begin starts the fault on the slow nodes, and starts to record the calls.
func (l *liveness) begin(f slowFault) {
	w := l.World
	w.logf("the fault begins: %v", f)
	for _, n := range w.Nodes {
		l.commits[n] = len(n.Commits)
	}
	l.onCall = func(x *call, st wire.Status) { l.calls = append(l.calls, finishedCall{x.key, x.start, w.now, st}) }
	l.newestView = w.Nodes[0].View()
	w.OnCommit = func(n *Node, v *cluster.View) { l.observeCommit(f, n, v) }

	l.episodes = []cluster.Instant{w.now}
	for _, n := range l.slow {
		l.inject(n, f)
	}
}

// observeCommit records the two costs of slowness that no protocol can avoid.
func (l *liveness) observeCommit(f slowFault, n *Node, v *cluster.View) {
	// Until its first late packet arrives, a sudden delay is a network partition, and both sides of an AP namespace serve.
	if !l.isStrong(l.keys[0]) && l.isSplitOff(n, v) {
		l.AllowSplitBrain = true
	}

	// A link can show that it is too narrow only under load, so each return is a trial. The return of one of two nodes
	// at the threshold may cause two exclusions in a row. The trial begins when the members freeze.
	isReturn := l.newestView.Key.Less(v.Key) && len(v.Members) > len(l.newestView.Members)
	if isReturn && (f.hasNarrowLink() || len(l.slow) > 1) {
		l.episodes = append(l.episodes, n.frozeAt)
	}
	if l.newestView.Key.Less(v.Key) && !l.isSplitOff(n, v) {
		l.newestView = v
	}
}

// isSplitOff reports whether v is the view of a slow node that has lost the healthy nodes.
func (l *liveness) isSplitOff(n *Node, v *cluster.View) bool {
	isHealthy := func(m cluster.Member) bool { return !slices.Contains(l.slow, l.World.Node(m.Node)) }
	return len(l.slow) < len(l.World.Nodes) && slices.Contains(l.slow, n) && !slices.ContainsFunc(v.Members, isHealthy)
}

// checkNoLastingSplit asserts that no slow node serves apart from the others once their packets reach it.
func (l *liveness) checkNoLastingSplit(f slowFault) {
	if f.isDead || f.comesAndGoes() || max(f.In.Loss, f.Out.Loss) > 0 { // a silence may have just begun
		return
	}
	for _, n := range l.slow {
		if l.isSplitOff(n, n.View()) && n.proc.core.Now().LeaseExpiry > n.Now() {
			l.fail(f, "node%d still serves in %v", n.ID, n.View())
		}
	}
}

// requestViewChange quiesces a node at a random time within d, a healthy one if possible. A disk, a CPU or a link may be too
// slow only for a view change, so that begins an episode.
func (l *liveness) requestViewChange(d time.Duration) {
	nodes := l.healthyNodes()
	if len(nodes) == 0 {
		nodes = l.World.Nodes
	}
	n := nodes[l.r.IntN(len(nodes))]

	l.World.After(l.World.randomUpTo(d), func() {
		l.beginEpisode()
		n.Quiesce()
	})
}

// beginEpisode records that slowness begins to have an effect, unless the slow nodes are already excluded.
func (l *liveness) beginEpisode() {
	for _, n := range l.healthyNodes() {
		if slices.ContainsFunc(l.slow, func(s *Node) bool { return n.View().Has(s.ID, s.Inc) }) {
			l.episodes = append(l.episodes, l.World.now)
			return
		}
	}
}

// checkNoCallFails asserts that calls fail only in failovers, of which there are at most maxFailovers, and that few other
// calls are late. No node can foresee that a member which has been healthy for a while becomes slow again.
func (l *liveness) checkNoCallFails(f slowFault) {
	var failed, late []finishedCall
	failovers := map[cluster.Instant]bool{}
	for _, c := range l.calls {
		if !c.failed() && c.end.Sub(c.start) <= lateCallTime {
			continue
		}

		switch at, isExplained := l.failoverOf(f, c); {
		case isExplained && c.failed():
			failovers[at] = true
		case isExplained:
		case c.failed():
			failed = append(failed, c)
		default:
			late = append(late, c)
		}
	}

	switch {
	case len(failed) > 0:
		l.fail(f, "%d of %d calls failed after the failover, first %v, last at %v", len(failed), len(l.calls), failed[0], failed[len(failed)-1].start)
	case float64(len(late)) > maxLateFraction*float64(len(l.calls)):
		l.fail(f, "%d of %d calls took longer than %v after the failover, first %v", len(late), len(l.calls), lateCallTime, late[0])
	case len(failovers) > maxFailovers*len(l.slow):
		l.fail(f, "calls failed in %d failovers, want at most %d for each slow node", len(failovers), maxFailovers)
	}
}

// failoverOf returns the time of the failover that explains a failed call.
func (l *liveness) failoverOf(f slowFault, c finishedCall) (at cluster.Instant, ok bool) {
	grace := failoverGrace
	if loss := max(f.In.Loss, f.Out.Loss); 0.3 < loss && loss < maxPartialLoss {
		grace = lossGrace
	}

	for _, at := range l.episodes {
		if at <= c.end && c.start < at.Add(grace) {
			return at, true
		}
	}

	// A node at the threshold may be excluded at any time. Like a crash, that leaves its strong-consistency writes in doubt.
	// It closes its clients' connections shortly before the next view is committed.
	if c.status != wire.StatusInDoubt || !l.isStrong(c.key) {
		return 0, false
	}
	commits := l.healthyNodes()[0].Commits
	for i := 1; i < len(commits); i++ {
		isExclusion := len(commits[i].View.Members) < len(commits[i-1].View.Members)
		if at := commits[i].At; isExclusion && c.start < at.Add(lateCallTime) && at <= c.end.Add(lateCallTime) {
			return at, true
		}
	}
	return 0, false
}

const (
	// adaptTime is the time in which a cluster must finish a view change with slow members that it cannot exclude.
	adaptTime = time.Minute
	// unluckyFraction is the fraction of calls that may fail on hardware that is barely fast enough.
	unluckyFraction = 0.02
)

// checkServed asserts that, from adaptTime on, no more calls fail than were made for the keys in mayFail.
func (l *liveness) checkServed(f slowFault, mayFail map[*testKey]bool) {
	var failed []finishedCall
	total, allowed := 0, 0
	for _, c := range l.calls {
		if c.start < l.episodes[0].Add(adaptTime) {
			continue
		}
		total++
		if mayFail[c.key] {
			allowed++
		}
		if c.failed() {
			failed = append(failed, c)
		}
	}

	allowed += int(unluckyFraction * float64(total))
	switch {
	case total == 0:
		l.fail(f, "proves nothing: no calls")
	case len(failed) > allowed:
		l.fail(f, "%d of %d calls failed after %v, want at most %d; first %v", len(failed), total, adaptTime, allowed, failed[0])
	}
}

// checkMembers asserts that all the nodes are members of each view that one of them has committed since the fault began.
func (l *liveness) checkMembers(f slowFault, nodes []*Node) {
	for _, n := range nodes {
		for _, c := range n.Commits[l.commits[n]:] {
			if i := slices.IndexFunc(nodes, func(m *Node) bool { return !c.View.Has(m.ID, m.Inc) }); i >= 0 {
				l.fail(f, "node%d committed %v at %v, which excludes node%d", n.ID, c.View, c.At, nodes[i].ID)
			}
		}
	}
}

// checkViewCount asserts that the fault has caused few view changes on each of the nodes.
func (l *liveness) checkViewCount(f slowFault, nodes []*Node) {
	limit := maxViewChanges + 1 // for requestViewChange
	if len(l.slow) < len(l.World.Nodes) {
		limit += maxViewChanges * (len(l.slow) - 1) // each slow node has a probation of its own
	}

	for _, n := range nodes {
		if count := len(n.Commits) - l.commits[n]; count > limit {
			l.fail(f, "node%d has committed %d views, want at most %d", n.ID, count, limit)
		}
	}
}

func (l *liveness) fail(f slowFault, format string, args ...any) {
	var slow []cluster.NodeID
	for _, n := range l.slow {
		slow = append(slow, n.ID)
	}
	l.World.fail("%v of %d nodes with %v from %v on: %s", slow, len(l.World.Nodes), f, l.episodes[0], fmt.Sprintf(format, args...))
}

// healAndCheck ends the slowness, waits until all nodes are members again, and runs the safety checks.
func (l *liveness) healAndCheck() {
	l.healed = true
	for _, n := range l.World.Nodes {
		n.SetSlowness(Slowness{})
	}
	l.World.EndAllFaults()
	for _, n := range l.World.Nodes {
		n.Unquiesce()
	}
	l.run(maxLinkBacklog)

	if l.Await("the healed nodes are members", maxRejoinTime, l.IsConverged) != nil || l.stopAndCheck() != nil {
		return
	}
	if l.AllowSplitBrain {
		l.ledger.check()
	} else {
		_ = l.checkLinear()
	}
}

// The targets compare a slow node with a dead one, so the checks must accept a dead one.
func TestADeadMinorityMeetsTheLivenessTargets(t *testing.T) {
	for seed := uint64(1); seed <= uint64(*seedCount+7)/8; seed++ {
		for _, strong := range []bool{false, true} {
			s := livenessSetup{seed: seed, strong: strong}
			l := slowMinorityWith(s, s.newRand(), slowFault{isDead: true})
			l.Close()
			if err := l.World.Err; err != nil {
				t.Errorf("seed %d, strong %v: %v", seed, strong, err)
			}
		}
	}
}

// A restart loses the records in memory, so the slow node then has the last replica of some partitions. The restarts
// fall into the time in which the votes against the slow node are cast and its lease runs out.
func TestASlowNodeStaysIfAnotherRestartsBeforeItsExclusion(t *testing.T) {
	tried := 0
	for delay := 500 * time.Millisecond; delay <= 1200*time.Millisecond; delay += 100 * time.Millisecond {
		d := NewDataPlane(Config{Nodes: 4, Seed: 1, Net: NetConfig{ReportClosedPorts: true}},
			DataConfig{Namespaces: availableInMemory(), Keys: 64, UsedPartitions: 32})
		defer d.Close()
		if err := errors.Join(d.startTwoClients(), d.WriteAllKeys(d.Clients[0])); err != nil {
			t.Fatal(err)
		}

		w := d.World
		slow, other := w.Node(1), w.Node(2)
		slow.SetSlowness(Slowness{Out: SlowLink{Delay: 450 * time.Millisecond}})
		_ = w.Run(delay) // errors are in w.Err
		if !w.Node(4).View().Has(slow.ID, slow.Inc) || w.Node(4).Membership.Frozen() {
			continue // the exclusion has come first
		}
		tried++

		other.Crash(false)
		w.After(20*time.Millisecond, other.Start)
		before := len(w.Node(4).Commits)
		_ = d.Await("the next view", 10*time.Second, func() bool { return len(w.Node(4).Commits) > before })
		if v := w.Node(4).View(); w.Err != nil || !v.Has(slow.ID, slow.Inc) {
			t.Errorf("restart after %v: the next view is %v, want one with the last replicas on node1; error: %v", delay, v, w.Err)
		}
	}

	if tried < 5 {
		t.Errorf("proves nothing: only %d restarts came before the exclusion", tried)
	}
}

// Each of these runs needs one rule for slow nodes, which few seeds reach.
func TestRareSlowness(t *testing.T) {
	if cluster.Partitions != 128 {
		t.Skip("does not apply: the seeds are those of the build tag partitions128")
	}

	for _, tt := range []struct {
		name   string
		run    func(livenessSetup) *liveness
		seed   uint64
		strong bool
	}{
		{"a needed node pauses, and its disk is slow", slowLastCopy, 246, true},
		{"the round trip of a needed node varies by seconds", slowLastCopy, 224, false},
		{"a needed node's narrow link shows only when it joins", slowLastCopy, 368, true},
		{"a link is narrow while a node is quiesced", slowMinority, 249, false},
		{"a narrow link looks fast while its node is excluded", slowMinority, 459, true},
		{"all links are narrow", allSlow, 417, false},
		{"a node runs for 20 ms between its pauses", slowMinority, 440, true},
		{"a starved node reads old heartbeats", slowMinority, 439, false},
		{"a node splits off again and again", slowMinority, 500, false},
		{"a slow principal never commits its return", slowMinority, 698, true},
		{"a node loses 45 % of its packets for minutes", slowMinority, 41, true},
		{"one flush hangs", slowMinority, 283, true},
		{"a write is forwarded to an excluded node", slowMinority, 446, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := tt.run(livenessSetup{seed: tt.seed, strong: tt.strong})
			defer l.Close()
			if err := l.World.Err; err != nil {
				t.Error(err)
			}
		})
	}
}
