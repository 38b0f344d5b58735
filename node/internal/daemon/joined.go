package daemon

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/copies"
	"headroom/node/timer"
)

const (
	// joinPollInterval is the interval at which AwaitJoined checks the node.
	joinPollInterval = 500 * time.Millisecond
	// peerDialTimeout is how long a peer may take to accept a connection before it counts as down.
	peerDialTimeout = 3 * time.Second
)

// joinState decides when a start is complete, so that Kubernetes or a loop of restarts may stop the next node.
type joinState struct {
	*environment
	ready *readiness
	net   *nodeNetwork

	formerMembers  []cluster.Member // the last View before the start; constant afterwards
	listeningSince cluster.Instant  // when the node began to look for peers
	caughtUp       atomic.Bool      // the node has caught up once, so the pod's probe ignores the cluster's redundancy
}

// whyPodNotReady returns the reason why the node's pod is not ready, or "". Once the node has caught up, the result
// depends only on whether the node serves. Kubernetes 1.37 deletes all unready pods of an old revision at once, so
// the restart of one pod must not make the others unready.
func (j *joinState) whyPodNotReady() string {
	if j.core.AllDevicesFailed() {
		return member.NoDeviceReason
	}
	if why := j.ready.whyNotReady(checkServing); why != "" || j.caughtUp.Load() {
		return why
	}
	if why := j.whyCatchingUp(); why != "" {
		return why
	}

	// An empty node that is alone may yet find a cluster, and must then catch up.
	if j.core.HasMetPeers() || !j.core.IsEmpty() {
		j.caughtUp.Store(true)
	}
	return ""
}

// updateCaughtUp notices that the node has caught up, even if no probe arrives before the next node stops.
func (j *joinState) updateCaughtUp() {
	if j.core.HasMetPeers() && !j.caughtUp.Load() {
		j.whyPodNotReady() // sets caughtUp
	}
}

// whyCatchingUp returns the reason why the cluster has not recovered from this node's absence, or "".
func (j *joinState) whyCatchingUp() string {
	if j.core.HasMetPeers() && (j.followsFullOutage() || j.awaitsOtherNodes()) {
		return ""
	}
	return j.ready.whyNotReady(checkRedundant)
}

// followsFullOutage reports whether no other node has kept running since this node stopped. The start is then no part
// of a rolling restart, and waiting for migrations would only delay the remaining nodes and the clients.
func (j *joinState) followsFullOutage() bool {
	keptRunning := func(now cluster.Member) bool {
		return slices.ContainsFunc(j.formerMembers, func(m cluster.Member) bool { return m.Node == now.Node && m.Inc == now.Inc })
	}
	return len(j.formerMembers) > 1 && !slices.ContainsFunc(j.core.View().Members, keptRunning)
}

// awaitsOtherNodes reports whether the cluster has copied all that it can without a node that is absent or has no
// device.
func (j *joinState) awaitsOtherNodes() bool {
	if j.core.WhyAwaitingCluster() != "" {
		return true
	}
	switch a := j.core.Copies(); a.Shortfall {
	case copies.Unavailable, copies.FillDelay, copies.FailedDevices:
		return a.WhyMigrating == ""
	case copies.NoRoom:
		// An absent node may bring the space, and a script may start it only after this one. If all nodes are present, the
		// next one must not stop.
		return a.WhyMigrating == "" && slices.ContainsFunc(a.Away, j.mayStartNext)
	default:
		return false
	}
}

// mayStartNext reports whether the absent node may be the next one to start, so that this node's start should end
// despite missing replicas. The absent node may instead have been removed, and a loop of restarts would then lose the
// records in memory. With such records, the absent node therefore counts only if it was in this node's last View
// before the start.
func (j *joinState) mayStartNext(absent cluster.NodeID) bool {
	wasMember := slices.ContainsFunc(j.formerMembers, func(m cluster.Member) bool { return m.Node == absent })
	hasRecordsInMemory := slices.ContainsFunc(j.namespaces, func(ns *namespace) bool { return len(ns.cfg.Devices) == 0 })
	return wasMember || !hasRecordsInMemory
}

// awaitJoined implements Node.AwaitJoined.
func (j *joinState) awaitJoined(ctx context.Context) error {
	for {
		why := j.whyNotJoined(ctx)
		if why == "" {
			return ctx.Err() // once ctx has ended, every dial fails and all peers seem to be down
		}

		// Migrations may pause for long, and restarting a member that serves would not help them.
		serves := j.core.HasMetPeers() && j.ready.whyNotReady(checkServing) == ""
		j.cfg.reportProgress(Progress{Step: "starting: " + why, Advancing: serves})

		if !timer.Sleep(ctx, joinPollInterval) {
			return ctx.Err()
		}
	}
}

// whyNotJoined returns the reason why AwaitJoined must wait, or "".
func (j *joinState) whyNotJoined(ctx context.Context) string {
	if j.core.IsRemoved() { // the boot of its machine must not wait
		return ""
	}
	if s := j.ready.state(); s != "serving" && s != "joining" {
		return cmp.Or(j.ready.whyOutOfService(checkRedundant), s)
	}
	if j.core.HasMetPeers() {
		return j.whyCatchingUp()
	}

	// Peers that know this node's address make contact even if it has no seeds.
	if j.monotonicNow().Sub(j.listeningSince) < j.cfg.failoverDuration() {
		return "looking for other nodes"
	}
	if addr := j.findRunningPeer(ctx); addr != "" {
		return "cannot join the node that runs at " + addr + "; check the credentials, cluster-name, the addresses and UDP in the firewall"
	}
	return ""
}

// findRunningPeer returns the address of a seed or former member that accepts connections, or "". It uses plain TCP,
// which works despite the mistakes that keep a node out of its cluster.
func (j *joinState) findRunningPeer(ctx context.Context) string {
	if j.cfg.PacketConn != nil { // a simulated network has no TCP
		return ""
	}
	addrs := slices.Clone(j.cfg.Seeds)
	for _, m := range j.formerMembers {
		addrs = append(addrs, m.Addr)
	}

	running := make([]string, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			conn, err := (&net.Dialer{Timeout: peerDialTimeout}).DialContext(ctx, "tcp", addr)
			if err != nil {
				return
			}
			defer conn.Close()

			if addr != j.addr && !j.net.isOwnListener(conn) {
				running[i] = addr
			}
		})
	}
	wg.Wait()
	return cmp.Or(running...)
}
