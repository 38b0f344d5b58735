package daemon

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/buffers"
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
type memberHost struct {
	*environment
	dir         *dataDir
	net         *nodeNetwork
	control     *controlLoop
	mapPusher   *mapPusher
	revocations *revocationSync
	wg          *sync.WaitGroup
	leave       func(context.Context) bool // Node.Leave

	heartbeatBuf [wire.MaxHeartbeatBytes]byte // only the control plane uses it
}

func (h *memberHost) Now() cluster.Instant { return h.monotonicNow() }

func (h *memberHost) Clocks() (cluster.Instant, int64) { return h.readClocks() }

// rejectedExitDelay is how long a node that cannot join delays its goodbye heartbeat, and then its exit. Either one
// closes the node's connections, which may still be delivering the commit that tells the members why it cannot join.
const rejectedExitDelay = 20 * time.Millisecond

func (h *memberHost) SendHeartbeat(o *heartbeat.Outgoing) {
	if o.Heartbeat.Goodbye && h.core.FatalProblem() != "" {
		to, addr := o.Node, o.Addr
		b := o.Heartbeat.Append(nil)
		// If the send fails, the closed port tells the peer that this node has left.
		time.AfterFunc(rejectedExitDelay, func() { _ = h.net.endpoint.SendHeartbeat(to, addr, b) })
		return
	}

	// Errors are ignored. The endpoint reports a closed port separately.
	_ = h.net.endpoint.SendHeartbeat(o.Node, o.Addr, o.Heartbeat.Append(h.heartbeatBuf[:0]))
}

func (h *memberHost) MulticastHeartbeat(p *wire.Heartbeat) {
	_ = h.net.multicast.Send(p.Append(h.heartbeatBuf[:0])) // errors are counted, and the next announcement follows soon
}

func (h *memberHost) Connect(peers map[cluster.NodeID]string) {
	h.net.mesh.SetPeers(peers)
	signal(h.revocations.wake)
}

func (h *memberHost) Send(to cluster.NodeID, c framing.TrafficClass, head wire.Header, m framing.Message) bool {
	return h.net.send(to, c, head, m)
}

// SendStriped implements member.Host. It falls back to stripe 0 if the key's stripe rejects the frame.
func (h *memberHost) SendStriped(to cluster.NodeID, c framing.TrafficClass, key int, head wire.Header, m framing.Message) bool {
	s := h.net.endpoint.Stripe(to, transport.Class(c), key)
	if s != nil && s.Append(func(b []byte) []byte { return appendFrame(b, head, m) }) == nil {
		return true
	}
	return h.Send(to, c, head, m)
}

func (h *memberHost) ForwardingStripe(to cluster.NodeID, key int) int {
	if c := h.net.endpoint.Stripe(to, transport.ClassReplication, key); c != nil {
		return c.Peer().Stripe
	}
	return 0
}

func (h *memberHost) CanReach(peer cluster.NodeID) bool { return h.net.mesh.CanReach(peer) }

func (h *memberHost) Reconnect(peer cluster.NodeID) {
	h.net.mesh.DropConns(peer)
	h.net.mesh.RedialNow(peer)
}

func appendFrame(b []byte, h wire.Header, m framing.Message) []byte {
	if size := carriedBytes(m); size > wire.MaxPart {
		b = buffers.Grow(b, size+wire.MaxFrameOverhead)
	}
	at := len(b)
	b = m.Append(wire.AppendHeader(b, h))
	wire.PutLength(b, at)
	return b
}

// carriedBytes returns the size of the record or value in a message that may carry a large one, and otherwise zero.
func carriedBytes(m framing.Message) int {
	switch m := m.(type) {
	case *wire.Reply:
		return len(m.Bins)
	case *wire.Request:
		return len(m.Body)
	case *wire.Replicate:
		return len(m.Body)
	}
	return 0
}

func (h *memberHost) Persist(st *membership.State) bool {
	if h.cfg.DataDir == "" {
		return true
	}
	m := &nodeMeta{
		Node: h.dir.meta.Node, Inc: h.dir.meta.Inc,
		Promised: st.Promised, Accepted: st.Accepted, View: st.View, History: st.History,
	}
	return h.dir.retryUntilStored(func() error { return storeMeta(h.dir.guard, m) })
}

