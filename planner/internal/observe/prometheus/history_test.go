package prometheus

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/address"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/internal/promql"
	"headroom/planner/requirements"
)

const (
	historyDays = 4
	historyEnd  = historyDays * 86400.0 // in the seconds of a series
)

type metrics = map[string]func(float64) float64

// history builds the series of several servers.
type history metrics

// add adds a server that is scraped from one time to another. Its metrics replace those of a quiet server.
func (h history) add(labels string, from, to float64, own metrics) {
	all := metrics{"redis_db_keys{": linearSeries(1e6, 0), "redis_memory_used_bytes{": linearSeries(1e9, 0),
		"redis_memory_max_bytes{": linearSeries(1e10, 0), "redis_cluster_enabled{": linearSeries(0, 0)}
	maps.Copy(all, own)
	for name, f := range all {
		h[name+labels+"}"] = func(s float64) float64 {
			if s < from || s > to {
				return math.NaN()
			}
			return f(s)
		}
	}
}

// during returns a series that is high between two numbers of hours before the end, and otherwise low.
func during(fromHours, toHours, low, high float64) func(float64) float64 {
	return func(s float64) float64 {
		if ago := (historyEnd - s) / 3600; ago <= fromHours && ago > toHours {
			return high
		}
		return low
	}
}

func incidentHistory() history {
	const moved, recent = historyEnd - 3*3600, historyEnd - 7200
	h := history{}
	busy := metrics{"redis_cpu_sys_seconds_total{": linearSeries(0, 0.4), "redis_cpu_user_seconds_total{": linearSeries(0, 0.4),
		"redis_memory_used_bytes{": during(14, 10, 5e8, 8e9), `redis_commands_total{cmd="set",`: linearSeries(0, 500)}
	h.add(`job="moved",instance="old"`, 0, moved, busy)
	h.add(`job="moved",instance="new"`, moved+60, historyEnd, busy)
	// Two systems of one job move at once, and the quiet one gets the address of the busy one.
	h.add(`job="pods",pod="busy-x1",instance="a"`, historyEnd-86400, moved, busy)
	h.add(`job="pods",pod="busy-y2",instance="c"`, moved+600, historyEnd, busy)
	h.add(`job="pods",pod="quiet-x1",instance="b"`, historyEnd-86400, moved, nil)
	h.add(`job="pods",pod="quiet-y2",instance="a"`, moved+60, historyEnd, nil)
	h.add(`job="young",instance="y"`, moved, historyEnd, busy)
	h.add(`job="leak",instance="l"`, 0, historyEnd, metrics{"redis_memory_used_bytes{": func(s float64) float64 {
		return 7e9 + max(s-historyEnd+30*3600, 0)*8e8/86400 + 3e8*math.Sin(2*math.Pi*s/86400)
	}})
	// The total of a full cache stays the same while keys without a TTL displace the others.
	h.add(`job="displaced",instance="d"`, recent, historyEnd, metrics{"redis_memory_used_bytes{": linearSeries(1e10, 0),
		"redis_db_keys_expiring{": linearSeries(5e5+10*historyEnd, -10), "redis_evicted_keys_total{": linearSeries(0, 10),
		`redis_instance_info{maxmemory_policy="volatile-lru",`: linearSeries(1, 0)})
	h.add(`job="incidents",instance="i"`, historyEnd-86400, historyEnd, metrics{
		"redis_total_error_replies{": during(12, -1, 0, 5e6), `redis_errors_total{err="OOM",`: during(12, -1, math.NaN(), 5e6),
		"redis_connected_clients{": during(9, 8, 50, 990), "redis_max_clients{": linearSeries(1000, 0),
		"redis_memory_used_bytes{": during(6, 5, 1e9, 4e9), "redis_mem_clients_normal{": during(6, 5, 1e5, 3e9),
		"redis_client_recent_max_output_buffer_bytes{": during(6, 5, 0, 3e9), "redis_replica_resyncs_full{": linearSeries(0, 1.0/3600),
		"redis_master_repl_offset{": linearSeries(0, 1e4), `redis_connected_slave_offset_bytes{slave_state="online",`: linearSeries(-6e6, 1e4),
		`redis_config_client_output_buffer_limit_bytes{class="slave",limit="hard",`: linearSeries(4e7, 0),
		`redis_config_client_output_buffer_limit_bytes{class="slave",limit="soft",`: linearSeries(1e7, 0),
		`redis_config_key_value{key="hash-max-listpack-entries",value="1024",`:      linearSeries(1, 0)})
	shard := metrics{"redis_cluster_enabled{": linearSeries(1, 0), "redis_cluster_size{": linearSeries(3, 0)}
	for i := range 6 {
		h.add(fmt.Sprintf(`job="named",instance="%s-%d:6379"`, []string{"carts", "users"}[i/3], i%3), recent, historyEnd, shard)
		h.add(fmt.Sprintf(`job="anonymous",instance="10.0.0.%d:6379"`, i), recent, historyEnd, shard)
	}
	return h
}

