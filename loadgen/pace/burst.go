package pace

import "time"

// Bursts repeats each arrival of a schedule, as a client does that pipelines its requests.
type Bursts struct {
	starts     Schedule
	size, left int
	at         time.Duration
}

// NewBursts returns a schedule with size arrivals for each one of starts.
func NewBursts(starts Schedule, size int) *Bursts { return &Bursts{starts: starts, size: size} }

// Next implements Schedule.
func (b *Bursts) Next() time.Duration {
	if b.left <= 0 {
		b.at, b.left = b.starts.Next(), b.size
	}
	b.left--
	return b.at
}
