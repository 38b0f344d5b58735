package server

import (
	"context"
	"errors"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/membership"
	"headroom/node/storage"
	"headroom/node/transport"
	"headroom/node/wire"
)

// memberHost implements member.Host: it gives package member clocks, sockets, files and
// goroutines.
type memberHost struct{ node *Node }

func (h memberHost) Now() cluster.Instant { return cluster.Instant(time.Since(h.node.startedAt)) }

// Clocks implements member.Host. It reads the monotonic and the wall clock with one call, which takes 20 ns longer than
// reading one clock. After the machine was suspended, the system corrects the wall clock before any process runs.
func (h memberHost) Clocks() (cluster.Instant, int64) {
	t := time.Now()
	wall := t.UnixNano()
	if e := h.node.cfg.injectedClockSkew; e != nil {
		wall += e.Load()
	}
	return cluster.Instant(t.Sub(h.node.startedAt)), wall
}

// rejectedExitDelay is how long a node that cannot join delays its goodbye heartbeat, and then its exit. Either one
// closes the node's connections, which may still be delivering the commit that tells the members why it cannot join.
const rejectedExitDelay = 20 * time.Millisecond

func (h memberHost) SendHeartbeat(o *heartbeat.Outgoing) {
	if o.Heartbeat.Goodbye && h.node.core.FatalProblem() != "" {
		to, addr := o.Node, o.Addr
		b := o.Heartbeat.Append(nil)
		// If the send fails, the closed port tells the peer that this node has left.
		time.AfterFunc(rejectedExitDelay, func() { _ = h.node.endpoint.SendHeartbeat(to, addr, b) })
		return
	}

	// Errors are ignored. The endpoint reports a closed port separately.
	_ = h.node.endpoint.SendHeartbeat(o.Node, o.Addr, o.Heartbeat.Append(h.node.heartbeatBuf[:0]))
}

func (h memberHost) MulticastHeartbeat(p *wire.Heartbeat) {
	_ = h.node.multicast.Send(p.Append(h.node.heartbeatBuf[:0])) // errors are counted, and the next announcement follows soon
}

func (h memberHost) Connect(peers map[cluster.NodeID]string) {
	h.node.mesh.SetPeers(peers)
	signal(h.node.revocations.wake)
}

func (h memberHost) Send(to cluster.NodeID, c framing.TrafficClass, head wire.Header, m framing.Message) bool {
	if c == framing.Datagram && h.node.sendDatagram(to, head, m) == nil {
		return true
	}
	if c == framing.Replication || c == framing.Datagram {
		return h.node.sendReplication(to, head, m) == nil
	}
	return h.node.mesh.Send(to, transport.Class(c), func(b []byte) []byte { return appendFrame(b, head, m) }) == nil
}

// SendStriped implements member.Host. It falls back to stripe 0 if the key's stripe rejects the frame.
func (h memberHost) SendStriped(to cluster.NodeID, c framing.TrafficClass, key int, head wire.Header, m framing.Message) bool {
	s := h.node.endpoint.Stripe(to, transport.Class(c), key)
	if s != nil && s.Append(func(b []byte) []byte { return appendFrame(b, head, m) }) == nil {
		return true
	}
	return h.Send(to, c, head, m)
}

func (h memberHost) ForwardingStripe(to cluster.NodeID, key int) int {
	return h.node.endpoint.ForwardingStripe(to, key)
}

func (h memberHost) CanReach(peer cluster.NodeID) bool { return h.node.mesh.CanReach(peer) }

func (h memberHost) Reconnect(peer cluster.NodeID) {
	h.node.mesh.DropConns(peer)
	h.node.mesh.RedialNow(peer)
}

func appendFrame(b []byte, h wire.Header, m framing.Message) []byte {
	at := len(b)
	b = m.Append(wire.AppendHeader(b, h))
	wire.PutLength(b, at)
	return b
}

