// Package redis serves Redis clients. Package gateway has their connections, and node/redis the effect of each
// command on a record. This package routes the commands to the masters of their keys, and describes the node and the
// cluster as clients expect.
//
// Invariant: the commands of one connection for one key take effect in order, and each at most once.
//
// Start reading at worker.HandleInput, then worker.drain.
package redis

import (
	"sync"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/gateway"
	"headroom/node/internal/member"
	"headroom/node/internal/member/stats"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/storage"
	"headroom/node/wire"
)

// Config configures a Gateway.
type Config struct {
	gateway.Config
	Node     Node
	Requests *stats.Requests // receives the sampled requests
	Version  string          // the node's release
	// ClusterMode redirects clients to the master of a key, instead of forwarding their commands.
	ClusterMode bool
	// MultiPerKey accepts a transaction with several keys, and such an MSET with strong consistency. Each is then
	// atomic only for each key.
	MultiPerKey bool
}

// Node is the namespace that a Gateway serves. All methods may be called from any goroutine.
type Node interface {
	// QueueLookup and NextLookup serve gets from memory, like the methods of member.Namespace.
	QueueLookup(l *member.Lookups, d *record.Digest, isUse bool)
	NextLookup(l *member.Lookups) (r wire.Reply, ok bool)
	// Submit executes a request at the record's master, which may be another node. It sets q.Namespace, and does not retain q.
	Submit(q *txn.Request)
	// Prefetch announces requests for some records. It has no visible effect.
	Prefetch(kind wire.Kind, digests []record.Digest)
	// Truncate deletes the records of a set on all nodes.
	Truncate(set string) error
	// LastTruncation returns a number that changes with each truncation of a set.
	LastTruncation(set string) uint32
	// CountWrite records a write in this node's wire.ChangeCounts.
	CountWrite(database uint8)
	// NowMS returns the node's time in milliseconds since the Unix epoch.
	NowMS() int64
	// IsStrong reports whether the namespace has strong consistency.
	IsStrong() bool
	Cluster() *Cluster
	Stats() Stats
	ResidentBytes() int64
	// Keyspace counts the keys in the partitions that this node masters.
	Keyspace() [record.RedisDatabases]storage.KeyCount
}

// Cluster describes the members of a View.
type Cluster struct {
	Self      cluster.NodeID
	Epoch     uint64   // zero before the first View
	Members   []Member // those with a Gateway in cluster mode, in the same order on all nodes
	Masters   [cluster.Partitions]cluster.NodeID
	IsEmpty   bool // this node holds no records
	EvictsLRU bool // the eviction policy is LRU

	View           cluster.View
	IsSettled      bool // the View found every replica complete and up to date
	ReadsDevices   bool // a get may have to wait for a device
	MaxRecordBytes int  // the size of the largest record that this node stores
}

// Member is a node with a Gateway.
type Member struct {
	ID   cluster.NodeID
	Host string
	Port int
}

// Stats describes this node.
type Stats struct {
	Fullest          Resource // the resource that is closest to stopping writes
	OnDevices        bool
	Evicted          uint64 // the records evicted since the start
	Evicts           bool
	EvictMemoryBytes int64  // the used memory above which records are evicted; 0 if there is none
	NodeAddr         string // the address for Headroom's own clients
}

// Resource is the namespace's memory, or one of its devices.
type Resource struct {
	Name       string
	UsedBytes  int64
	LimitBytes int64 // the usage at which writes stop; 0 without a limit
}

// Gateway serves clients until Close.
type Gateway struct {
	*gateway.Listener
	cfg  Config
	node Node

	refreshMu sync.Mutex // serializes Refresh
	topology  atomic.Pointer[topology]
	scripts   scriptCache

	lastClientID atomic.Int64
	calls        []stats.Counter // by index in redis.Commands
	hits, misses stats.Counter
	errors       stats.Errors[uint8] // by index in errorCodes
}

// Start starts a Gateway and returns once it is listening. cfg.Node must be ready for calls.
func Start(cfg Config) (*Gateway, error) {
	l, err := gateway.Listen(cfg.Config)
	if err != nil {
		return nil, err
	}

	g := &Gateway{Listener: l, cfg: cfg, node: cfg.Node, calls: make([]stats.Counter, len(redis.Commands))}
	g.Refresh()

	l.Serve(gateway.Protocol{
		NewHandler:    func(w *gateway.Worker) gateway.Handler { return newWorker(g, w) },
		OnTick:        g.tick,
		MaxRequestAge: retryTimeout,
		Rejection:     []byte("-ERR max number of clients reached\r\n"),
	})
	return g, nil
}

func (g *Gateway) tick() {
	g.Refresh()
	g.renewUsedScripts()
}
