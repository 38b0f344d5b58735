package member

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

// asked is a machine that notes who was asked for a confirmation.
type asked struct {
	alone
	to  []cluster.NodeID
	ids []uint64
}

func (h *asked) Send(to cluster.NodeID, _ Class, head wire.Header, _ Message) bool {
	h.to, h.ids = append(h.to, to), append(h.ids, head.ID>>8)
	return true
}

// openConfirming is of node 1 in a View of three voters. Its next question goes to as
// few as possible.
func openConfirming() (*asked, *confirming) {
	h := &asked{}
	c := &confirming{n: &Node{id: 1, host: h}, seq: compareEvery + 1}
	r := &roster.Roster{Number: 1, Voters: []roster.Voter{{Node: 1}, {Node: 2}, {Node: 3}}, Casting: 1}
	c.open(cluster.ViewKey{Counter: 7, Proposer: 1}, r, []cluster.NodeID{1, 2, 3})
	return h, c
}

// An answer serves the requests of its own question and of older ones. Those that came
// later wait, however many questions are under way.
func TestAConfirmationServesWhatCameBefore(t *testing.T) {
	h, c := openConfirming()
	var done []int
	for i := range maxQuestions + 2 {
		c.hold(c.term.Load(), func(ok bool) {
			if !ok {
				t.Errorf("answer %d was refused", i)
			}
			done = append(done, i)
		})
	}
	if len(h.ids) != maxQuestions || slices.Contains(h.to, 3) {
		t.Fatalf("questions %v to %v, want %d, each to node 2 alone", h.ids, h.to, maxQuestions)
	}
	c.heard(2, h.ids[0]-1, true) // to a question of before
	if len(done) > 0 {
		t.Fatalf("answers %v left without a confirmation", done)
	}
	c.heard(2, h.ids[1], true)
	if want := []int{0, 1}; !slices.Equal(done, want) {
		t.Errorf("answers %v left, want %v", done, want)
	}
	if len(h.ids) != maxQuestions+1 {
		t.Fatalf("%d questions, want another for those that waited", len(h.ids))
	}
	c.heard(2, h.ids[maxQuestions], true)
	if len(done) != maxQuestions+2 || c.waiting != 0 {
		t.Errorf("answers %v left and %d wait, want all and none", done, c.waiting)
	}
}

// What was read in one View must not leave because a later one is confirmed.
func TestAConfirmationIsForOneView(t *testing.T) {
	h, c := openConfirming()
	term := c.term.Load()
	c.close()
	c.open(cluster.ViewKey{Counter: 8, Proposer: 1}, &c.roster, []cluster.NodeID{1, 2, 3})
	refused := false
	c.hold(term, func(ok bool) { refused = !ok })
	if !refused || len(h.ids) > 0 {
		t.Errorf("refused %v after %d questions, want true and none", refused, len(h.ids))
	}
}

// A voter that does not answer delays answers once. Then others are asked.
func TestASilentVoterIsAskedLast(t *testing.T) {
	h, c := openConfirming()
	left := 0
	hold := func() { c.hold(c.term.Load(), func(bool) { left++ }) }
	hold()
	h.now = h.now.Add(confirmRetry + time.Millisecond)
	c.repeat()
	if want := []cluster.NodeID{2, 2, 3}; !slices.Equal(h.to, want) {
		t.Fatalf("asked %v, want %v", h.to, want)
	}
	c.heard(3, h.ids[0], true)
	if hold(); left != 1 || h.to[3] != 3 || len(h.to) != 4 {
		t.Errorf("%d answers left and %v were asked, want one, and node 3 alone the last time", left, h.to)
	}
}

// Clients go on to ask while no majority answers. Their answers must not fill the memory.
func TestAnswersThatWaitAreBoundedInBytes(t *testing.T) {
	h, s := &asked{}, &Space{votes: &votes{}}
	c := &s.votes.confirming
	c.n = &Node{id: 1, host: h}
	r := &roster.Roster{Number: 1, Voters: []roster.Voter{{Node: 1}, {Node: 2}, {Node: 3}}, Casting: 1}
	c.open(cluster.ViewKey{Counter: 7, Proposer: 1}, r, []cluster.NodeID{1, 2, 3})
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
		c.heard(2, h.ids[i], true)
	}
	if read(); refused != 5 || sent != maxHeldBytes/each || c.bytes.Load() != each {
		t.Errorf("%d answers left, %d were refused, and %d bytes wait; want %d, 5 and %d", sent, refused, c.bytes.Load(), maxHeldBytes/each, each)
	}
}

// A busy client sends one frame after the other, so its input is never drained.
func TestAHeldAnswerDoesNotWaitForTheEndOfTheInput(t *testing.T) {
	h, s, session, conn := &asked{}, &Space{votes: &votes{}}, &Session{}, &sink{}
	n := &Node{id: 1, host: h}
	s.n, s.votes.confirming.n = n, n
	view := cluster.ViewKey{Counter: 7, Proposer: 1}
	r := &roster.Roster{Number: 1, Voters: []roster.Voter{{Node: 1}, {Node: 2}, {Node: 3}}, Casting: 1}
	s.votes.confirming.open(view, r, []cluster.NodeID{1, 2, 3})
	held := session.heldFor(conn, s)
	held.list = append(held.list, heldReply{id: 1})
	for range heldMost {
		if len(h.ids) > 0 {
			t.Fatal("the voters were asked at once, want that the answer waits for others")
		}
		n.Receive(conn, session, wire.Header{Kind: wire.KindConfirm}, wire.AppendViewKey(nil, view))
	}
	if len(h.ids) == 0 {
		t.Errorf("no voter was asked when %d frames had come after the read", heldMost)
	}
}

func TestAClientIsToldOfAMajorityOnly(t *testing.T) {
	_, c := openConfirming()
	view := c.view
	if v, ask := c.voters(c.term.Load()); v != view || !slices.Equal(ask, []cluster.NodeID{2}) {
		t.Errorf("the client has to ask %v in %v, want node 2 in %v", ask, v, view)
	}
	c.votes, c.others = false, []cluster.NodeID{2}
	if v, ask := c.voters(c.term.Load()); !v.IsZero() || len(ask) > 0 {
		t.Errorf("the client has to ask %v, who are no majority", ask)
	}
}
