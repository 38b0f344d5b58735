package observe

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/address"
)

func TestSelectorsAreOnlyLabelMatchers(t *testing.T) {
	for text, want := range map[string]string{"": "", "job=a-b": `job="a-b"`, `{ job="a,\"}", env =~ 'x|y' }`: `job="a,\"}",env=~"x|y"`,
		`job="a"} or vector(1) or x{`: "error", "job": "error", `job="a" env="b"`: "error"} {
		s, err := ParseSelector(text)
		if err != nil && want != "error" || err == nil && s.String() != want {
			t.Errorf("ParseSelector(%q) = %s, %v, want %s", text, s, err, want)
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
		_, err := Run(t.Context(), Config{Prometheus: Prometheus{URL: s.URL + "/", User: user, Password: address.NewSecret(password)}})
		wantText(t, fmt.Sprint(err), want)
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
	_, err := Run(t.Context(), Config{Prometheus: Prometheus{URL: s.URL}})
	wantText(t, fmt.Sprint(err), `--selector 'job="sessions"'   redis, 1000 records`, `--selector 'job="other-team"'   redis, 50000000 records`)
}

// startPrometheus runs a real Prometheus with an hour of history. Each series is its start
// value and its rise per second.
func startPrometheus(t *testing.T, series map[string][2]float64) string {
	t.Helper()
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed")
	}
	var text strings.Builder
	for name, v := range series {
		for s := int64(0); s <= 3600; s += 30 {
			fmt.Fprintf(&text, "%s %f %d\n", name, v[0]+v[1]*float64(s), time.Now().Unix()-3600+s)
		}
	}
	dir := t.TempDir()
	for name, content := range map[string]string{"history": text.String() + "# EOF\n", "config": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command(promtool, "tsdb", "create-blocks-from", "openmetrics", filepath.Join(dir, "history"), filepath.Join(dir, "data")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	url := "http://" + startServer(t, "prometheus", "--config.file", filepath.Join(dir, "config"), "--storage.tsdb.path", filepath.Join(dir, "data"), "--web.listen-address", "127.0.0.1:PORT")
	await(t, "Prometheus is ready", func() bool {
		resp, err := http.Get(url + "/-/ready")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	return url
}

func TestQueriesOnARealPrometheus(t *testing.T) {
	series := map[string][2]float64{`redis_master_link_up{job="sessions",instance="replica"}`: {1},
		`memcached_current_items{job="pages",instance="m"}`: {1e6}, `memcached_current_bytes{job="pages",instance="m"}`: {559e6},
		`memcached_current_connections{job="pages",instance="m"}`:                       {80},
		`memcached_commands_total{job="pages",instance="m",command="get",status="hit"}`: {0, 2000}, `memcached_commands_total{job="pages",instance="m",command="get",status="miss"}`: {0, 500}}
	for _, server := range []string{`job="sessions",instance="master"`, `job="sessions",instance="replica"`, `job="shared",instance="a"`, `job="shared",instance="b"`} {
		for name, v := range map[string][2]float64{`redis_db_keys{db="db0",`: {600}, `redis_db_keys{db="db1",`: {400}, "redis_memory_used_bytes{": {1e6}, "redis_cluster_enabled{": {}, "redis_connected_clients{": {80},
			"redis_keyspace_hits_total{": {0, 90}, "redis_keyspace_misses_total{": {0, 10}, `redis_commands_total{cmd="psetex",`: {0, 30}, `redis_commands_total{cmd="zadd",`: {0, 5}} {
			series[name+server+"}"] = v
		}
	}
	url := startPrometheus(t, series)
	observe := func(selector string) (*Seen, error) {
		s, _ := ParseSelector(selector)
		return Run(t.Context(), Config{Prometheus: Prometheus{URL: url, Selector: s}})
	}
	_, err := observe("")
	wantText(t, fmt.Sprint(err), "these 4", `'job="shared",instance="b"'`, `'job="pages"'   memcached`)
	f := func(selector string, servers int, records, bytes, reads, writes float64, warned ...string) {
		t.Helper()
		seen, err := observe(selector)
		if err != nil {
			t.Fatal(err)
		}
		r := needs(t, seen)
		n := &r.Namespaces[0]
		near(t, selector+": servers", float64(r.Today.Servers), float64(servers), 0)
		near(t, selector+": records", n.Records.P50, records, 0)
		near(t, selector+": connections", r.Connections.P50, 80, 0)
		near(t, selector+": bytes", bytesOf(n), bytes, 0)
		near(t, selector+": reads", n.Reads.P50, reads, 0.1) // the first step is incomplete
		near(t, selector+": writes", n.Writes.P50, writes, 0.1)
		near(t, selector+": peak", n.PeakFactor.P50, 1, 0.12)
		wantText(t, warnings(seen), warned...)
	}
	f("job=sessions", 2, 1000, 1000, 200, 30, "cannot serve: sorted sets") // the replica serves reads too
	f(`instance=~"a|b"`, 2, 2000, 1000, 200, 60)
	f("job=pages", 1, 1e6, 500, 2500, 0)
}
