package drift

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"headroom/workloads/exit"
)

// node serves the metrics of a member of a cluster of three.
type node struct {
	id, cluster string
	old         bool // only its status has its ID
	reads       func(request int64) int64
	requests    atomic.Int64
}

func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/status" {
		fmt.Fprintf(w, `{"node":%q}`, n.id)
		return
	}
	if !n.old {
		fmt.Fprintf(w, "headroom_node_info{node_id=%q} 1\n", n.id)
	}
	if request := n.requests.Add(1); n.reads != nil {
		fmt.Fprintf(w, "headroom_operations_total{namespace=\"a\",kind=\"read\"} %d\n", n.reads(request))
	}
	fmt.Fprintf(w, `headroom_view_members 3
headroom_view_counter{cluster_id="c%s"} 1
headroom_partitions_mastered{namespace="a"} 1365
headroom_records{namespace="a",kind="live"} 100
`, n.cluster)
}

func TestOnlyACompleteClusterIsAddedUp(t *testing.T) {
	f := func(wantCode int, says string, handlers ...http.Handler) {
		t.Helper()
		var urls []string
		for _, h := range handlers {
			s := httptest.NewServer(h)
			defer s.Close()
			urls = append(urls, s.URL+"/metrics")
		}
		seen, err := readNodes(t.Context(), urls, 0)
		if exit.Code(err) != wantCode || err != nil && !strings.Contains(err.Error(), says) ||
			err == nil && seen.Namespaces["a"].Records != 300 {
			t.Errorf("got %+v, %v; want exit code %d and %q", seen, err, wantCode, says)
		}
	}
	a, b, c := &node{id: "a"}, &node{id: "b"}, &node{id: "c"}
	oldA, oldB := &node{id: "a", old: true}, &node{id: "b", old: true}
	f(exit.Done, "", a, b, c)
	f(exit.Done, "", oldA, oldB, c)
	f(exit.BadUsage, "names only 2", a, b)
	f(exit.BadUsage, "the same node", a, a, a)
	f(exit.BadUsage, "the same node", oldA, oldB, oldA)
	f(exit.BadUsage, "different clusters", a, b, &node{id: "c", cluster: "other"})
	f(exit.Failed, "restarted", a, b, &node{id: "c", reads: func(request int64) int64 { return 100 / request }})

	var turn atomic.Int64 // a balancer that skips a node between the two readings
	balancer := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := turn.Add(1) - 1
		[]*node{a, b, c}[(n+n/3)%3].ServeHTTP(w, r)
	})
	f(exit.BadUsage, "two different nodes", balancer, balancer, balancer)
}

const metricsText = `# TYPE headroom_view_members gauge
headroom_view_members 2
# TYPE headroom_partitions_mastered gauge
headroom_partitions_mastered{namespace="a"} 2048
# TYPE headroom_records gauge
headroom_records{kind="live",namespace="a"} 900
headroom_records{kind="tombstone",namespace="a"} 100
# TYPE headroom_operations_total counter
headroom_operations_total{kind="read",namespace="a"} READS
headroom_operations_total{kind="write",namespace="a"} 10
headroom_operations_total{kind="replica_write",namespace="a"} 500
# TYPE headroom_memory_used_bytes gauge
headroom_memory_used_bytes{namespace="a"} 5e+06
# TYPE headroom_device_used_bytes gauge
headroom_device_used_bytes{class="nvme",path="one"} 3e+06
headroom_device_used_bytes{class="nvme",path="two"} 4e+06
headroom_device_used_bytes{class="dram",path="memory:a"} 5e+06
`

func TestMetricsOfAllNodesAreAddedUp(t *testing.T) {
	reads := "100"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/1", "/2":
			fmt.Fprintf(w, "headroom_node_info{node_id=%q} 1\n%s", r.URL.Path, strings.ReplaceAll(metricsText, "READS", reads))
		case "/other":
			fmt.Fprintln(w, "up 1")
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	urls := []string{server.URL + "/1", server.URL + "/2"}
	first, err := readCluster(t.Context(), urls)
	if err != nil {
		t.Fatal(err)
	}
	reads = "300"
	second, err := readCluster(t.Context(), urls)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range second {
		r.takenAt = first[i].takenAt.Add(10 * time.Second)
	}
	o, err := sumReadings(first, second)
	a := o.Namespaces["a"]
	if err != nil || o.Nodes != 2 || o.Members != 2 || a.Records != 2000 || a.ReadsPerSec != 40 || a.WritesPerSec != 0 ||
		a.MaxNodeBytes != 5e6 || o.DeviceBytes != 7e6 {
		t.Errorf("%+v, %v", o, err)
	}
	for path, want := range map[string]string{"/other": "not the metrics of a Headroom node", "/none": "404"} {
		if _, err := readCluster(t.Context(), []string{server.URL + path}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}
