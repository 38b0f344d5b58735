package daemon

import (
	"context"
	"errors"
	"fmt"
	"headroom/node/status"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/gateway"
)

// probe requests /readyz with a query.
func probe(n *Node, query string) (code int, body string) {
	w := httptest.NewRecorder()
	n.readyz(w, httptest.NewRequest(http.MethodGet, "/readyz"+query, nil))
	return w.Code, w.Body.String()
}

func isReady(n *Node, query string) bool {
	code, _ := probe(n, query)
	return code == http.StatusOK
}

func (b *bubble) allReady(query string) func() bool {
	return func() bool {
		for _, n := range b.nodes {
			if !isReady(n, query) {
				return false
			}
		}
		return true
	}
}

// slowHandover configures nodes with data directories, whose migrations outlast drain-timeout.
func slowHandover(t *testing.T) func(id byte, c *Config) {
	dir := t.TempDir()
	return func(id byte, c *Config) {
		c.DataDir, c.MigrateRate, c.DrainTimeout = filepath.Join(dir, fmt.Sprint(id)), 2000, 100*time.Millisecond
	}
}

func TestARollingRestartThatWaitsForReadinessLosesNothing(t *testing.T) {
	testmark.Slow(t)
	for _, query := range []string{"", "?check=redundant"} {
		inBubbleWith(t, 3, slowHandover(t), func(b *bubble) {
			b.fill(300)
			for id := byte(3); id > 1; id-- { // the client keeps its seed node1
				if b.nodes[id].Leave(context.Background()) {
					t.Fatal("the handover was complete, so readiness is not tested")
				}
				b.start(id, 10+id, 3)
				b.await("readiness", func() bool { return isReady(b.nodes[id], query) })
			}
			b.nodes[1].Close()
			delete(b.nodes, 1)
			b.check(300, same)
		})
	}
}

func TestOnlyTheRedundantCheckFailsWhenAnotherNodeIsLost(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, slowHandover(t), func(b *bubble) {
		b.fill(300)
		b.await("readiness", b.allReady("?check=redundant"))
		b.nodes[3].Close()
		delete(b.nodes, 3)
		b.await("a View of two", func() bool { return b.agreed(2) })
		b.await("service", b.allReady("?check=serving"))
		for id, n := range b.nodes {
			if !isReady(n, "") || isReady(n, "?check=redundant") {
				t.Errorf("node%d during the rebuild: default check %v, redundant check %v; want true, false", id, isReady(n, ""), isReady(n, "?check=redundant"))
			}
		}
		b.await("readiness after the rebuild", b.allReady("?check=redundant"))
		if code, _ := probe(b.nodes[1], "?check=redundnat"); code != http.StatusBadRequest {
			t.Errorf("a misspelt check: status %d, want 400", code)
		}
	})
}

func TestAllNodesBecomeReadyAfterAColdStart(t *testing.T) {
	testmark.Slow(t)
	for _, size := range []int{1, 2, 3} {
		inBubbleWith(t, size, slowHandover(t), func(b *bubble) {
			b.await("readiness of a new cluster", b.allReady("?check=redundant"))
			b.fill(50)
			for _, n := range b.nodes {
				n.Close()
			}
			b.with = withSeed(b.with, b.net.addr(11).String())
			for id := byte(1); int(id) <= size; id++ {
				b.start(id, 10+id, size)
				time.Sleep(12 * time.Second) // long enough to found a cluster without the others
			}
			b.await("one View", func() bool { return b.agreed(size) })
			b.await("readiness", b.allReady("?check=redundant"))
			b.await("readiness by default", b.allReady(""))
		})
	}
}

// Each node returns without its data directory, and so without its vote.
func TestReplacingVotersAsTheyBecomeReadyKeepsTheQuorum(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, strongly(t), func(b *bubble) {
		b.vote(0)
		b.fill(50)
		b.with = strongly(t)
		for id := byte(3); id > 1; id-- {
			b.nodes[id].Close()
			b.start(id, 10+id, 3)
			b.await("readiness", func() bool { return b.agreed(3) && isReady(b.nodes[id], "?check=redundant") })
		}
		b.nodes[1].Close()
		delete(b.nodes, 1)
		b.await("a quorum of the two new nodes", func() bool { return b.agreed(2) && b.open("default") })
		b.check(50, same)
	})
}

func withSeed(with func(id byte, c *Config), seed string) func(id byte, c *Config) {
	return func(id byte, c *Config) {
		with(id, c)
		c.Seeds = []string{seed}
	}
}

