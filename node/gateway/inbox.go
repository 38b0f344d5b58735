package gateway

import (
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/internal/inflight"
	"headroom/node/wire"
)

// Inbox collects the node's replies to a worker's requests.
type Inbox struct {
	mu          sync.Mutex // guards round, replies, repliesLeft and parked
	round       uint32     // the high half of the request IDs; identifies late replies to earlier rounds
	replies     []reply
	repliesLeft int   // the number of replies that are still expected
	parked      *Conn // the connection that the last reply resumes, or nil

	isAwaited bool // a Wait that may not block has failed; only the Worker's goroutine uses it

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
func (b *Inbox) BeginRound(n int) (id uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.round++
	if charged := b.chargedBytes.Swap(0); charged > 0 {
		b.budget.Add(-int(charged))
		clear(b.replies)
	}
	for len(b.replies) < n {
		b.replies = append(b.replies, reply{})
	}
	for i := range n {
		b.replies[i].done = false
	}
	b.repliesLeft = n
	select {
	case <-b.allArrived: // left over from an abandoned round
	default:
	}
	return uint64(b.round) << 32
}

func (b *Inbox) countReplyLocked() {
	b.repliesLeft--
	if b.repliesLeft == 0 {
		select {
		case b.allArrived <- struct{}{}:
		default:
		}
		if b.parked != nil {
			b.parked.resume()
		}
	}
}

// setParked names the connection to resume once all replies have arrived, which may be at once. c may be nil.
func (b *Inbox) setParked(c *Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.parked = c
	if c != nil && b.repliesLeft == 0 {
		c.resume()
	}
}

// Replied stores a copy of a reply, unless its round is over.
func (b *Inbox) Replied(id uint64, r *wire.Reply) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if uint32(id>>32) != b.round || b.replies[uint32(id)].done {
		return
	}
	at := &b.replies[uint32(id)]
	at.bins = append(at.bins[:0], r.Bins...)
	at.Reply, at.done = *r, true
	at.Bins = at.bins
	if len(at.bins) >= SmallReadSize {
		b.chargedBytes.Add(int64(len(at.bins)))
		b.budget.Add(len(at.bins))
	}
	b.countReplyLocked()
}

// Reply returns the reply to request i of the round, which must have arrived. It is valid until the next round.
func (b *Inbox) Reply(i int) *wire.Reply { return &b.replies[i].Reply }

// ChargedBytes returns the size of the round's large replies.
func (b *Inbox) ChargedBytes() int { return int(b.chargedBytes.Load()) }

// size returns the memory that the replies hold.
func (b *Inbox) size() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range b.replies {
		n += cap(b.replies[i].bins)
	}
	return n
}

// Wait reports whether all replies have arrived. It waits for at most limit, or until done is closed.
func (b *Inbox) Wait(limit time.Duration, done <-chan struct{}) bool {
	select {
	case <-b.allArrived:
		return true
	default:
	}
	if limit <= 0 {
		b.isAwaited = true
		return false
	}
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-b.allArrived:
		return true
	case <-t.C:
	case <-done:
	}
	return false
}
