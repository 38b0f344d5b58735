package drift

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/server"
	"headroom/node/status"
	"headroom/planner/analysis"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
	"headroom/workloads/exit"
)

// node serves the metrics and the status of a member of a cluster of three, which each hold all 100 records.
type node struct {
	id, cluster string
	version     string // empty means 0.10
	restarts    bool   // each response comes from a new process
	requests    atomic.Uint64
}

func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/prefix/status" {
		n.serveMetrics(w)
		return
	}
	s := status.Status{Format: "headroom-status/1", Node: n.id, State: "serving", Members: make([]status.Member, 3),
		Namespaces: []status.Namespace{{Name: "a", Records: 100, Copies: map[string]int{n.id: cluster.Partitions}}}}
	s.Process.Version = cmp.Or(n.version, "0.10.0")
	if n.restarts {
		s.Incarnation = n.requests.Add(1)
	}
	json.NewEncoder(w).Encode(s)
}

func (n *node) serveMetrics(w http.ResponseWriter) {
	fmt.Fprintf(w, "headroom_node_info{node_id=%q} 1\n", n.id)
	if n.restarts {
		fmt.Fprintf(w, "headroom_operations_total{namespace=\"a\",kind=\"read\"} %d\n", 100-n.requests.Add(1))
	}
	fmt.Fprintf(w, `headroom_view_members 3
headroom_serving 1
headroom_removed 0
headroom_view_counter{cluster_id=%q} 1
headroom_partitions_mastered{namespace="a"} 1365
headroom_records{namespace="a",kind="live"} 100
`, n.cluster)
}

// withStatus is a proxy that passes the metrics on, and responds to /status with another handler.
func withStatus(metrics, status http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", metrics)
	mux.Handle("/prefix/status", status)
	return mux
}

func readHandlers(t *testing.T, handlers ...http.Handler) (analysis.ObservedCluster, error) {
	var urls []string
	for _, h := range handlers {
		s := httptest.NewServer(h)
		defer s.Close()
		urls = append(urls, s.URL+"/prefix/metrics")
	}
	return readURLs(t.Context(), urls, 0)
}

func TestMetricsSufficeForTheTotals(t *testing.T) {
	a, b, c := &node{id: "a"}, &node{id: "b"}, &node{id: "c"}
	failsOnce := func(failing int64) http.Handler {
		var requests atomic.Int64
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) != failing {
				c.ServeHTTP(w, r)
			}
		})
	}
	for name, status := range map[string]http.Handler{
		"is not served":           http.NotFoundHandler(),
		"is the metrics":          http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { c.serveMetrics(w) }),
		"is that of another node": a,
		"fails at first":          failsOnce(1),
		"fails later":             failsOnce(2),
	} {
		seen, err := readHandlers(t, a, b, withStatus(c, status))
		if err != nil || seen.StatusError == nil || seen.Nodes != 3 || seen.Namespaces["a"].Records != 300 {
			t.Errorf("the status %s: got %+v, %v; want 300 replicas, and the reason why the findings are unknown", name, seen, err)
		}
	}

	hidden := withStatus(&node{id: "c", restarts: true}, http.NotFoundHandler())
	if _, err := readHandlers(t, a, b, hidden); err == nil || !strings.Contains(err.Error(), "restarted") {
		t.Errorf("a counter that fell gave %v", err)
	}
}

func TestOnlyACompleteClusterIsAddedUp(t *testing.T) {
	testmark.Slow(t)
	f := func(wantCode int, says string, handlers ...http.Handler) {
		t.Helper()
		seen, err := readHandlers(t, handlers...)
		if exit.Code(err) != wantCode || err != nil && !strings.Contains(err.Error(), says) ||
			err == nil && seen.Namespaces["a"].Records != 100 {
			t.Errorf("got %+v, %v; want exit code %d and %q", seen, err, wantCode, says)
		}
	}
	a, b, c := &node{id: "a", cluster: "x"}, &node{id: "b", cluster: "x"}, &node{id: "c", cluster: "x"}
	f(exit.Done, "", a, b, c)
	f(exit.Done, "", a, b, &node{id: "c"}) // a node without a view reports no cluster ID
	f(exit.Failed, "through 0.10", a, b, &node{id: "c", cluster: "x", version: "0.9.0"})
	f(exit.Failed, "through 0.10", a, b, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "headroom_view_members 3")
	}))
	f(exit.BadUsage, "names only 2", a, b)
	f(exit.BadUsage, "the same node", a, b, a)
	f(exit.BadUsage, "different clusters", a, b, &node{id: "c", cluster: "other"})
	f(exit.Failed, "restarted", a, b, &node{id: "c", restarts: true})
	f(exit.Failed, "404", a, b, http.NotFoundHandler())
	f(exit.Failed, "not the metrics of a Headroom node", a, b, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "up 1")
	}))

	f(exit.Failed, "larger than 16 MiB", a, b, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, strings.Repeat("# comment\n", maxMetricsBytes/9))
	}))

	var turn atomic.Int64 // a balancer that skips a node between the two readings
	balancer := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := turn.Add(1) - 1
		[]*node{a, b, c}[(n+n/3)%3].ServeHTTP(w, r)
	})
	proxy := withStatus(balancer, a)
	f(exit.BadUsage, "two different nodes", proxy, proxy, proxy)
}

func TestANodeThatWillSoonStopWritesIsReportedThroughBothProtocols(t *testing.T) {
	n, err := server.Start(t.Context(), server.Config{Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Insecure: true, DataDir: t.TempDir(),
		Namespaces: []server.NamespaceConfig{{Name: "default", MemoryLimit: 8 << 20}}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	records := 0
	wantNearlyFull := func(want bool) {
		t.Helper()
		target := &observe.Config{Target: observetest.SpecOf(t, "quic://"+n.Addr())}
		target.Headroom.Insecure = true
		for _, cfg := range []Config{{System: target}, {MetricsURLs: []string{"http://" + n.HTTPAddr() + "/metrics"}}} {
			seen, err := readHeadroom(t.Context(), cfg)
			got := slices.ContainsFunc(seen.Findings, func(f requirements.Finding) bool { return f.Cause == "nearly-full" })
			if err != nil || got != want || seen.Namespaces["default"].Records != float64(records) {
				t.Errorf("got %+v, %v; want %d records, nearly full: %v", seen, err, records, want)
			}
		}
	}
	fillTo := func(pct float64) {
		bins := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 30_000))}}
		for ; n.Status().Namespaces[0].FilledPct < pct; records++ {
			if err := c.Put(t.Context(), client.Key{Value: record.Int(int64(records))}, bins); err != nil {
				t.Fatal(err)
			}
		}
	}
	fillTo(50)
	wantNearlyFull(false)
	fillTo(94)
	wantNearlyFull(true)
}