func (h memberHost) Persist(st *membership.State) bool {
	n := h.node
	if n.cfg.DataDir == "" {
		return true
	}
	m := &nodeMeta{Node: n.meta.Node, Inc: n.meta.Inc, Promised: st.Promised, Accepted: st.Accepted, View: st.View, History: st.History}
	return n.retryUntilStored(func() error { return storeMeta(n.dir.guard, m) })
}

func (h memberHost) StoreReplicaStatesNow(s *member.Namespace) {
	h.node.retryUntilStored(func() error {
		err := s.StoreReplicaStates()
		var failed *storage.DeviceError
		if errors.As(err, &failed) { // do not retry: the states will be stored with the next View
			h.node.log.Error("cannot store replica states because a device failed; a view change will follow", "namespace",
				s.Name(), "err", err)
			return nil
		}
		return err
	})
}

// RunInBackground implements member.Host.
func (h memberHost) RunInBackground(f func()) { h.node.wg.Go(f) }

func (h memberHost) StoreInBackground(f func()) { h.node.wg.Go(f) }

func (h memberHost) Fetch(s *member.Namespace, f member.Fetch) bool {
	return h.node.namespaces[s.ID()].queueDeviceRead(f)
}

func (h memberHost) Post(f func(now cluster.Instant)) bool { return h.node.postControlEvent(f) }

func (h memberHost) WakeMigration(s *member.Namespace) {
	signal(h.node.namespaces[s.ID()].wakeMigration)
}

// StoreReplicaStatesSoon implements member.Host: it wakes storeReplicaStates.
func (h memberHost) StoreReplicaStatesSoon(s *member.Namespace) {
	signal(h.node.namespaces[s.ID()].storeStatesSoon)
}

func (h memberHost) PushMap(urgent bool) {
	if urgent {
		signal(h.node.pushMapNow)
	} else {
		signal(h.node.pushMapSoon)
	}
}

// signal notifies c, whose capacity is 1, unless a notification is already pending.
func signal(c chan struct{}) { trySend(c, struct{}{}) }

// trySend sends v to c without blocking, and reports whether it was sent.
func trySend[T any](c chan<- T, v T) bool {
	select {
	case c <- v:
		return true
	default:
		return false
	}
}

func (h memberHost) OnHeartbeatEvent(e *heartbeat.Event) {
	n := h.node
	n.logEvent(e)
	switch e.Kind {
	case heartbeat.PeerSilent, heartbeat.PeerPortClosed, heartbeat.PeerLeft, heartbeat.PeerRestarted:
		n.mesh.DropConns(e.Node)
		if e.Kind == heartbeat.PeerRestarted {
			n.mesh.RedialNow(e.Node)
		}
	case heartbeat.PeerAppeared:
		n.mesh.RedialNow(e.Node)
	case heartbeat.DuplicateID:
		n.log.Warn("another process uses this node's ID; waiting until it exits", "says", e.Node.String())
	}
}

func (h memberHost) OnFreeze(ballot cluster.ViewKey) {
	h.node.log.Debug("frozen", "ballot", ballot.String())
}

// OnCommit implements member.Host. It wakes the exchange of revocation lists once the view is installed, because the
// view may have new members.
func (h memberHost) OnCommit(*wire.Commit) {
	h.node.postControlEvent(func(cluster.Instant) { signal(h.node.revocations.wake) })
}

func (h memberHost) Stop(reason string) {
	// One delay precedes the goodbye heartbeat, and another follows it; see rejectedExitDelay.
	time.AfterFunc(2*rejectedExitDelay, func() { h.node.fail(reason) })
}

// Leave implements member.Host. It has no time limit, because this node may have the only
// replica of some records.
func (h memberHost) Leave(reason string) {
	go func() {
		t := time.NewTicker(member.LeavePollInterval)
		defer t.Stop()
		for !h.node.core.IsHandoverComplete() {
			select {
			case <-h.node.done:
				return
			case <-t.C:
			}
		}
		h.node.Leave(context.Background())
		h.node.fail(reason)
	}()
}
