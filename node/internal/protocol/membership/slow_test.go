package membership

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// slowNetwork connects cores whose heartbeats arrive promptly, but whose messages wait in a queue,
// as they do on machines that are starved of CPU.
type slowNetwork struct {
	cores []*Core
	now   cluster.Instant
	// delay returns how long the next message to a node waits.
	delay  func(to cluster.NodeID) time.Duration
	queues map[cluster.NodeID][]queuedMessage // by receiver, in the order of sending

	// A member other than the principal handles nothing for installTime after a commit. Its heartbeats report the
	// previous View until then, and for heartbeatLag afterwards.
	installTime, heartbeatLag time.Duration
	installs                  map[cluster.NodeID]install
}

type install struct {
	previousView cluster.ViewKey
	endsAt       cluster.Instant
}

type queuedMessage struct {
	Envelope
	from cluster.NodeID
	due  cluster.Instant
}

func newSlowNetwork(t *testing.T, nodes int, delay func(to cluster.NodeID) time.Duration) *slowNetwork {
	cores, _, now := formCluster(t, nodes)
	return &slowNetwork{cores: cores, now: now, delay: delay, queues: map[cluster.NodeID][]queuedMessage{},
		installs: map[cluster.NodeID]install{}}
}

// run advances the time by d, in steps of 10 ms.
func (n *slowNetwork) run(d time.Duration) {
	for end := n.now.Add(d); n.now < end; n.now = n.now.Add(10 * time.Millisecond) {
		for _, c := range n.cores {
			id := c.self.Node
			if n.now < n.installs[id].endsAt {
				continue
			}

			previousView := c.viewKey()
			c.SetPeers(n.now, n.peersOf(id))
			for len(n.queues[id]) > 0 && n.queues[id][0].due <= n.now {
				m := n.queues[id][0]
				n.queues[id] = n.queues[id][1:]
				c.Receive(n.now, m.from, m.Msg)
			}
			c.Tick(n.now)
			if c.viewKey() != previousView && !c.isPrincipal() {
				n.installs[id] = install{previousView, n.now.Add(n.installTime)}
			}
			for _, e := range c.TakeEffects().Send {
				n.queues[e.To] = append(n.queues[e.To], queuedMessage{e, id, n.now.Add(n.delay(e.To))})
			}
		}
	}
}

// peersOf returns what the heartbeats of the other cores report.
func (n *slowNetwork) peersOf(id cluster.NodeID) (peers []Peer) {
	var ids []cluster.NodeID
	for _, c := range n.cores {
		ids = append(ids, c.self.Node)
	}
	for _, c := range n.cores {
		p := Peer{Member: c.self, View: c.viewKey(), Frozen: c.Frozen(), HeardNodes: without(ids, c.self.Node)}
		if last, ok := n.installs[c.self.Node]; ok && n.now < last.endsAt.Add(n.heartbeatLag) {
			p.View = last.previousView
			p.Frozen = true
		}
		if c.self.Node != id {
			peers = append(peers, p)
		}
	}
	return peers
}

// agree reports whether the cores serve in one View that consists of exactly them.
func agree(cores []*Core) bool {
	return !slices.ContainsFunc(cores, func(c *Core) bool {
		return c.Frozen() || c.View().Key != cores[0].View().Key || len(c.View().Members) != len(cores)
	})
}

func TestOverloadedNodesFinishAViewChange(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 1))
		longest := time.Duration(1+r.IntN(1500)) * time.Millisecond
		n := newSlowNetwork(t, 3+r.IntN(3), func(cluster.NodeID) time.Duration {
			return longest - time.Duration(r.Int64N(int64(longest/2)))
		})
		n.cores = n.cores[1:] // node 1 crashes
		n.run(40 * time.Second)
		settled := n.cores[0].View().Key
		n.run(10 * time.Second)
		if !agree(n.cores) || n.cores[0].View().Key != settled {
			t.Errorf("seed %d, %d nodes, delays up to %v: no stable View after 40 s", seed, len(n.cores), longest)
		}
	}
}