func TestIncidentsInAPrometheusHistory(t *testing.T) {
	server := startPrometheus(t, historyDays*day, 2*time.Minute, incidentHistory())
	run := func(url, selector string) (*observe.Observation, error) {
		s, _ := promql.ParseSelector(selector)
		return Observe(t.Context(), &observe.Config{Prometheus: promql.Server{URL: url, Selector: s}})
	}
	read := func(url, selector string) (*requirements.Requirements, string) {
		t.Helper()
		seen, err := run(url, selector)
		if err != nil {
			t.Fatal(err)
		}
		if text := observetest.Warnings(seen); url == server && (strings.Contains(text, "Prometheus") || strings.Contains(text, "failed")) {
			t.Errorf("%s: %s", selector, text)
		}
		return observetest.ParsedRequirements(t, seen), observetest.Warnings(seen)
	}
	for selector, hours := range map[string]float64{"job=moved": 96, "job=moved,instance=new": 96, "job=pods,instance=c": 24, "job=young": 3} {
		r, warned := read(server, selector)
		observetest.WantNear(t, selector+": cores", r.CurrentCluster.CPUUsed, 0.8, 0.05)
		observetest.WantNear(t, selector+": writes", r.Namespaces[0].Writes.P50, 500, 0.05)
		observetest.WantNear(t, selector+": hours", r.CurrentCluster.WatchedSeconds/3600, hours, 0.05)
		if hours > 3 {
			observetest.WantNear(t, selector+": peak", r.CurrentCluster.DataPeak, 8e9, 0)
		} else {
			observetest.WantText(t, warned, "of history")
		}
	}
	if r, _ := read(server, "job=pods,instance=a"); r.CurrentCluster.DataPeak > 1e9 || r.CurrentCluster.CPUUsed > 0 {
		t.Errorf("the quiet pod has the history of its address: %+v", r.CurrentCluster)
	}
	r, _ := read(server, "job=leak")
	observetest.WantNear(t, "leak per day", 24*r.CurrentCluster.DataGrowth.P50, 8e8, 0.2)
	r, _ = read(server, "job=displaced")
	observetest.WantNear(t, "growth of the keys without a TTL", r.CurrentCluster.MemoryBreakdown.PersistentGrowth.P50, 3600*10*1e4, 0.05)

	r, _ = read(server, "job=incidents")
	x := r.CurrentCluster.Saturation
	observetest.WantNear(t, "rejected writes", x.RejectedWrites.Count.Value, 5e6, 0.01)
	observetest.WantNear(t, "hours since then", x.RejectedWrites.SecondsSinceLast/3600, 12, 0.02)
	observetest.WantNear(t, "share of the connections", x.Connections.Used.Value/x.Connections.Limit.Value, 0.99, 0.001)
	observetest.WantNear(t, "client buffer", x.ClientBuffer.Used.Value, 3e9, 0)
	observetest.WantNear(t, "share of the replica's buffer", x.ReplicaLag.Used.Value/x.ReplicaLag.Limit.Value, 0.6, 0.001)
	observetest.WantNear(t, "full syncs", x.FullSyncs.Count.Value, 24, 0.05)
	if r.CurrentCluster.RejectedWrites > 0 || r.CurrentCluster.DataPeak > 1.1e9 || x.ReplicaDelay < 60 || r.Store.Directive("hash-max-listpack-entries") != "1024" {
		t.Errorf("%+v, %+v", r.CurrentCluster, r.Store)
	}

	_, err := run(server, "job=anonymous")
	observetest.WantText(t, fmt.Sprint(err), "6 primaries have keys, but none belongs to a cluster of more than 3")
	_, err = run(server, "job=named")
	several, ok := errors.AsType[*SeveralSystemsError](err)
	if !ok || len(several.systems) != 2 {
		t.Fatalf("two clusters: %v", err)
	}
	for _, s := range several.Observe(t.Context(), func(int) {}) {
		if r, _ := read(server, s.Selector.String()); s.Err != nil || s.Observation.CurrentCluster.Shards != 3 ||
			r.CurrentCluster.Shards != 3 {
			t.Errorf("%s: %v, %+v", s.Selector, s.Err, r.CurrentCluster)
		}
	}

	r, warned := read(rejectingProxy(t, server, "__name__", "redis_cpu_", "[604800s"), "job=moved")
	observetest.WantText(t, warned, "Queries of redis_cpu_sys_main_thread_seconds_total failed", "only the last 24h")
	if !r.CurrentCluster.IsUnknown(requirements.UnknownCPU) || r.CurrentCluster.DataPeak != 8e9 {
		t.Errorf("without the CPU time: %+v", r.CurrentCluster)
	}
}

