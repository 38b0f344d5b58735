package daemon

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/xdrlink"
	"headroom/node/transport"
	"headroom/node/transport/certs"
	"headroom/node/wire"
)

// LinkConfig configures an XDR link, which ships this cluster's changes to a remote cluster.
type LinkConfig struct {
	Name        string   // identifies the link in status, metrics and logs
	Seeds       []string // host:port of nodes in the remote cluster
	Credentials string   // directory that `certs link` created in the remote cluster; empty if that cluster is insecure
	Namespaces  []string // namespaces to ship; empty: all that both clusters have
	Rate        int64    // maximum bytes per second that this node ships; zero: adapts to the client load
	// Addresses maps the advertised address of a remote node to the address at which it is
	// reachable. Other nodes are dialed at their advertised address.
	Addresses map[string]string
}

// AcceptConfig allows a remote cluster to ship its changes to this one.
type AcceptConfig struct {
	Cluster    uint8    // Number of the remote cluster
	Namespaces []string // namespaces that it may ship; empty: all
}

const (
	// linkDialInterval is the interval at which a link dials the remote nodes that are not connected.
	linkDialInterval = 500 * time.Millisecond
	dialLinkTimeout  = 3 * time.Second
	// linkSilenceTimeout is how long a connection may receive nothing, although the link sends a greeting
	// every second. The link then reconnects, because QUIC retries a broken path with increasing
	// backoff and closes the connection only after 30 s.
	linkSilenceTimeout = 10 * time.Second
)

// xdrShipper is an XDR link with its connections. It implements xdrlink.Host.
type xdrShipper struct {
	node        *environment
	nodeState   func() string // returns Status.State
	cfg         LinkConfig
	log         *slog.Logger
	core        *xdrlink.Link
	creds       certs.Credentials
	dialer      *transport.Dialer
	wake        chan struct{} // capacity 1: wakes the goroutine that ships changes
	loggedState string        // the state that was logged last; only logState uses it

	mu      sync.Mutex // guards all below; nothing is called under it
	conns   map[cluster.NodeID]*transport.Conn
	peers   map[cluster.NodeID]string // the members of the remote cluster's View, with their addresses
	lastErr string                    // why the last connection failed or ended
}

// xdrLinks holds the XDR links of a node.
type xdrLinks struct {
	*environment
	dir       *dataDir
	nodeState func() string // returns Status.State

	all []*xdrShipper
}

// open opens the links before the node joins its cluster.
func (ls *xdrLinks) open() error {
	for _, c := range ls.cfg.Links {
		l := &xdrShipper{
			node:      ls.environment,
			nodeState: ls.nodeState,
			cfg:       c,
			log:       ls.log.With("link", c.Name),
			wake:      make(chan struct{}, 1),
			conns:     map[cluster.NodeID]*transport.Conn{},
		}
		var err error
		if c.Credentials != "" {
			if l.creds, err = certs.Load(c.Credentials); err != nil {
				return fmt.Errorf("link %s: %w", c.Name, err)
			}
			l.creds.GuardFiles(ls.dir.guardPath)
		}
		l.dialer, err = transport.NewDialer(transport.DialerConfig{Credentials: l.creds, Insecure: c.Credentials == "", Log: ls.log})
		if err != nil {
			return fmt.Errorf("link %s: %w", c.Name, err)
		}
		l.core = ls.core.OpenLink(xdrlink.Config{Name: c.Name, Host: l, Namespaces: c.Namespaces, Rate: c.Rate})
		ls.all = append(ls.all, l)
	}
	return nil
}

// close ends the connections to other clusters.
func (ls *xdrLinks) close() {
	for _, l := range ls.all {
		_ = l.dialer.Close() // a later comparison with the remote cluster finds unshipped changes
	}
}

// run ships changes to the remote cluster until ctx ends.
func (xs *xdrShipper) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-xs.wake:
		case <-timer.C:
		}

		// Until pauseUntil, the link gathers changes, and a wake-up has to wait.
		pauseUntil, next := xs.core.Tick(xs.node.monotonicNow())
		timer.Reset(pauseUntil.Sub(xs.node.monotonicNow()))
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		timer.Reset(next.Sub(xs.node.monotonicNow()))
	}
}

// maintainConns maintains connections to the nodes of the remote cluster until ctx ends.
func (xs *xdrShipper) maintainConns(ctx context.Context) {
	runEvery(ctx, linkDialInterval, func() {
		var wg sync.WaitGroup
		for _, addr := range xs.unconnectedAddrs() {
			wg.Go(func() { xs.connect(ctx, addr) })
		}
		wg.Wait()
		xs.closeSilentConns()
		xs.logState()
	})
}

