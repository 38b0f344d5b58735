package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/watchdog"
)

// The reasons for closing a connection that hangs. Each has at most maxCloseReasonLen bytes.
var (
	errHungPeerReachable   = fmt.Errorf("%w: a new one works, so probably the path MTU fell, or a firewall or NAT dropped the connection", ErrHung)
	errHungPeerUnreachable = fmt.Errorf("%w: no new one succeeds, so the peer is paused or unreachable, or the path MTU is below 1280 bytes", ErrHung)
)

// probeTimeout bounds a probe. A peer that needs longer is so slow that its silence does not prove a hang.
const probeTimeout = 2 * time.Second

// watcher runs the watchdog for the connections of a host. One goroutine owns it.
type watcher struct {
	host *host
	// listenAddr returns the address at which a node accepts connections, or the zero address if it
	// is unknown. It is nil for a Dialer.
	listenAddr func(cluster.NodeID) netip.AddrPort
	backoffs   map[backoffKey]watchdog.Backoff
	probes     map[cluster.NodeID]*probe // probes in flight; all connections with one node share a probe
}

// backoffKey identifies a watchdog backoff. A connection and its replacement have the same key.
type backoffKey struct {
	node cluster.NodeID
	connPurpose
	accepted bool
}

// watchState is the watcher's state for one connection.
type watchState struct {
	monitor watchdog.Monitor
	reads   uint64 // number of reads at the last tick
	probe   *probe // the last probe that monitor requested, or nil

	nextKeepalive time.Duration // the earliest time for the next keepalive to a client
}

// probe is a handshake that tests whether a peer responds.
type probe struct{ result atomic.Uint32 }

func (p *probe) state() watchdog.ProbeState {
	if p == nil {
		return watchdog.Pending
	}
	return watchdog.ProbeState(p.result.Load())
}

// runWatcher sends keepalives and closes hung connections until the host closes.
func (h *host) runWatcher(listenAddr func(cluster.NodeID) netip.AddrPort) {
	w := watcher{host: h, listenAddr: listenAddr, backoffs: map[backoffKey]watchdog.Backoff{}, probes: map[cluster.NodeID]*probe{}}
	t := time.NewTicker(watchdog.TickInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-h.ctx.Done():
			return
		}

		// A Dialer sends no keepalives, so its watcher has work only while input is expected. The watcher sleeps
		// otherwise, because a process may have hundreds of idle Dialers. watcherMayRest is set before the tick, so
		// that a concurrent send is either seen by the tick or wakes the watcher.
		mayRest := h.watcherWake != nil
		h.watcherMayRest.Store(mayRest)
		if expectsInput := w.tick(h.now()); expectsInput || !mayRest {
			continue
		}

		select {
		case <-h.watcherWake:
		case <-h.ctx.Done():
			return
		}
		select {
		case <-t.C: // discard a tick from the sleep, which would count as an interval of silence
		default:
		}
	}
}

// wakeWatcher ends the rest of the watcher. Call it after a connection has begun to expect input.
func (h *host) wakeWatcher() {
	if h.watcherMayRest.Load() && h.watcherMayRest.Swap(false) {
		signal(h.watcherWake)
	}
}

// tick checks all connections once, and reports whether any of the monitored ones expects input.
func (w *watcher) tick(now time.Duration) (expectsInput bool) {
	maps.DeleteFunc(w.backoffs, func(_ backoffKey, b watchdog.Backoff) bool { return b.Expired(now) })
	maps.DeleteFunc(w.probes, func(_ cluster.NodeID, p *probe) bool { return p.state() != watchdog.Pending })

	var unreachable []cluster.NodeID
	for _, c := range w.host.allConns() {
		c.keepAlive(now)
		if !c.isMonitored() {
			continue
		}
		expectsInput = expectsInput || c.expectsInput()
		w.check(c, now)
		if c.watchState.monitor.Unreachable() {
			unreachable = append(unreachable, c.peer.Node)
		}
	}
	w.host.unreachable.Store(&unreachable)
	return expectsInput
}

// check advances the monitor of c by one interval, and carries out the monitor's decision.
func (w *watcher) check(c *Conn, now time.Duration) {
	reads := c.progress.reads()
	sample := watchdog.Sample{Now: now, Probe: c.watchState.probe.state()}
	sample.Silent = reads == c.watchState.reads && !c.isBusy() && c.expectsInput()
	c.watchState.reads = reads

	key := backoffKey{c.peer.Node, connPurpose{c.peer.Class, c.peer.Stripe}, c.accepted}
	backoff := w.backoffs[key]
	switch c.watchState.monitor.Tick(sample, &backoff) {
	case watchdog.Probe:
		w.backoffs[key] = backoff
		c.watchState.probe = w.startProbe(c.peer)
	case watchdog.Replace:
		w.host.spawn(func() { c.Close(errHungPeerReachable) }) // Close waits for QUIC, which would delay keepalives
	case watchdog.Abandon:
		w.host.spawn(func() { c.Close(errHungPeerUnreachable) })
	}
}

