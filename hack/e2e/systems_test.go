package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/planner/examples"
)

// TestPlanFindsTheSystemsOfAPrometheus scrapes a single Valkey, a primary with a replica, a cluster of three and an empty
// server through the real exporter. All are in one job, so only replication and cluster membership tell them apart.
func TestPlanFindsTheSystemsOfAPrometheus(t *testing.T) {
	const prometheus = "http://127.0.0.1:9090"
	runExample(t, "valkey-server prometheus promtool prometheus-redis-exporter jq script",
		"for port in 7001 7002 7003 7004; do start_valkey 127.0.0.1 $port; done",
		"valkey-cli -h 127.0.0.1 -p 7001 config set maxmemory 100mb",
		"valkey-cli -h 127.0.0.1 -p 7002 config set repl-diskless-sync-delay 0", "valkey-cli -h 127.0.0.1 -p 7003 replicaof 127.0.0.1 7002",
		`for port in 7005 7006 7007; do
			serve valkey-server --bind 127.0.0.1 --port $port --save '' --cluster-enabled yes --cluster-config-file $port.conf
			await valkey-cli -h 127.0.0.1 -p $port ping
		done`,
		"valkey-cli --cluster create 127.0.0.1:700{5,6,7} --cluster-yes",
		`for port in 7005 7006 7007; do await sh -c "valkey-cli -h 127.0.0.1 -p $port cluster info | grep cluster_state:ok"; done`,
		`await sh -c "valkey-cli -h 127.0.0.1 -p 7003 info replication | grep master_link_status:up"`,
		`for port in 7001 7002 7005; do seq -f 'set key%g value' 100 | valkey-cli -c -h 127.0.0.1 -p $port >/dev/null; done`,

		`cat >prometheus.yml <<END
global: {scrape_interval: 15s, scrape_timeout: 15s} # a scrape that times out counts as a server that is down
scrape_configs:
- job_name: valkey
  metrics_path: /scrape
  static_configs:
  - {targets: ['redis://127.0.0.1:7001', 'redis://127.0.0.1:7002', 'redis://127.0.0.1:7003'], labels: {owner: shop}}
  - targets: ['redis://127.0.0.1:7005', 'redis://127.0.0.1:7006', 'redis://127.0.0.1:7007']
  - {targets: ['redis://127.0.0.1:7004'], labels: {env: spare}}
  relabel_configs:
  - {source_labels: [__address__], target_label: __param_target}
  - {source_labels: [__address__], target_label: instance}
  - {target_label: __address__, replacement: '127.0.0.1:9121'}
END`,
		"serve prometheus-redis-exporter --redis.addr= --web.listen-address=127.0.0.1:9121",
		"serve prometheus --config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address=127.0.0.1:9090",
		`await sh -c "promtool query instant `+prometheus+` 'count(redis_memory_used_bytes) == 7' | grep 7"`,

		`plan() { headroom-planner plan `+prometheus+` --set draws=100 "$@"; }`,
		`layouts() { jq -c '[.systems[] | .error // "\(.today.servers) servers, \(.today.shards) shards"] | sort' "$1"; }`,
		`plan --selector 'env=""' -o all.json`,
		`[ "$(layouts all.json)" = '["1 servers, 1 shards","2 servers, 1 shards","3 servers, 3 shards"]' ]`,

		`jq -e '.systems[] | select(.today.servers == 1) | .busiest_resource.resource == "data_limit"' all.json`,

		// The source of a row selects its system. The load changes between two commands, so only the layouts are compared here;
		// TestEachRowOfAPrometheusEqualsItsSinglePlan compares the answers.
		`for i in 0 1 2; do
			eval "plan $(jq -r ".systems[$i].source" all.json) --json" >single
			[ "$(jq -c '.options[] | select(.kind == "today") | [.servers, .shards]' single)" = "$(jq -c ".systems[$i].today | [.servers, .shards]" all.json)" ]
		done`,

		`code=0; plan --group-by owner -o owners.json || code=$?; [ $code = 1 ]`,
		`[ "$(layouts owners.json)" = '["3 servers, 2 shards","3 servers, 3 shards","the server holds no keys, so it may be unused"]' ]`,
		`jq -e '.systems[] | select(.name == "shop")' owners.json >/dev/null`,
		`{ plan --group-by onwer 2>&1 || true; } | grep 'no server has the label'`,

		"script --quiet --return --command "+quote(pageCommands(t, "planner/docs/systems.md", "prometheus",
			"https://prometheus.example.com", prometheus+` --selector 'env=""' --set draws=100`))+" terminal.txt",
		`grep -q 'planning \[=.* of 3 systems' terminal.txt`, "grep -q 'valkey redis://127.0.0.1:7002' report.html")
}

func TestThePageOfSystemsSortsAndOpensItsRows(t *testing.T) {
	const markup = "<img src=x onerror=alert(1)>"
	dir := t.TempDir()
	input, page := filepath.Join(dir, "systems.csv"), filepath.Join(dir, "report.html")
	if err := os.WriteFile(input, []byte(strings.Replace(string(examples.Systems), "pages", markup, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	wantSuccessWith(t, "report: ", program("planner"), "plan", input, "--set", "draws=100", "-o", page)

	b := openTab(t, 1200)
	for _, width := range []int{1200, 390} {
		b.resize(t, width)
		b.navigate(t, page)
		sortBy := func(header string, want ...string) {
			t.Helper()
			got := eval[[]string](t, b, `[...document.querySelectorAll("#table-systems thead button")].find(b => b.textContent == "`+header+`").click();
				[...document.querySelectorAll("#table-systems summary")].map(s => s.textContent)`)
			if !slices.Equal(got, want) {
				t.Errorf("at %d pixels, by %s: %q, want %q", width, header, got, want)
			}
		}
		sortBy("Change", "sessions", "search", markup, "checkout")
		sortBy("Change", "checkout", markup, "search", "sessions")
		sortBy("Per month", markup, "search", "checkout", "sessions") // $1,199 is the largest number, but the first text

		const shown = `[...document.querySelectorAll("tr.more")].filter(r => r.checkVisibility()).map(r => r.innerText)`
		if open := eval[[]string](t, b, shown); len(open) > 0 {
			t.Errorf("at %d pixels, rows are open at the start: %q", width, open)
		}
		open := eval[[]string](t, b, `[...document.querySelectorAll("#table-systems summary")].at(-1).click();`+shown)
		if len(open) != 1 || !strings.Contains(open[0], "Replace your 2 x cache.r6g.4xlarge") || !strings.Contains(open[0], "today (Redis)") {
			t.Errorf("at %d pixels, want the answer and the options of sessions: %q", width, open)
		}
		if overflow := eval[float64](t, b, "document.documentElement.scrollWidth - document.documentElement.clientWidth"); overflow > 0 {
			t.Errorf("at %d pixels, the page is %g pixels too wide", width, overflow)
		}
		b.checkNoErrors(t, page)
	}
}
