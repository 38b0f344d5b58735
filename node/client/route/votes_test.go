package route

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

var (
	oldView = cluster.ViewKey{Counter: 7, Proposer: 1}
	newView = cluster.ViewKey{Counter: 8, Proposer: 1}
)

// poll is a client whose reads are named by numbers. No read is under way to a node but those
// in newest.
type poll struct {
	Votes[int]
	newest map[cluster.NodeID]uint64
	now    cluster.Instant
}

func newPoll() *poll {
	p := &poll{newest: map[cluster.NodeID]uint64{}}
	p.NewestReadSeq = func(to cluster.NodeID) uint64 { return p.newest[to] }
	last := uint64(0)
	p.NextSeq = func() uint64 { last++; return last }
	return p
}

// came takes the answer of a node in a View to the read of a number, which counts with the
// votes of others.
func (p *poll) came(from cluster.NodeID, number uint64, in cluster.ViewKey, others ...cluster.NodeID) (count []int, ask []VoteRequest) {
	list, ask := p.AddResponses(p.now, from, []HeldResponse[int]{{Payload: int(number), ReadSeq: number,
		Voters: &wire.Voters{View: in, Nodes: others}}})
	return names(list), ask
}

func names(list []HeldResponse[int]) (out []int) {
	for _, a := range list {
		out = append(out, a.Payload)
	}
	return out
}

func TestAReadCountsWhenAVoterHasAnsweredALaterOne(t *testing.T) {
	p := newPoll()
	first, second, third := p.NextSeq(), p.NextSeq(), p.NextSeq()
	p.newest[2] = third
	if count, ask := p.came(1, second, oldView, 2); len(count) > 0 || len(ask) > 0 {
		t.Fatalf("reads %v count and %v are asked, want none: a later read is under way to node 2", count, ask)
	}
	if count, _ := p.came(2, first, oldView, 1); !slices.Equal(count, []int{int(first)}) {
		t.Errorf("reads %v count, want the first: node 1 has answered a later one, node 2 has not", count)
	}
	p.newest[2], p.newest[1] = 0, 9
	if count, _ := p.came(2, third, oldView, 1); !slices.Equal(count, []int{int(second)}) {
		t.Errorf("reads %v count, want the second", count)
	}
}

func TestAVoterThatGetsNoReadsIsAsked(t *testing.T) {
	p := newPoll()
	a, b := p.NextSeq(), p.NextSeq()
	_, ask := p.came(1, a, oldView, 2)
	if len(ask) != 1 || ask[0].To != 2 || ask[0].Seq <= b || ask[0].View != oldView {
		t.Fatalf("asked %v, want node 2, after both reads", ask)
	}
	if _, more := p.came(1, b, oldView, 2); len(more) > 0 {
		t.Errorf("asked %v while a question is under way", more)
	}
	late := p.NextSeq()
	p.came(1, late, oldView, 2)
	count, again, more := p.HandleVote(p.now, 2, ask[0].Seq, true)
	if !slices.Equal(names(count), []int{int(a), int(b)}) || len(again) > 0 {
		t.Errorf("reads %v count, want those that began before the question", names(count))
	}
	if len(more) != 1 || more[0].Seq <= late {
		t.Errorf("asked %v, want another question for the last read", more)
	}
}

func TestVotesOfAnotherViewDoNotCount(t *testing.T) {
	p := newPoll()
	a, b := p.NextSeq(), p.NextSeq()
	p.came(2, b, newView, 3)
	count, ask := p.came(1, a, oldView, 2)
	if len(count) > 0 || len(ask) == 0 || ask[len(ask)-1].View != oldView {
		t.Fatalf("reads %v count, asked %v; want none, and node 2 whether it is in the old View", count, ask)
	}
	_, again, _ := p.HandleVote(p.now, 2, ask[len(ask)-1].Seq, false)
	if !slices.Equal(names(again), []int{int(a)}) {
		t.Errorf("reads %v are sent again, want the one of the old View", names(again))
	}
	if ShouldCollectVotes(p.now, p.ResumeAt, MinInFlightForVotes) {
		t.Error("the client goes on to ask, want that it leaves that to the masters for a while")
	}
}

func TestASilentVoterEndsTheAsking(t *testing.T) {
	p := newPoll()
	pause := minDeferral
	for range 3 {
		if !ShouldCollectVotes(p.now, p.ResumeAt, MinInFlightForVotes) || ShouldCollectVotes(p.now, p.ResumeAt, MinInFlightForVotes-1) {
			t.Fatal("the client asks for few requests, or not for many")
		}
		n := p.NextSeq()
		p.came(1, n, oldView, 2)
		if again, _ := p.TakeOverdue(p.now.Add(voteTimeout - time.Millisecond)); len(again) > 0 {
			t.Fatalf("reads %v are sent again too soon", names(again))
		}
		p.now = p.Deadline()
		if again, _ := p.TakeOverdue(p.now); !slices.Equal(names(again), []int{int(n)}) {
			t.Fatalf("reads %v are sent again, want %d", names(again), n)
		}
		if ShouldCollectVotes(p.now.Add(pause-1), p.ResumeAt, MinInFlightForVotes) {
			t.Errorf("the client asks again within %v", pause)
		}
		p.now = p.now.Add(pause)
		pause *= 2
	}
}

// The voter had its own answer confirmed, as it had to wait for a device or a write.
func TestAVoterWhoseReadEndedWithoutItsWordIsAsked(t *testing.T) {
	p := newPoll()
	a, b := p.NextSeq(), p.NextSeq()
	p.newest[2] = b
	if _, ask := p.came(1, a, oldView, 2); len(ask) > 0 {
		t.Fatalf("asked %v while a later read is under way", ask)
	}
	if again, ask := p.TakeOverdue(p.now); len(again) > 0 || len(ask) > 0 {
		t.Fatalf("reads %v are sent again, asked %v; want neither yet", names(again), ask)
	}
	p.newest[2] = 0
	_, ask := p.TakeOverdue(p.now)
	if len(ask) != 1 || ask[0].To != 2 {
		t.Fatalf("asked %v, want node 2", ask)
	}
	if count, _, _ := p.HandleVote(p.now, 2, ask[0].Seq, true); !slices.Equal(names(count), []int{int(a)}) {
		t.Errorf("reads %v count, want the one that waited", names(count))
	}
}
