// Package gateway serves clients that speak the Aerospike wire protocol. It accepts their TCP
// connections, responds to their info polls, and translates their requests for the node, which
// executes or forwards them. It stores no records and has no consistency logic. Headroom is not
// affiliated with or endorsed by Aerospike, Inc.
//
// Invariant: responses on a connection are in request order, because the protocol has no request
// IDs.
//
// An idle connection needs no goroutine. On Linux, one goroutine per two processors polls all
// connections and serves in-memory records directly. A request that must wait gets its own
// goroutine, and so does every TLS connection.
//
// Start reading at Start, then worker.answer, worker.single and worker.translate. Package
// message has the layouts.
package gateway

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/internal/fdlimit"
	"headroom/node/internal/inflight"
)

// Config of a Gateway. Listen, Node and Log are needed.
type Config struct {
	Listen string // HOST:PORT
	Node   Node
	TLS    *tls.Config       // nil: none
	Users  map[string]string // passwords; empty: nobody logs in
	Log    *slog.Logger
	// MaxConns bounds the connections; zero: defaultConns. A further one is closed.
	MaxConns int
	// Files rejects connections when file descriptors are short. It may be nil.
	Files *fdlimit.Guard
	// Budget is the node's limit of bytes in flight; nil: there is none.
	Budget *inflight.Budget
	// Version is told to clients that ask for it.
	Version string
	// Timed receives the latency of each sampled request. It may be nil.
	Timed func(space int, write bool, d time.Duration)
}

const (
	defaultConns = 15_000 // as servers of this protocol (proto-fd-max)
	// idleTimeout is longer than the 55 s for which clients keep a connection.
	idleTimeout = 5 * time.Minute
	// refreshEvery is how often the Gateway looks for news that it is not told, such as
	// the Gateways of other members.
	refreshEvery = 200 * time.Millisecond
	// slowTimeout is for the rest of a request that has begun, and for an answer to be
	// taken.
	slowTimeout = 10 * time.Second
	// pausedAfter is how long a beat of 200 ms may take before the process counts as
	// stopped meanwhile, and oldAfter how long a request may then have waited. Clients
	// give up after a second, as a rule.
	pausedAfter = 500 * time.Millisecond
	oldAfter    = 500 * time.Millisecond
	// TendInterval is how often clients look where the partitions are.
	TendInterval = time.Second
	// maxBuffered bounds the memory of all requests that have not come whole.
	maxBuffered = 256 << 20
)

// Stats counts what happened since the start.
type Stats struct {
	Accepted  atomic.Uint64 // connections
	Requests  atomic.Uint64
	Malformed atomic.Uint64 // connections closed because of a message that does not parse
	Refused   atomic.Uint64 // connections beyond the limit, or requests beyond the memory for them
	Slow      atomic.Uint64 // connections closed because they were idle or slow, or asked before a pause
	Logins    atomic.Uint64 // refused
}

// Gateway serves clients until Close.
type Gateway struct {
	cfg   Config
	node  Node
	log   *slog.Logger
	ln    net.Listener
	stats Stats
	began time.Time

	facts        atomic.Pointer[facts]
	refreshing   sync.Mutex // guards the next two
	generation   int
	lastReplicas string

	beat   atomic.Int64 // of sweep, in nanoseconds since the start
	pauses atomic.Int32 // of this process, and one

	buffered atomic.Int64 // bytes of requests that have not come whole
	workers  sync.Pool
	logins   logins
	latency  latencies // of requests
	poller   *poller   // nil: each connection has a goroutine

	mu    sync.Mutex // guards conns
	conns map[*conn]struct{}
	done  chan struct{}
	once  sync.Once
	wg    sync.WaitGroup
}

// Start listens and returns. The Node must be ready for calls.
func Start(cfg Config) (*Gateway, error) {
	if cfg.MaxConns == 0 {
		cfg.MaxConns = defaultConns
	}
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, err
	}
	ln = fdlimit.Listener{TCPListener: ln.(*net.TCPListener), Guard: cfg.Files}
	g := &Gateway{cfg: cfg, node: cfg.Node, log: cfg.Log, ln: ln, began: time.Now(), conns: map[*conn]struct{}{}, done: make(chan struct{})}
	g.workers.New = func() any { return newWorker(g) }
	g.pauses.Store(1)
	g.logins.start(cfg.Users)
	g.Refresh()
	if cfg.TLS == nil {
		if g.poller, err = newPoller(g); err != nil {
			ln.Close()
			return nil, err
		}
	}
	g.wg.Go(g.accept)
	g.wg.Go(g.sweep)
	return g, nil
}

// Addr is the address on which the Gateway listens.
func (g *Gateway) Addr() *net.TCPAddr { return g.ln.Addr().(*net.TCPAddr) }

// TLS reports whether connections are encrypted.
func (g *Gateway) TLS() bool { return g.cfg.TLS != nil }

// Stats returns the counters.
func (g *Gateway) Stats() *Stats { return &g.stats }

// Conns is how many connections are open.
func (g *Gateway) Conns() int {
	if g == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.conns)
}

// Close ends all connections and returns when nothing runs any more. A nil Gateway has
// none.
func (g *Gateway) Close() {
	if g == nil {
		return
	}
	g.once.Do(func() {
		close(g.done)
		g.ln.Close()
		g.mu.Lock()
		for c := range g.conns {
			c.shut()
		}
		g.mu.Unlock()
		g.poller.close()
		g.wg.Wait()
		g.poller.free()
	})
}

func (g *Gateway) closing() bool {
	select {
	case <-g.done:
		return true
	default:
		return false
	}
}

// accept takes connections until the Gateway closes.
func (g *Gateway) accept() {
	for {
		nc, err := g.ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // as a rule too many open files
			g.stats.Refused.Add(1)
			time.Sleep(10 * time.Millisecond)
			continue
		}
		g.stats.Accepted.Add(1)
		g.mu.Lock()
		full := len(g.conns) >= g.cfg.MaxConns || g.closing()
		g.mu.Unlock()
		if full {
			g.stats.Refused.Add(1)
			nc.Close()
			continue
		}
		g.open(nc)
	}
}

// sweep looks at the cluster and, each second, closes connections that are idle or slow.
func (g *Gateway) sweep() {
	last := int64(0)
	t := time.NewTicker(refreshEvery)
	defer t.Stop()
	for {
		select {
		case <-g.done:
			return
		case <-t.C:
			if beat := int64(time.Since(g.began)); beat-g.beat.Swap(beat) > int64(pausedAfter) {
				g.pauses.Add(1)
			}
			g.Refresh()
			now := g.clock()
			if now == last {
				continue
			}
			last = now
			g.mu.Lock()
			for c := range g.conns {
				if c.overdue(now) {
					g.stats.Slow.Add(1)
					c.shut()
				}
			}
			g.mu.Unlock()
		}
	}
}

// space is the place of a namespace in Cluster.Spaces, -1 if there is none.
func (g *Gateway) space(name []byte) int {
	spaces := g.facts.Load().Spaces
	for i := range spaces {
		if spaces[i].Name == string(name) {
			return i
		}
	}
	return -1
}

// masters is the bitmap of the partitions that this node serves.
func (g *Gateway) masters(space int) *[512]byte { return &g.facts.Load().Spaces[space].Owned[0] }
