package daemon

import (
	"context"
	"headroom/node/status"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
)

func isPodReady(n *Node) bool { return n.join.whyPodNotReady() == "" }

func (b *bubble) awaitPodsReady() {
	b.t.Helper()
	for _, n := range b.nodes {
		b.await("readiness of "+n.ID().String(), func() bool { return isPodReady(n) })
	}
}

func (b *bubble) kill(id byte) {
	b.nodes[id].Close()
	delete(b.nodes, id)
}

// awaitJoined fails the test unless the node's start is complete within limit.
func (b *bubble) awaitJoined(id byte, limit time.Duration) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), limit)
	defer cancel()
	if b.nodes[id].AwaitJoined(ctx) != nil {
		b.t.Fatalf("node%d has not joined within %v: %s", id, limit, b.nodes[id].join.whyNotJoined(b.t.Context()))
	}
}

// Kubernetes 1.37 would delete every other pod that becomes unready, and then no record in memory would survive.
func TestAReplacedPodLeavesTheOthersReadyAndWaitsForItsReplicas(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, slowHandover(t), func(b *bubble) {
		b.fill(300)
		time.Sleep(5 * time.Second) // without a probe, on whose timing the result must not depend

		for id := byte(3); id > 1; id-- { // the client keeps its seed node1
			if b.nodes[id].Leave(context.Background()) {
				t.Fatal("the handover was complete, so readiness is not tested")
			}
			b.start(id, 10+id, 3)
			b.await("readiness", func() bool {
				for other, n := range b.nodes {
					if why := n.join.whyPodNotReady(); other != id && why != "" {
						t.Fatalf("node%d is not ready while node%d is replaced: %s", other, id, why)
					}
				}
				return isPodReady(b.nodes[id])
			})
		}
		b.kill(1)
		b.check(300, same)
	})
}

func TestALoopOfRestartsThatAwaitsEachJoinLosesNothing(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, slowHandover(t), func(b *bubble) {
		b.fill(300)
		for id := byte(3); id > 1; id-- {
			b.nodes[id].Leave(context.Background())
			b.start(id, 10+id, 3)
			b.awaitJoined(id, time.Minute)
		}
		b.kill(1)
		b.check(300, same)
	})
}

func TestAPodBecomesReadyAlthoughAnotherIsDead(t *testing.T) {
	testmark.Slow(t)
	for name, with := range map[string]func(byte, *Config){
		"its replicas are restored":      func(byte, *Config) {},
		"the others wait for it":         func(_ byte, c *Config) { c.MigrateFillDelay = time.Hour },
		"its partitions are unavailable": func(_ byte, c *Config) { c.Namespaces = []NamespaceConfig{{Name: "default", ReplicationFactor: 1}} },
	} {
		t.Run(name, func(t *testing.T) {
			inBubbleWith(t, 4, with, func(b *bubble) {
				b.fill(100)
				b.kill(4)
				b.await("a View of three", func() bool { return b.agreed(3) })

				b.nodes[3].Leave(context.Background())
				b.start(3, 13, 4)
				b.await("readiness", func() bool { return isPodReady(b.nodes[3]) })
				b.awaitJoined(3, time.Second)
			})
		})
	}
}

// A script that starts the servers one at a time must get to the node whose absence causes the lack of space.
func TestAStartInAFullClusterWaitsForSpaceOnlyIfAllNodesArePresent(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, onMemoryDevices(t, 4<<20), func(b *bubble) {
		b.fillToPct(70)
		b.kill(3)
		b.await("under-replication for lack of space", func() bool { return b.waitsFor(WaitingNoRoom) })
		b.kill(2)

		b.start(2, 12, 3)
		b.awaitJoined(2, time.Minute)
		b.start(3, 13, 3)
		b.awaitJoined(3, time.Minute)
	})

	ns := NamespaceConfig{Name: "default", MemoryLimit: 6 << 20}
	inBubbleWith(t, 3, func(_ byte, c *Config) { c.Namespaces = []NamespaceConfig{ns} }, func(b *bubble) {
		b.fillToPct(70)
		b.kill(3)
		ns.MemoryLimit /= 2
		b.start(3, 13, 3)
		b.await("under-replication for lack of space", func() bool { return b.waitsFor(WaitingNoRoom) })
		if why := b.nodes[3].join.whyNotJoined(b.t.Context()); !strings.Contains(why, "no space") {
			b.t.Errorf("the start waits for %q, so a loop of restarts would stop a node with the only replica", why)
		}
	})
}

