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
// Start reading at Start, then worker.handleInput, worker.handleSingle and worker.translate. Package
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

// Config configures a Gateway. Listen, Node and Log are required.
type Config struct {
	Listen string // HOST:PORT
	Node   Node
	TLS    *tls.Config       // nil disables TLS
	Users  map[string]string // maps user names to passwords; if empty, no login is required
	Log    *slog.Logger
	// MaxConns limits the open connections; further ones are closed. Zero means defaultMaxConns.
	MaxConns int
	// FDGuard rejects connections when file descriptors are short. It may be nil.
	FDGuard *fdlimit.Guard
	// Budget is the node's limit on bytes in flight. Nil means no limit.
	Budget *inflight.Budget
	// Version is reported to clients that request it.
	Version string
	// OnLatency receives the latency of each sampled request. It may be nil.
	OnLatency func(space int, write bool, d time.Duration)
}

const (
	defaultMaxConns = 15_000 // the default of Aerospike's proto-fd-max
	// idleTimeout is how long an idle connection stays open. It exceeds the 55 s for which clients keep an idle connection.
	idleTimeout = 5 * time.Minute
	// refreshInterval is the interval at which the Gateway polls for changes of which it is not
	// notified, such as the addresses of other members' Gateways.
	refreshInterval = 200 * time.Millisecond
	// slowClientTimeout limits the time to receive the rest of a request, and to write a response.
	slowClientTimeout = 10 * time.Second
	// The process counts as paused if two ticks of refreshInterval are more than pauseThreshold apart.
	// A request is then dropped if it has waited for maxRequestAge. Clients usually time out after
	// one second.
	pauseThreshold = 500 * time.Millisecond
	maxRequestAge  = 500 * time.Millisecond
	// TendInterval is the interval at which clients poll the partition map.
	TendInterval = time.Second
	// maxBufferedBytes limits the memory of all incomplete requests.
	maxBufferedBytes = 256 << 20
)

// Stats holds the counters since the start.
type Stats struct {
	Accepted       atomic.Uint64 // connections accepted
	Requests       atomic.Uint64
	Malformed      atomic.Uint64 // connections closed because of a message that does not parse
	Rejected       atomic.Uint64 // connections or requests rejected because of the connection or memory limit
	TimedOut       atomic.Uint64 // connections closed because they were idle or slow, or had a stale request
	RejectedLogins atomic.Uint64 // rejected logins
}

// Gateway serves clients until Close.
type Gateway struct {
	cfg       Config
	node      Node
	log       *slog.Logger
	ln        net.Listener
	stats     Stats
	startedAt time.Time

	snapshot     atomic.Pointer[snapshot]
	refreshMu    sync.Mutex // guards generation and lastReplicas
	generation   int        // increases with each change of lastReplicas
	lastReplicas string     // the last value of snapshot.replicas while the node was a member

	lastTick   atomic.Int64 // the time of runPeriodicChecks' last tick, in nanoseconds since the start
	pauseCount atomic.Int32 // the number of pauses of this process, plus one so that it is never zero

	bufferedBytes atomic.Int64 // the bytes of incomplete requests
	workers       sync.Pool
	auth          authenticator
	latency       latencies
	poller        *poller // nil if each connection has a goroutine

	mu        sync.Mutex // guards conns
	conns     map[*conn]struct{}
	done      chan struct{}
	closeOnce sync.Once
	wg        sync.WaitGroup
}

// Start starts a Gateway and returns once it is listening. cfg.Node must be ready for calls.
func Start(cfg Config) (*Gateway, error) {
	if cfg.MaxConns == 0 {
		cfg.MaxConns = defaultMaxConns
	}
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, err
	}
	ln = fdlimit.Listener{TCPListener: ln.(*net.TCPListener), Guard: cfg.FDGuard}
	g := &Gateway{
		cfg:       cfg,
		node:      cfg.Node,
		log:       cfg.Log,
		ln:        ln,
		startedAt: time.Now(),
		conns:     map[*conn]struct{}{},
		done:      make(chan struct{}),
	}
	g.workers.New = func() any { return newWorker(g) }
	g.pauseCount.Store(1)
	g.auth.init(cfg.Users)
	g.Refresh()
	if cfg.TLS == nil {
		if g.poller, err = newPoller(g); err != nil {
			ln.Close()
			return nil, err
		}
	}
	g.wg.Go(g.accept)
	g.wg.Go(g.runPeriodicChecks)
	return g, nil
}

// Addr is the address on which the Gateway listens.
func (g *Gateway) Addr() *net.TCPAddr { return g.ln.Addr().(*net.TCPAddr) }

// TLS reports whether connections are encrypted.
func (g *Gateway) TLS() bool { return g.cfg.TLS != nil }

// Stats returns the counters.
func (g *Gateway) Stats() *Stats { return &g.stats }

// Conns returns the number of open connections.
func (g *Gateway) Conns() int {
	if g == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.conns)
}

// Close closes all connections and waits for the Gateway's goroutines to exit. It does nothing on
// a nil Gateway.
func (g *Gateway) Close() {
	if g == nil {
		return
	}
	g.closeOnce.Do(func() {
		close(g.done)
		g.ln.Close()
		g.mu.Lock()
		for c := range g.conns {
			c.shutdown()
		}
		g.mu.Unlock()
		g.poller.close()
		g.wg.Wait()
		g.poller.free()
	})
}

func (g *Gateway) isClosing() bool {
	select {
	case <-g.done:
		return true
	default:
		return false
	}
}

// accept accepts connections until the Gateway closes.
func (g *Gateway) accept() {
	for {
		nc, err := g.ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // usually too many open files
			g.stats.Rejected.Add(1)
			time.Sleep(10 * time.Millisecond)
			continue
		}
		g.stats.Accepted.Add(1)
		g.mu.Lock()
		full := len(g.conns) >= g.cfg.MaxConns || g.isClosing()
		g.mu.Unlock()
		if full {
			g.stats.Rejected.Add(1)
			nc.Close()
			continue
		}
		g.openConn(nc)
	}
}

// runPeriodicChecks periodically detects pauses of the process and calls Refresh. Once a second it closes the
// connections that are idle or slow.
func (g *Gateway) runPeriodicChecks() {
	last := int64(0)
	t := time.NewTicker(refreshInterval)
	defer t.Stop()
	for {
		select {
		case <-g.done:
			return
		case <-t.C:
			if beat := int64(time.Since(g.startedAt)); beat-g.lastTick.Swap(beat) > int64(pauseThreshold) {
				g.pauseCount.Add(1)
			}
			g.Refresh()
			now := g.uptimeSeconds()
			if now == last {
				continue
			}
			last = now
			g.mu.Lock()
			for c := range g.conns {
				if c.isOverdue(now) {
					g.stats.TimedOut.Add(1)
					c.shutdown()
				}
			}
			g.mu.Unlock()
		}
	}
}

// namespaceIndex returns the index of a namespace in Cluster.Namespaces, or -1.
func (g *Gateway) namespaceIndex(name []byte) int {
	spaces := g.snapshot.Load().Namespaces
	for i := range spaces {
		if spaces[i].Name == string(name) {
			return i
		}
	}
	return -1
}

// masterBitmap returns the bitmap of the partitions that this node masters.
func (g *Gateway) masterBitmap(space int) *[512]byte {
	return &g.snapshot.Load().Namespaces[space].PartitionBitmaps[0]
}
