package barrier

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
)

// node drives the Core of node 1, and records the voters and the rounds of its queries.
type node struct {
	core *Core
	now  cluster.Instant
	to   []cluster.NodeID
	ids  []uint64
}

// open returns node 1 in a View of three voters. Its next round goes to as few as possible.
func open() (*node, *Core) {
	h := &node{}
	h.core = New(Config{Self: 1, Seq: roundsPerBroadcast + 1, Clock: h})
	r := &roster.Roster{Number: 1, Voters: []roster.Voter{{Node: 1}, {Node: 2}, {Node: 3}}, TieBreaker: 1}
	h.core.Open(cluster.ViewKey{Counter: 7, Proposer: 1}, r, []cluster.NodeID{1, 2, 3})
	return h, h.core
}

func (n *node) Now() cluster.Instant { return n.now }

func (n *node) send(queries ...Query) {
	for _, q := range queries {
		for _, to := range q.To {
			n.to = append(n.to, to)
			n.ids = append(n.ids, q.Seq)
		}
	}
}

func (n *node) hold(r RespondFunc) {
	result, q := n.core.Hold(r)
	n.send(q)
	if result != Held {
		r(result == Confirmed)
	}
}

func (n *node) receive(from cluster.NodeID, seq uint64, ok bool) {
	ready, q := n.core.Receive(from, seq, ok)
	n.send(q)
	for _, r := range ready {
		r(ok)
	}
}

// A reply releases the responses of its own round and of older ones. Later responses wait, however
// many rounds are in flight.
func TestRoundReleasesOnlyResponsesHeldBeforeItStarted(t *testing.T) {
	h, c := open()
	var done []int
	for i := range maxRoundsInFlight + 2 {
		h.now = h.now.Add(roundSpacing)
		h.hold(func(ok bool) {
			if !ok {
				t.Errorf("answer %d was refused", i)
			}
			done = append(done, i)
		})
	}
	if len(h.ids) != maxRoundsInFlight || slices.Contains(h.to, 3) {
		t.Fatalf("questions %v to %v, want %d, each to node 2 alone", h.ids, h.to, maxRoundsInFlight)
	}
	h.receive(2, h.ids[0]-1, true) // to an earlier round
	if len(done) > 0 {
		t.Fatalf("answers %v left without a confirmation", done)
	}
	h.now = h.now.Add(roundSpacing)
	h.receive(2, h.ids[1], true)
	if want := []int{0, 1}; !slices.Equal(done, want) {
		t.Errorf("answers %v left, want %v", done, want)
	}
	if len(h.ids) != maxRoundsInFlight+1 {
		t.Fatalf("%d questions, want another for those that waited", len(h.ids))
	}
	h.receive(2, h.ids[maxRoundsInFlight], true)
	if len(done) != maxRoundsInFlight+2 || c.waitingCount != 0 {
		t.Errorf("answers %v left and %d wait, want all and none", done, c.waitingCount)
	}
}

func TestReadsThatArriveDuringARoundShareTheNext(t *testing.T) {
	h, c := open()
	sent := 0
	for range 50 {
		h.hold(func(bool) { sent++ })
	}
	if len(h.ids) != 1 {
		t.Fatalf("%d rounds have started, want one for the first read", len(h.ids))
	}
	h.receive(2, h.ids[0], true)
	if sent != 1 || len(h.ids) != 2 {
		t.Fatalf("%d responses are sent after %d rounds have started, want 1 and 2", sent, len(h.ids))
	}

	// The second round is slow, so a further read does not wait for its end.
	h.hold(func(bool) { sent++ })
	h.now = h.now.Add(roundSpacing)
	queries, _ := c.Tick()
	h.send(queries...)
	if len(h.ids) != 3 {
		t.Fatalf("%d rounds have started, want 3", len(h.ids))
	}
	h.receive(2, h.ids[1], true)
	if sent != 50 {
		t.Errorf("%d responses are sent after two rounds, want 50", sent)
	}
}

// An unresponsive voter delays one round. Later rounds query other voters.
func TestUnresponsiveVoterIsQueriedLast(t *testing.T) {
	h, c := open()
	left := 0
	hold := func() { h.hold(func(bool) { left++ }) }
	hold()
	h.now = h.now.Add(resendAfter + time.Millisecond)
	resend, _ := c.Tick()
	h.send(resend...)
	if want := []cluster.NodeID{2, 2, 3}; !slices.Equal(h.to, want) {
		t.Fatalf("asked %v, want %v", h.to, want)
	}
	h.receive(3, h.ids[0], true)
	hold()
	if left != 1 || h.to[3] != 3 || len(h.to) != 4 {
		t.Errorf("%d answers left and %v were asked, want one, and node 3 alone the last time", left, h.to)
	}
}

func TestQuorumListsVotersOnlyIfTheyFormAMajority(t *testing.T) {
	_, c := open()
	view := c.view
	if v, ask := c.Quorum(); v != view || !slices.Equal(ask, []cluster.NodeID{2}) {
		t.Errorf("the client has to ask %v in %v, want node 2 in %v", ask, v, view)
	}
	c.isVoter, c.otherVoters = false, []cluster.NodeID{2}
	if v, ask := c.Quorum(); !v.IsZero() || len(ask) > 0 {
		t.Errorf("the client has to ask %v, who are no majority", ask)
	}
}

// Repeats must not add much load to a congested link, and a lost one must be followed by another in time.
func TestResendsBackOff(t *testing.T) {
	h, c := open()
	h.hold(func(bool) {})

	var gaps []time.Duration
	last := h.now
	for range 3000 {
		h.now = h.now.Add(time.Millisecond)
		if resend, _ := c.Tick(); len(resend) > 0 {
			gaps = append(gaps, h.now.Sub(last)/time.Millisecond)
			last = h.now
		}
	}
	if want := []time.Duration{20, 40, 80, 160, 320, 640, 640, 640}; !slices.Equal(gaps, want) {
		t.Errorf("the resends are %d ms apart, want %d", gaps, want)
	}
}
