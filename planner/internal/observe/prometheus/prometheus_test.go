package prometheus

import (
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/address"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/internal/promql"
	"headroom/planner/requirements"
)

func TestSelectorsAreOnlyLabelMatchers(t *testing.T) {
	for text, want := range map[string]string{"": "", "job=a-b": `job="a-b"`, `{ job="a,\"}", env =~ 'x|y' }`: `job="a,\"}",env=~"x|y"`,
		`job="a"} or vector(1) or x{`: "error", "job": "error", `job="a" env="b"`: "error"} {
		s, err := promql.ParseSelector(text)
		if err != nil && want != "error" || err == nil && s.String() != want {
			t.Errorf("promql.ParseSelector(%q) = %s, %v, want %s", text, s, err, want)
		}
	}
}

func TestPrometheusGetsTheCredentials(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user+password != "adasecret" && r.Header.Get("Authorization") != "Bearer token" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, `{"status":"success","data":{"resultType":"vector","result":[]}}`)
	}))
	defer s.Close()
	f := func(user, password, want string) {
		t.Helper()
		_, err := Observe(t.Context(), &observe.Config{Prometheus: promql.Server{URL: s.URL + "/", User: user,
			Password: address.NewSecret(password)}})
		observetest.WantText(t, fmt.Sprint(err), want)
	}
	f("", "", "401 Unauthorized: give --target-user")
	f("ada", "wrong", "401")
	f("ada", "secret", "no keys in redis_db_keys")
	f("", "token", "no keys in redis_db_keys")
}

// Labels and responses are as Prometheus returns them for two jobs.
func TestSeveralSystemsAreListed(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		result := ""
		if strings.Contains(r.URL.Query().Get("query"), "redis_db_keys") {
			result = `{"metric":{"job":"sessions","instance":"a"},"value":[1,"1000"]},{"metric":{"job":"other-team","instance":"b"},"value":[1,"5e7"]}`
		}
		fmt.Fprintf(w, `{"status":"success","data":{"resultType":"vector","result":[%s]}}`, result)
	}))
	defer s.Close()
	_, err := Observe(t.Context(), &observe.Config{Prometheus: promql.Server{URL: s.URL}})
	observetest.WantText(t, fmt.Sprint(err), `--selector 'job="sessions"'   redis, 1000 records`, `--selector 'job="other-team"'   redis, 50000000 records`)
}

// linearSeries is a series with a start value and a rise per second.
func linearSeries(start, rise float64) func(float64) float64 {
	return func(s float64) float64 { return start + rise*s }
}

