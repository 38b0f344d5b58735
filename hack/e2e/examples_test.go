package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"headroom/hack/pages"
	"headroom/hack/testmark"
)

// outsideTheTest matches the devices and hosts of the manual that a test must replace before it runs a command.
var outsideTheTest = regexp.MustCompile(`/dev/|/mnt/|example\.com`)

// pageCommands returns, one per line, the commands that contain fragment in the blocks that a page assigns to the caller's
// file. replacements are pairs of old and new text, and each old text must occur. A test in package hack reads the
// calls, to check that they select every command of those blocks; so page and fragment must be literals.
func pageCommands(t *testing.T, page, fragment string, replacements ...string) string {
	t.Helper()
	_, caller, _, _ := runtime.Caller(1)
	text := ""
	for _, b := range pages.Parse(page, string(readFile(t, filepath.Join(sourceRoot, page)))).Blocks {
		for _, c := range b.Commands() {
			if b.TagValue("by") == "hack/e2e/"+filepath.Base(caller) && strings.Contains(c.Text, fragment) {
				text += c.Text + "\n"
			}
		}
	}
	for i := 0; i < len(replacements); i += 2 {
		if !strings.Contains(text, replacements[i]) {
			t.Fatalf("%s: the commands with %q lack %q:\n%s", page, fragment, replacements[i], text)
		}
	}
	text = strings.NewReplacer(replacements...).Replace(text)
	if text == "" || outsideTheTest.MatchString(text) {
		t.Fatalf("%s: the commands with %q are missing, or name a device or host that is not the test's:\n%s", page, fragment, text)
	}
	return strings.TrimSuffix(text, "\n")
}

// argsOf returns the arguments of a command line that calls one of the programs.
func argsOf(line string) []string { return pages.Invocations(line)[0].Args }

// examplePrelude adds to scriptPrelude. Every command must succeed, unless it is an argument of measures, which accepts a
// missed target. start_node starts node N at 10.77.0.N with the credentials that a command finds by default.
const examplePrelude = `set -ex
measures() { "$@" || [ $? = 3 ]; }
serve() { "$@" >>servers.log 2>&1 & servers+=($!); }
await() { for ((i = 0; i < 1200; i++)); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; cat servers.log; return 1; }
start_node() {
	[ -d headroom-data ] || { mkdir headroom-data; headroom-node certs init; headroom-node certs client --name ada --out headroom-data/certs; }
	headroom-node certs node --node-id $1 --out node$1
	serve headroom-node run --node-id $1 --credentials node$1 --data-dir data$1 --listen 10.77.0.$1:4300 --http 10.77.0.$1:9310 \
		--seed 10.77.0.1:4300 --heartbeat-interval ` + slowHeartbeats + ` "${@:2}"
}
`

// runExample runs the lines of a script in an empty directory and a network of its own, after checking that the given
// programs are installed.
func runExample(t *testing.T, needs string, lines ...string) {
	t.Helper()
	for name := range strings.FieldsSeq(needs) {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("needs %s", name)
		}
	}
	dir := scratchDir(t)
	runScript(t, dir, &pages.Page{Path: t.Name()}, scriptPrelude+examplePrelude+strings.Join(lines, "\n")+"\n")
	checkSchemas(t, dir)
}

// TestExamplesOfPagesRun runs the blocks that need servers, devices or hours, with smaller ones in their place.
func TestExamplesOfPagesRun(t *testing.T) {
	for name, run := range map[string]func(*testing.T){
		"certification": runCertification, "import": runImport, "shards": runShards, "roster": runRoster, "drift": runDrift,
		"valkey": runValkeyCluster, "cache": runCacheSizing, "prometheus": runPrometheus, "truncate": runTruncate,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t)
		})
	}
}

func runCertification(t *testing.T) {
	runExample(t, "", pageCommands(t, "loadgen/docs/devices.md", "runs/certify", "/dev/nvme1n1 /dev/nvme2n1", "a.dev b.dev --size 16MiB --fit=false --warmup 0s",
		"30x", "100/s --limit '5%>10s'", "24h", "2s", "1h", "1s"),
		"ls device1.html runs/certify/device2/device.json")
}

