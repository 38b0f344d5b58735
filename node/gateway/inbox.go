package gateway

import (
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/internal/inflight"
	"headroom/node/wire"
)

// inbox gathers the answers to what a worker asked the node. It implements Caller.
type inbox struct {
	mu      sync.Mutex // guards all below
	round   uint32     // tells answers apart from late ones to earlier questions
	replies []reply
	left    int

	budget  *inflight.Budget
	charged atomic.Int64  // bytes of large answers in this round
	all     chan struct{} // capacity 1: the last answer is there
}

// reply is an answer with memory of its own, which is used again.
type reply struct {
	wire.Reply
	bins []byte
	done bool
}

// expect begins a round of n questions and returns the id of the first; the others
// follow.
func (b *inbox) expect(n int) (id uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.round++
	if charged := b.charged.Swap(0); charged > 0 {
		b.budget.Add(-int(charged))
		clear(b.replies)
	}
	for len(b.replies) < n {
		b.replies = append(b.replies, reply{})
	}
	for i := range n {
		b.replies[i].done = false
	}
	b.left = n
	select {
	case <-b.all: // of a round that nobody waited for
	default:
	}
	return uint64(b.round) << 32
}

func (b *inbox) answeredLocked() {
	if b.left--; b.left == 0 {
		select {
		case b.all <- struct{}{}:
		default:
		}
	}
}

func (b *inbox) Replied(id uint64, r *wire.Reply) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if uint32(id>>32) != b.round || b.replies[uint32(id)].done {
		return
	}
	at := &b.replies[uint32(id)]
	at.bins = append(at.bins[:0], r.Bins...)
	at.Reply, at.done = *r, true
	at.Bins = at.bins
	if len(at.bins) >= smallRead {
		b.charged.Add(int64(len(at.bins)))
		b.budget.Add(len(at.bins))
	}
	b.answeredLocked()
}

// size is how much memory the answers hold.
func (b *inbox) size() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range b.replies {
		n += cap(b.replies[i].bins)
	}
	return n
}

// wait reports whether all answers are there, for which it waits at most limit, and not
// beyond done.
func (b *inbox) wait(limit time.Duration, done <-chan struct{}) bool {
	select {
	case <-b.all:
		return true
	default:
	}
	if limit <= 0 {
		return false
	}
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-b.all:
		return true
	case <-t.C:
	case <-done:
	}
	return false
}
