package server

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"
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
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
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

func TestARestartedNodeThatIsCutOffIsNotRedundant(t *testing.T) {
	inBubbleWith(t, 3, slowHandover(t), func(b *bubble) {
		b.fill(100)
		b.nodes[3].Close()
		cut := func(a, z byte) bool { return a == 13 || z == 13 }
		b.net.cut.Store(&cut)
		b.start(3, 13, 3)
		b.await("service alone", func() bool { return isReady(b.nodes[3], "?check=serving") })
		time.Sleep(time.Second)
		if code, body := probe(b.nodes[3], "?check=redundant"); code != http.StatusServiceUnavailable || !strings.Contains(body, "has not found its cluster") {
			t.Errorf("an empty node alone: %d %q", code, body)
		}
		b.net.cut.Store(nil)
		b.await("readiness", b.allReady("?check=redundant"))
	})
}