// On a busy machine, fio 3.33 can divide by zero when it samples the steady state. These short jobs end during the ramp.
func runImport(t *testing.T) {
	runExample(t, "fio", "cp "+quote(filepath.Join(sourceRoot, "loadgen/internal/device/testdata/act-storage.log"))+" act.log",
		pageCommands(t, "loadgen/docs/devices.md", "fio", "/dev/nvme1n1", "a.dev --size=16M", "--time_based", "--ss_ramp=300"),
		pageCommands(t, "loadgen/docs/devices.md", "--import-act")+" --slice 4s --limit '50%>1ms'",
		"headroom-planner fit --device mine.yaml --device act.yaml")
}

func runShards(t *testing.T) {
	shard := "measures " + pageCommands(t, "loadgen/docs/hosts.md", "--shard", "80k/s", "200/s --duration 2s --warmup 0s --set records=200 --lanes 1",
		"0/2", "$1/2", "2027-01-22T22:00:00Z", "$start", "runs/0", "runs/$1")
	runExample(t, "valkey-server", "start_valkey 10.0.0.1 6379",
		"start=$(($(date +%s) + 15))", // each shard must have loaded its 100 records by then
		"shard() { "+shard+"; }", "shard 1 &", "shard 0", "wait $!",
		"measures "+pageCommands(t, "loadgen/docs/hosts.md", " merge "), "headroom-reports verify runs/all")
}

// runRoster sets the roster as soon as the node responds, which is before its first view. No replica is set aside,
// because that takes 24 hours; the tests of package daemon cover that case in virtual time.
func runRoster(t *testing.T) {
	runExample(t, "", "echo 'namespaces: [{name: bank, consistency: strong, replication-factor: 1, device: a.dev, device-size: 64MiB}, {name: orders}]' >node.yaml",
		"start_node 1 --config node.yaml", "await headroom-node status --addr 10.77.0.1:4300",
		pageCommands(t, "node/docs/strong-consistency.md", "roster", "bank", "bank --addr 10.77.0.1:4300 --timeout 1m >roster.txt"),
		"grep '1 of 1 votes present' roster.txt",
		pageCommands(t, "node/docs/ap-mode.md", "resolve", "10.0.0.2:4300", "10.77.0.1:4300 --timeout 1m >>resolve.txt"),
		"[ $(grep -c 'has set aside no replicas of orders' resolve.txt) = 2 ]")
}

// runTruncate checks that each example deletes its own records, and no others.
func runTruncate(t *testing.T) {
	runExample(t, "valkey-cli", "start_node 1 --redis-protocol 127.0.0.1:6379",
		"await valkey-cli -e -n 0 set a kept", "await valkey-cli -e -n 15 set a truncated",
		pageCommands(t, "node/docs/truncate.md", "flushdb"),
		`[ "$(valkey-cli -n 15 exists a)" = 0 ]`, `[ "$(valkey-cli -n 0 get a)" = kept ]`,

		`node() { headroom-node "$@" --addr 10.77.0.1:4300; }`, `exits() { "${@:2}" && c=0 || c=$?; [ $c = $1 ]; }`,
		"node put 1 v=1 --set users", "node put 1 v=1 --set events",
		`exits 2 node truncate --namespace default --set ""`, `exits 2 node truncate --namespace default --set "" --all-sets`,
		"exits 1 node truncate --namespace missing --all-sets", "exits 1 node truncate --namespace default --all-sets --before 2999-01-01T00:00:00Z",
		pageCommands(t, "node/docs/truncate.md", "--set users", "headroom-node", "node"),
		pageCommands(t, "node/docs/truncate.md", "--before", "headroom-node", "node", "2026", "2016"),
		"exits 3 node get 1 --set users", "node get 1 --set events",
		pageCommands(t, "node/docs/truncate.md", "--all-sets", "headroom-node", "node"),
		"exits 3 node get 1 --set events", `[ "$(valkey-cli -n 0 exists a)" = 0 ]`)
}

