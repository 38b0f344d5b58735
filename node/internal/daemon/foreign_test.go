package daemon

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/record"
)

// foundAlone makes a new node start a cluster of its own, although it cannot reach its seeds.
func (b *bubble) foundAlone(n *Node) {
	b.t.Helper()
	b.await("a view", func() bool { return n.View() != nil })
	n.Revive(n.cfg.Namespaces[0].Name)
	b.await("service alone", func() bool { return n.ready.state() == "serving" })
}

func TestAForeignNodeWithTheIDOfAMemberDisturbsNothing(t *testing.T) {
	dir := t.TempDir()
	inBubbleWith(t, 2, func(id byte, c *Config) { c.DataDir = filepath.Join(dir, cluster.NodeID(id).String()) }, func(b *bubble) {
		b.fill(50)
		view := b.nodes[1].View().Key
		b.net.cut.Store(new(func(x, y byte) bool { return x == 11 || y == 11 }))
		foreign, err := Start(b.t.Context(), Config{Node: 2, Listen: b.net.addr(11).String(), HTTP: "off", Insecure: true,
			PacketConn: b.conns[11], Seeds: []string{b.net.addr(1).String(), b.net.addr(2).String()}})
		if err != nil {
			b.t.Fatal(err)
		}
		defer foreign.Close()
		b.foundAlone(foreign)
		truncated := make(chan error, 1)
		foreign.namespaces[0].Truncate("", 0, func(err error) { truncated <- err })
		if err := <-truncated; err != nil {
			b.t.Fatal(err)
		}

		b.net.cut.Store(nil)
		b.await("reports of the foreign node", func() bool { return len(b.nodes[1].Status().Foreign) == 1 && foreign.ready.state() == "rejected" })
		got := b.nodes[1].Status().Foreign[0]
		if got.Addr != foreign.Addr() || got.Why != "a truncate on node2 would delete records of this node" || b.nodes[1].View().Key != view {
			b.t.Errorf("node1 is in view %v and reports %+v; want view %v and the truncate", b.nodes[1].View(), got, view)
		}
		if why := foreign.ready.whyNotReady(checkServing); !strings.Contains(why, "delete its data-dir and devices") {
			b.t.Errorf("the foreign node is not ready because %q; want the remedy", why)
		}

		b.nodes[2].Close() // its next process is empty, and younger than the foreign one
		b.start(2, 12, 2)
		b.await("the member's return", func() bool { return b.agreed(2) && b.settled() })
		time.Sleep(3 * time.Second)
		b.check(50, same)
		if s := b.nodes[2].Status(); s.State != "serving" || foreign.ready.state() != "rejected" {
			b.t.Errorf("the member is %s (%s), and the foreign node %s", s.State, s.Problem, foreign.ready.state())
		}
	})
}

func TestRevocationsStayInTheirCluster(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	revokeAndStop(t, dir, 3)

	n1 := securedNode(t, dir, 1)
	n2 := securedNode(t, dir, 2, n1.Addr())
	waitUntil(t, "one cluster", func() bool { return len(n1.Status().Members) == 2 && n1.Status().Redundant && n2.Status().Redundant })
	putOne(t, dir, n1)
	trial := securedNode(t, dir, 3, n1.Addr())
	waitUntil(t, "node3 is rejected", func() bool { return trial.ready.state() == "rejected" && len(n1.Status().Foreign) == 1 })

	// A new node may hear both clusters.
	n4 := securedNode(t, dir, 4, n1.Addr(), trial.Addr())
	if err := n4.revocations.mergeRevocationList(3, trial.certs.creds.ExportRevocations()); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "node4 has joined", func() bool { return len(n1.View().Members) == 3 && n4.revocations.admitsClients.Load() })
	for _, n := range []*Node{n1, n2, n4} {
		if list := n.certs.creds.Revocations(); len(list) > 0 {
			t.Errorf("%v rejects %v", n.id, list)
		}
	}
}

// withSeeds adds to s, which may be nil, the hosts that every node has as seeds.
func withSeeds(t *testing.T, s setup, hosts ...byte) func(byte, *Config) {
	with := func(byte, *Config) {}
	if s != nil {
		with = s(t)
	}
	return func(id byte, c *Config) {
		with(id, c)
		c.Seeds = nil
		for _, h := range hosts {
			c.Seeds = append(c.Seeds, new(network).addr(h).String())
		}
	}
}

// reusableConn is a socket that survives its node.
type reusableConn struct{ net.PacketConn }

func (reusableConn) Close() error { return nil }

// foundSecondCluster removes the nodes 3 and 4, and starts empty nodes with their IDs and addresses,
// which no other host reaches. They found a cluster, in which the keys below 50 get the value -1.
func (b *bubble) foundSecondCluster(with func(byte, *Config)) {
	b.t.Helper()
	b.leave(3)
	b.leave(4)
	inSecond := func(h byte) bool { return h == 3 || h == 4 || h == 13 }
	b.cutOff(func(a, z byte) bool { return inSecond(a) != inSecond(z) })
	b.with = with
	b.start(3, 3, 0)
	b.start(4, 4, 0)
	b.await("a view of both", func() bool { return b.nodes[4].View() != nil && len(b.nodes[4].View().Members) == 2 })
	b.foundAlone(b.nodes[4])
	time.Sleep(5 * time.Second)
	c, err := client.Dial(b.t.Context(), client.Config{Seeds: []string{b.nodes[3].Addr()}, Insecure: true, PacketConn: b.conns[13]})
	if err != nil {
		b.t.Fatal(err)
	}
	defer c.Close()
	for k := range 50 {
		if err := c.Put(b.t.Context(), client.Key{Value: record.Int(int64(k))},
			[]record.Bin{{Name: "v", Value: record.Int(-1)}}); err != nil {
			b.t.Fatal(err)
		}
	}
}

