// Package gateway serves clients that speak the Aerospike wire protocol. Package listener has their
// connections. This package responds to their info polls, and translates their requests for the node, which
// executes or forwards them. It stores no records and has no consistency logic. Headroom is not
// affiliated with or endorsed by Aerospike, Inc.
//
// Invariant: responses on a connection are in request order, because the protocol has no request
// IDs.
//
// Start reading at Start, then worker.HandleInput, worker.handleSingle and worker.translate. Package
// message has the layouts.
package gateway

import (
	"crypto/tls"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/gateway/listener"
	"headroom/node/gateway/logins"
	"headroom/node/gateway/message"
	"headroom/node/internal/fdlimit"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member/stats"
)

// Config configures a Gateway. Listen, Node and Log are required.
type Config struct {
	Listen string // HOST:PORT
	Node   Node
	TLS    *tls.Config   // nil disables TLS
	Logins *logins.Table // nil requires no login
	Log    *slog.Logger
	// MaxConns limits the open connections; further ones are closed. Zero means 15,000.
	MaxConns int
	// FDGuard rejects connections when file descriptors are short. It may be nil.
	FDGuard *fdlimit.Guard
	// Budget is the node's limit on bytes in flight. Nil means no limit.
	Budget *inflight.Budget
	// Version is reported to clients that request it.
	Version string
	// Requests receives the sampled requests, by namespace. It may be nil.
	Requests []*stats.Requests
}

const (
	// idleTimeout is how long an idle connection stays open. It exceeds the 55 s for which clients keep an idle connection.
	idleTimeout = 5 * time.Minute
	// maxRequestAge is how long a request may wait before it is dropped. Clients usually time out after one second.
	maxRequestAge = 500 * time.Millisecond
	// TendInterval is the interval at which clients poll the partition map.
	TendInterval = time.Second
)

// Gateway serves clients until Close.
type Gateway struct {
	*listener.Listener
	cfg  Config
	node Node

	snapshot     atomic.Pointer[snapshot]
	refreshMu    sync.Mutex // guards generation and lastReplicas
	generation   int        // increases with each change of lastReplicas
	lastReplicas string     // the last value of snapshot.replicas while the node was a member

	errors stats.Errors[message.Result]
}

// Start starts a Gateway and returns once it is listening. cfg.Node must be ready for calls.
func Start(cfg Config) (*Gateway, error) {
	l, err := listener.Listen(listener.Config{
		Listen: cfg.Listen, TLS: cfg.TLS, Logins: cfg.Logins, Log: cfg.Log,
		MaxConns: cfg.MaxConns, FDGuard: cfg.FDGuard, Budget: cfg.Budget,
	})
	if err != nil {
		return nil, err
	}

	g := &Gateway{Listener: l, cfg: cfg, node: cfg.Node}
	g.Refresh()

	err = l.Serve(listener.Protocol{
		NewHandler:    func(w *listener.Worker) listener.Handler { return newWorker(g, w) },
		OnTick:        g.Refresh, // nothing announces the addresses of other members' Gateways
		IdleTimeout:   idleTimeout,
		MaxRequestAge: maxRequestAge,
	})
	if err != nil {
		return nil, err
	}
	return g, nil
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
