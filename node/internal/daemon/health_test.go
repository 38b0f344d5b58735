package daemon

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/status"
)

// awaitVerdict waits for a node's verdict, and checks that /readyz and the metrics show it.
func (b *bubble) awaitVerdict(id byte, want status.HealthVerdict, wantCode int) {
	b.t.Helper()
	n := b.nodes[id]
	b.await("verdict "+string(want), func() bool { return n.Status().Health.Verdict == want })
	time.Sleep(5 * time.Second) // until the view is stable

	wantBody := fmt.Sprintf("\nhealth: %s: %s\n", want, n.Status().Health.Reason)
	if want == status.Healthy {
		wantBody = "ready\n"
	}
	if code, body := probe(n, ""); code != wantCode || !strings.HasSuffix(body, wantBody) {
		b.t.Errorf("node%d: /readyz gives %d %q, want %d and %q", id, code, body, wantCode, wantBody)
	}
	if series := fmt.Sprintf(`headroom_health{instance="%d",verdict=%q}`, id, want); scrapeAll(b.t, b.nodes)[series] != 1 {
		b.t.Errorf("the metrics lack %s", series)
	}
}

// stronglyAndAP gives each node two strong-consistency namespaces and an AP namespace. Node 3 may be a witness.
func stronglyAndAP(t *testing.T, witness bool) func(byte, *Config) {
	with := strongly(t)
	return func(id byte, c *Config) {
		with(id, c)
		c.Namespaces[1].ReplicationFactor = 2
		c.Namespaces = append(c.Namespaces, NamespaceConfig{Name: "sessions", MissingFresh: true})
		c.Site, c.Witness = cluster.SiteID(id), witness && id == 3
	}
}

func TestANodeWithoutAMajorityIsNotReadyAlthoughAnAPNamespaceServes(t *testing.T) {
	testmark.Slow(t)
	for _, witness := range []bool{false, true} {
		inBubbleWith(t, 3, stronglyAndAP(t, witness), func(b *bubble) {
			b.awaitPodsReady()
			b.awaitVerdict(3, status.Healthy, http.StatusOK)

			b.isolateNode3()
			b.awaitVerdict(3, status.NoMajority, http.StatusServiceUnavailable)
			b.awaitVerdict(1, status.Degraded, http.StatusOK)

			// An update deletes unready pods at once, with their records in memory. A witness has none.
			if why := b.nodes[3].join.whyPodNotReady(); (why == "") == witness {
				b.t.Errorf("witness %v: the pod's probe gives %q, want only a witness to fail", witness, why)
			}

			b.net.cut.Store(nil)
			b.awaitVerdict(3, status.Healthy, http.StatusOK)
		})
	}
}

func TestTheRestartsThatRemoveAStrongNamespaceLeaveTheNodesReady(t *testing.T) {
	testmark.Slow(t)
	with := stronglyAndAP(t, false)
	inBubbleWith(t, 3, with, func(b *bubble) {
		b.vote(1) // fixed voters, which lose their majority
		b.with = func(id byte, c *Config) {
			with(id, c)
			c.Namespaces = c.Namespaces[1:]
		}
		for id := byte(3); id > 1; id-- {
			b.leave(id)
			b.start(id, 10+id, 3)
			b.awaitPodsReady()
		}
		b.awaitVerdict(1, status.Unavailable, http.StatusOK)
	})
}

func TestAMinorityOfAnAPClusterIsReadyButNotHealthy(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 3, func(b *bubble) {
		b.fill(50)
		b.isolateNode3()
		b.awaitVerdict(3, status.Unavailable, http.StatusOK)
	})
}
