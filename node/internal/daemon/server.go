// Package daemon runs a node on a real machine. Package server exposes it to programs that embed a node.
// The package supplies package member with sockets, files, clocks and goroutines, and adds
// configuration, devices, status, metrics and HTTP.
//
// One goroutine runs the control plane, and one per namespace runs migrations. Each connection's
// reader executes that connection's requests.
//
// Invariant: this package contains no protocol logic. All of it is in package member, so that
// the simulator runs the same code.
//
// Lock order: the locks of package member, then those of connections. No code blocks under these locks.
//
// Package member defines the terms used here, such as control plane, View, ballot and lease.
//
// Start reading at Node and Start, then host.go (the interface to member), conns.go and control.go.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/gateway/aerospike"
	"headroom/node/internal/member"
	"headroom/node/timer"
	"headroom/node/transport"
	"headroom/workloads/units"
)

// Node is a running node. Its methods may be called from any goroutine.
//
// Node itself starts and stops its parts (start.go, server.go), executes admin commands, and assembles the status, the
// metrics and the HTTP routes from them. Each part owns the state that is listed beside it below, and the locks for
// that state. It can reach only the environment and the parts that newNode gives it. A namespace owns its engine, its
// devices and their loops.
type Node struct {
	environment // the configuration, the log, the core and the namespaces

	dir      dataDir       // the data-dir: its lock, the stored metadata, and whether it hangs or is full
	progress storeProgress // the progress of opening and closing the namespaces
	limits   memoryLimits  // the namespaces' memory limits

	files       fileShortage    // the connections that were rejected for lack of file descriptors
	net         nodeNetwork     // the endpoint, the connections to peers, and the counts of heartbeats
	certs       certStore       // the node's credentials and their renewal
	revocations *revocationSync // the exchange of revocation lists, and the admission of clients
	links       xdrLinks        // the XDR links
	gateways    gatewaySet      // the Aerospike and Redis listeners, and their logins
	web         webServer       // the HTTP listener

	ready readiness // whether the node serves, and why not
	join  joinState // whether the start is complete

	control   controlLoop       // the control plane's queue, lock and timer
	tasks     periodicTasks     // the schedule of the periodic tasks
	governor  migrationGovernor // the migration rate
	mapPusher mapPusher         // the requests to send the partition map to clients
	reaper    reaper            // the removal of dead records, and the warnings about missing peers

	host    memberHost       // serves the calls of package member
	handler transportHandler // serves the calls of package transport, and counts connections and error replies

	incarnation        cluster.Incarnation
	overrides          atomic.Pointer[map[string]string] // settings changed at run time that are not in the configuration file
	stopAnnouncedUntil atomic.Int64                      // the cluster.Instant at which AdminAnnounceStop expires

	cancel    context.CancelFunc
	wg        sync.WaitGroup
	closeOnce sync.Once
	gaveUp    chan struct{} // closed when Close stops waiting for a hung data-dir
	saveErr   error         // the records and indexes that Close could not save; set under closeOnce
}

// ID returns the node's ID.
func (n *Node) ID() cluster.NodeID { return n.id }

// Addr returns the host:port at which peers and clients reach the node.
func (n *Node) Addr() string { return n.addr }

// HTTPAddr returns the host:port of the HTTP listener, or "" if there is none.
func (n *Node) HTTPAddr() string {
	if n.web.ln == nil {
		return ""
	}
	return n.web.ln.Addr().String()
}

// GatewayAddr returns the host:port for Aerospike clients, or "" if there is none.
func (n *Node) GatewayAddr() string {
	if n.gateways.aerospike == nil {
		return ""
	}
	return n.gateways.aerospike.Addr().String()
}

// RedisAddr returns the host:port for Redis clients, or "" if there is none.
func (n *Node) RedisAddr() string {
	if n.gateways.redis == nil {
		return ""
	}
	return n.gateways.redis.Addr().String()
}

// Dialer returns a dialer with this node's credentials, for querying other nodes.
// The caller must close it.
func (n *Node) Dialer() (*transport.Dialer, error) {
	return transport.NewDialer(transport.DialerConfig{Credentials: n.certs.creds, Insecure: n.cfg.Insecure, Log: n.log})
}

// View returns the View the node has committed, or nil.
func (n *Node) View() *cluster.View { return n.core.View() }

// Failed returns a channel that receives an error if the node cannot continue. The caller must
// then Close the node.
func (n *Node) Failed() <-chan error { return n.fatalErr }

