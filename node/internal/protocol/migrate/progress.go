package migrate

import (
	"math"
	"time"

	"headroom/node/cluster"
)

// Progress is how far the migrations driven by this node are. Counters run
// since New.
type Progress struct {
	Waiting
	Partitions  int           // that this node has still to finish, except those that wait
	BytesLeft   int64         // estimate of records to move for them
	Unavailable int           // partitions of which no member holds a full copy
	Rate        float64       // bytes per second of the last seconds
	ETA         time.Duration // BytesLeft at Rate; negative: unknown
	Stored      bool          // the replica states of the current View are on this node's devices

	BytesMoved  uint64 // sent in fills or fetched from duplicates
	RecordsSent uint64
	Forgotten   uint64 // copies dropped because this node was away for longer than partition.MaxAbsence
	Refused     uint64 // messages that sender or state did not allow
}

// Waiting counts the partitions whose migration cannot go on in the current View.
type Waiting struct {
	Delayed         int // mastered here; a fill waits for the fill delay
	NoRoom          int // mastered here; a replica has declined its copy
	UnderReplicated int // of the above, those with fewer complete copies than replicas
	Declined        int // copies that this node has declined
}

// Progress returns the state of migration at the last call of the Core.
func (c *Core) Progress() Progress {
	p := c.progress
	p.BytesLeft, p.Rate, p.ETA = c.left, c.meter.rate(c.now), 0
	p.Stored = c.hasStoredView()
	if p.BytesLeft > 0 {
		p.ETA = -1
		if p.Rate > 0 {
			p.ETA = time.Duration(float64(p.BytesLeft) / p.Rate * 1e9)
		}
	}
	return p
}

// moved accounts for records that travelled for job j.
func (c *Core) moved(j *job, bytes int) {
	c.limit.take(bytes)
	c.meter.add(c.now, bytes)
	c.progress.BytesMoved += uint64(bytes)
	c.setLeft(j, max(j.left-int64(bytes), j.size*int64(j.legsAfter())))
}

func (c *Core) setLeft(j *job, left int64) {
	c.left += left - j.left
	j.left = left
}

// meter measures a rate. The longer ago bytes moved, the less they count.
type meter struct {
	at             cluster.Instant // of the last look
	bytes, seconds float64
}

// meterSpan is over what time the rate is measured, about. After as long without a byte it
// begins anew.
const meterSpan = 5 * time.Second

func (m *meter) add(now cluster.Instant, bytes int) {
	passed := now.Sub(m.at)
	if m.at == 0 || passed > meterSpan {
		*m = meter{}
		passed = 0
	}
	keep := math.Exp(-passed.Seconds() / meterSpan.Seconds())
	m.bytes, m.seconds, m.at = m.bytes*keep+float64(bytes), m.seconds*keep+passed.Seconds(), now
}

// rate is bytes per second of the last seconds.
func (m *meter) rate(now cluster.Instant) float64 {
	m.add(now, 0)
	return m.bytes / max(m.seconds, 0.25)
}