// startPrometheus runs a real Prometheus with a history of the given length and resolution. Each
// series is a function of the seconds since its start, which returns NaN while the series is not scraped.
func startPrometheus(t *testing.T, long, every time.Duration, series map[string]func(float64) float64) string {
	t.Helper()
	testmark.Slow(t)
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed")
	}
	var text strings.Builder
	start := time.Now().Add(-long)
	for name, v := range series {
		for at := time.Duration(0); at <= long; at += every {
			if value := v(at.Seconds()); !math.IsNaN(value) {
				fmt.Fprintf(&text, "%s %f %d\n", name, value, start.Add(at).Unix())
			}
		}
	}
	dir := t.TempDir()
	for name, content := range map[string]string{"history": text.String() + "# EOF\n", "config": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command(promtool, "tsdb", "create-blocks-from", "openmetrics", "--max-block-duration=400h", filepath.Join(dir, "history"), filepath.Join(dir, "data")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	url := "http://" + observetest.StartServer(t, "prometheus", "--config.file", filepath.Join(dir, "config"), "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", "127.0.0.1:PORT")
	observetest.Await(t, "Prometheus is ready", func() bool {
		resp, err := http.Get(url + "/-/ready")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	return url
}

func TestQueriesOnARealPrometheus(t *testing.T) {
	series := map[string][2]float64{`redis_master_link_up{job="sessions",instance="replica",master_host="master"}`: {1},
		`redis_master_link_up{job="shared",instance="c",master_host="a"}`: {1},
		`memcached_current_items{job="pages",instance="m"}`:               {1e6}, `memcached_current_bytes{job="pages",instance="m"}`: {559e6},
		`memcached_current_connections{job="pages",instance="m"}`:                       {80},
		`memcached_commands_total{job="pages",instance="m",command="get",status="hit"}`: {0, 2000}, `memcached_commands_total{job="pages",instance="m",command="get",status="miss"}`: {0, 500}}
	for _, server := range []string{`job="sessions",instance="master"`, `job="sessions",instance="replica"`, `job="shared",instance="a"`, `job="shared",instance="b"`, `job="shared",instance="c"`} {
		for name, v := range map[string][2]float64{`redis_db_keys{db="db0",`: {600}, `redis_db_keys{db="db1",`: {400}, "redis_memory_used_bytes{": {1e6}, "redis_cluster_enabled{": {}, "redis_connected_clients{": {80},
			"redis_keyspace_hits_total{": {0, 90}, "redis_keyspace_misses_total{": {0, 10}, `redis_commands_total{cmd="psetex",`: {0, 30}, `redis_commands_total{cmd="zadd",`: {0, 5}} {
			series[name+server+"}"] = v
		}
	}
	lines := map[string]func(float64) float64{}
	for name, v := range series {
		lines[name] = linearSeries(v[0], v[1])
	}
	url := startPrometheus(t, time.Hour, 30*time.Second, lines)
	read := func(selector string) (*observe.Observation, error) {
		s, _ := promql.ParseSelector(selector)
		return Observe(t.Context(), &observe.Config{Prometheus: promql.Server{URL: url, Selector: s}})
	}
	_, err := read("")
	observetest.WantText(t, fmt.Sprint(err), "these 4", `'job="shared",instance="b"'`, `'job="pages"'   memcached`,
		`'job="sessions"'`, `'job="shared",instance=~"a|c"'`) // with the replicas
	f := func(selector string, servers int, records, bytes, reads, writes float64, warned ...string) {
		t.Helper()
		seen, err := read(selector)
		if err != nil {
			t.Fatal(err)
		}
		r := observetest.ParsedRequirements(t, seen)
		n := &r.Namespaces[0]
		observetest.WantNear(t, selector+": servers", float64(r.CurrentCluster.Servers), float64(servers), 0)
		observetest.WantNear(t, selector+": records", n.Records.P50, records, 0)
		observetest.WantNear(t, selector+": connections", r.Connections.P50, 80, 0)
		observetest.WantNear(t, selector+": bytes", observetest.MeanValueBytes(n), bytes, 0)
		observetest.WantNear(t, selector+": reads", n.Reads.P50, reads, 0.1) // the first step is incomplete
		observetest.WantNear(t, selector+": writes", n.Writes.P50, writes, 0.1)
		observetest.WantNear(t, selector+": peak", n.PeakFactor.P50, 1, 0.12)
		observetest.WantText(t, observetest.Warnings(seen), warned...)

		isRedis := writes > 0
		if got := requirements.JoinList(r.Application.Commands); (got == "PSETEX, ZADD") != isRedis ||
			r.CurrentCluster.IsUnknown(requirements.UnknownLargestKey) != isRedis {
			t.Errorf("%s: commands %q, unknown %v", selector, got, r.CurrentCluster.UnknownAspects)
		}
	}
	f("job=sessions", 2, 1000, 1000, 200, 30, "persistence settings") // the replica serves reads too
	f(`instance=~"a|b"`, 2, 2000, 1000, 200, 60)
	f(`instance=~"a|c"`, 2, 1000, 1000, 200, 30)
	f("instance=a", 2, 1000, 1000, 100, 30, "only 0 are scraped and selected")
	f("job=pages", 1, 1e6, 500, 2500, 0)
}

// The queue has a backlog of 8 GB every night, the log gains 100 MB a day, and the cache is full.
func TestPeaksAndTrendsOfAPrometheusHistory(t *testing.T) {
	const day = 86400
	nightly := func(low, high float64) func(float64) float64 {
		return func(s float64) float64 {
			if at := math.Mod(s, day); at > 36000 && at < 50000 {
				return high
			}
			return low
		}
	}
	series := map[string]func(float64) float64{}
	for job, metrics := range map[string]map[string]func(float64) float64{
		"queue": {"redis_db_keys{": nightly(5e5, 8e6), "redis_memory_used_bytes{": nightly(5e8, 8e9), "redis_memory_max_bytes{": linearSeries(9e9, 0),
			`redis_commands_total{cmd="lpush",`: linearSeries(0, 50), `redis_errors_total{err="OOM",`: linearSeries(0, 7)},
		"log": {"redis_db_keys{": linearSeries(1e6, 1), "redis_memory_used_bytes{": linearSeries(1e9, 1e8/day), "redis_memory_max_bytes{": linearSeries(2.5e9, 0)},
		"cache": {"redis_db_keys{": linearSeries(4e6, 0), "redis_memory_used_bytes{": linearSeries(4e9, 0), "redis_memory_max_bytes{": linearSeries(4e9, 0),
			"redis_evicted_keys_total{": linearSeries(0, 500), "redis_keyspace_hits_total{": linearSeries(0, 100), "redis_keyspace_misses_total{": linearSeries(0, 900),
			"redis_cpu_sys_seconds_total{": linearSeries(0, 0.1), "redis_cpu_user_seconds_total{": linearSeries(0, 0.3)},
		"part": {"redis_db_keys{": linearSeries(1e6, 0), "redis_memory_used_bytes{": linearSeries(1e9, 0), "redis_cluster_size{": linearSeries(3, 0)},
	} {
		for name, f := range metrics {
			series[fmt.Sprintf(`%sjob=%q,instance="%[2]s:9121"}`, name, job)] = f
		}
	}
	url := startPrometheus(t, 5*24*time.Hour, 2*time.Minute, series)
	run := func(job string) (*observe.Observation, error) {
		s, _ := promql.ParseSelector("job=" + job)
		return Observe(t.Context(), &observe.Config{Prometheus: promql.Server{URL: url, Selector: s}})
	}
	read := func(job string) *requirements.Requirements {
		t.Helper()
		seen, err := run(job)
		if err != nil {
			t.Fatal(err)
		}
		return observetest.ParsedRequirements(t, seen)
	}
	queue, log, cache := read("queue"), read("log").CurrentCluster, read("cache").CurrentCluster
	observetest.WantNear(t, "peak of the queue", queue.Namespaces[0].Observed.DataPeakFactor, 16, 0.01)
	observetest.WantNear(t, "writes of the queue", queue.Namespaces[0].Writes.P50, 7, 0.05)
	if today := queue.CurrentCluster; today.DataGrowth.P50 > 0 || today.RejectedWrites == 0 || !queue.Application.Uses(requirements.Lists) {
		t.Errorf("the queue: %+v, %+v", today, queue.Application)
	}
	if f, _ := log.TimeUntilFull(); f.Earliest > 10*day || f.Latest < 10*day || f.Latest > 20*day || f.ObservationTooShort {
		t.Errorf("the log is full in 10 days; forecast %+v", f)
	}
	observetest.WantNear(t, "evictions", cache.Evictions, 500, 0.01)
	observetest.WantNear(t, "cores", cache.CPUUsed, 0.4, 0.01)
	if ratio, _ := cache.HitRatio(); !cache.Evicting || math.Abs(ratio-0.1) > 0.001 {
		t.Errorf("the cache: %+v", cache)
	}
	_, err := run("part")
	observetest.WantText(t, fmt.Sprint(err), "3 shards, but only 1")
}