func (h *memberHost) StoreReplicaStatesNow(s *member.Namespace) {
	h.dir.retryUntilStored(func() error {
		err := s.StoreReplicaStates()
		if _, ok := errors.AsType[*storage.DeviceError](err); ok { // do not retry: the states will be stored with the next View
			h.log.Error("cannot store replica states because a device failed; a view change will follow", "namespace",
				s.Name(), "err", err)
			return nil
		}
		return err
	})
}

// RunSoon implements member.Host.
func (h *memberHost) RunSoon(f func()) { h.wg.Go(f) }

// RunInBackground implements member.Host.
func (h *memberHost) RunInBackground(f func()) { h.wg.Go(f) }

func (h *memberHost) StoreInBackground(f func()) { h.wg.Go(f) }

func (h *memberHost) Fetch(s *member.Namespace, f member.Fetch) bool {
	return h.namespaces[s.ID()].queueDeviceRead(f)
}

func (h *memberHost) Post(f func(now cluster.Instant)) bool { return h.control.post(f) }

func (h *memberHost) WakeMigration(s *member.Namespace) {
	signal(h.namespaces[s.ID()].wakeMigration)
}

// StoreReplicaStatesSoon implements member.Host: it wakes storeReplicaStates.
func (h *memberHost) StoreReplicaStatesSoon(s *member.Namespace) {
	signal(h.namespaces[s.ID()].storeStatesSoon)
}

func (h *memberHost) PushMap(urgent bool) {
	if urgent {
		signal(h.mapPusher.now)
	} else {
		signal(h.mapPusher.soon)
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

func (h *memberHost) OnHeartbeatEvent(e *heartbeat.Event) {
	h.logEvent(e)
	switch e.Kind {
	case heartbeat.PeerSilent, heartbeat.PeerPortClosed, heartbeat.PeerLeft, heartbeat.PeerRestarted:
		h.net.mesh.DropConns(e.Node)
		if e.Kind == heartbeat.PeerRestarted {
			h.net.mesh.RedialNow(e.Node)
		}
	case heartbeat.PeerAppeared:
		h.net.mesh.RedialNow(e.Node)
	case heartbeat.DuplicateID:
		h.log.Warn("another process uses this node's ID; waiting until it exits", "says", e.Node.String())
	}
}

// logEvent logs a heartbeat event. Events that repeat indefinitely are logged at debug level.
func (h *memberHost) logEvent(ev *heartbeat.Event) {
	if ev.Kind == heartbeat.PeerUnreachable {
		h.log.Warn("a peer sends heartbeats but does not receive this node's replies: check its advertise address and the firewalls",
			"peer", ev.Node.String(), "advertises", ev.Addr)
		return
	}
	level := slog.LevelInfo
	if ev.Recurring {
		level = slog.LevelDebug
	}
	h.log.Log(context.Background(), level, "heartbeat", "peer",
		ev.Node.String(), "event", ev.Kind.String(), "silence", ev.Silence.Round(time.Millisecond))
}

func (h *memberHost) OnFreeze(ballot cluster.ViewKey) {
	h.log.Debug("frozen", "ballot", ballot.String())
}

// OnCommit implements member.Host. It wakes the exchange of revocation lists once the view is installed, because the
// view may have new members.
func (h *memberHost) OnCommit(*wire.Commit) {
	h.control.post(func(cluster.Instant) { signal(h.revocations.wake) })
}

func (h *memberHost) Stop(reason string) {
	// One delay precedes the goodbye heartbeat, and another follows it; see rejectedExitDelay.
	time.AfterFunc(2*rejectedExitDelay, func() { h.fail(reason) })
}

// Leave implements member.Host. It has no time limit, because this node may have the only
// replica of some records.
func (h *memberHost) Leave(reason string) {
	go func() {
		t := time.NewTicker(member.LeavePollInterval)
		defer t.Stop()
		for !h.core.IsHandoverComplete() {
			select {
			case <-h.done:
				return
			case <-t.C:
			}
		}
		h.leave(context.Background())
		h.fail(reason)
	}()
}