// startProbe starts a probe of a peer and returns it. If a probe of the peer is already in flight, it returns that probe.
func (w *watcher) startProbe(peer Peer) *probe {
	if p := w.probes[peer.Node]; p != nil {
		return p
	}
	at, _ := netip.ParseAddrPort(peer.Addr.String()) // the probe of an invalid address fails
	if w.listenAddr != nil {
		at = cmp.Or(w.listenAddr(peer.Node), at)
	}
	p := new(probe)
	w.probes[peer.Node] = p
	w.host.spawn(func() { p.result.Store(uint32(w.host.probeHandshake(at, peer.Node))) })
	return p
}

// probeHandshake opens and closes a client connection, which does not disturb a node's other
// connections. A rejection counts as a success, because it shows that the peer responds.
func (h *host) probeHandshake(at netip.AddrPort, node cluster.NodeID) watchdog.ProbeState {
	ctx, cancel := context.WithTimeout(h.ctx, probeTimeout)
	defer cancel()
	by, err := h.dialAddr(ctx, at, connPurpose{class: ClassClient}, node)
	var rejected *quic.ApplicationError
	switch {
	case err == nil:
		by.Abort(codeNormalClose, "")
	case errors.As(err, &rejected) && rejected.Remote, errors.Is(h.translateError(err), ErrPeerRejected):
	default:
		return watchdog.Failed
	}
	return watchdog.Succeeded
}

// isUnreachable reports whether a connection with a node is stalled, and no probe has succeeded yet.
func (h *host) isUnreachable(node cluster.NodeID) bool {
	nodes := h.unreachable.Load()
	return nodes != nil && slices.Contains(*nodes, node)
}

const (
	// hangRetention is how long a Hang is listed after its last occurrence.
	hangRetention = 5 * time.Minute
	// hangLogInterval limits the log messages for one Hang, because all clients may hang at once.
	hangLogInterval = 10 * time.Second
)

// Hang summarizes the connections of one class with one peer that were closed recently because they hung.
type Hang struct {
	Node  cluster.NodeID // zero stands for all clients
	Class Class
	Addr  string        // address of the last connection
	Count int           // number of connections
	Ago   time.Duration // time since the last connection was closed
}

// hangLog holds the recent hangs of a host, at most one entry for each node and class.
type hangLog struct {
	mu      sync.Mutex // guards entries
	entries []hangEntry
}

type hangEntry struct {
	Hang
	closedAt, loggedAt time.Duration // values of host.now
}

func (l *hangLog) expireLocked(now time.Duration) {
	l.entries = slices.DeleteFunc(l.entries, func(e hangEntry) bool { return now-e.closedAt > hangRetention })
}

// add records a hung connection, and reports whether to log it.
func (l *hangLog) add(c *Conn, now time.Duration) bool {
	node := c.peer.Node
	if !c.isMonitored() {
		node = 0 // accepted client connections share one entry
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked(now)
	i := slices.IndexFunc(l.entries, func(e hangEntry) bool { return e.Node == node && e.Class == c.peer.Class })
	if i < 0 {
		i = len(l.entries)
		l.entries = append(l.entries, hangEntry{Hang: Hang{Node: node, Class: c.peer.Class}, loggedAt: now - hangLogInterval})
	}

	e := &l.entries[i]
	e.Addr = c.peer.Addr.String()
	e.closedAt = now
	e.Count++
	if now-e.loggedAt < hangLogInterval {
		return false
	}
	e.loggedAt = now
	return true
}

// recordHang counts and logs a connection that either end has closed with ErrHung.
func (h *host) recordHang(c *Conn, reason error) {
	h.stats.Hung.Add(1)
	if h.hangs.add(c, h.now()) {
		h.log.Warn("closed a hung connection", "peer", c.peer.Identity.String(), "addr", c.peer.Addr.String(),
			"class", c.peer.Class.String(), "stripe", c.peer.Stripe, "transport", string(c.Protocol()), "cause", reason)
	}
}

// Hangs returns the hangs of the last five minutes.
func (h *host) Hangs() (list []Hang) {
	now := h.now()
	h.hangs.mu.Lock()
	defer h.hangs.mu.Unlock()
	h.hangs.expireLocked(now)
	for _, e := range h.hangs.entries {
		e.Ago = now - e.closedAt
		list = append(list, e.Hang)
	}
	return list
}
