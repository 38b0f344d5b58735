package member

import (
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"headroom/node/cluster"
	"headroom/node/contention"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

const (
	// One request in latencyEvery on each connection is timed for status. A sample costs 0.3 us, or
	// 10 ns per request.
	latencyEvery = 32
	// latencySpan is the length of a window. Status covers one to two windows.
	latencySpan = 15 * time.Second
	// minP99Samples is the minimum number of samples for a p99 with 99 % confidence (n >= 6.635
	// p/(1-p)), and minMedianSamples the minimum for a median.
	minP99Samples    = 657
	minMedianSamples = 7
	maxLatency       = 2 * time.Minute // longer latencies are clamped to this
)

// Latency tracks the recent latency of one kind of request on this node, from the arrival of its
// bytes to its reply. Only a sample of the requests is timed.
type Latency struct {
	mu       contention.Mutex                // guards all below
	windows  *hdrhistogram.WindowedHistogram // the current and the previous window, in microseconds
	from     cluster.Instant                 // start of the current window
	lastFrom cluster.Instant                 // start of the previous window
	total    LatencyHistogram
}

// LatencyBoundsUS are the inclusive upper bounds of the buckets of a LatencyHistogram, in
// microseconds.
var LatencyBoundsUS = [...]int64{5, 10, 25, 50, 100, 250, 500, 1e3, 2500, 5e3, 10e3, 25e3, 50e3, 100e3, 250e3, 500e3, 1e6, 2500e3}

// LatencyHistogram counts the sampled requests since the node started.
type LatencyHistogram struct {
	Counts [len(LatencyBoundsUS) + 1]uint64 // per bucket; the last bucket has no upper bound
	Sum    time.Duration
}

// Histogram returns the sampled requests since the node started.
func (l *Latency) Histogram() LatencyHistogram {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total
}

func newLatency() *Latency {
	return &Latency{windows: hdrhistogram.NewWindowed(2, 1, maxLatency.Microseconds(), 2)}
}

// Lately summarizes the sampled requests of the last WindowS seconds. A percentile is nil if there
// are too few samples.
type Lately struct {
	Samples uint64
	WindowS float64
	P50US   *float64
	P99US   *float64
}

// Record adds a sampled request that took d and was answered at the instant at.
func (l *Latency) Record(at cluster.Instant, d time.Duration) {
	bucket, _ := slices.BinarySearch(LatencyBoundsUS[:], (d + time.Microsecond - 1).Microseconds())
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total.Counts[bucket]++
	l.total.Sum += d
	l.rotateLocked(at)
	_ = l.windows.Current.RecordValue(min(d, maxLatency).Microseconds()) // it is within the bounds
}

// rotateLocked starts a new window if the current one has ended.
func (l *Latency) rotateLocked(at cluster.Instant) {
	age := at.Sub(l.from)
	if age < latencySpan {
		return
	}
	l.windows.Rotate()
	l.lastFrom = l.from
	if age >= 2*latencySpan {
		l.windows.Rotate()
		l.lastFrom = at
	}
	l.from = at
}

// Lately summarizes the current and the previous window.
func (l *Latency) Lately(at cluster.Instant) Lately {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rotateLocked(at)
	all := l.windows.Merge()
	s := Lately{Samples: uint64(all.TotalCount()), WindowS: at.Sub(l.lastFrom).Seconds()}
	quantile := func(percent float64, enough uint64) *float64 {
		if s.Samples < enough {
			return nil
		}
		us := float64(all.ValueAtQuantile(percent))
		return &us
	}
	s.P50US, s.P99US = quantile(50, minMedianSamples), quantile(99, minP99Samples)
	return s
}

// sample attaches stage timestamps to a request if the client wants its stages, or if the request
// is sampled for status.
func (n *Node) sample(c framing.Conn, s *Session, q *txn.Request, h wire.Header) {
	s.seen++
	wanted := h.Flags&wire.FlagStages != 0
	own := isSampled(uint32(s.seen)) && !q.Forwarded
	if !wanted && !own {
		return
	}
	if own && int(q.Namespace) < len(n.spaces) {
		n.spaces[q.Namespace].hot.note(&q.Digest)
	}
	m := n.marks(c)
	m.Private = !wanted
	m.Timed = own
	m.Namespace = q.Namespace
	m.Write = q.Kind != wire.KindGet && q.Kind != wire.KindGetHeader
	q.From.Marks = m
}

// isSampled selects one request in latencyEvery by its number on the connection. Multiplying by the
// golden ratio avoids a fixed period. With every 32nd request, a client that alternates reads and
// writes would have only one kind sampled.
func isSampled(number uint32) bool { return number*0x9E3779B9 < 1<<32/latencyEvery }

// timed records the latency of a request that is being answered, if it was sampled for
// status.
func (n *Node) timed(m *txn.Marks, st wire.Status) {
	if !m.Timed || st != wire.StatusOK && st != wire.StatusNotFound {
		return
	}
	s, now := n.spaces[m.Namespace], n.host.Now()
	l := s.reads
	if m.Write {
		l = s.writes
	}
	l.Record(now, now.Sub(m.Arrived))
}

// marks allocates the stage timestamps of the request that is being received. Only sampled requests
// pay for this allocation.
func (n *Node) marks(c framing.Conn) *txn.Marks {
	now := n.host.Now()
	return &txn.Marks{Arrived: now.Add(-c.Waited()), Started: now}
}

// asked returns stage timestamps for a batch or scan whose client wants its stages, and nil
// otherwise.
func (n *Node) asked(c framing.Conn, h wire.Header) *txn.Marks {
	if h.Flags&wire.FlagStages == 0 {
		return nil
	}
	return n.marks(c)
}

// itemMarks returns stage timestamps for one item of a batch, or nil if the batch is not sampled.
func (n *Node) itemMarks(batch *txn.Marks) *txn.Marks {
	if batch == nil {
		return nil
	}
	return &txn.Marks{Arrived: batch.Arrived, Started: n.host.Now()}
}

// staged is a Message with the stages of a sampled request before it.
type staged struct {
	stages wire.Stages
	rest   framing.Message
}

func (m *staged) Append(b []byte) []byte { return m.rest.Append(m.stages.Append(b)) }

// stage prepends a request's stages to its response. If m is nil, the response is unchanged.
func (n *Node) stage(h wire.Header, m *txn.Marks, rest framing.Message) (wire.Header, framing.Message) {
	if m == nil {
		return h, rest
	}
	h.Flags |= wire.FlagStages
	return h, &staged{m.Stages(n.host.Now()), rest}
}
