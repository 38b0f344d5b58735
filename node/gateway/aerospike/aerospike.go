// Package aerospike serves clients that speak the Aerospike wire protocol. Package gateway has their
// connections. This package responds to their info polls, and translates their requests for the node, which
// executes or forwards them. It stores no records and has no consistency logic. Headroom is not
// affiliated with or endorsed by Aerospike, Inc.
//
// Invariant: responses on a connection are in request order, because the protocol has no request
// IDs.
//
// Start reading at Start, then worker.HandleInput, worker.handleSingle and worker.translate. Package
// message has the layouts.
package aerospike

import (
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/gateway"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/internal/member/stats"
)

// Config configures a Gateway. Listen, Node and Log are required.
type Config struct {
	gateway.Config
	Node Node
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
	*gateway.Listener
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
	l, err := gateway.Listen(cfg.Config)
	if err != nil {
		return nil, err
	}

	g := &Gateway{Listener: l, cfg: cfg, node: cfg.Node}
	g.Refresh()

	// A client's first request is about records, or a login. The response to a login has its result in the place of Info1.
	overload := message.Head{Info1: byte(message.Overload), Info3: message.LastMessage, Result: message.Overload}
	rejection := overload.Append(message.BeginFrame(nil))
	message.EndFrame(rejection, 0, message.TypeRecord)

	l.Serve(gateway.Protocol{
		NewHandler:    func(w *gateway.Worker) gateway.Handler { return newWorker(g, w) },
		OnTick:        g.Refresh, // nothing announces the addresses of other members' Gateways
		IdleTimeout:   idleTimeout,
		MaxRequestAge: maxRequestAge,
		Rejection:     rejection,
	})
	return g, nil
}

// namespaceIndex returns the index of a namespace in Cluster.Namespaces, or -1.
func (g *Gateway) namespaceIndex(name []byte) int {
	namespaces := g.snapshot.Load().Namespaces
	for i := range namespaces {
		if namespaces[i].Name == string(name) {
			return i
		}
	}
	return -1
}

// masterBitmap returns the bitmap of the partitions that this node masters.
func (g *Gateway) masterBitmap(nsIndex int) *[512]byte {
	return &g.snapshot.Load().Namespaces[nsIndex].PartitionBitmaps[0]
}
