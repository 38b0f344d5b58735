// Package server embeds a node in a program or a test. The node is the same as that of headroom-node run, and the admin
// commands of headroom-node work with it, except set and reload. Package client reads and writes its records.
//
// The fields of Config and of its parts are described by
//
//	go doc headroom/node/internal/daemon.Config
package server

import (
	"context"

	"headroom/node/cluster"
	"headroom/node/internal/daemon"
	"headroom/node/status"
)

type (
	// Config configures a node. The zero value is a single-node, in-memory cluster on loopback with one namespace, "default".
	Config = daemon.Config
	// NamespaceConfig configures one namespace. It should be the same on all nodes.
	NamespaceConfig = daemon.NamespaceConfig
	// LinkConfig configures an XDR link, which ships this cluster's changes to a remote cluster.
	LinkConfig = daemon.LinkConfig
	// AcceptConfig allows a remote cluster to ship its changes to this one.
	AcceptConfig = daemon.AcceptConfig
	// Progress describes a slow start or stop to Config.OnProgress.
	Progress = daemon.Progress
	// RosterChange sets the voters of a strong-consistency namespace.
	RosterChange = daemon.RosterChange
	// Outcome is the result of a change, or the reason for its failure.
	Outcome = daemon.Outcome
)

// ErrConfig is wrapped by the error that Start returns for an invalid Config. In that case Start has changed nothing.
var ErrConfig = daemon.ErrConfig

// Node is a running node. Its methods may be called from any goroutine.
type Node struct{ node *daemon.Node }

// Start starts a node and returns once it is listening. The node then joins the cluster in the background. ctx applies
// only to startup. To stop the node, call Close or Leave.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	node, err := daemon.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &Node{node}, nil
}

// ID returns the node's ID.
func (n *Node) ID() cluster.NodeID { return n.node.ID() }

// Addr returns the host:port at which peers and clients reach the node.
func (n *Node) Addr() string { return n.node.Addr() }

// HTTPAddr returns the host:port of metrics, health and status, or "" if there is none.
func (n *Node) HTTPAddr() string { return n.node.HTTPAddr() }

// GatewayAddr returns the host:port for Aerospike clients, or "" if there is none.
func (n *Node) GatewayAddr() string { return n.node.GatewayAddr() }

// RedisAddr returns the host:port for Redis clients, or "" if there is none.
func (n *Node) RedisAddr() string { return n.node.RedisAddr() }

// Status returns the state of the cluster as this node sees it.
func (n *Node) Status() *status.Status { return n.node.Status() }

// AwaitJoined blocks until the node has caught up with its cluster, or has found that none of its peers is running.
// Another node may then be restarted. It fails only if ctx ends.
func (n *Node) AwaitJoined(ctx context.Context) error { return n.node.AwaitJoined(ctx) }

// SafeToStop reports whether every partition has a complete replica on another node, and gives the reason. Stop the node with
// Leave, because the others may need its vote until it has handed that over.
func (n *Node) SafeToStop() (safe bool, reason string) { return n.node.SafeToStop() }

// SetRoster changes the voters of a strong-consistency namespace. Only the principal can do this; other nodes return the
// principal's address in Outcome.Ask.
func (n *Node) SetRoster(c RosterChange) Outcome { return n.node.SetRoster(c) }

// ReloadLogins replaces the logins of Redis and Aerospike clients with those of the file at path. It closes the connections
// whose password was removed, and returns their number. After an error, nothing has changed.
func (n *Node) ReloadLogins(path string) (closed int, err error) { return n.node.ReloadLogins(path) }

// Failed returns a channel that receives an error if the node cannot continue. The caller must then Close the node.
func (n *Node) Failed() <-chan error { return n.node.Failed() }

// Leave hands the node's partitions over, notifies the other members and closes the node. It waits until they no longer
// need this node, Config.DrainTimeout passes or ctx ends. It reports whether the handover was complete.
func (n *Node) Leave(ctx context.Context) bool { return n.node.Leave(ctx) }

// Close stops the node without a handover, and waits for its goroutines to exit. It is idempotent. If acknowledged
// writes or an index could not be saved, every call returns that error, also after Leave.
func (n *Node) Close() error { return n.node.Close() }