// rejectingProxy forwards the queries that contain none of the words.
func rejectingProxy(t *testing.T, to string, words ...string) string {
	u, _ := url.Parse(to)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.ContainsFunc(words, func(word string) bool { return strings.Contains(r.URL.Query().Get("query"), word) }) {
			http.Error(w, `{"status":"error","error":"limit exceeded"}`, http.StatusUnprocessableEntity)
			return
		}
		httputil.NewSingleHostReverseProxy(u).ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestPrometheusWarningsAreHeededWithoutSecrets(t *testing.T) {
	f := func(fields string, incomplete bool) {
		t.Helper()
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			result := `{"metric":{"instance":"a"},"value":[1,"1000"]}`
			if !strings.Contains(r.FormValue("query"), "memcached_current") {
				result = ""
			}
			fmt.Fprintf(w, `{"status":"success",%s,"data":{"result":[%s]}}`, fields, result)
		}))
		defer s.Close()
		headers := []promql.Header{{Name: "Authorization", Value: address.NewSecret("Bearer hunter2")}}
		seen, err := Observe(t.Context(), &observe.Config{Prometheus: promql.Server{URL: s.URL, Headers: headers}})
		if err != nil {
			t.Fatal(err)
		}
		if text := string(seen.Requirements(time.Now())); strings.Contains(text, "hunter2") || strings.Contains(text, "may be incomplete") != incomplete {
			t.Errorf("%s:\n%s", fields, text)
		}
	}
	f(`"warnings":["no store accepts the token hunter2"]`, true)
	f(`"isPartial":true`, true)
	f(`"warnings":["PromQL info: metric might not be a counter"]`, false)
}

func TestHeadersStayWithTheirHost(t *testing.T) {
	got := make(chan string, 1)
	record := func(w http.ResponseWriter, r *http.Request) {
		got <- r.Header.Get("X-Key") + r.Header.Get("Authorization")
		w.WriteHeader(http.StatusUnauthorized)
	}
	other := httptest.NewServer(http.HandlerFunc(record))
	defer other.Close()
	mux := http.NewServeMux()
	mux.HandleFunc("/here", record)
	mux.Handle("/same/", http.RedirectHandler("/here", http.StatusFound))
	mux.Handle("/other/", http.RedirectHandler(other.URL, http.StatusFound))
	s := httptest.NewServer(mux)
	defer s.Close()
	for path, want := range map[string]string{"/same": "keyBearer token", "/other": ""} {
		p := promql.Server{URL: s.URL + path, Password: address.NewSecret("token"),
			Headers: []promql.Header{{Name: "X-Key", Value: address.NewSecret("key")}}}
		if _, err := Observe(t.Context(), &observe.Config{Prometheus: p}); err == nil || <-got != want {
			t.Errorf("%s: %v; want the headers %q", path, err, want)
		}
	}
}