// fillToPct writes records until the nodes are that full on average.
func (b *bubble) fillToPct(pct int) {
	b.t.Helper()
	for k := 0; k%10 != 0 || b.sumOver(func(ns *status.Namespace) int { return int(ns.FilledPct) }) < len(b.nodes)*pct; k++ {
		if err := b.putSized(k, 20_000); err != nil {
			b.t.Fatal(err)
		}
	}
}

func TestAPodThatStopsServingIsNotReady(t *testing.T) {
	inBubbleWith(t, 3, slowHandover(t), func(b *bubble) {
		b.awaitPodsReady()
		b.nodes[3].core.BeginLeaving()
		if isPodReady(b.nodes[3]) {
			t.Error("a leaving node is ready")
		}
	})
}

func TestARestartedPodThatIsCutOffIsNotReady(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, slowHandover(t), func(b *bubble) {
		b.kill(3)
		b.net.cut.Store(new(func(from, to byte) bool { return from == 13 || to == 13 }))
		b.start(3, 13, 3)
		time.Sleep(30 * time.Second)
		if isPodReady(b.nodes[3]) {
			t.Error("the update may go on, although node3 has not found its cluster")
		}
	})
}

func TestServersStartOneAtATimeAfterAFullOutage(t *testing.T) {
	testmark.Slow(t)
	for name, with := range map[string]func(byte, *Config){"AP": slowHandover(t), "strong": strongly(t)} {
		inBubbleWith(t, 3, with, func(b *bubble) {
			if name == "strong" {
				b.vote(0)
			}
			b.fill(50)
			for id := byte(1); id <= 3; id++ {
				b.kill(id)
			}

			b.with = withSeed(b.with, b.net.addr(11).String())
			for id := byte(1); id <= 3; id++ {
				b.start(id, 10+id, 3)
				b.awaitJoined(id, 5*time.Second)
			}
		})
	}
}

func TestTheLivenessProbeFailsWhileTheControlPlaneHangs(t *testing.T) {
	inBubble(t, 2, func(b *bubble) {
		n := b.nodes[1]
		f := func(query string, want int) {
			t.Helper()
			w := httptest.NewRecorder()
			withPodProbe(healthz, n.control.whyHung)(w, httptest.NewRequest(http.MethodGet, "/healthz"+query, nil))
			if w.Code != want {
				b.t.Errorf("/healthz%s: status %d and %q, want %d", query, w.Code, w.Body, want)
			}
		}
		f("?probe=pod", http.StatusOK)

		n.control.mu.Lock()
		defer n.control.mu.Unlock()
		f("?probe=pod", http.StatusServiceUnavailable)
		f("", http.StatusOK)

		n.dir.storeFailure.Store(new("the disk is full"))
		f("?probe=pod", http.StatusOK)
		n.dir.storeFailure.Store(nil)
	})
}

func TestProgressAdvancesOnlyWhileBytesAreRead(t *testing.T) {
	var reports chan Progress
	inBubbleWith(t, 2, func(_ byte, c *Config) { c.OnProgress = func(p Progress) { trySend(reports, p) } }, func(b *bubble) {
		n := b.nodes[1]
		reports = make(chan Progress, 1) // within the bubble, so that its time advances
		n.progress.setNamespace(new("orders"))
		n.progress.scan.add(5<<40, 10<<40)
		defer n.progress.logProgress(n.progress.describeStart)()

		<-reports
		for _, bytes := range []int64{1, 0, 1} { // too few to change the text
			n.progress.scan.add(bytes, 10<<40)
			if p := <-reports; p.Advancing != (bytes > 0) || !strings.Contains(p.Step, "50 %") {
				b.t.Errorf("after %d bytes: %+v", bytes, p)
			}
		}
	})
}
