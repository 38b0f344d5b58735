package drive

import "time"

// thinkPause is the think time of a closed-loop client, which keeps its slot meanwhile.
type thinkPause struct {
	slot   uint32
	endsAt time.Duration
}

// thinkQueue holds pauses in the order in which they end. All are equally long, so it is a FIFO: a
// ring buffer with one entry per slot.
type thinkQueue struct {
	ring         []thinkPause
	head, length int
}

func (q *thinkQueue) push(x thinkPause) {
	q.ring[(q.head+q.length)%len(q.ring)] = x
	q.length++
}

// peek returns the pause that ends first, or false if the queue is empty.
func (q *thinkQueue) peek() (thinkPause, bool) {
	if q.length == 0 {
		return thinkPause{}, false
	}
	return q.ring[q.head], true
}

func (q *thinkQueue) pop() {
	q.head = (q.head + 1) % len(q.ring)
	q.length--
}
