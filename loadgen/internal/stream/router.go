package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"headroom/loadgen/target"
)

// Router is the target for servers that own hash slots: a Redis Cluster, a primary behind
// Sentinels, or independent servers. An operation goes to the owner of its slot and follows
// redirects from there. The driver keeps Slots up to date.
type Router struct {
	baseTarget
	Spec  *target.Spec
	Slots atomic.Pointer[SlotMap]
	// Server returns the server at an address.
	Server func(addr string) *Server
	// Refresh reports that Slots may be out of date, and must not block. If addr is not empty,
	// that server should be queried first.
	Refresh func(addr string)
	// MayRetry reports whether a request that a server rejected with err is sent again until its deadline. It is nil if
	// slots never move. Otherwise Refresh must cause calls of ResendWaiting until no request waits.
	MayRetry func(err error) bool

	mu    sync.Mutex // guards lanes
	lanes []*routerLane
}

// NewShardedTarget returns the target for the independent servers at s.Addrs. errs[i] is the error from connecting to
// servers[i]. The servers get equal ranges of hash slots in the sorted order of their addresses, so a key
// maps to the same server regardless of the order of the list.
func NewShardedTarget(s *target.Spec, servers []*Server, errs []error) (target.Target, error) {
	if len(servers) == 1 {
		return servers[0], errs[0]
	}
	for i, addr := range s.Addrs {
		if errs[i] != nil {
			return nil, fmt.Errorf("%s: %w", addr, errs[i])
		}
	}
	return NewStaticRouter(s, EvenSlotMap(s.Addrs), servers), nil
}

// EvenSlotMap returns the map that NewShardedTarget uses for the servers at addrs.
func EvenSlotMap(addrs []string) *SlotMap {
	m := &SlotMap{Nodes: slices.Compact(slices.Sorted(slices.Values(addrs)))}
	for slot := range m.Owner {
		m.Owner[slot] = int16(slot * len(m.Nodes) / NumSlots)
	}
	return m
}

// NewStaticRouter returns a Router whose slots never move. servers must include all servers that m names.
func NewStaticRouter(s *target.Spec, m *SlotMap, servers []*Server) *Router {
	byAddr := map[string]*Server{}
	for _, server := range servers {
		byAddr[server.Spec.Addrs[0]] = server
	}
	c := &Router{Spec: s, Refresh: func(string) {}}
	c.Server = func(addr string) *Server { return cmp.Or(byAddr[addr], servers[0]) } // like Server.Connect, accept any address
	c.Slots.Store(m)
	return c
}

// Settings implements target.SettingsReporter for independent servers.
func (r *Router) Settings() map[string]string {
	settings := r.Server(r.Spec.Addrs[0]).Settings()
	if n := len(r.Servers()); n > 1 {
		settings["sharding"] = fmt.Sprintf("by the client, CRC16 of the key over %d independent servers", n)
	}
	return settings
}

// Connect implements QueryableTarget.
func (r *Router) Connect(ctx context.Context, addr string) (*Conn, error) {
	return r.Server(addr).Connect(ctx, addr)
}

// Servers implements QueryableTarget.
func (r *Router) Servers() []string { return append([]string(nil), r.Slots.Load().Nodes...) }

// CheckSupported implements target.Refuser.
func (r *Router) CheckSupported(k target.Kind) error {
	for _, addr := range r.Slots.Load().Nodes {
		if err := r.Server(addr).CheckSupported(k); err != nil {
			return err
		}
	}
	return nil
}

// Connections implements target.ConnectionCounter.
func (r *Router) Connections(int) int { return max(r.Spec.Connections, 1) * r.NumServers() }

// NumServers implements target.Pooler.
func (r *Router) NumServers() int { return len(r.Slots.Load().serversUnderLoad(r.Spec.FindReplicas)) }

// EvictionCount implements target.Evicter. It returns the sum over all primaries.
func (r *Router) EvictionCount(ctx context.Context) (sum int64, err error) {
	for _, addr := range r.Slots.Load().Nodes {
		n, err := r.Server(addr).EvictionCount(ctx)
		if err != nil {
			return sum, err
		}
		sum += n
	}
	return sum, nil
}

// Inspect implements target.Inspector.
func (r *Router) Inspect(ctx context.Context) (all target.Inspection, err error) {
	m := r.Slots.Load()
	slots := map[int16]float64{}
	for _, owner := range m.Owner {
		slots[owner]++
	}

	for i, addr := range m.Nodes {
		one, err := r.Server(addr).inspect(ctx, slots[int16(i)]/NumSlots)
		if err != nil {
			return all, fmt.Errorf("%s: %w", addr, err)
		}
		all.Records += one.Records
		all.CountAll = one.CountAll
		all.Limits = append(all.Limits, one.Limits...)
		all.UnknownLimit = cmp.Or(all.UnknownLimit, one.UnknownLimit)
	}
	return all, nil
}

// NewLane implements target.Target.
func (r *Router) NewLane(inFlight int, complete func(*target.Result)) (target.Lane, error) {
	return r.NewPoolLane(target.Pool{}, inFlight, complete)
}

// NewPoolLane implements target.Pooler.
func (r *Router) NewPoolLane(p target.Pool, inFlight int, complete func(*target.Result)) (target.PoolLane, error) {
	l := &routerLane{router: r, pool: p, onComplete: complete, maxInFlight: inFlight, servers: map[string]*serverLane{},
		waiting: map[string][]*request{}}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lanes = append(r.lanes, l)
	return l, nil
}

func (r *Router) openLanes() []*routerLane {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.lanes)
}

// ResendWaiting makes all lanes resend the requests that wait for former primaries. It reports whether
// any request still waits.
func (r *Router) ResendWaiting() (waiting bool) {
	for _, l := range r.openLanes() {
		waiting = l.reroute(r.Slots.Load()) || waiting
	}
	return waiting
}

// PollStalledServers returns the servers that have not responded to a pending request since the previous call.
func (r *Router) PollStalledServers() (addrs []string) {
	for _, l := range r.openLanes() {
		l.mu.Lock()
		for addr, server := range l.servers {
			for _, p := range server.pipes {
				if p.pollStalled() {
					addrs = append(addrs, addr)
				}
			}
		}
		l.mu.Unlock()
	}
	return addrs
}

// isRetryable reports whether a request that failed with err is sent again.
func (r *Router) isRetryable(err error) bool {
	return err != nil && r.MayRetry != nil && r.MayRetry(err)
}

// heldRequest is a request that waits, because a server has rejected it with err.
type heldRequest struct {
	*request
	err error
}

// resendHeld resends the held requests, and fails those that are overdue or whose lane is closed. A request that a
// former primary has rejected waits for the new one. resendHeld reports whether any request remains.
func (l *routerLane) resendHeld() (waiting bool) {
	var failed []target.Result
	l.mu.Lock()
	held := len(l.heldRequests)
	l.heldRequests = slices.DeleteFunc(l.heldRequests, func(h heldRequest) bool {
		if !l.isAliveLocked(h.request) {
			failed = append(failed, target.Result{Token: h.op.Token, Outcome: target.Failed, Err: h.err})
			return true
		}
		owner := l.ownerOf(h.request)
		awaitsPrimary := owner == h.addr && errors.Is(h.err, ErrReadOnly)
		return !awaitsPrimary && l.sendLocked(h.request, owner, false) == nil
	})
	waiting = len(l.heldRequests) > 0
	l.mu.Unlock()

	if held > 0 {
		l.Flush()
	}
	for i := range failed {
		l.onResult(&failed[i])
	}
	return waiting
}