// The members freeze in a quick round, and then the replies to the principal become late.
func TestASlowPrincipalEndsTheFreeze(t *testing.T) {
	for delay := time.Second; delay <= 10*time.Second; delay += time.Second {
		var n *slowNetwork
		n = newSlowNetwork(t, 5, func(to cluster.NodeID) time.Duration {
			if to == 5 && n.cores[4].Frozen() {
				return delay
			}
			return 0
		})
		before := n.cores[4].View().Key
		n.cores[4].Recluster(n.now)
		n.run(time.Minute)

		if !agree(n.cores) || n.cores[0].View().Key == before {
			t.Errorf("replies are %v late: the nodes do not serve in a new View after a minute", delay)
		}
	}
}

func TestMembersThatInstallAViewSlowlyCauseNoFurtherView(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 2))
		n := newSlowNetwork(t, 3+r.IntN(3), func(cluster.NodeID) time.Duration { return time.Duration(r.IntN(20)) * time.Millisecond })
		n.installTime = time.Duration(r.IntN(2000)) * time.Millisecond
		n.heartbeatLag = time.Duration(r.IntN(200)) * time.Millisecond
		principal := n.cores[len(n.cores)-1]
		before := len(principal.History())

		const changes = 3
		for range changes {
			principal.Recluster(n.now)
			n.run(5 * time.Second)
		}

		if got := len(principal.History()) - before; got != changes {
			t.Errorf("seed %d, installation takes %v: %d Views, want %d", seed, n.installTime, got, changes)
		}
		if !agree(n.cores) {
			t.Errorf("seed %d, installation takes %v: the nodes do not serve in one View", seed, n.installTime)
		}
		if got := principal.phaseTimeout(); got != roundTimeout {
			t.Errorf("seed %d: the next View change starts with a timeout of %v, want %v", seed, got, roundTimeout)
		}
		if len(principal.missedRoundsByNode) > 0 {
			t.Errorf("seed %d: missed rounds would count against the members in the next View change", seed)
		}
	}
}

// Only late replies extend the timeout, so a hung node delays a failover by five rounds of
// 0.1 + 0.2 + 0.4 + 0.8 + 0.8 s, and by at most 60 ms before each round and the commit.
func TestAHungNodeDoesNotExtendTheTimeout(t *testing.T) {
	n := newSlowNetwork(t, 4, func(to cluster.NodeID) time.Duration {
		if to == 2 {
			return time.Hour
		}
		return 0
	})
	n.cores = n.cores[1:] // node 1 crashes
	n.run(2300*time.Millisecond + 7*60*time.Millisecond)
	if !agree(n.cores[1:]) {
		t.Errorf("node 4 holds %v, want a View of nodes 3 and 4", n.cores[2].View())
	}
}

// A node that is too slow even for the longest timeout delays a failover by one round of 3.2 s.
func TestAVerySlowNodeDelaysAFailoverByOneRound(t *testing.T) {
	testmark.Slow(t)
	for wait := 25 * time.Second; wait < 45*time.Second; wait += time.Second {
		n := newSlowNetwork(t, 5, func(to cluster.NodeID) time.Duration {
			if to == 2 {
				return 20 * time.Second
			}
			return 0
		})
		n.cores = n.cores[1:] // node 1 crashes, and node 2 is excluded
		n.run(wait)
		n.cores = slices.Delete(n.cores, 1, 2) // node 3 crashes
		n.run(3200*time.Millisecond + 300*time.Millisecond)
		if !agree(n.cores[1:]) {
			t.Errorf("crash after %v: node 5 holds %v, want a View of nodes 4 and 5", wait, n.cores[2].View())
		}
	}
}

// A slow node that the cluster needs gets long leases. The round that excludes it waits for one in each phase.
func TestAHungNodeIsExcludedHoweverLongItsLeasesAre(t *testing.T) {
	for lease := 400 * time.Millisecond; lease <= 10*time.Second; lease += 400 * time.Millisecond {
		n := newSlowNetwork(t, 3, func(to cluster.NodeID) time.Duration {
			if to == 1 {
				return time.Hour
			}
			return 0
		})
		healthy := n.cores[1:]
		healthy[1].Recluster(n.now)

		for end := n.now.Add(3*time.Second + 2*lease); n.now < end && !agree(healthy); n.run(10 * time.Millisecond) {
			for _, c := range healthy {
				if !c.Frozen() {
					c.host.(*host).grants[1] = n.now.Add(lease)
				}
			}
		}
		if !agree(healthy) {
			t.Errorf("leases of %v: the View is %v, want one of the two healthy nodes", lease, healthy[0].View())
		}
	}
}

