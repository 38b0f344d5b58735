package transport

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/sizing"
	"headroom/node/wire"
)

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within %v: %s", patience, what)
		}
	}
}

func TestStripesFollowCoresAndPeers(t *testing.T) {
	f := func(cores, peers, want int) {
		t.Helper()
		if got := stripesFor(ClassReplication, cores, peers); got != want {
			t.Errorf("%d cores and %d peers: %d stripes, want %d", cores, peers, got, want)
		}
	}
	f(0, 1, 1)
	f(2, 1, 1)
	f(4, 2, 1)
	f(8, 2, 2)
	f(64, 1, 16)
	f(64, 2, 16)
	f(64, 5, 4)
	f(64, 100, 1)
	f(1024, 1, 32)
}

func TestExtraFilesCoverSocketsAndTCPConnections(t *testing.T) {
	for cores := 1; cores <= 256; cores++ {
		sockets := sizing.Sockets(cores) - 1
		if got := ExtraFileDescriptors(cores, QUIC); got != sockets {
			t.Errorf("%d cores over QUIC: %d files, want %d", cores, got, sockets)
		}
		for peers := 1; peers < 128; peers++ {
			if got, need := ExtraFileDescriptors(cores, TCP), sockets+peers*(stripesFor(ClassReplication, cores, peers)-1); got < need {
				t.Fatalf("%d cores and %d peers over TCP: %d files, but the node needs %d", cores, peers, got, need)
			}
		}
	}
}

// stripedPair is two nodes with a mesh each. Both echo frames, and k gets the replies.
type stripedPair struct {
	eps    [2]*Endpoint
	meshes [2]*Mesh
	peers  map[cluster.NodeID]string
	k      *caller
}

func newStripedPair(t *testing.T, p Protocol, cores [2]int, drainTime time.Duration) *stripedPair {
	dir, s := devDir(t, 1, 2), &stripedPair{peers: map[cluster.NodeID]string{}, k: newCaller()}
	for i := range s.eps {
		cfg := nodeConfig(t, dir, cluster.NodeID(i+1), s.k.echoing())
		cfg.Cores, cfg.Replication = cores[i], p
		s.eps[i] = listen(t, cfg)
		s.eps[i].stripeDrainTime = drainTime
		s.peers[cluster.NodeID(i+1)] = s.eps[i].Addr().String()
	}
	for i, e := range s.eps {
		s.meshes[i] = NewMesh(e)
		s.meshes[i].SetPeers(s.peers)
	}
	return s
}

// awaitStripes waits until both nodes have that many optional stripes, and sends over each.
func (s *stripedPair) awaitStripes(t *testing.T, want int) {
	t.Helper()
	for i, e := range s.eps {
		other := cluster.NodeID(2 - i)
		eventually(t, fmt.Sprintf("%d optional stripes on node %d", want, i+1), func() bool { return e.OpenStripes(other, ClassReplication) == want })
		for key := range 2 * (want + 1) {
			c := e.Stripe(other, ClassReplication, key)
			if stripe := key % (want + 1); (c == nil) != (stripe == 0) || c != nil && c.Peer().Stripe != stripe {
				t.Fatalf("node %d does not send key %d on stripe %d", i+1, key, stripe)
			}
			if c != nil {
				mustEcho(t, s.k, c, "striped")
			}
		}
	}
}

func TestOneLostStripeIsDialedAgainAndTheOthersStay(t *testing.T) {
	overBoth(t, func(t *testing.T, p Protocol) {
		s := newStripedPair(t, p, [2]int{16, 16}, stripeDrainTime)
		s.awaitStripes(t, 3)
		one := s.eps[0]
		first := awaitConn(t, s.meshes[0], 2, ClassReplication)
		kept, lost := one.Stripe(2, ClassReplication, 1), one.Stripe(2, ClassReplication, 2)
		s.eps[1].Stripe(1, ClassReplication, 2).Close(nil)
		eventually(t, "a new connection", func() bool { c := one.Stripe(2, ClassReplication, 2); return c != nil && c != lost })
		s.awaitStripes(t, 3)
		if first.Err() != nil || kept.Err() != nil {
			t.Errorf("other connections were closed: %v, %v", first.Err(), kept.Err())
		}
	})
}