func TestARestartedNodeWithoutRecordsWaitsForItsFormerMembers(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, asAP(memoryOnly(slowHandover(t))), func(b *bubble) {
		b.fill(100)
		b.nodes[3].Close()
		b.cutOff(func(a, _ byte) bool { return a == 13 })
		b.start(3, 13, 0)
		b.wantAwaitingCluster(3, "it waits for 10.0.0.2:4300, 10.0.0.1:4300")
		b.net.cut.Store(nil)
		b.await("readiness", b.allReady("?check=redundant"))
	})
}

func TestReviveMakesARestartedNodeReadyWithoutItsFormerMembers(t *testing.T) {
	inBubbleWith(t, 2, asAP(memoryOnly(slowHandover(t))), func(b *bubble) {
		b.fill(10)
		b.restartAll(1)
		b.wantAwaitingCluster(1, "it waits for 10.0.0.2:4300")
		if _, err := b.nodes[1].core.Revive("default"); err != nil {
			t.Fatal(err)
		}
		b.await("service", b.allReady("?check=serving"))
		time.Sleep(time.Second)
		b.wantProbes(1, isOK, isOK, isDown)
		if _, why := probe(b.nodes[1], "?check=redundant"); !strings.Contains(why, "needs 2 nodes") {
			t.Errorf("the node is not redundant because %q, want only the lack of a second node", why)
		}
	})
}

// With missing-copies: fresh, the node does not search for its cluster, but a load balancer should prefer the others.
func TestARestartedCacheThatIsCutOffServesButIsNotReady(t *testing.T) {
	testmark.Slow(t)
	with := slowHandover(t)
	asCache := func(id byte, c *Config) {
		with(id, c)
		c.Namespaces = []NamespaceConfig{{Name: "default", MissingFresh: true}}
	}
	inBubbleWith(t, 3, asCache, func(b *bubble) {
		b.nodes[3].Close()
		b.cutOff(func(a, _ byte) bool { return a == 13 })
		b.start(3, 13, 0)
		b.await("service alone", func() bool { return isReady(b.nodes[3], "?check=serving") })
		time.Sleep(time.Second)
		b.wantProbes(3, isOK, isDown, isDown)

		b.net.cut.Store(nil)
		b.await("readiness", b.allReady("?check=redundant"))
	})
}

// wantAwaitingCluster checks that a node declines requests, fails all checks, and gives the reason.
func (b *bubble) wantAwaitingCluster(id byte, reason string) {
	b.t.Helper()
	n := b.nodes[id]
	b.await("a View", func() bool { return n.View() != nil })
	time.Sleep(3 * time.Second)

	for _, query := range []string{"", "?check=serving", "?check=redundant"} {
		if code, body := probe(n, query); code != http.StatusServiceUnavailable || !strings.Contains(body, reason) {
			b.t.Errorf("/readyz%s: %d %q, want 503 and %q", query, code, body, reason)
		}
	}
	s := n.Status()
	if s.State != "joining" || !s.AwaitsSeeds || s.Redundant || !strings.Contains(s.Problem, reason) {
		b.t.Errorf("state %s, awaits_seeds %v, redundant %v, problem %q", s.State, s.AwaitsSeeds, s.Redundant, s.Problem)
	}
	if got := s.Namespaces[0].Unavailable; got != cluster.Partitions {
		b.t.Errorf("%d partitions are unavailable, want all", got)
	}
	if err := (*gatewayNode)(&n.environment).Truncate(0, "", 0); !errors.Is(err, gateway.ErrUnavailable) {
		b.t.Errorf("Truncate = %v, want ErrUnavailable", err)
	}
}

// restartAll crashes all nodes, and starts the given ones together.
func (b *bubble) restartAll(ids ...byte) {
	b.t.Helper()
	for _, n := range b.nodes {
		n.Close()
	}
	clear(b.nodes)
	b.with = withSeed(b.with, b.net.addr(10+ids[0]).String())
	for _, id := range ids {
		b.start(id, 10+id, 0)
	}
	b.await("one View", func() bool { return b.agreed(len(ids)) })
}

// wantNotReady checks that a node in the state serving fails all checks.
func (b *bubble) wantNotReady(id byte, reason string) {
	b.t.Helper()
	b.await("the state serving", func() bool { return b.nodes[id].ready.state() == "serving" })
	for _, query := range []string{"", "?check=serving", "?check=redundant"} {
		if code, body := probe(b.nodes[id], query); code != http.StatusServiceUnavailable || !strings.Contains(body, reason) {
			b.t.Errorf("/readyz%s: %d %q, want 503 and %q", query, code, body, reason)
		}
	}
}

