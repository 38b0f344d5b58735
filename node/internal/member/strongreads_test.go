package member

import (
	"math/rand/v2"
	"testing"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

// queryRecorder is a host that records the voters to which confirmation queries are sent.
type queryRecorder struct {
	isolatedHost
	to  []cluster.NodeID
	ids []uint64
}

func (r *queryRecorder) Send(to cluster.NodeID, _ framing.TrafficClass, head wire.Header, _ framing.Message) bool {
	r.to, r.ids = append(r.to, to), append(r.ids, head.ID>>8)
	return true
}

var threeVoters = &roster.Roster{Number: 1, Voters: []roster.Voter{{Node: 1}, {Node: 2}, {Node: 3}}, TieBreaker: 1}

// openBarrier returns a strong namespace on node 1, in a View of three voters.
func openBarrier() (*queryRecorder, *Namespace) {
	h := &queryRecorder{}
	votes := quorum.New(quorum.Config{Self: 1, Host: h, Rand: func() *rand.Rand { return rand.New(rand.NewPCG(1, 1)) }})
	votes.Barrier.Open(cluster.ViewKey{Counter: 7, Proposer: 1}, threeVoters, []cluster.NodeID{1, 2, 3})
	return h, &Namespace{n: New(Config{Node: 1, Host: h}), votes: votes}
}

// A busy client sends one frame after the other, so its input is never drained.
func TestStrongReadIsConfirmedWhileTheClientKeepsSending(t *testing.T) {
	h, s := openBarrier()
	n, session, conn := s.n, &Session{}, &sink{}
	view := cluster.ViewKey{Counter: 7, Proposer: 1}
	held := session.heldBatchFor(conn, s)
	held.replies = append(held.replies, heldReply{id: 1})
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
