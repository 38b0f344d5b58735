package pace

import "time"

// Bursts repeats each arrival of a schedule, to model a client that pipelines its requests.
type Bursts struct {
	starts          Schedule
	size, remaining int
	at              time.Duration
}

// NewBursts returns a schedule with size simultaneous arrivals for each arrival of starts.
func NewBursts(starts Schedule, size int) *Bursts { return &Bursts{starts: starts, size: size} }

// Next implements Schedule.
func (b *Bursts) Next() time.Duration {
	if b.remaining <= 0 {
		b.at, b.remaining = b.starts.Next(), b.size
	}
	b.remaining--
	return b.at
}