func TestARestartedNodeIsReadyAlthoughReplicasDoNotFit(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, onMemoryDevices(t, 4<<20), func(b *bubble) {
		b.fillToPct(70)
		b.nodes[3].Close()
		delete(b.nodes, 3)
		b.await("under-replication for lack of space", func() bool { return b.waitsFor(WaitingNoRoom) })
		b.nodes[2].Close()
		b.start(2, 12, 3)
		b.await("readiness", func() bool { return b.waitsFor(WaitingNoRoom) && b.allReady("")() })
		if isReady(b.nodes[2], "?check=redundant") {
			t.Error("the check for redundancy passes")
		}
	})
}

func TestNodesThatStartTogetherAreReadyWhileTheyMigrate(t *testing.T) {
	testmark.Slow(t)
	devices := onMemoryDevices(t, 4<<20)
	inBubbleWith(t, 3, func(id byte, c *Config) { devices(id, c); c.MigrateRate = 200 }, func(b *bubble) {
		b.fill(200)
		b.restartAll(1, 2)
		b.await("readiness", b.allReady(""))
		if why := b.nodes[1].core.WhyMigrating(); why == "" {
			t.Error("the nodes were not ready before the migrations had ended")
		}
	})
}

func TestANodeWhoseRecordsAreAllUnavailableIsNotReady(t *testing.T) {
	inBubbleWith(t, 3, asAP(withDataDirs(t)), func(b *bubble) {
		for k := 0; b.sumOver(func(ns *status.Namespace) int { return int(ns.Records) }) == 0; k++ {
			if err := b.put(k, k); err != nil {
				t.Fatal(err)
			}
		}
		for id, n := range b.nodes {
			if n.Status().Namespaces[0].Records > 0 {
				n.Close()
				delete(b.nodes, id)
			}
		}
		b.await("a View of one", func() bool { return b.agreed(1) })
		for id := range b.nodes {
			b.wantNotReady(id, "no available partition with records")
		}
	})
}

func TestANodeWithoutAQuorumIsNotReady(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, strongly(t), func(b *bubble) {
		b.await("readiness", b.allReady(""))
		cut := func(a, z byte) bool { return a == 3 || z == 3 }
		b.net.cut.Store(&cut)
		b.await("a View of one", func() bool { return len(b.nodes[3].View().Members) == 1 })
		b.wantNotReady(3, "is unavailable")
		b.net.cut.Store(nil)
		b.await("readiness", b.allReady("?check=redundant"))
	})
}

func TestOnlyALongWaitForALeaseFailsReadiness(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 4, func(b *bubble) {
		b.fill(50)
		b.await("readiness", b.allReady(""))
		b.nodes[4].Close()
		delete(b.nodes, 4)
		b.await("a View of three", func() bool {
			if !b.allReady("")() {
				t.Fatal("a failover makes the other nodes unready")
			}
			return b.agreed(3)
		})
		cut := func(a, z byte) bool { return a == 1 && z == 2 || a == 2 && z == 1 }
		b.net.cut.Store(&cut)
		time.Sleep(3 * time.Second)
		if isReady(b.nodes[1], "") == isReady(b.nodes[2], "") {
			t.Error("exactly one end of a broken link must be ready")
		}
	})
}

// stallingReads is a device whose reads hang while its freezer is frozen.
type stallingReads struct {
	disk.Device
	stalled *freezer
}

func (r stallingReads) ReadAt(p []byte, off int64) error {
	if c := r.stalled.thawed.Load(); c != nil {
		<-*c
	}
	return r.Device.ReadAt(p, off)
}

func TestMigrationsThatCannotEndDoNotKeepANodeUnready(t *testing.T) {
	testmark.Slow(t)
	var reads freezer
	f := newFailableDevices(t, NamespaceConfig{Name: "default", DeviceTimeout: 10 * time.Minute})
	f.devices[2] = map[string]disk.Device{"default": stallingReads{reusable{disk.NewMemory("default", 4<<20, 4096)}, &reads}}
	inBubbleWith(t, 2, f.configure, func(b *bubble) {
		for k := range 20 {
			if err := b.putSized(k, 50_000); err != nil {
				t.Fatal(err)
			}
		}
		b.leave(2) // after a restart, its write buffers hold no records
		b.start(2, 12, 2)
		b.await("full redundancy", func() bool { return b.agreed(2) && b.settled() })
		reads.freeze()
		defer reads.thaw()
		b.crash(1)
		delete(f.devices, 1)
		b.with = withSeed(b.with, b.nodes[2].Addr())
		b.start(1, 11, 2)
		time.Sleep(migrationStallTimeout / 2)
		if isReady(b.nodes[1], "") {
			t.Error("the node is ready although it has not waited for its migrations")
		}
		time.Sleep(migrationStallTimeout)
		if code, body := probe(b.nodes[1], ""); code != http.StatusOK || b.settled() {
			t.Errorf("/readyz: %d %q, migrations ended: %v; want 200 while they stall", code, body, b.settled())
		}
	})
}

