package server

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
	node        *Node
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

// openLinks opens the links before the node joins its cluster.
func (n *Node) openLinks() error {
	for _, c := range n.cfg.Links {
		l := &xdrShipper{
			node:  n,
			cfg:   c,
			log:   n.log.With("link", c.Name),
			wake:  make(chan struct{}, 1),
			conns: map[cluster.NodeID]*transport.Conn{},
		}
		var err error
		if c.Credentials != "" {
			if l.creds, err = certs.Load(c.Credentials); err != nil {
				return fmt.Errorf("link %s: %w", c.Name, err)
			}
			l.creds.GuardFiles(n.guardPath)
		}
		l.dialer, err = transport.NewDialer(transport.DialerConfig{Credentials: l.creds, Insecure: c.Credentials == "", Log: n.log})
		if err != nil {
			return fmt.Errorf("link %s: %w", c.Name, err)
		}
		l.core = n.core.OpenLink(xdrlink.Config{Name: c.Name, Host: l, Namespaces: c.Namespaces, Rate: c.Rate})
		n.links = append(n.links, l)
	}
	return nil
}

// closeLinks ends the connections to other clusters.
func (n *Node) closeLinks() {
	for _, l := range n.links {
		_ = l.dialer.Close() // a later comparison with the remote cluster finds unshipped changes
	}
}

// run ships changes to the remote cluster until ctx ends.
func (l *xdrShipper) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.wake:
		case <-timer.C:
		}
		pauseUntil, next := l.core.Tick(l.node.monotonicNow())
		timer.Reset(pauseUntil.Sub(l.node.monotonicNow()))
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		timer.Reset(next.Sub(l.node.monotonicNow()))
	}
}

// maintainConns maintains connections to the nodes of the remote cluster until ctx ends.
func (l *xdrShipper) maintainConns(ctx context.Context) {
	runEvery(ctx, linkDialInterval, func() {
		var wg sync.WaitGroup
		for _, addr := range l.unconnectedAddrs() {
			wg.Go(func() { l.connect(ctx, addr) })
		}
		wg.Wait()
		l.closeSilentConns()
		l.logState()
	})
}

// unconnectedAddrs returns the addresses of remote nodes that are not connected. If none is connected, it
// includes the seeds, because the remote cluster may have moved.
func (l *xdrShipper) unconnectedAddrs() (addrs []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, addr := range l.peers {
		if l.conns[id] == nil {
			addrs = append(addrs, cmp.Or(l.cfg.Addresses[addr], addr))
		}
	}
	if len(l.conns) == 0 {
		addrs = append(addrs, l.cfg.Seeds...)
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

func (l *xdrShipper) connect(ctx context.Context, addr string) {
	ctx, cancel := context.WithTimeout(ctx, dialLinkTimeout)
	defer cancel()
	if _, err := l.dialer.Dial(ctx, addr, l); err != nil {
		l.recordError(err)
	}
}

// countUnconnected returns the number of remote nodes that are not connected, and why the last attempt
// failed.
func (l *xdrShipper) countUnconnected() (missing int, why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.peers {
		if l.conns[id] == nil {
			missing++
		}
	}
	return missing, l.lastErr
}

func (l *xdrShipper) recordError(err error) {
	l.mu.Lock()
	l.lastErr = strings.ReplaceAll(err.Error(), "\n", "; ") // a dial error has one line per protocol
	l.mu.Unlock()
}

var errLinkSilent = fmt.Errorf("the remote cluster has not responded for %v", linkSilenceTimeout)

// lastReceived returns the variable that records when c last received data, as a value of Node.monotonicNow.
func lastReceived(c *transport.Conn) *atomic.Int64 { return c.State.(*atomic.Int64) }

// closeSilentConns closes connections that have received nothing for linkSilenceTimeout.
func (l *xdrShipper) closeSilentConns() {
	var silent []*transport.Conn
	l.mu.Lock()
	for _, c := range l.conns {
		if l.node.monotonicNow().Sub(cluster.Instant(lastReceived(c).Load())) > linkSilenceTimeout {
			silent = append(silent, c)
		}
	}
	l.mu.Unlock()
	for _, c := range silent {
		c.Close(errLinkSilent)
	}
}

// Opened implements transport.Handler. It closes a second connection to the same node.
func (l *xdrShipper) Opened(c *transport.Conn) {
	id := c.Peer().Node
	c.State = new(atomic.Int64)
	lastReceived(c).Store(int64(l.node.monotonicNow()))
	l.mu.Lock()
	first := l.conns[id] == nil
	if first {
		l.conns[id] = c
	}
	l.mu.Unlock()
	if !first {
		c.Close(nil)
		return
	}
	l.core.ConnOpened(id)
}

// Frames implements transport.Handler.
func (l *xdrShipper) Frames(c *transport.Conn, h wire.Header, payload []byte) {
	lastReceived(c).Store(int64(l.node.monotonicNow()))
	if err := l.core.Receive(c.Peer().Node, h, payload); err != nil {
		c.Close(err)
	}
}

// Drained implements transport.Handler.
func (l *xdrShipper) Drained(*transport.Conn) {}

// Closed implements transport.Handler.
func (l *xdrShipper) Closed(c *transport.Conn, err error) {
	id := c.Peer().Node
	l.mu.Lock()
	mine := l.conns[id] == c
	if mine {
		delete(l.conns, id)
		l.lastErr = err.Error()
	}
	l.mu.Unlock()
	if mine {
		l.core.ConnClosed(id)
	}
}

// Connect implements xdrlink.Host.
func (l *xdrShipper) Connect(peers map[cluster.NodeID]string) {
	l.mu.Lock()
	l.peers = peers
	l.mu.Unlock()
}

// Send implements xdrlink.Host.
func (l *xdrShipper) Send(to cluster.NodeID, h wire.Header, m framing.Message) bool {
	l.mu.Lock()
	c := l.conns[to]
	l.mu.Unlock()
	return c != nil && c.Append(func(b []byte) []byte { return appendFrame(b, h, m) }) == nil
}

// Wake implements xdrlink.Host.
func (l *xdrShipper) Wake() { signal(l.wake) }

// CPUWaitTime implements xdrlink.Host.
func (l *xdrShipper) CPUWaitTime() time.Duration {
	return runQueueTime() / time.Duration(runtime.GOMAXPROCS(0))
}

// logState logs changes of the link's state.
func (l *xdrShipper) logState() {
	s := l.status()
	if s.State == l.loggedState {
		return
	}
	l.loggedState = s.State
	if s.State == linkUpToDate || s.State == linkBehind {
		l.log.Info("XDR link is up", "state", s.State, "cluster_number", s.Number)
	} else {
		l.log.Warn("XDR link is not shipping", "state", s.State, "why", s.Why)
	}
}