// unconnectedAddrs returns the addresses of remote nodes that are not connected. If none is connected, it
// includes the seeds, because the remote cluster may have moved.
func (xs *xdrShipper) unconnectedAddrs() (addrs []string) {
	xs.mu.Lock()
	defer xs.mu.Unlock()
	for id, addr := range xs.peers {
		if xs.conns[id] == nil {
			addrs = append(addrs, cmp.Or(xs.cfg.Addresses[addr], addr))
		}
	}
	if len(xs.conns) == 0 {
		addrs = append(addrs, xs.cfg.Seeds...)
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

func (xs *xdrShipper) connect(ctx context.Context, addr string) {
	ctx, cancel := context.WithTimeout(ctx, dialLinkTimeout)
	defer cancel()
	if _, err := xs.dialer.Dial(ctx, addr, xs); err != nil {
		xs.recordError(err)
	}
}

// countUnconnected returns the number of remote nodes that are not connected, and why the last attempt
// failed.
func (xs *xdrShipper) countUnconnected() (missing int, why string) {
	xs.mu.Lock()
	defer xs.mu.Unlock()
	for id := range xs.peers {
		if xs.conns[id] == nil {
			missing++
		}
	}
	return missing, xs.lastErr
}

func (xs *xdrShipper) recordError(err error) {
	xs.mu.Lock()
	xs.lastErr = strings.ReplaceAll(err.Error(), "\n", "; ") // a dial error has one line per protocol
	xs.mu.Unlock()
}

var errLinkSilent = fmt.Errorf("the remote cluster has not responded for %v", linkSilenceTimeout)

// lastReceived returns the variable that records when c last received data, as a value of monotonicNow.
func lastReceived(c *transport.Conn) *atomic.Int64 { return c.State.(*atomic.Int64) }

// closeSilentConns closes connections that have received nothing for linkSilenceTimeout.
func (xs *xdrShipper) closeSilentConns() {
	var silent []*transport.Conn
	xs.mu.Lock()
	for _, c := range xs.conns {
		if xs.node.monotonicNow().Sub(cluster.Instant(lastReceived(c).Load())) > linkSilenceTimeout {
			silent = append(silent, c)
		}
	}
	xs.mu.Unlock()
	for _, c := range silent {
		c.Close(errLinkSilent)
	}
}

// Opened implements transport.Handler. It closes a second connection to the same node.
func (xs *xdrShipper) Opened(c *transport.Conn) {
	id := c.Peer().Node
	c.State = new(atomic.Int64)
	lastReceived(c).Store(int64(xs.node.monotonicNow()))
	xs.mu.Lock()
	first := xs.conns[id] == nil
	if first {
		xs.conns[id] = c
	}
	xs.mu.Unlock()
	if !first {
		c.Close(nil)
		return
	}
	xs.core.ConnOpened(id)
}

// Frames implements transport.Handler.
func (xs *xdrShipper) Frames(c *transport.Conn, h wire.Header, payload []byte) {
	lastReceived(c).Store(int64(xs.node.monotonicNow()))
	if err := xs.core.Receive(c.Peer().Node, h, payload); err != nil {
		c.Close(err)
	}
}

// Drained implements transport.Handler.
func (xs *xdrShipper) Drained(*transport.Conn) {}

// Closed implements transport.Handler.
func (xs *xdrShipper) Closed(c *transport.Conn, err error) {
	id := c.Peer().Node
	xs.mu.Lock()
	mine := xs.conns[id] == c
	if mine {
		delete(xs.conns, id)
		xs.lastErr = err.Error()
	}
	xs.mu.Unlock()
	if mine {
		xs.core.ConnClosed(id)
	}
}

// Connect implements xdrlink.Host.
func (xs *xdrShipper) Connect(peers map[cluster.NodeID]string) {
	xs.mu.Lock()
	xs.peers = peers
	xs.mu.Unlock()
}

// Send implements xdrlink.Host.
func (xs *xdrShipper) Send(to cluster.NodeID, h wire.Header, m framing.Message) bool {
	xs.mu.Lock()
	c := xs.conns[to]
	xs.mu.Unlock()
	return c != nil && c.Append(func(b []byte) []byte { return appendFrame(b, h, m) }) == nil
}

// Wake implements xdrlink.Host.
func (xs *xdrShipper) Wake() { signal(xs.wake) }

// CPUWaitTime implements xdrlink.Host.
func (xs *xdrShipper) CPUWaitTime() time.Duration {
	return runQueueTime() / time.Duration(runtime.GOMAXPROCS(0))
}

// logState logs changes of the link's state.
func (xs *xdrShipper) logState() {
	s := xs.status()
	if s.State == xs.loggedState {
		return
	}
	xs.loggedState = s.State
	if s.State == linkUpToDate || s.State == linkBehind {
		xs.log.Info("XDR link is up", "state", s.State, "cluster_number", s.Number)
	} else {
		xs.log.Warn("XDR link is not shipping", "state", s.State, "why", s.Why)
	}
}