func TestClustersWithRecordsMergeOnlyIfOneIsLookingForTheOther(t *testing.T) {
	testmark.Slow(t)
	for _, c := range []struct {
		name          string
		setup         setup
		first, second []byte // the seeds of each cluster
		merges        bool
	}{
		{"remembered address", withDataDirs, []byte{1}, []byte{3}, false},
		{"remembered address without data-dir", nil, []byte{1}, []byte{3}, false},
		{"outdated seed", withDataDirs, []byte{1, 3}, []byte{3, 4}, false},
		{"wiped nodes", func(t *testing.T) func(byte, *Config) { return asAP(withDataDirs(t)) }, []byte{1, 3}, []byte{1, 3}, true},
		{"restarted nodes without data-dir", nil, []byte{1, 3}, []byte{1, 3}, true},
		{"restarted seed without data-dir", nil, []byte{3}, []byte{3}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			first := withSeeds(t, c.setup, c.first...)
			inBubbleWith(t, 4, func(id byte, cfg *Config) {
				first(id, cfg)
				if id > 2 {
					cfg.PacketConn = reusableConn{cfg.PacketConn}
				}
			}, func(b *bubble) {
				b.fill(50)
				time.Sleep(5 * time.Second)
				b.foundSecondCluster(withSeeds(t, c.setup, c.second...))
				b.net.cut.Store(nil)
				time.Sleep(5 * time.Second)
				if c.merges {
					b.await("one cluster", func() bool { return b.agreed(4) && b.settled() })
					b.check(50, func(int) int { return -1 })
					return
				}
				for id, n := range b.nodes {
					if s := n.Status(); s.State != "serving" || len(n.View().Members) != 2 || len(s.Foreign) != 2 {
						b.t.Errorf("node%d is %s in %v, and lists %v; want two members and two foreign nodes", id, s.State, n.View(), s.Foreign)
					}
				}
				b.check(50, same)
			})
		})
	}
}

func TestRevocationsKeepNoEmptyClusterOut(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	n1 := securedNode(t, dir, 1)
	n2 := securedNode(t, dir, 2, n1.Addr())
	waitUntil(t, "one cluster", func() bool { return len(n1.Status().Members) == 2 && n1.Status().Redundant && n2.Status().Redundant })
	revokeAndStop(t, dir, 3)
	n3 := securedNode(t, dir, 3, n1.Addr())
	waitUntil(t, "node3 joins or is rejected", func() bool { return len(n1.View().Members) == 3 || n3.ready.state() == "rejected" })
	if why := n3.core.RejectionReason(); why != "" {
		t.Error(why)
	}
}

// revokeAndStop runs a node alone, revokes a client on it, and stops it.
func revokeAndStop(t *testing.T, dir string, id cluster.NodeID) {
	t.Helper()
	n := securedNode(t, dir, id)
	waitUntil(t, "the node serves", func() bool { return n.ready.state() == "serving" })
	if o := n.revocations.changeRevocation(AdminRevoke, "client shop"); o.Error != "" {
		t.Fatal(o.Error)
	}
	awaitTurn(n)
	n.Close()
}

// awaitTurn returns when the control plane has run everything that was posted to it.
func awaitTurn(n *Node) {
	turned := make(chan struct{})
	n.control.post(func(cluster.Instant) { close(turned) })
	<-turned
}

// putOne writes a record through a node that has credentials from dir.
func putOne(t *testing.T, dir string, n *Node) {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Identity: limited(t, dir, "writer", false)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	waitUntil(t, "a write succeeds", func() bool {
		return c.Put(t.Context(), client.Key{Value: record.Int(1)}, []record.Bin{{Name: "v", Value: record.Int(1)}}) == nil
	})
}

// The file of revocations applies in whichever cluster its node joins.
func TestReceivingRevocationsKeepsNoNodeOut(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	n1 := securedNode(t, dir, 1)
	putOne(t, dir, n1)
	n2 := securedNode(t, dir, 2)
	n3 := securedNode(t, dir, 3, n2.Addr())
	waitUntil(t, "one cluster", func() bool { return len(n2.Status().Members) == 2 && n2.Status().Redundant && n3.Status().Redundant })
	if err := os.WriteFile(filepath.Join(dir, "node2", "revoked"), []byte("client eve\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	signal(n2.revocations.wake)
	waitUntil(t, "node3 has the list", func() bool { return len(n3.certs.creds.Revocations()) == 1 })
	n2.Close()
	awaitTurn(n3)
	n3.Close()
	n3 = securedNode(t, dir, 3, n1.Addr())
	waitUntil(t, "node3 joins or is rejected", func() bool { return len(n1.View().Members) == 2 || n3.ready.state() == "rejected" })
	if why := n3.core.RejectionReason(); why != "" {
		t.Error(why)
	}
}
