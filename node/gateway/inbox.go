package gateway

import (
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/internal/buffers"
	"headroom/node/internal/inflight"
	"headroom/node/wire"
)

// Inbox collects the node's replies to a worker's requests.
type Inbox struct {
	mu          sync.Mutex // guards round, replies, repliesLeft and bufferBytes
	round       uint32     // the high half of the request IDs; identifies late replies to earlier rounds
	replies     []reply
	repliesLeft int // the number of replies that are still expected
	bufferBytes int // the capacity of the replies' buffers

	timeout *time.Timer // reused by Wait; nil before its first use

	budget       *inflight.Budget
	chargedBytes atomic.Int64  // the bytes of this round's large replies, which are charged to budget
	allArrived   chan struct{} // capacity 1: signals that the last reply has arrived
}

// reply is a copy of a wire.Reply. Its buffer is reused in later rounds.
type reply struct {
	wire.Reply
	bins []byte
	done bool
}

// BeginRound begins a round of n requests. It returns the first of their consecutive IDs.
func (in *Inbox) BeginRound(n int) (id uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.round++

	// Release the large replies of the previous round, and their part of the budget.
	if charged := in.chargedBytes.Swap(0); charged > 0 {
		in.budget.Add(-int(charged))
		for i := range in.replies {
			buffers.Release(in.replies[i].bins)
		}
		clear(in.replies)
		in.bufferBytes = 0
	}

	for len(in.replies) < n {
		in.replies = append(in.replies, reply{})
	}
	for i := range n {
		in.replies[i].done = false
	}
	in.repliesLeft = n
	select {
	case <-in.allArrived: // left over from an abandoned round
	default:
	}
	return uint64(in.round) << 32
}

func (in *Inbox) countReplyLocked() {
	in.repliesLeft--
	if in.repliesLeft == 0 {
		select {
		case in.allArrived <- struct{}{}:
		default:
		}
	}
}

// Replied stores a copy of a reply, unless its round is over.
// The high half of id is the round, and the low half is the index of the request.
func (in *Inbox) Replied(id uint64, r *wire.Reply) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if uint32(id>>32) != in.round || in.replies[uint32(id)].done {
		return
	}
	at := &in.replies[uint32(id)]
	in.bufferBytes -= cap(at.bins)
	at.bins = buffers.Append(at.bins[:0], r.Bins)
	in.bufferBytes += cap(at.bins)

	at.Reply, at.done = *r, true
	at.Bins = at.bins
	if len(at.bins) >= SmallReadSize {
		in.chargedBytes.Add(int64(len(at.bins)))
		in.budget.Add(len(at.bins))
	}
	in.countReplyLocked()
}

// Reply returns the reply to request i of the round, which must have arrived. It is valid until the next round.
func (in *Inbox) Reply(i int) *wire.Reply { return &in.replies[i].Reply }

// ChargedBytes returns the size of the round's large replies.
func (in *Inbox) ChargedBytes() int { return int(in.chargedBytes.Load()) }

// size returns the memory that the replies hold.
func (in *Inbox) size() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.bufferBytes
}

// Wait reports whether all replies have arrived. It waits for at most limit, or until done is closed.
func (in *Inbox) Wait(limit time.Duration, done <-chan struct{}) bool {
	select {
	case <-in.allArrived:
		return true
	default:
	}

	if in.timeout == nil {
		in.timeout = time.NewTimer(limit)
	}
	in.timeout.Reset(limit)
	defer in.timeout.Stop()
	select {
	case <-in.allArrived:
		return true
	case <-in.timeout.C:
	case <-done:
	}
	return false
}
