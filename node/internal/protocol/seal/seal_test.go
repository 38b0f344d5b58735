package seal

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

var (
	view1 = cluster.ViewKey{Counter: 1, Proposer: 1, Inc: 1}
	view2 = cluster.ViewKey{Counter: 2, Proposer: 1, Inc: 1}
)

// testMember is the caller of a Core.
type testMember struct {
	Core
	id              cluster.NodeID
	begun, open     bool
	writing, stored wire.SealStage // the stage of the write in flight, and the last one that is persisted
}

// testCluster runs the members of view1 on a network that loses, duplicates and reorders messages.
type testCluster struct {
	rand    *rand.Rand
	now     cluster.Instant
	members []*testMember
	packets []packet
}

type packet struct {
	from cluster.NodeID
	Send
}

func (c *testCluster) send(from *testMember, sends []Send) {
	for _, s := range sends {
		for range c.rand.IntN(3) {
			c.packets = append(c.packets, packet{from.id, s})
		}
	}
}

// step lets one random event happen to m.
func (c *testCluster) step(m *testMember) {
	c.now = c.now.Add(time.Millisecond)
	i := slices.IndexFunc(c.packets, func(p packet) bool { return p.To == m.id && c.rand.IntN(2) == 0 })
	switch {
	case i >= 0:
		p := c.packets[i]
		c.packets = slices.Delete(c.packets, i, i+1)
		c.send(m, m.Receive(p.from, p.Msg))
	case !m.begun:
		var others []cluster.NodeID
		for _, o := range c.members {
			if o != m {
				others = append(others, o.id)
			}
		}
		m.Begin(view1, others)
		m.begun = true
		m.writing = wire.SealCommitted
	case m.writing != 0 && c.rand.IntN(8) == 0:
		m.stored, m.writing = m.writing, 0
		c.send(m, m.HandleStageStored(c.now, m.stored))
	case c.now >= m.Deadline():
		c.send(m, m.Poll(c.now))
	}
}

func (c *testCluster) allStored(stage wire.SealStage) bool {
	return !slices.ContainsFunc(c.members, func(m *testMember) bool { return m.stored < stage })
}

func TestViewOpensOnlyAfterAllMembersHaveStoredBothStages(t *testing.T) {
	for seed := range uint64(200) {
		c := &testCluster{rand: rand.New(rand.NewPCG(seed, 1))}
		for id := range cluster.NodeID(1 + seed%5) {
			c.members = append(c.members, &testMember{id: id + 1})
		}
		for open := 0; open < len(c.members); {
			if c.now > cluster.Instant(time.Minute) {
				t.Fatalf("seed %d: only %d of %d members have opened the view", seed, open, len(c.members))
			}
			m := c.members[c.rand.IntN(len(c.members))]
			c.step(m)
			if m.writing != 0 {
				continue
			}
			switch m.NextAction() {
			case StoreSealed:
				if !c.allStored(wire.SealCommitted) {
					t.Fatalf("seed %d: %v seals the view before all members have stored the commit", seed, m.id)
				}
				m.writing = wire.SealSealed
			case Open:
				if !c.allStored(wire.SealSealed) || m.open {
					t.Fatalf("seed %d: %v opens the view twice, or before all members have sealed it", seed, m.id)
				}
				m.open = true
				open++
			}
		}
	}
}

func TestOnlyMessagesOfTheSameViewCount(t *testing.T) {
	f := func(heard cluster.ViewKey, want Action) {
		t.Helper()
		var c Core
		c.Receive(2, wire.Seal{View: heard, Stage: wire.SealCommitted}) // before this node's commit
		c.Begin(view2, []cluster.NodeID{2})
		c.HandleStageStored(0, wire.SealCommitted)
		if got := c.NextAction(); got != want {
			t.Errorf("after a message of view %v: NextAction() = %v, want %v", heard, got, want)
		}
	}
	f(view1, Wait)
	f(view2, StoreSealed)
}

func TestPollQueriesOnlyMembersThatAreBehind(t *testing.T) {
	var c Core
	c.Begin(view1, []cluster.NodeID{2, 3})
	c.HandleStageStored(0, wire.SealCommitted)
	c.Receive(2, wire.Seal{View: view1, Stage: wire.SealCommitted})
	want := []Send{{3, wire.Seal{View: view1, Stage: wire.SealCommitted, WantReply: true}}}
	if got := c.Poll(c.Deadline()); !slices.Equal(got, want) {
		t.Errorf("Poll() = %v, want %v", got, want)
	}
}

func TestAbortedViewNeverOpens(t *testing.T) {
	var c Core
	c.Begin(view1, []cluster.NodeID{2})
	c.HandleStageStored(0, wire.SealSealed)
	c.Abort()
	c.Receive(2, wire.Seal{View: view1, Stage: wire.SealSealed})
	if got := c.NextAction(); got != Wait || c.Deadline() != cluster.Never {
		t.Errorf("NextAction() = %v with deadline %v, want Wait and no deadline", got, c.Deadline())
	}
}

func TestPollsBackOffWithinEachStage(t *testing.T) {
	var c Core
	c.Begin(view1, []cluster.NodeID{2})
	for _, stage := range []wire.SealStage{wire.SealCommitted, wire.SealSealed} {
		var now cluster.Instant
		c.HandleStageStored(now, stage)

		var gapsMS []int64
		for range 6 {
			gapsMS = append(gapsMS, c.Deadline().Sub(now).Milliseconds())
			now = c.Deadline()
			c.Poll(now)
		}
		if want := []int64{50, 100, 200, 400, 800, 800}; !slices.Equal(gapsMS, want) {
			t.Errorf("stage %v: the polls are %v ms apart, want %v", stage, gapsMS, want)
		}
	}
}