// AwaitJoined blocks until the start is complete, so that another node may be restarted. That is when the node has
// caught up with its cluster, or has found that none of its peers is running. It passes the reasons for waiting to
// Config.OnProgress. It fails only if ctx ends.
func (n *Node) AwaitJoined(ctx context.Context) error { return n.join.awaitJoined(ctx) }

// ReloadCertificate loads a replaced certificate or authority now, and not within a minute. After an error, the node
// keeps those that it has.
func (n *Node) ReloadCertificate() error { return n.certs.reloadOwn() }

// ReloadLogins replaces the logins of Redis and Aerospike clients with those of the file at path. It closes the
// connections whose password was removed, and returns their number. After an error, nothing has changed.
func (n *Node) ReloadLogins(path string) (closed int, err error) {
	return n.gateways.reloadLogins(path)
}

// Leave shuts the node down gracefully. It hands over the node's partitions, notifies the other
// members and closes the node. It waits until the other nodes no longer need this node, the drain
// timeout passes or ctx ends. Records on devices that have complete replicas elsewhere are not copied
// first, unless the node is quiesced or their namespace has strong consistency.
//
// Leave does not wait if all other nodes are also leaving or quiesced,
// if the node's certificate is revoked, or if it cannot write to its data-dir. It reports whether
// the handover was complete.
func (n *Node) Leave(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.DrainTimeout)
	defer cancel()

	n.core.BeginLeaving()
	stopLogging := n.progress.logProgress(n.describeHandover)
	t := time.NewTicker(member.LeavePollInterval)
	defer t.Stop()
	drained := n.core.MayStop()
	isOutOfService := func() bool { return n.core.IsWithdrawn() || n.core.IsExcludedAsSlow() || n.dir.isBlocking() }
	for !drained && !n.core.AllQuiesced() && !isOutOfService() && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-t.C:
		}
		drained = n.core.MayStop()
	}
	stopLogging()

	if drained && n.gateways.countConns() > 0 { // gateway clients poll the partition map only periodically
		timer.Sleep(ctx, aerospike.TendInterval+member.LeavePollInterval)
	}
	if n.gateways.redis != nil {
		n.gateways.redis.Drain(redisDrainTimeout)
	}
	n.log.Info("leaving", "handed_over", drained)
	for range member.GoodbyeCount {
		n.control.post(n.core.SendGoodbye)
		time.Sleep(member.GoodbyeGap)
	}
	n.Close()
	return drained
}

// describeHandover returns the progress of a leaving node's handover.
func (n *Node) describeHandover() string {
	const text = "stopping: handing partitions over"
	v := n.View()
	if v == nil {
		return text
	}
	sum, _ := n.core.ClusterProgress(v)
	return fmt.Sprintf("%s: the cluster has %s left to copy", text, units.Bytes(sum.Bytes).Human())
}

// SafeToStop reports whether every partition has a complete replica on another node, so that
// this node can be stopped. The string gives the reason.
func (n *Node) SafeToStop() (bool, string) { return n.core.SafeToStop() }

// Quiesce(true) makes the node hand its partitions over while it remains a member, and
// Quiesce(false) undoes that. It returns a description of the change. The quiesced state does
// not survive a restart.
func (n *Node) Quiesce(on bool) (string, error) { return n.core.Quiesce(on) }

// Revive makes a namespace's unavailable partitions available again, accepting the loss of their
// missing data. Each restarts from its most complete remaining replica. Only the principal can
// do this; other nodes return the principal's address in Outcome.Ask.
func (n *Node) Revive(name string) Outcome {
	return n.principalOutcome(n.core.Revive(name))
}

// Close stops the node without a handover, and waits for its goroutines to exit. It waits up to a minute for stalled
// devices that lack acknowledged writes. It is idempotent. If such writes or an index could not be saved, every call
// returns that error, also after Leave.
func (n *Node) Close() error {
	var err error
	n.closeOnce.Do(func() {
		defer n.progress.logProgress(n.progress.describeStop)()
		storageWait, cancel := context.WithTimeout(context.Background(), n.namespaces.stopWait())
		defer cancel()
		context.AfterFunc(storageWait, func() { close(n.gaveUp) })

		n.gateways.close()
		n.cancel()
		n.web.close()
		n.links.close()
		err = n.net.endpoint.Close()

		// No write is acknowledged from here on.
		for _, ns := range n.namespaces {
			n.wg.Go(func() { ns.saveBufferedWrites(storageWait) })
		}
		n.wg.Wait()
		for _, ns := range n.namespaces {
			n.progress.setNamespace(&ns.cfg.Name)
			n.saveErr = errors.Join(n.saveErr, ns.closeStore())
		}
		n.dir.unlock()
	})
	return errors.Join(err, n.saveErr)
}
