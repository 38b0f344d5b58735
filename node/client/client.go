package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// Client is a connection to a cluster, created by Dial. It is safe for concurrent use. One
// Client per process is usually enough, because it multiplexes all operations over one
// connection per node.
type Client struct {
	cfg    Config
	dialer dialer
	epoch  time.Time
	ctx    context.Context // ends the client's own goroutines
	cancel context.CancelFunc
	wg     sync.WaitGroup

	closing          atomic.Bool
	routes           atomic.Pointer[routes]         // the current routing table; never nil
	nearby           atomic.Pointer[nearbyReplicas] // the replicas in Config.ReadZone; nil if that is not set
	routesChanged    atomic.Bool                    // map or connections changed since the last pass of runTimer
	timerWake        chan struct{}                  // capacity 1: wakes runTimer
	timerIdle        atomic.Bool                    // runTimer is sleeping for longer than timerTick
	ticksNeeded      atomic.Bool                    // requestTimerTicks was called since the last pass of runTimer
	connectedMembers atomic.Int32                   // number of connected members
	connectedChanged chan struct{}                  // capacity 1: connectedMembers became zero or one
	lateReplies      atomic.Uint64                  // replies that arrived after their call had ended
	unknownFrames    atomic.Uint64                  // frames of an unknown kind
	syncCallPool     sync.Pool                      // *syncCall
	batchPool        sync.Pool                      // *batchBuffers
	strongNamespaces [256]atomic.Bool               // by namespace index: the namespace is known to use strong consistency
	meanValueBytes   [256]atomic.Int64              // by namespace index; maintained only with Config.ReadZone
	votes            votes

	mu        sync.Mutex // guards all below
	mapMerger route.MapMerger
	nodes     map[cluster.NodeID]*node // the current members
	// allNodes holds the current members and the recently departed ones. The connection to a departed
	// member is kept for route.MapMerger.Linger.
	allNodes       []*node
	countersByNode map[cluster.NodeID]*nodeCounters // statistics for every node ID ever seen
	mapsSeen       uint64
	mapsApplied    uint64
	seedErr        error  // the last error from dialing a seed, or a member while none was connected
	removedSeed    string // the last explanation from a node that has been removed from its cluster

	parkMu        sync.Mutex      // guards all below
	parked        []*Call         // calls that wait for a master, or for their next attempt
	parkClosed    bool            // the client is closing, so park rejects calls
	nextTimerWake cluster.Instant // when runTimer wakes by itself
	rng           *rand.Rand      // for jitter
}

// Dial discovers the cluster through its seeds, fetches the partition map and connects to at
// least one node. It connects to the others in the background. Dial retries the seeds until ctx
// ends or Config.DialTimeout passes, so a client can start before its cluster. The caller must
// Close the Client.
func Dial(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	d, err := newTransportDialer(ctx, &cfg)
	if err != nil {
		return nil, err
	}
	return dialWith(ctx, cfg, d)
}

// dialWith is like Dial, but opens its connections with d. The client closes d.
func dialWith(ctx context.Context, cfg Config, d dialer) (*Client, error) {
	c := newClient(cfg, d)
	c.wg.Go(c.runTimer)
	c.wg.Go(c.discoverMembers)
	ctx, cancel := context.WithTimeout(ctx, c.cfg.DialTimeout)
	defer cancel()
	if err := c.awaitMember(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// newClient returns a client whose goroutines have not started.
func newClient(cfg Config, d dialer) *Client {
	c := &Client{
		cfg:              cfg.withDefaults(),
		dialer:           d,
		epoch:            time.Now(),
		timerWake:        make(chan struct{}, 1),
		connectedChanged: make(chan struct{}, 1),
		nodes:            make(map[cluster.NodeID]*node),
		countersByNode:   make(map[cluster.NodeID]*nodeCounters),
		rng:              rand.New(rand.NewPCG(rand.Uint64(), 0)),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.syncCallPool.New = newSyncCall
	c.batchPool.New = func() any { return new(batchBuffers) }
	c.votes.NextSeq = c.votes.nextSeq
	c.votes.NewestReadSeq = c.newestReadSeq
	c.routes.Store(&routes{partitionMap: new(wire.Map), replaced: make(chan struct{})})
	return c
}

// awaitMember waits for a map and a connection to one of its members.
func (c *Client) awaitMember(ctx context.Context) error {
	t := time.NewTicker(minTimerTick)
	defer t.Stop()
	// A member may be connected just before the partition map that lists it is installed, so check both.
	for c.connectedMembers.Load() == 0 || len(c.routes.Load().partitionMap.Members) == 0 {
		select {
		case <-t.C:
		case <-ctx.Done():
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.removedSeed != "" {
				return fmt.Errorf("client: no member responds at %v: %s (%w)", c.cfg.Seeds, c.removedSeed, context.Cause(ctx))
			}
			if c.seedErr == nil {
				c.seedErr = errors.New("no response")
			}
			return fmt.Errorf("client: no node responds at %v: %w (%w)", c.cfg.Seeds, c.seedErr, context.Cause(ctx))
		}
	}
	return nil
}

// recordRemovedNode records the explanation of a node that has been removed from its cluster.
func (c *Client) recordRemovedNode(id cluster.NodeID, text []byte) {
	const maxBytes = 1024

	printable := strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return -1
	}, string(text[:min(len(text), maxBytes)]))

	c.mu.Lock()
	defer c.mu.Unlock()
	c.removedSeed = id.String() + " says: " + printable
}

func (c *Client) recordSeedError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seedErr = err
}

