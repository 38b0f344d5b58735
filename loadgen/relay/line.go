package relay

import "time"

// passing is a burst in flight, with its destination.
type passing struct {
	burst
	out exit
}

// line is a FIFO queue that holds each burst until its latency has passed. It reads no clock.
type line struct {
	latency time.Duration
	queue   []passing // the entries before head have been popped
	head    int
	bytes   int
}

func (l *line) empty() bool { return l.head == len(l.queue) }

// push appends a burst. It returns false if the queue is full.
func (l *line) push(p passing) bool {
	if l.bytes+len(p.b) > queueMax {
		return false
	}
	if l.head > 64 && 2*l.head > len(l.queue) { // more than half of the slice is unused
		n := copy(l.queue, l.queue[l.head:])
		clear(l.queue[n:])
		l.queue, l.head = l.queue[:n], 0
	}
	l.queue = append(l.queue, p)
	l.bytes += len(p.b)
	return true
}

// pop removes and returns the first burst if it is due. Otherwise it returns the time until then,
// or a wait of zero if the queue is empty.
func (l *line) pop(now time.Time) (p passing, wait time.Duration, ok bool) {
	if l.empty() {
		return p, 0, false
	}
	p = l.queue[l.head]
	if wait = p.arrived.Add(l.latency).Sub(now); wait > 0 {
		return passing{}, wait, false
	}
	l.queue[l.head] = passing{}
	l.head++
	l.bytes -= len(p.b)
	return p, 0, true
}