func TestOneRoundWaitsForANeededNode(t *testing.T) {
	for delay := time.Second; delay < 10*time.Second; delay += 2 * time.Second {
		n := newSlowNetwork(t, 3, func(to cluster.NodeID) time.Duration {
			if to == 1 {
				return delay
			}
			return 0
		})
		principal := n.cores[2]
		principal.host.(*host).extraWaits = map[cluster.NodeID]time.Duration{1: 10 * time.Second}
		want := principal.View().Key.Counter + 1
		principal.Recluster(n.now)
		n.run(time.Minute)

		if got := principal.View(); !agree(n.cores) || got.Key.Counter != want {
			t.Errorf("messages are %v late: the View is %v, want all nodes in View %d", delay, got, want)
		}
	}
}

func TestARoundRepeatsAMessageThatANeededNodeHasLost(t *testing.T) {
	for _, kind := range []wire.Kind{wire.KindPrepare, wire.KindPromise, wire.KindAccept, wire.KindAccepted} {
		cores, hosts, now := formCluster(t, 2)
		hosts[1].extraWaits = map[cluster.NodeID]time.Duration{1: 10 * time.Second}
		want, freezes := cores[1].View().Key.Counter+1, hosts[0].freezes+1
		cores[1].Recluster(now)

		now = now.Add(maxProposalDelay)
		exchange(now, cores, func(_ cluster.NodeID, e Envelope) bool { return e.Msg.Kind() == kind })
		exchange(now.Add(roundTimeout), cores, nil)
		if got := cores[0].View(); !agree(cores) || got.Key.Counter != want {
			t.Errorf("kind %d is lost: the View is %v after one timeout, want View %d", kind, got, want)
		}
		if hosts[0].freezes != freezes {
			t.Errorf("kind %d is lost: the node has frozen %d times, want %d", kind, hosts[0].freezes, freezes)
		}
	}
}

func TestAHungNodeIsExcludedDespiteAnExtraWait(t *testing.T) {
	f := func(needed cluster.NodeID, within time.Duration) {
		t.Helper()
		n := newSlowNetwork(t, 4, func(to cluster.NodeID) time.Duration {
			if to == 1 {
				return time.Hour
			}
			return 0
		})
		principal := n.cores[3]
		principal.host.(*host).extraWaits = map[cluster.NodeID]time.Duration{needed: 10 * time.Second}
		principal.Recluster(n.now)
		n.run(within)

		if v := principal.View(); v.Index(1) >= 0 {
			t.Errorf("node%d is needed: the View is %v after %v, want one without the hung node1", needed, v, within)
		}
	}
	f(2, 4*time.Second)
	f(1, 14*time.Second)
}

// After a pause, a node first reads the old heartbeats in which the others said that they do not hear it.
func TestANodeThatMayBeSlowDoesNotSplitOffFromNodesThatItHears(t *testing.T) {
	cores, hosts, now := formCluster(t, 3)
	c := cores[0]
	hosts[0].mayBeSlow = true
	c.SetPeers(now, mesh(1, 2, 3))
	c.Tick(now + second)
	if v := c.View(); len(v.Members) != 3 {
		t.Errorf("the node has formed %v while it may be slow", v)
	}

	hosts[0].mayBeSlow = false
	c.Tick(now + 2*second)
	if v := c.View(); len(v.Members) != 1 {
		t.Errorf("the View is %v, want one of the node alone", v)
	}
}

func TestALinkThatRecoversWithinAHeartbeatCausesNoRound(t *testing.T) {
	cores, _, now := formCluster(t, 3)
	principal := cores[2]
	before := principal.RoundsProposed()
	broken := mesh(3, 1, 2, 3)
	broken[1].HeardNodes = []cluster.NodeID{3}
	principal.SetPeers(now, broken)

	principal.Tick(now.Add(110 * time.Millisecond))
	if principal.RoundsProposed() != before {
		t.Error("a round has begun before node2 could hear the next heartbeat of node1")
	}
	principal.Tick(now.Add(maxProposalDelay))
	if principal.RoundsProposed() == before {
		t.Error("no round has begun, although the link stays broken")
	}
}