// Close closes all connections and waits for the client's goroutines to exit. Reads and unsent
// writes in flight fail with ErrClosed, and writes that were sent fail with ErrInDoubt. Close is
// idempotent. Do not call it from Call.Done.
func (c *Client) Close() error {
	c.mu.Lock() // receiveMap checks closing under mu, so no connection begins afterwards
	again := c.closing.Swap(true)
	c.mu.Unlock()
	if again {
		c.wg.Wait()
		return nil
	}
	c.closeParked()
	c.cancel()
	c.wg.Wait()
	return c.dialer.close()
}

// Now returns the monotonic time since Epoch. It is the clock of Call.Submitted and
// Call.Completed.
func (c *Client) Now() cluster.Instant { return cluster.Instant(time.Since(c.epoch)) }

// Epoch returns the time at which Now was zero.
func (c *Client) Epoch() time.Time { return c.epoch }

// NamespaceIndex returns the value of Call.Namespace for a namespace, or ErrNoNamespace. This is
// the namespace's index in Map().Namespaces. It stays valid for the life of the Client, even if
// other namespaces are added or removed.
func (c *Client) NamespaceIndex(name string) (uint8, error) {
	i := c.routes.Load().namespace(name)
	if i < 0 {
		return 0, fmt.Errorf("%w: %q", ErrNoNamespace, name)
	}
	return uint8(i), nil
}

// Map returns the current partition map. The caller must not modify it. An entry of Namespaces
// without a name is unused.
func (c *Client) Map() *wire.Map { return c.routes.Load().partitionMap }

// Member is one member of the cluster.
type Member struct {
	Node      cluster.NodeID
	Rack      cluster.RackID
	Addr      string
	Connected bool // this client has a connection to the member
}

// Members returns the members in the current map, in descending order of node ID.
func (c *Client) Members() []Member {
	r := c.routes.Load()
	out := make([]Member, len(r.partitionMap.Members))
	for i, x := range r.partitionMap.Members {
		out[i] = Member{Node: x.Node, Rack: x.Rack, Addr: x.Addr, Connected: r.nodes[i].conn.Load() != nil}
	}
	return out
}

// Stats holds the client's counters since Dial.
type Stats struct {
	Nodes       []NodeStats // every node seen so far, ordered by ID
	Parked      int         // calls waiting for a master now
	InFlight    int         // calls waiting for a reply now
	MapsSeen    uint64      // maps received
	MapsUsed    uint64      // maps that changed a route
	LateReplies uint64      // replies that arrived after their call had ended
	Unknown     uint64      // frames of an unknown kind
}

// NodeStats holds the counters for one node.
type NodeStats struct {
	Node      cluster.NodeID
	InFlight  int    // calls waiting for a reply now
	Sent      uint64 // requests sent, including retries
	Answered  uint64 // replies of any status
	Retries   uint64 // replies with a retryable status
	Failovers uint64 // calls rerouted because the node failed or lost mastership
	Connects  uint64 // connections opened
}

// Stats returns the current counters. The snapshot is not atomic across nodes.
func (c *Client) Stats() Stats {
	c.parkMu.Lock()
	s := Stats{Parked: len(c.parked), LateReplies: c.lateReplies.Load(), Unknown: c.unknownFrames.Load()}
	c.parkMu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	s.MapsSeen, s.MapsUsed = c.mapsSeen, c.mapsApplied
	for id, st := range c.countersByNode {
		s.Nodes = append(s.Nodes, NodeStats{
			Node:      id,
			Sent:      st.sent.Load(),
			Answered:  st.responses.Load(),
			Retries:   st.retries.Load(),
			Failovers: st.failovers.Load(),
			Connects:  st.connects.Load(),
		})
	}
	slices.SortFunc(s.Nodes, func(a, b NodeStats) int { return cmp.Compare(a.Node, b.Node) })
	for _, n := range c.allNodes {
		cn := n.conn.Load()
		if cn == nil {
			continue
		}
		i := slices.IndexFunc(s.Nodes, func(x NodeStats) bool { return x.Node == n.id })
		cn.mu.Lock()
		s.Nodes[i].Sent += cn.requestsSent
		s.Nodes[i].Answered += cn.repliesReceived
		s.Nodes[i].InFlight += cn.inFlight
		s.InFlight += cn.inFlight
		cn.mu.Unlock()
	}
	return s
}