func runDrift(t *testing.T) {
	const plan = "headroom-planner plan local --set draws=100 --set catalog.types=i4i.xlarge -o plan.json"
	runExample(t, "valkey-server", "start_valkey 10.0.0.1 6379", "start_node 1", "start_node 2",
		"headroom-planner plan --data 1GB --reads 1k/s --store valkey --set draws=100 --set catalog.types=r7g.large -o plan.json",
		"measures "+pageCommands(t, "planner/docs/checks.md", "redis://", "1m", "1s")+" -o drift.txt", "grep 'exceeds the plan' drift.txt", plan,
		`both() { headroom-node status --addr $1:4300 | grep 'full redundancy' && headroom-node status --addr $1:4300 | grep -c 'master of' | grep 2; }`,
		"await both 10.77.0.1", "await both 10.77.0.2",
		"measures "+pageCommands(t, "planner/docs/checks.md", "--metrics")+" --interval 1s -o drift.json", "grep headroom-drift/1 drift.json",
		"measures "+pageCommands(t, "planner/docs/checks.md", "quic://", "ada", "headroom-data/certs")+" --interval 1s >drift.txt", "grep '2 in the cluster' drift.txt",

		// The survivor of a crash is a working cluster of one, which neither command may take for healthy.
		"headroom-node put 1 v=1 --addr 10.77.0.1:4300 --timeout 1m", "kill -9 ${servers[-1]}",
		`alone() { headroom-node status --addr 10.77.0.1:4300 | grep -c 'master of' | grep 1 && headroom-node get 1 --addr 10.77.0.1:4300; }`,
		"await alone",
		"headroom-planner observe quic://10.77.0.1:4300 --credentials headroom-data/certs --watch 1s -o needs.yaml >observe.txt",
		"grep ^Failing observe.txt", "grep 'node2 does not respond' observe.txt", "grep 'now silent-node' needs.yaml", "grep 'servers: 2' needs.yaml",
		"measures headroom-planner drift plan.json quic://10.77.0.1:4300 --credentials headroom-data/certs --interval 1s >drift.txt",
		"grep 'node2 does not respond.*exceeds the plan' drift.txt")
}

func runValkeyCluster(t *testing.T) {
	runExample(t, "valkey-server", "measures "+pageCommands(t, "planner/docs/compare.md", "--local-nodes", "5k/s", "200/s", "@10s", "@1s")+
		" --duration 6s --warmup 0s --set records=500 --set repl-diskless-sync-delay=0 -o run", "grep '\"kill\"' run/run.json")
}

func runCacheSizing(t *testing.T) {
	runExample(t, "valkey-server", "start_valkey 10.0.0.1 6379", "valkey-cli -h 10.0.0.1 set user:1 x", "serve valkey-cli -h 10.0.0.1 -r -1 -i 0.002 get user:1",
		"echo '{version: 1, namespaces: [{name: cache, records: 1M, value-size: 1KiB, reads: 10k/s, writes: 1k/s}], draws: 100}' >needs.yaml",
		pageCommands(t, "planner/docs/memory.md", "cache.csv.zst", "10m", "2s", "needs.yaml", "needs.yaml --store valkey --set catalog.types=r7g.large"),
		"grep -qi 'hit ratio' report.html")
}

// runPrometheus gives the commands a terminal, because observe lists several systems only there.
func runPrometheus(t *testing.T) {
	lines := []string{`start=$(($(date +%s) - 3600))`,
		`for name in 'commands_total{cmd="set",' 'db_keys{db="db0",' keyspace_hits_total{ keyspace_misses_total{ memory_used_bytes{; do
			for job in sessions queue; do
				for i in $(seq 0 80); do echo "redis_${name}job=\"$job\",instance=\"$job:9121\"} $((1000000 + 600 * i)) $((start + 60 * i))"; done
			done
		done >history 2>/dev/null`,
		"echo '# EOF' >>history", "promtool tsdb create-blocks-from openmetrics -q history data", "echo 'global: {}' >prometheus.yml",
		"serve prometheus --config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address=127.0.0.1:9090",
		"await promtool query instant http://127.0.0.1:9090 redis_db_keys"}
	for line := range strings.SplitSeq(pageCommands(t, "planner/docs/observe.md", "prometheus", "https://prometheus.example.com", "http://127.0.0.1:9090"), "\n") {
		lines = append(lines, fmt.Sprintf("script --quiet --return --append --command %s terminal.txt", quote(line)))
	}
	runExample(t, "prometheus promtool script", append(lines, "grep queue terminal.txt", "grep sessions needs.yaml")...)
}

// TestSizeRunsOnAnOwnDevice takes minutes. In CI, TestTheDemoSizesACluster measures the same kinds of device.
func TestSizeRunsOnAnOwnDevice(t *testing.T) {
	testmark.Exhaustive(t)
	runExample(t, "", "mkdir nvme", "measures "+pageCommands(t, "planner/docs/size.md", "--data", "/mnt/nvme", "$PWD/nvme")+" --quick",
		"grep i4i.2xlarge out/sizing/plan.json", "ls out/sizing/report.html", "rmdir nvme")
}
