package quorum

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/barrier"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

// queryRecorder is a host that records the voters to which confirmation queries are sent.
type queryRecorder struct {
	now cluster.Instant
	to  []cluster.NodeID
	ids []uint64
}

func (r *queryRecorder) Now() cluster.Instant { return r.now }

func (r *queryRecorder) Send(to cluster.NodeID, _ framing.TrafficClass, head wire.Header, _ framing.Message) bool {
	r.to, r.ids = append(r.to, to), append(r.ids, head.ID>>8)
	return true
}

var threeVoters = &roster.Roster{Number: 1, Voters: []roster.Voter{{Node: 1}, {Node: 2}, {Node: 3}}, TieBreaker: 1}

// openBarrier returns the Barrier of node 1, in a View of three voters.
func openBarrier() (*queryRecorder, *Barrier) {
	h := &queryRecorder{}
	core := barrier.New(barrier.Config{Self: 1, Clock: h})
	b := &Barrier{host: h, core: core}
	b.Open(cluster.ViewKey{Counter: 7, Proposer: 1}, threeVoters, []cluster.NodeID{1, 2, 3})
	return h, b
}

// The confirmation of a later View must not release a record that was read in an earlier one.
func TestLaterViewCannotConfirmAnEarlierRead(t *testing.T) {
	h, c := openBarrier()
	term := c.term.Load()
	c.Close()
	c.Open(cluster.ViewKey{Counter: 8, Proposer: 1}, threeVoters, []cluster.NodeID{1, 2, 3})
	refused := false
	c.holdUntilConfirmed(term, func(ok bool) { refused = !ok })
	if !refused || len(h.ids) > 0 {
		t.Errorf("refused %v after %d questions, want true and none", refused, len(h.ids))
	}
}

func TestANodeIsItsOwnMajorityOnlyInSuchATerm(t *testing.T) {
	_, b := openBarrier()
	check := func(state string, term uint64, want bool) {
		t.Helper()
		if got := b.IsOwnMajority(term); got != want {
			t.Errorf("%s: IsOwnMajority() = %v, want %v", state, got, want)
		}
	}
	check("one of three voters", b.Term(), false)

	b.Close()
	b.Open(cluster.ViewKey{Counter: 8, Proposer: 1}, &roster.Roster{Number: 2, Voters: []roster.Voter{{Node: 1}}, TieBreaker: 1}, []cluster.NodeID{1})
	alone := b.Term()
	check("the only voter", alone, true)

	b.Close()
	check("the term has ended", alone, false)
	check("no view is open", b.Term(), false)
}

func TestOverdueRoundIsResentAndVotersExpireWithTheTerm(t *testing.T) {
	h, c := openBarrier()
	term := c.term.Load()
	c.holdUntilConfirmed(term, func(bool) {})
	first := len(h.to)
	h.now = h.now.Add(time.Second)
	if busy := c.Tick(); !busy || len(h.to) <= first {
		t.Fatalf("busy %v with %d queries, %d of them before the tick; want true and a resent query", busy, len(h.to), first)
	}
	c.Receive(h.to[first], h.ids[first], true)
	if view, voters := c.Voters(term); view.Counter != 7 || len(voters) == 0 {
		t.Errorf("voters %v in view %v, want some in view 7", voters, view)
	}
	c.Close()
	if _, voters := c.Voters(term); voters != nil {
		t.Errorf("voters %v after the term has ended, want none", voters)
	}
}

// Clients keep sending reads while no majority responds. The held responses must not exhaust the memory.
func TestHeldResponsesAreBoundedInBytes(t *testing.T) {
	h, c := openBarrier()
	const each = 1 << 20
	sent, refused := 0, 0
	read := func() {
		c.WhenConfirmed(Responses{Term: c.term.Load(), Count: 1, Bytes: each}, func(ok bool) {
			if ok {
				sent++
			} else {
				refused++
			}
		})
	}
	for range maxHeldBytes/each + 5 {
		read()
	}
	if refused != 5 {
		t.Errorf("%d answers were refused, want 5", refused)
	}
	for i := 0; i < len(h.ids); i++ {
		c.Receive(2, h.ids[i], true)
	}
	read()
	if refused != 5 || sent != maxHeldBytes/each || c.heldBytes.Load() != each {
		t.Errorf("%d answers left, %d were refused, and %d bytes wait; want %d, 5 and %d",
			sent, refused, c.heldBytes.Load(), maxHeldBytes/each, each)
	}
}