func TestANodeThatRestartsBesideAFailedDeviceBecomesReady(t *testing.T) {
	testmark.Slow(t)
	var f freezer
	inBubbleWith(t, 2, asAP(breakable(t, &f, 2, false)), func(b *bubble) {
		b.fill(50)
		f.freeze()
		b.awaitDeviceFailure()
		time.Sleep(3 * time.Second)
		b.crash(1)
		b.await("a View of one", func() bool { return b.agreed(1) })
		b.wantNotReady(2, "no available partition with records")
		b.start(1, 11, 2)
		time.Sleep(5 * time.Second)
		if code, body := probe(b.nodes[1], ""); code != http.StatusOK {
			t.Errorf("/readyz: %d %q", code, body)
		}
		b.check(50, same)
	})
}

func TestANewNodeIsReadyOnlyWithItsClusterOrAllItsSeeds(t *testing.T) {
	testmark.Slow(t)
	for _, c := range []struct {
		seeds []byte // of the node on host 13
		ready bool
	}{
		{nil, true},
		{[]byte{13}, true},
		{[]byte{13, 1, 2}, false},
		{[]byte{1}, false},
		{[]byte{1, 2, 13}, false},
	} {
		inBubble(t, 3, func(b *bubble) {
			b.leave(3)
			b.cutOff(func(a, _ byte) bool { return a == 13 })
			b.with = withSeeds(t, withDataDirs, c.seeds...)
			b.start(3, 13, 0)
			if c.ready {
				b.await("service alone", func() bool { return isReady(b.nodes[3], "?check=redundant") })
			} else {
				b.wantAwaitingCluster(3, "it waits for 10.0.0.1:4300")
			}
			b.net.cut.Store(nil)
			b.await("readiness", b.allReady(""))
		})
	}
}

// The Helm chart gives a single node the name of its Service as the seed.
func TestASingleNodeWhoseSeedIsANameOfItselfIsReady(t *testing.T) {
	pc, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer pc.Close()
	seed := fmt.Sprint("localhost:", pc.LocalAddr().(*net.UDPAddr).Port)
	n, err := Start(t.Context(), Config{Listen: pc.LocalAddr().String(), PacketConn: pc, HTTP: "off", Insecure: true, Seeds: []string{seed}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	waitUntil(t, "readiness", func() bool { return isReady(n, "?check=redundant") })
}

func TestANamespaceThatWaitsDoesNotMakeTheNodeUnready(t *testing.T) {
	testmark.Slow(t)
	devices := onMemoryDevices(t, 4<<20)
	with := func(id byte, c *Config) {
		devices(id, c)
		c.Namespaces = append(c.Namespaces, NamespaceConfig{Name: "sessions", Available: true, MemoryOnly: true},
			NamespaceConfig{Name: "thumbnails", MissingFresh: true, MemoryOnly: true})
	}
	inBubbleWith(t, 3, with, func(b *bubble) {
		b.fill(20)
		time.Sleep(2 * stateStoreInterval)
		b.restartAll(1, 2)
		b.awaitPodsReady()
		b.await("readiness", b.allReady(""))

		b.wantProbes(1, isOK, isOK, isDown)
		if s := b.nodes[1].Status(); !strings.Contains(s.Problem, "sessions") {
			t.Errorf("problem %q, want the namespace that waits", s.Problem)
		}
		for _, ns := range b.nodes[1].Status().Namespaces {
			if waits := ns.Unavailable > 0; waits != (ns.Name == "sessions") {
				t.Errorf("%s has %d unavailable partitions, but only sessions must wait", ns.Name, ns.Unavailable)
			}
		}

		b.start(3, 13, 0)
		b.await("all namespaces", func() bool { return b.agreed(3) && b.redundant() })
	})
}

func TestWipedCachesStillWaitForTheirCluster(t *testing.T) {
	asCache := func(_ byte, c *Config) { c.Namespaces = []NamespaceConfig{{Name: "default", MissingFresh: true}} }
	inBubbleWith(t, 3, asCache, func(b *bubble) {
		b.crash(1, 2, 3)
		b.with = func(id byte, c *Config) {
			asCache(id, c)
			c.Seeds = []string{b.net.addr(11).String(), b.net.addr(3).String()}
		}
		b.start(1, 11, 0)
		b.start(2, 12, 0)
		b.await("a View of two", func() bool { return b.agreed(2) })
		b.changeView()
		b.wantAwaitingCluster(1, "it waits for 10.0.0.3:4300")
	})
}