func TestTheSmallerNodeLimitsTheStripes(t *testing.T) {
	for _, cores := range [][2]int{{16, 2}, {16, 8}, {8, 16}, {2, 16}} {
		s, want := newStripedPair(t, QUIC, cores, stripeDrainTime), stripesFor(ClassReplication, min(cores[0], cores[1]), 1)-1
		mustEcho(t, s.k, awaitConn(t, s.meshes[0], 2, ClassReplication), "plain")
		s.awaitStripes(t, want)
		_, err := s.eps[0].dial(testContext(t), s.peers[2],
			connPurpose{ClassReplication, stripesFor(ClassReplication, cores[1], 1)}, 2, handler{})
		if !isDeclined(err) {
			t.Errorf("cores %v: dial of one stripe too many = %v, want it declined", cores, err)
		}
	}
}

func TestStripesShrinkAndGrowWithThePeers(t *testing.T) {
	s := newStripedPair(t, QUIC, [2]int{16, 16}, time.Millisecond)
	s.awaitStripes(t, 3)
	silent := listen(t, nodeConfig(t, devDir(t, 9), 9, handler{})).Addr().String() // of another cluster
	s.meshes[0].SetPeers(map[cluster.NodeID]string{2: s.peers[2], 3: silent, 4: silent})
	s.awaitStripes(t, 1)
	s.meshes[0].SetPeers(s.peers)
	s.awaitStripes(t, 3)
}

func TestASurplusStripeStaysOpenForItsRequestsInFlight(t *testing.T) {
	s := newStripedPair(t, QUIC, [2]int{16, 16}, time.Hour)
	s.awaitStripes(t, 3)
	surplus := s.eps[0].Stripe(2, ClassReplication, 3)

	silent := listen(t, nodeConfig(t, devDir(t, 9), 9, handler{})).Addr().String() // of another cluster
	for _, m := range s.meshes {
		m.SetPeers(map[cluster.NodeID]string{1: s.peers[1], 2: s.peers[2], 3: silent, 4: silent})
	}
	s.awaitStripes(t, 1)
	for range 20 {
		mustEcho(t, s.k, surplus, "late")
	}
}

func TestOnlyTheDialingNodeSendsOnBulkStripes(t *testing.T) {
	s := newStripedPair(t, QUIC, [2]int{8, 8}, stripeDrainTime)
	awaitConn(t, s.meshes[1], 1, ClassBulk)
	eventually(t, "a bulk stripe", func() bool { return s.eps[1].OpenStripes(1, ClassBulk) == 1 })
	mustEcho(t, s.k, s.eps[1].Stripe(1, ClassBulk, 1), "bulk")
	if n := s.eps[0].OpenStripes(2, ClassBulk); n != 0 {
		t.Errorf("the accepting node has %d bulk stripes, want none", n)
	}
}

// echoing returns a Handler that echoes requests and gives replies to cl.
func (cl *caller) echoing() handler {
	return handler{frames: func(c *Conn, h wire.Header, payload []byte) {
		if h.Flags == flagReply {
			cl.handler().frames(c, h, payload)
		} else {
			echo().frames(c, h, payload)
		}
	}}
}

// Releases up to 0.4 offer only the plain protocol names.
func TestOnlyAClientIsRejectedForAPlainProtocolName(t *testing.T) {
	inPair(t, echo(), func(t *testing.T, p *pair) {
		f := func(class Class, wantRejected bool) {
			t.Helper()
			conf := clientTLS(&p.one.creds, &p.one.stats, connPurpose{class: class}, 2)
			conf.NextProtos = []string{alpns[class]}
			qc, err := p.one.transport.Dial(t.Context(), p.addr(2), conf, quicConfig(class, true))
			if err != nil {
				t.Fatal(err)
			}
			s, err := qc.OpenStream()
			if err != nil {
				t.Fatal(err)
			}
			_, _ = s.Write([]byte(greeting))
			time.Sleep(time.Second)

			cause := context.Cause(qc.Context())
			if (cause != nil) != wantRejected || cause != nil && !strings.Contains(cause.Error(), wire.ErrTooOld.Error()) {
				t.Errorf("a %v connection has ended with %v; want it rejected as too old: %v", class, cause, wantRejected)
			}
		}
		f(ClassClient, true)
		f(ClassControl, false)
	})
}
