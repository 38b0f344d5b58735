package transport

import (
	"errors"
	"testing"
	"time"

	"headroom/node/cluster"
)

// pauseTCP keeps e from accepting TCP connections until resume is called.
func pauseTCP(e *Endpoint) (resume func()) {
	e.tcp.SetDeadline(time.Unix(1, 0))
	_, _ = e.tcp.Accept() // fails, but only after a call that began before the deadline has ended
	return func() { e.tcp.SetDeadline(time.Time{}) }
}

// dialingPair returns node 1, which wants TCP and two stripes, and node 2, which echoes frames.
func dialingPair(t *testing.T, acceptor Protocol) (one, two *Endpoint, k *caller) {
	dir, k := devDir(t, 1, 2), newCaller()
	cfgs := [2]Config{nodeConfig(t, dir, 1, k.handler()), nodeConfig(t, dir, 2, echo())}
	cfgs[0].Replication, cfgs[1].Replication = TCP, acceptor
	cfgs[0].Cores, cfgs[1].Cores = 8, 8
	return listen(t, cfgs[0]), listen(t, cfgs[1]), k
}

func TestReplicationMovesToTCPOnceThatWorks(t *testing.T) {
	one, two, k := dialingPair(t, TCP)
	resume := pauseTCP(two)
	mesh := NewMesh(one)
	mesh.SetPeers(map[cluster.NodeID]string{2: two.Addr().String()})

	old := awaitConn(t, mesh, 2, ClassReplication)
	eventually(t, "a stripe", func() bool { return one.OpenStripes(2, ClassReplication) == 1 })
	if old.Protocol() != QUIC || one.Stripe(2, ClassReplication, 1).Protocol() != QUIC {
		t.Fatal("a connection uses TCP while the peer accepts none")
	}

	resume()
	eventually(t, "TCP on stripe 0", func() bool { return mesh.Protocol(2, ClassReplication) == TCP })
	eventually(t, "TCP on stripe 1", func() bool { return one.Stripe(2, ClassReplication, 1).Protocol() == TCP })
	if err := one.TCPError(2); err != nil {
		t.Errorf("TCPError = %v after the move, want nil", err)
	}

	next := mesh.Conn(2, ClassReplication)
	mustEcho(t, k, next, "on the new connection")
	mustEcho(t, k, old, "responses still arrive on the old connection")
	next.Close(nil)
	receive(t, old.Done(), "the end of the old connection")
}

func TestAClientGetsATCPConnectionOnceThatWorks(t *testing.T) {
	dir, k := devDir(t, 1), newCaller()
	e, d := listen(t, nodeConfig(t, dir, 1, echo())), newDialer(t, dir, Auto)
	resume := pauseTCP(e)
	old, err := d.Dial(testContext(t), e.Addr().String(), k.handler())
	if err != nil {
		t.Fatal(err)
	}

	if old.Protocol() != QUIC {
		t.Fatal("the connection uses TCP while the node accepts none")
	}

	replacement := d.ReplaceWithTCP(old, k.handler())
	resume()
	next := receive(t, replacement, "a replacement")
	if next.Protocol() != TCP {
		t.Errorf("the replacement uses %s, want TCP", next.Protocol())
	}
	mustEcho(t, k, next, "new")
	mustEcho(t, k, old, "old")
}

func TestALastingFallbackHasAReason(t *testing.T) {
	one, two, _ := dialingPair(t, QUIC)
	NewMesh(one).SetPeers(map[cluster.NodeID]string{2: two.Addr().String()})
	eventually(t, "the peer's rejection", func() bool { return errors.Is(one.TCPError(2), ErrPeerRejected) })
}
