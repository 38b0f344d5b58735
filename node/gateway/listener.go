// Package gateway manages the TCP connections of clients that speak another store's protocol. It accepts them, reads
// and writes them, and enforces their logins and the limits on their number and memory. A Handler implements the
// protocol; the packages aerospike and redis have one each. A gateway only translates. Routing, replication and
// consistency are those of the node's own protocol, so a gateway holds no records.
//
//	client --> Listener --> goroutine ---> Handler ---- Lookup ----> this node's memory
//	  ^        accepts      reads all      parses and     |
//	  |                     ready input    translates     | a write, a read from a device,
//	  |                                                   v or a record of another master
//	  |                                                 Submit --> master --> replicas
//	  |                                                              |
//	  +-- one write <-- Worker.Out <-- Handler <-- Inbox <-----------+
//	                                   encodes     wakes the goroutine
//
// The goroutine reads up to 64 KiB of a pipeline, waits until all replies are in the Inbox, and sends the responses
// in one write. While that write is blocked, it buffers further input.
//
// A gateway repeats only a request that was certainly not applied, within a budget (Worker.MayRetry), and only while
// its client waits (Conn.HasHungUp). After any other failure, the client learns that its write is in doubt.
// After a pause of the process, a client may have timed out and written elsewhere. Writes that waited too long are
// therefore not applied.
//
// After QUIT, a protocol error or the end of the input, a connection sends all earlier responses and ends its output.
// Unread input would make the kernel reset the connection, so the node discards input until the client closes. It
// stops waiting once the client has acknowledged everything and has been silent for 250 ms, or after 30 s. A stopping
// node closes its Redis connections in the same way, but waits at most 2 s. The node closes a connection at once if
// it holds too much memory, uses a removed password, or exceeds the Aerospike idle timeout.
//
// Invariant: one goroutine serves a connection, with or without TLS, so its responses are in request order.
//
// Start reading at Handler, then Conn.serve.
package gateway

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/gateway/logins"
	"headroom/node/internal/fdlimit"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member/stats"
	"headroom/node/internal/protocol/overload"
)

// Config configures a Listener. Listen and Log are required.
type Config struct {
	Listen string        // HOST:PORT
	TLS    *tls.Config   // nil disables TLS
	Logins *logins.Table // nil requires no login
	Log    *slog.Logger
	// MaxConns limits the open connections; further ones get Protocol.Rejection. Zero means defaultMaxConns.
	MaxConns int
	// FDGuard rejects connections when file descriptors are short. It may be nil.
	FDGuard *fdlimit.Guard
	// Budget is the node's limit on bytes in flight. Nil means no limit.
	Budget *inflight.Budget
	// IsExcluded reports whether the cluster serves without this node. The Listener then closes all connections, because
	// clients look for another node only when theirs seems dead. It may be nil.
	IsExcluded func() bool
}

// Protocol is the part of a gateway that a Listener calls.
type Protocol struct {
	// NewHandler returns the Handler for a new Worker.
	NewHandler func(*Worker) Handler
	// OnTick is called five times a second.
	OnTick func()
	// IdleTimeout is how long an idle connection stays open. Zero means no limit.
	IdleTimeout time.Duration
	// MaxRequestAge is the time after which a client may have timed out, and written the record elsewhere.
	MaxRequestAge time.Duration
	// Rejection is sent to a connection beyond Config.MaxConns or Config.FDGuard, which is then closed.
	Rejection []byte
}

const (
	defaultMaxConns = 15_000 // the default of Aerospike's proto-fd-max
	// tickInterval is the interval of the periodic checks.
	tickInterval = 200 * time.Millisecond
	// handshakeTimeout limits the TLS handshake.
	handshakeTimeout = 10 * time.Second
	// At most maxRejections connections at a time get rejectionTimeout for the TLS handshake that precedes Protocol.Rejection.
	// They are few, because they cost CPU time, and may hold reserved file descriptors.
	maxRejections    = 4
	rejectionTimeout = time.Second
	// The process counts as paused if two ticks of tickInterval are more than pauseThreshold apart.
	pauseThreshold = 500 * time.Millisecond
)

// Stats holds the counters since the start.
type Stats struct {
	Accepted  atomic.Uint64 // connections accepted
	Requests  stats.Counter
	Malformed atomic.Uint64 // connections closed because of a message that does not parse
	Rejected  atomic.Uint64 // connections rejected because of the limit on connections or open files
	TimedOut  atomic.Uint64 // connections closed because they were idle or slow, or had a stale request
}

// Listener serves clients until Close.
type Listener struct {
	cfg       Config
	protocol  Protocol
	log       *slog.Logger
	tcp       *net.TCPListener
	stats     Stats
	startedAt time.Time

	lastTick   atomic.Int64 // the time of runPeriodicChecks' last tick, in nanoseconds since the start
	pauseCount atomic.Int32 // the number of pauses of this process, plus one so that it is never zero

	workers sync.Pool
	buffers bufferPools

	retryMu sync.Mutex // guards retries
	retries overload.Budget

	mu        sync.Mutex // guards conns
	conns     map[*Conn]struct{}
	done      chan struct{}
	closeOnce sync.Once
	wg        sync.WaitGroup
}

// Listen opens the socket. Connections wait until Serve is called.
func Listen(cfg Config) (*Listener, error) {
	if cfg.MaxConns == 0 {
		cfg.MaxConns = defaultMaxConns
	}
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, err
	}
	ls := &Listener{
		cfg:       cfg,
		log:       cfg.Log,
		tcp:       ln.(*net.TCPListener),
		startedAt: time.Now(),
		conns:     map[*Conn]struct{}{},
		done:      make(chan struct{}),
	}
	ls.workers.New = func() any { return newWorker(ls) }
	ls.pauseCount.Store(1)
	return ls, nil
}

