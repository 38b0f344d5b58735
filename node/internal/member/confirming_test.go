package member

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/barrier"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

// asked is a machine that notes who was asked for a confirmation.
type asked struct {
	alone
	to  []cluster.NodeID
	ids []uint64
}

func (h *asked) Send(to cluster.NodeID, _ framing.Class, head wire.Header, _ framing.Message) bool {
	h.to, h.ids = append(h.to, to), append(h.ids, head.ID>>8)
	return true
}

var threeVoters = &roster.Roster{Number: 1, Voters: []roster.Voter{{Node: 1}, {Node: 2}, {Node: 3}}, TieBreaker: 1}

// openBarrier returns a strong namespace on node 1, in a View of three voters.
func openBarrier() (*asked, *Space) {
	h := &asked{}
	core := barrier.New(barrier.Config{Self: 1, Clock: h})
	s := &Space{n: &Node{id: 1, host: h}, votes: &votes{barrier: readBarrier{host: h, core: core}}}
	s.votes.barrier.open(cluster.ViewKey{Counter: 7, Proposer: 1}, threeVoters, []cluster.NodeID{1, 2, 3})
	return h, s
}

// What was read in one View must not leave because a later one is confirmed.
func TestAConfirmationIsForOneView(t *testing.T) {
	h, s := openBarrier()
	c := &s.votes.barrier
	term := c.term.Load()
	c.close()
	c.open(cluster.ViewKey{Counter: 8, Proposer: 1}, threeVoters, []cluster.NodeID{1, 2, 3})
	refused := false
	c.hold(term, func(ok bool) { refused = !ok })
	if !refused || len(h.ids) > 0 {
		t.Errorf("refused %v after %d questions, want true and none", refused, len(h.ids))
	}
}

func TestAnUnansweredRoundIsResentAndThenNamesItsVoters(t *testing.T) {
	h, s := openBarrier()
	c := &s.votes.barrier
	term := c.term.Load()
	c.hold(term, func(bool) {})
	first := len(h.to)
	h.now = h.now.Add(time.Second)
	if busy := c.tick(); !busy || len(h.to) <= first {
		t.Fatalf("busy %v with %d queries, %d of them before the tick; want true and a resent query", busy, len(h.to), first)
	}
	c.receive(h.to[first], h.ids[first], true)
	if view, voters := c.voters(term); view.Counter != 7 || len(voters) == 0 {
		t.Errorf("voters %v in view %v, want some in view 7", voters, view)
	}
	c.close()
	if _, voters := c.voters(term); voters != nil {
		t.Errorf("voters %v after the term has ended, want none", voters)
	}
}

// Clients go on to ask while no majority answers. Their answers must not fill the memory.
func TestAnswersThatWaitAreBoundedInBytes(t *testing.T) {
	h, s := openBarrier()
	c := &s.votes.barrier
	const each = 1 << 20
	sent, refused := 0, 0
	read := func() {
		s.whenConfirmed(c.term.Load(), 1, each, func(ok bool) {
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
		c.receive(2, h.ids[i], true)
	}
	if read(); refused != 5 || sent != maxHeldBytes/each || c.bytes.Load() != each {
		t.Errorf("%d answers left, %d were refused, and %d bytes wait; want %d, 5 and %d",
			sent, refused, c.bytes.Load(), maxHeldBytes/each, each)
	}
}

// A busy client sends one frame after the other, so its input is never drained.
func TestAHeldAnswerDoesNotWaitForTheEndOfTheInput(t *testing.T) {
	h, s := openBarrier()
	n, session, conn := s.n, &Session{}, &sink{}
	view := cluster.ViewKey{Counter: 7, Proposer: 1}
	held := session.heldFor(conn, s)
	held.list = append(held.list, heldReply{id: 1})
	for range maxHeldFrames {
		if len(h.ids) > 0 {
			t.Fatal("the voters were asked at once, want that the answer waits for others")
		}
		n.Receive(conn, session, wire.Header{Kind: wire.KindConfirm}, wire.AppendViewKey(nil, view))
	}
	if len(h.ids) == 0 {
		t.Errorf("no voter was asked when %d frames had come after the read", maxHeldFrames)
	}
}