// Serve begins to serve connections, and returns.
func (ls *Listener) Serve(p Protocol) {
	ls.protocol = p
	ls.wg.Go(ls.accept)
	ls.wg.Go(ls.runPeriodicChecks)
}

// Done returns a channel that is closed when Close is called.
func (ls *Listener) Done() <-chan struct{} { return ls.done }

// Uptime returns the time since Listen.
func (ls *Listener) Uptime() time.Duration { return time.Since(ls.startedAt) }

// MaxConns returns the limit on open connections.
func (ls *Listener) MaxConns() int { return ls.cfg.MaxConns }

// Addr is the address on which the Listener listens.
func (ls *Listener) Addr() *net.TCPAddr { return ls.tcp.Addr().(*net.TCPAddr) }

// TLS reports whether connections are encrypted.
func (ls *Listener) TLS() bool { return ls.cfg.TLS != nil }

// Stats returns the counters.
func (ls *Listener) Stats() *Stats { return &ls.stats }

// Conns returns the number of open connections.
func (ls *Listener) Conns() int {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return len(ls.conns)
}

// Drain stops accepting connections, and closes each as soon as all its requests have their responses. A client that
// repeats its unanswered requests elsewhere then applies none twice. Drain returns when no connection is left, or after
// the limit.
func (ls *Listener) Drain(limit time.Duration) {
	ls.tcp.Close()
	ls.drainConns()

	for end := time.Now().Add(limit); ls.Conns() > 0 && time.Now().Before(end); {
		time.Sleep(5 * time.Millisecond)
	}
}

// drainConns makes each open connection close once all its requests have their responses.
func (ls *Listener) drainConns() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for c := range ls.conns {
		c.sock.drain()
	}
}

func (ls *Listener) isExcluded() bool { return ls.cfg.IsExcluded != nil && ls.cfg.IsExcluded() }

// Close closes all connections and waits for the Listener's goroutines to exit.
func (ls *Listener) Close() {
	ls.closeOnce.Do(func() {
		close(ls.done)
		ls.tcp.Close()
		ls.mu.Lock()
		for c := range ls.conns {
			c.sock.abort()
		}
		ls.mu.Unlock()
		ls.wg.Wait()
	})
}

// IsClosing reports whether Close has been called.
func (ls *Listener) IsClosing() bool {
	select {
	case <-ls.done:
		return true
	default:
		return false
	}
}

// accept accepts connections until the Listener closes.
func (ls *Listener) accept() {
	handshakes := make(chan struct{}, maxRejections)
	var warnedAt time.Time
	for {
		nc, err := ls.tcp.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // usually too many open files
			ls.stats.Rejected.Add(1)
			time.Sleep(10 * time.Millisecond)
			continue
		}
		if ls.isExcluded() {
			nc.Close()
			continue
		}

		ls.stats.Accepted.Add(1)
		isFull := ls.Conns() >= ls.cfg.MaxConns
		if isFull && time.Since(warnedAt) >= time.Minute { // the FDGuard has a warning of its own
			warnedAt = time.Now()
			ls.log.Warn("rejecting clients at the connection limit", "addr", ls.Addr().String(), "limit", ls.cfg.MaxConns,
				"next", "reduce the clients' connection pools, or add nodes")
		}
		if isFull || !ls.cfg.FDGuard.Admits(nc) {
			ls.reject(nc, handshakes)
		} else {
			ls.openConn(nc)
		}
	}
}

// reject sends Protocol.Rejection and closes c, without blocking. With TLS, it sends nothing if handshakes is full.
func (ls *Listener) reject(c net.Conn, handshakes chan struct{}) {
	ls.stats.Rejected.Add(1)
	send := func() {
		_ = c.SetDeadline(time.Now().Add(rejectionTimeout))
		_, _ = c.Write(ls.protocol.Rejection) // the client may have left
		c.Close()
	}

	switch {
	case !ls.TLS():
		send() // the send buffer is empty
	case len(handshakes) == cap(handshakes):
		c.Close()
	default:
		handshakes <- struct{}{}
		c = tls.Server(c, ls.cfg.TLS)
		ls.wg.Go(func() {
			send()
			<-handshakes
		})
	}
}

// runPeriodicChecks periodically detects pauses of the process, relieves the budget, applies Config.IsExcluded and calls
// OnTick. Once a second it closes the idle connections.
func (ls *Listener) runPeriodicChecks() {
	last := int64(0) // the uptimeSeconds of the last call of closeIdle
	t := time.NewTicker(tickInterval)
	defer t.Stop()
	for {
		select {
		case <-ls.done:
			return
		case <-t.C:
			beat := int64(time.Since(ls.startedAt))
			previous := ls.lastTick.Swap(beat)
			if beat-previous > int64(pauseThreshold) {
				ls.pauseCount.Add(1)
			} else if ls.cfg.Budget.Exceeded(inflight.LargeRequestBytes) {
				ls.closeLargest(previous) // spares the clients that have made progress since then
			}

			if ls.isExcluded() {
				ls.drainConns()
			}

			ls.protocol.OnTick()
			now := ls.uptimeSeconds()
			if now == last {
				continue
			}
			last = now
			ls.closeIdle(now)
		}
	}
}

// closeIdle closes the connections that have exceeded Protocol.IdleTimeout.
func (ls *Listener) closeIdle(now int64) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for c := range ls.conns {
		if c.isIdle(now) {
			ls.stats.TimedOut.Add(1)
			c.sock.abort()
		}
	}
}
