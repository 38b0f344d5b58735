package program

import (
	"encoding/json"
	"fmt"
	"headroom/node/status"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/daemon"
	"headroom/node/transport/certs"
)

const plannedConfig = `rack: 1    # the server's zone
migrate-rate: 1102KiB
redis-protocol: 127.0.0.1:6379 # use the server's address
redis-namespace: orders
namespaces:
  - name: orders
    replication-factor: 3
    device: DEVICE    # the server's 2 devices
    defrag-lwm: 42
    memory-limit: 2GiB
  - name: "no"
    replication-factor: 3
    memory-limit: 1GiB
`

const threeHosts = `devices: [/dev/a, /dev/b]
nodes:
  - {address: 10.0.0.1, zone: a}
  - {address: 10.0.0.2, zone: b}
  - {address: 10.0.0.3, zone: c}
`

func TestInitSaysIfItsPlanDidNotPassItsTests(t *testing.T) {
	f := func(verification map[string]string, isRefuted, isNotChecked bool) {
		t.Helper()
		w := newWorkspace(t)
		w.plan(map[string]any{"verification": verification})
		out := w.init(threeHosts)
		if got := strings.Contains(out, "a test refuted the plan"); got != isRefuted {
			t.Errorf("%v: refuted = %v in\n%s", verification, got, out)
		}
		if got := strings.Contains(out, "plan is not checked"); got != isNotChecked {
			t.Errorf("%v: not checked = %v in\n%s", verification, got, out)
		}
	}
	f(nil, false, true)
	f(map[string]string{"outcome": "confirmed"}, false, false)
	f(map[string]string{"outcome": "consistent under emulation"}, false, false)
	f(map[string]string{"outcome": "not checked"}, false, true)
	f(map[string]string{"outcome": "refuted"}, true, false)
	f(map[string]string{"verdict": "refuted"}, true, false)
	f(map[string]string{"verdict": "confirmed"}, false, true) // release 0.1 throttled the nodes to the plan
}

func TestInitSaysWhichZoneTheClientsMustName(t *testing.T) {
	for _, readFrom := range []string{"master", "zone"} {
		w := newWorkspace(t)
		w.plan(map[string]any{"requirements": map[string]any{"traffic": map[string]string{"read-from": readFrom}}})
		if out := w.init(threeHosts); strings.Contains(out, "in zone b: client.Zone{Rack: 2}") != (readFrom == "zone") {
			t.Errorf("with read-from: %s, the output is:\n%s", readFrom, out)
		}
	}
}

// workspace is the working directory of a test, with a plan for three servers in three zones.
type workspace struct{ *testing.T }

func newWorkspace(t *testing.T) workspace {
	t.Chdir(t.TempDir())
	w := workspace{t}
	w.plan(nil)
	return w
}

// plan writes the plan, with some of its fields replaced.
func (w workspace) plan(changes map[string]any) {
	fields := map[string]any{
		"format": "headroom-plan/1", "answer": 1, "node_config": plannedConfig,
		"requirements": map[string]any{"redundancy": map[string]string{"fail-nodes": "2", "fail-racks": "1"}},
		"candidates":   []any{map[string]int{"nodes": 9}, map[string]int{"nodes": 3, "racks": 3}},
		"devices":      map[string]any{"count": 2, "bytes_by_namespace": map[string]int{"orders": 200 << 30}},
		"kubernetes":   map[string]any{"cpu_request": 1.5, "memory_request_bytes": 2 << 30, "config": strings.ReplaceAll(plannedConfig, "2GiB", "512MiB")},
	}
	maps.Copy(fields, changes)
	b, _ := json.Marshal(fields)
	w.write("plan.json", string(b))
}

func (w workspace) write(path, text string) {
	w.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		w.Fatal(err)
	}
}

func (w workspace) run(line string) (out string, code int) {
	var b strings.Builder
	code = dispatch(strings.Fields(line), &b, &b)
	return b.String(), code
}

func (w workspace) mustRun(line string) string {
	w.Helper()
	out, code := w.run(line)
	if code != 0 {
		w.Fatalf("%s: exit code %d: %s", line, code, out)
	}
	return out
}

const initLine = "init plan.json --hosts hosts.yaml -o shop"

func (w workspace) init(hosts string, flags ...string) string {
	w.Helper()
	w.write("hosts.yaml", hosts)
	return w.mustRun(initLine + " " + strings.Join(flags, " "))
}

// reject checks that init fails with a usage error, and changes no file.
func (w workspace) reject(hosts, want string) {
	w.Helper()
	w.write("hosts.yaml", hosts)
	before := w.files()
	if out, code := w.run(initLine + " --renew"); code != 2 || !strings.Contains(out, want) {
		w.Errorf("exit code %d and %q, want 2 and %q, for\n%s", code, out, want, hosts)
	}
	if changed := w.changedSince(before); len(changed) > 0 {
		w.Fatalf("the failed run has changed %v, for\n%s", changed, hosts)
	}
}

// files returns the text of the deployment's files by their paths. A directory has the text "".
func (w workspace) files() map[string]string {
	all := map[string]string{}
	filepath.WalkDir("shop", func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			text, _ := os.ReadFile(path)
			all[path] = string(text)
		}
		return nil
	})
	return all
}

func (w workspace) changedSince(before map[string]string) (paths []string) {
	for path, text := range w.files() {
		if old, ok := before[path]; !ok || old != text {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

func (w workspace) config(address string) (cfg daemon.Config) {
	w.Helper()
	if err := readConfigFile("shop/"+address+"/node.yaml", &cfg); err != nil {
		w.Fatal(err)
	}
	return cfg
}

func (w workspace) credentials(dir string) certs.Credentials {
	w.Helper()
	c, err := certs.Load(dir)
	if err != nil {
		w.Fatal(err)
	}
	return c
}

func TestInitWritesACompleteServer(t *testing.T) {
	w := newWorkspace(t)
	out := w.init(`devices: [/dev/a, /dev/b]
names: ["*.shop.example"]
ports: {aerospike: 3000, http: 9400}
config: {drain-timeout: 40s, namespaces: [{name: "no", default-ttl: 1h}]}
nodes:
  - {address: 10.0.0.1, zone: a}
  - {address: DB2.example, zone: b, names: 10.0.0.2, devices: [/mnt/a, /mnt/b], device-size: 100GiB}
  - {address: 10.0.0.3, zone: c, config: {drain-timeout: 50s}}
`)
	if strings.Contains(out, "warning") {
		t.Errorf("a list that matches the plan causes a warning:\n%s", out)
	}

	want := daemon.Config{
		Node: 2, ClusterName: "shop", Listen: "0.0.0.0:4300", Advertise: "db2.example:4300", HTTP: "0.0.0.0:9400", Rack: 2,
		Seeds:   []string{"10.0.0.1:4300", "db2.example:4300", "10.0.0.3:4300"},
		DataDir: "/var/lib/headroom", Credentials: "/etc/headroom/credentials", DrainTimeout: 40e9, MigrateRate: 1102 << 10,
		RedisProtocol: "0.0.0.0:6379", RedisNamespace: "orders", ClientProtocol: "0.0.0.0:3000",
		ClientProtocolTLS: "true", ClientProtocolUsers: "/etc/headroom/users", PlannedFailures: &status.PlannedFailures{Servers: 2, Zones: 1},
		Namespaces: []daemon.NamespaceConfig{
			{Name: "orders", ReplicationFactor: 3, Devices: []string{"/mnt/a", "/mnt/b"}, DeviceSize: 100 << 30, MemoryLimit: 2 << 30,
				Available: true, Buffered: true},
			{Name: "no", ReplicationFactor: 3, MemoryLimit: 1 << 30, DefaultTTL: 3600, Available: true, MemoryOnly: true},
		},
	}
	if got := w.config("db2.example"); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if got := w.config("10.0.0.3"); got.Listen != "10.0.0.3:4300" || got.RedisProtocol != "10.0.0.3:6379" || got.DrainTimeout != 50e9 {
		t.Errorf("the server with an IP address has %+v", got)
	}

	node := w.credentials("shop/db2.example/credentials")
	for _, name := range []string{"db2.example", "10.0.0.2", "redis.shop.example"} {
		if err := node.Certificate.Leaf.VerifyHostname(name); err != nil || node.Identity.Node != 2 {
			t.Errorf("the certificate of %v: %v", node.Identity, err)
		}
	}
	if admin, app := w.credentials("shop/clients/admin"), w.credentials("shop/clients/app"); admin.Identity.Namespaces != "" || app.Identity.Namespaces != "no,orders" {
		t.Errorf("the clients are %+v and %+v", admin.Identity, app.Identity)
	}

	files := w.files()
	if users := files["shop/users"]; !strings.Contains(users, "\napp:") || files["shop/10.0.0.3/users"] != users {
		t.Errorf("the logins are %q and %q", users, files["shop/10.0.0.3/users"])
	}
	for path := range files {
		info, _ := os.Stat(path)
		isSecret := strings.HasSuffix(path, ".key") || slices.Contains([]string{"users", "secret"}, filepath.Base(path))
		if isSecret && info.Mode().Perm() != 0o600 || filepath.Base(path) == "ca.key" && path != "shop/ca/ca.key" {
			t.Errorf("%s is exposed, with mode %v", path, info.Mode())
		}
	}
}

func TestInitWritesHelmValuesWithoutAList(t *testing.T) {
	w := newWorkspace(t)
	if out := w.mustRun("init plan.json -o My_Shop"); !strings.Contains(out, "needs 3 zones") {
		t.Errorf("no warning about the zones:\n%s", out)
	}
	w.write("hosts.yaml", "zones: [a, b, '1']\nports: {redis: off}")
	w.mustRun("init plan.json --hosts hosts.yaml -o My_Shop")

	var got, want any
	text, _ := os.ReadFile("My_Shop/values.yaml")
	yaml.Unmarshal(text, &got)
	yaml.Unmarshal([]byte(`{replicas: 3, antiAffinity: required, existingCASecret: my-shop-ca, zones: [a, b, "1"],
  resources: {limits: {memory: 2048Mi}, requests: {cpu: 1500m}}, persistence: {size: 10Gi}, devices: {flash0: {size: 100Gi}, flash1: {size: 100Gi}},
  config: {cluster-name: My_Shop, fail-servers: 2, fail-zones: 1, migrate-rate: 1102KiB},
  namespaces: {default: null, "no": {replication-factor: 3, memory-limit: 1GiB, consistency: available, memory-only: true},
    orders: {replication-factor: 3, device: [/devices/flash0, /devices/flash1], defrag-lwm: 42, memory-limit: 512MiB, consistency: available,
      commit-to-device: false}}}`), &want)
	if want == nil || !reflect.DeepEqual(got, want) || !strings.Contains(string(text), `"no":`) {
		t.Errorf("got\n%s\nwant %v", text, want)
	}
}

func TestInitKeepsTheSettingsOfARedisCache(t *testing.T) {
	const config = "redis-cluster: true\nredis-multi: per-key\nnamespaces: [{name: redis, evict-used: 85, evict-policy: lru, memory-limit: 1GiB}]"
	w := newWorkspace(t)
	w.plan(map[string]any{"node_config": config, "kubernetes": nil})
	w.init("nodes: [{address: 10.0.0.1}]")

	for _, file := range []string{"shop/10.0.0.1/node.yaml", "shop/values.yaml"} {
		for _, setting := range []string{"redis-cluster: true", "redis-multi: per-key", "evict-used: 85", "evict-policy: lru"} {
			if text := w.files()[file]; !strings.Contains(text, setting) {
				t.Errorf("%s lacks %q:\n%s", file, setting, text)
			}
		}
	}
}

// The chart numbers the racks by the positions of their zones.
func TestInitKeepsTheRacksOfPodsWhenZonesChange(t *testing.T) {
	w := newWorkspace(t)
	f := func(zones string, want ...string) {
		t.Helper()
		w.init("zones: " + zones)
		var got struct{ Zones []string }
		yaml.Unmarshal([]byte(w.files()["shop/values.yaml"]), &got)
		if !slices.Equal(got.Zones, want) {
			t.Errorf("%s: the chart gets %q, want %q", zones, got.Zones, want)
		}
	}
	f("[a, b, c]", "a", "b", "c")
	f("[d, c, b]", "unused-rack-1", "b", "c", "d")
	f("[c, a]", "a", "unused-rack-2", "c", "unused-rack-4")
	f("[]")
}

func TestInitSetsTheLatencyAlertToThePlansTargets(t *testing.T) {
	w := newWorkspace(t)
	f := func(read, write, wantRead, wantWrite string) {
		t.Helper()
		w.plan(map[string]any{"requirements": map[string]any{"targets": map[string]string{"read-p99": read, "write-p99": write}}})
		w.init(threeHosts)
		for kind, want := range map[string]string{"read": wantRead, "write": wantWrite} {
			if condition := fmt.Sprintf("_bucket{kind=%q}[5m])) > %s\n", kind, want); !strings.Contains(w.files()["shop/alerts.yaml"], condition) {
				t.Errorf("targets %s and %s: the rules lack %s", read, write, condition)
			}
		}
	}
	f("0s", "0s", "0.05", "0.05")
	f("0.001s", "0s", "0.001", "0.05")
	f("0.003s", "0.2s", "0.005", "0.25") // the histogram cannot tell 3 ms from 5 ms
	f("", "60s", "0.05", "1")            // nor can a quantile exceed its last bound
}

// A start may wait for space, which only the new memory-limit provides.
func TestInstallReloadsAStartingNodeBeforeItWaits(t *testing.T) {
	w := newWorkspace(t)
	w.init(threeHosts)
	_, lastSteps, _ := strings.Cut(w.files()["shop/10.0.0.1/install.sh"], "systemctl enable headroom-node\n")
	lastSteps, _, _ = strings.Cut(lastSteps, "readiness()")

	// Like a node that is still reading its devices, the stand-in fails until the start has ended.
	w.write("headroom-node", `echo $1; [ -e started ] || [ $STATE = active ]`)
	w.write("systemctl", `if [ $1 = is-active ]; then echo $STATE; else echo $1; touch started; fi`)
	lastSteps = strings.NewReplacer("systemctl ", "sh systemctl ", "headroom-node reload", "sh headroom-node reload").Replace(lastSteps)

	for state, want := range map[string]string{"inactive": "start\n", "activating": "reload\nstart\nreload\n", "active": "reload\n"} {
		os.Remove("started")
		if out, err := exec.Command("env", "STATE="+state, "sh", "-euc", lastSteps).Output(); err != nil || string(out) != want {
			t.Errorf("%s: %q and %v, want %q", state, out, err, want)
		}
	}
}

// TestInitKeepsIdentitiesWhateverHappensToTheList adds, removes and reorders servers at random.
func TestInitKeepsIdentitiesWhateverHappensToTheList(t *testing.T) {
	testmark.Slow(t)
	w := newWorkspace(t)
	r := rand.New(rand.NewPCG(1, 2))
	ids, racks := map[string]cluster.NodeID{}, map[string]cluster.RackID{}
	var first map[string]string
	for range 8 {
		hosts := "devices: /dev/a\nnodes:\n"
		listed := r.Perm(8)[:1+r.IntN(5)]
		for _, i := range listed {
			hosts += fmt.Sprintf("  - {address: 10.0.0.%d, zone: z%d}\n", i, i%4)
		}
		w.init(hosts)

		zones := map[int]bool{}
		for _, i := range listed {
			address, zone := fmt.Sprint("10.0.0.", i), fmt.Sprint(i%4)
			zones[i%4] = true
			cfg := w.config(address)
			if ids[address] == 0 && !slices.Contains(slices.Collect(maps.Values(ids)), cfg.Node) {
				ids[address] = cfg.Node
			}
			if racks[zone] == 0 && !slices.Contains(slices.Collect(maps.Values(racks)), cfg.Rack) {
				racks[zone] = cfg.Rack
			}
			if id := w.credentials("shop/" + address + "/credentials").Identity.Node; id != ids[address] || cfg.Node != id || cfg.Rack != racks[zone] {
				t.Fatalf("%s is %v in rack %d with the certificate of %v; earlier runs gave %v and %v", address, cfg.Node, cfg.Rack, id, ids, racks)
			}
		}

		seeds, seedZones := w.config(fmt.Sprint("10.0.0.", listed[0])).Seeds, map[int]bool{}
		for _, seed := range seeds {
			i := int(seed[len("10.0.0.")] - '0')
			seedZones[i%4] = true
			if !slices.Contains(listed, i) {
				t.Errorf("the seed %s is not in\n%s", seed, hosts)
			}
		}
		if len(seeds) != min(len(listed), 3) || len(seedZones) != min(len(zones), 3) {
			t.Errorf("the seeds are %v for\n%s", seeds, hosts)
		}
		if targets := w.files()["shop/targets.json"]; strings.Count(targets, ":9300") != len(listed) {
			t.Errorf("the targets are %s for\n%s", targets, hosts)
		}
		if first == nil {
			first = w.files()
		}
	}

	for _, path := range w.changedSince(first) {
		if _, existed := first[path]; existed && !strings.HasSuffix(path, ".yaml") && !strings.HasSuffix(path, ".json") {
			t.Errorf("%s has changed", path)
		}
	}
}

func TestALaterInitChangesOnlyWhatItMust(t *testing.T) {
	testmark.Slow(t)
	w := newWorkspace(t)
	w.init(threeHosts)
	f := func(hosts, flags, wantOut string, wantChanged ...string) {
		t.Helper()
		before := w.files()
		out := w.init(hosts, flags)
		got := slices.DeleteFunc(w.changedSince(before), func(p string) bool {
			_, existed := before[p]
			return !existed || p == "shop/deployment.json" || strings.HasSuffix(p, ".key") && p != "shop/ca/ca.key"
		})
		if want := strings.Fields(strings.Join(wantChanged, " ")); !slices.Equal(got, want) || !strings.Contains(out, wantOut) {
			t.Errorf("changed %v, want %v and %q in:\n%s", got, want, wantOut, out)
		}
	}

	w.write("shop/prometheus.yml", "# mine")
	w.write("shop/10.0.0.1/credentials/revoked", "client eve\n")
	f(threeHosts, "", "node3 in zone c: unchanged")
	f(threeHosts, "--renew", "node3 in zone c: updated",
		"shop/10.0.0.1/credentials/node.crt shop/10.0.0.2/credentials/node.crt shop/10.0.0.3/credentials/node.crt",
		"shop/clients/admin/client.crt shop/clients/app/client.crt")
	f(threeHosts+"  - {address: 10.0.0.4, zone: a}", "", "node4 in zone a: new", "shop/targets.json shop/values.yaml")
	f(threeHosts+"  - {address: 10.0.0.4, zone: a, names: db4}", "", "node4 in zone a: updated", "shop/10.0.0.4/credentials/node.crt shop/ca/hosts/node4")
	f(threeHosts, "", "run `headroom-node remove node4`", "shop/targets.json shop/values.yaml")
	f(threeHosts+"  - {address: 10.0.0.5, zone: a, node-id: 4}", "", "node4 in zone a: new", "shop/ca/hosts/node4 shop/targets.json shop/values.yaml")
	f(threeHosts+"  - {address: 10.0.0.4, zone: a}", "", "node5 in zone a: updated", "shop/10.0.0.4/credentials/node.crt shop/10.0.0.4/node.yaml shop/targets.json")

	w.write("shop/users", "app:one\napp:two\n")
	f(threeHosts, "", "updated", "shop/10.0.0.1/users shop/10.0.0.2/users shop/10.0.0.3/users shop/targets.json shop/values.yaml")

	// The first step of a rotation distributes both authorities, and keeps the certificates.
	os.Rename("shop/ca", "old-ca")
	w.mustRun("certs rotate --ca old-ca --out shop/ca")
	f(threeHosts, "", "updated", "shop/10.0.0.1/credentials/ca.crt shop/10.0.0.2/credentials/ca.crt shop/10.0.0.3/credentials/ca.crt",
		"shop/clients/admin/ca.crt shop/clients/app/ca.crt")
}

func TestOnlyListedServersHaveAScript(t *testing.T) {
	w := newWorkspace(t)
	f := func(fourth, wantOut string, wantScripts ...string) {
		t.Helper()
		if out := w.init(threeHosts + fourth); !strings.Contains(out, wantOut) {
			t.Errorf("the output lacks %q:\n%s", wantOut, out)
		}
		if got, _ := filepath.Glob("shop/10.0.0.[4-9]/install.sh"); !slices.Equal(got, wantScripts) {
			t.Errorf("scripts %q, want %q", got, wantScripts)
		}
	}
	f("  - {address: 10.0.0.4, zone: a}", "node4", "shop/10.0.0.4/install.sh")
	f("  - {address: 10.0.0.5, zone: a, node-id: 4}", "10.0.0.4 is not in the list: its node has moved", "shop/10.0.0.5/install.sh")
	f("", "10.0.0.5 is not in the list: whether it runs or is dead, run `headroom-node remove node4`")
	f("  - {address: 10.0.0.5, zone: a}", "node4 in zone a: updated", "shop/10.0.0.5/install.sh")
}

func TestInitOverwritesNothingThatItCannotCreateAgain(t *testing.T) {
	testmark.Slow(t)
	for want, harm := range map[string]func(w workspace){
		"shop/ca is missing":              func(w workspace) { os.RemoveAll("shop/ca") },
		"ca.key":                          func(w workspace) { os.Remove("shop/ca/ca.key") },
		"shop/ca/secret":                  func(w workspace) { os.Remove("shop/ca/secret") },
		"shop/users is missing":           func(w workspace) { os.Remove("shop/users") },
		"shop/users:1":                    func(w workspace) { w.write("shop/users", "app\n") },
		"shop/deployment.json is missing": func(w workspace) { os.Remove("shop/deployment.json") },
		"shop/deployment.json is corrupt": func(w workspace) { w.write("shop/deployment.json", "{") },
		"shop/clients/admin holds files":  func(w workspace) { os.RemoveAll("shop/ca"); w.mustRun("certs init --ca shop/ca") },
		"10.0.0.3/credentials holds files": func(w workspace) {
			os.RemoveAll("shop/10.0.0.3/credentials")
			w.mustRun("certs init")
			w.mustRun("certs node --node-id 3 --out shop/10.0.0.3/credentials")
		},
		"shop/10.0.0.2/users must be updated": func(w workspace) {
			w.write("shop/10.0.0.2/users", "app:only-here\n")
			w.write("shop/users", "app:new\n")
		},
	} {
		t.Run(want, func(t *testing.T) {
			w := newWorkspace(t)
			w.init(threeHosts)
			harm(w)
			w.reject(threeHosts, want)
		})
	}

	w := newWorkspace(t)
	w.init(threeHosts)
	w.reject("zones: [a, b, c]", "has servers")
	w.reject("cluster-name: other\n"+threeHosts, "hosts.yaml:1:1: cluster-name: the cluster in shop is named shop")
	w.reject(threeHosts+"  - {address: 10.0.0.4, zone: a, node-id: 2}", "hosts.yaml:6:5: 10.0.0.4 and 10.0.0.2 would both be node2")
}

func TestInitReportsMistakesWithTheirLine(t *testing.T) {
	w := newWorkspace(t)
	for last, want := range map[string]string{
		"- {address: 10.0.0.2, zone: a}":                                 "6:5: 10.0.0.2 is already on line 4",
		"- {address: '::ffff:10.0.0.2', zone: a}":                        "6:5: 10.0.0.2 is already on line 4",
		"- {address: 10.0.0.400, zone: a}":                               "6:15: address:",
		"- {address: '10.0.0.4:4300', zone: a}":                          "without a port",
		"- {address: ../x, zone: a}":                                     "6:15: address:",
		"- {address: 0.0.0.0, zone: a}":                                  "cannot connect",
		"- {address: CA, zone: a}":                                       "another file",
		"- {adress: 10.0.0.4}":                                           `6:6: unknown key "adress", did you mean "address"?`,
		"- {zone: a}":                                                    "6:5: this server has no address",
		"- 10.0.0.4":                                                     "6:5: 10.0.0.4 and the server on line 3 must both have a zone",
		"-":                                                              "hosts.yaml:6:",
		"- {address: h, zone: 'a b'}":                                    "6:24: zone:",
		"- {address: h, zone: a, devices: []}":                           `6:5: h has no devices for namespace "orders"`,
		"- {address: h, zone: a, devices: DEVICE}":                       "6:36: devices:",
		"- {address: h, zone: a, devices: '/mnt/$(x)'}":                  "6:36: devices:",
		"- {address: h, zone: a, devices: /dev/DEVICE}":                  "6:5: the configuration of h: device: /dev/DEVICE is a placeholder",
		"- {address: h, zone: a, devices: [/dev/a, /dev//a]}":            "6:5: h lists the device /dev/a twice",
		"- {address: h, zone: a, devices: /mnt/a}":                       "needs a device-size",
		"- {address: h, zone: a, devices: {no: /dev/a}}":                 `no namespace "no" on flash`,
		"- {address: h, zone: a, device-size: big}":                      "6:40: device-size:",
		"- {address: h, zone: a, config: {drain-timeut: 1s}}":            `6:36: unknown key "drain-timeut"`,
		"- {address: h, zone: a, config: {rack: 9}}":                     "6:27: config: init derives rack",
		"- {address: h, zone: a, config: {namespaces: [{name: x}]}}":     `the plan has no namespace "x"`,
		"- {address: h, zone: a, config: {migrate-fill-delay: 99h}}":     "6:27: the configuration of h: migrate-fill-delay",
		"- {address: h, zone: a}\nports: {http: 6379}":                   "7:1: ports: 6379 is used twice",
		"- {address: h, zone: a}\nports: {node: off}":                    "7:15: node:",
		"- {address: h, zone: d}\nzones: [a, b, c]":                      `6:5: h has the zone "d"`,
		"- {address: h, zone: a}\nconfig: {namespaces: [{name: orders, ": "hosts.yaml:7:",
	} {
		w.reject(threeHosts+"  "+last+"\n", want)
	}
	w.reject("", `hosts.yaml:1:1: want "nodes:"`)
	w.reject("nodes: []", "hosts.yaml:1:1: nodes: want a list")
	w.reject("nodes: ["+strings.Repeat("a, ", 256)+"a]", "257 servers exceed")

	w.plan(map[string]any{"node_config": "namespaces: [{name: a, device: DEVICE}, {name: b, device: DEVICE}]", "kubernetes": nil})
	w.reject(threeHosts, "1:1: devices: the plan has several namespaces on flash, so write {a: …, b: …}")
	w.reject("nodes: [{address: h, devices: {a: /dev/a, b: /dev/a}}]", "twice")
	w.init("nodes: [{address: h, devices: {a: /dev/a, b: /dev/b}}]")
	if cfg := w.config("h"); cfg.Namespaces[1].Devices[0] != "/dev/b" || cfg.RedisNamespace != "a" {
		t.Errorf("two namespaces on flash: %+v", cfg)
	}
}

func TestInitRejectsPlansThatItCannotDeploy(t *testing.T) {
	w := newWorkspace(t)
	for want, changes := range map[string]map[string]any{
		`for the store "valkey"`:  {"store": map[string]string{"name": "valkey"}, "node_config": "maxmemory 1gb"},
		"compares several stores": {"format": "headroom-comparison/1"},
		"is not a plan":           {"format": "headroom-run/1"},
		"recommends no cluster":   {"answer": nil},
		"has no configuration":    {"answer": 2},
		"lists no namespace":      {"node_config": "# nothing"},
		"unknown key":             {"node_config": "later-key: 1\n" + plannedConfig},
	} {
		w.plan(changes)
		w.reject(threeHosts, want)
	}
}

func TestInitWarnsIfTheListFallsShortOfThePlan(t *testing.T) {
	testmark.Slow(t)
	for hosts, want := range map[string]string{
		strings.TrimSuffix(threeHosts, "  - {address: 10.0.0.3, zone: c}\n"): "the plan needs 3 servers, but the list has 2",
		strings.Replace(threeHosts, "zone: c", "zone: b", 1):                 "the plan needs 3 zones, but the list has 2",
		"devices: [/dev/a, /dev/b]\nnodes: [a, b, c]":                        "the plan needs 3 zones, but the list has 0",
		threeHosts + "  - {address: d, zone: a}":                             "the zones have 1 to 2 servers",
		strings.Replace(threeHosts, "c}", "c, devices: /dev/a}", 1):          "needs 2 devices in each server, but the list has fewer for 10.0.0.3",
		"device-size: 80GiB\n" + threeHosts:                                  "the plan needs 200 GiB of devices",
	} {
		if out := newWorkspace(t).init(hosts); !strings.Contains(out, want) {
			t.Errorf("want %q for\n%s\nbut got\n%s", want, hosts, out)
		}
	}

	w := newWorkspace(t)
	w.plan(map[string]any{"devices": nil})
	if out := w.init(threeHosts); !strings.Contains(out, "are a guess") {
		t.Errorf("no warning about a plan without the size of its devices:\n%s", out)
	}

	w.plan(map[string]any{"node_config": "cluster-number: 1\n" + plannedConfig})
	if out := w.init(threeHosts); !strings.Contains(out, "the plan uses XDR") {
		t.Errorf("no warning about the links:\n%s", out)
	}
	out := w.init(threeHosts + "config: {cluster-number: 2, xdr: [{name: east, seeds: ['10.1.0.1:4300'], credentials: /etc/headroom/east}]}")
	if cfg := w.config("10.0.0.1"); strings.Contains(out, "XDR") || cfg.Number != 2 || len(cfg.Links) != 1 {
		t.Errorf("with a link, got %+v and\n%s", cfg, out)
	}
}

func TestInitHidesItsDirectoryFromGit(t *testing.T) {
	w := newWorkspace(t)
	w.init(threeHosts)
	if out, err := exec.Command("sh", "-ec", "git init -q; git status --porcelain shop").Output(); err != nil || len(out) > 0 {
		t.Errorf("git status: %q and %v, want no file", out, err)
	}

	w.write("shop/.gitignore", "")
	w.init(threeHosts)
	if got := w.files()["shop/.gitignore"]; got != "" {
		t.Errorf("the user's file was replaced by %q", got)
	}
}

func TestInitDropsANamespaceOnlyIfTheListSaysSo(t *testing.T) {
	for _, stateKey := range []string{"namespaces", "absent-in-release-0.8"} {
		w := newWorkspace(t)
		w.init(threeHosts)
		w.write("shop/deployment.json", strings.Replace(w.files()["shop/deployment.json"], "namespaces", stateKey, 1))

		w.plan(map[string]any{"node_config": strings.ReplaceAll(plannedConfig, "orders", "default"), "kubernetes": nil})
		w.reject(threeHosts, `the cluster has the namespace "orders", but the plan has only default, no`)
		w.reject(threeHosts+"drop-namespaces: [other]", `"drop-namespaces: [orders]"`)
		w.init(threeHosts + "drop-namespaces: [orders]")
		w.init(threeHosts)
	}
}

func TestInitAdvertisesAnAddressBehindNAT(t *testing.T) {
	w := newWorkspace(t)
	w.init("listen: 0.0.0.0\n" + threeHosts + "  - {address: 10.0.0.4, zone: a, listen: 192.168.0.4}")
	for address, listen := range map[string]string{"10.0.0.1": "0.0.0.0", "10.0.0.4": "192.168.0.4"} {
		c := w.config(address)
		got := []string{c.Advertise, c.Listen, c.HTTP, c.RedisProtocol}
		if want := []string{address + ":4300", listen + ":4300", listen + ":9300", listen + ":6379"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	w.reject("listen: 0.0.0.0:4300\n"+threeHosts, "1:9: listen:")
}

func TestInitRejectsNewDevicesThatTheUnitHides(t *testing.T) {
	w := newWorkspace(t)
	list := func(path string) string { return "{nodes: [h], device-size: 1GiB, devices: " + path + "}" }
	for _, path := range []string{"/home/dev", "/run/user/dev", "/var/tmp/dev", "/mnt/../usr/dev"} {
		w.reject(list(path), filepath.Clean(path))
	}
	w.init(list("/homes/dev"))

	// An earlier release accepted the path.
	w.write("shop/h/node.yaml", strings.Replace(w.files()["shop/h/node.yaml"], "/homes/", "/home/", 1))
	w.init(list("/home/dev"))
}

func TestInitLetsServersAndPodsClaimTheirDevices(t *testing.T) {
	w := newWorkspace(t)
	for key, want := range map[string]int{"": 0, "claim-devices: true": 1} {
		w.init(threeHosts + key)
		for _, file := range []string{"shop/10.0.0.1/node.yaml", "shop/values.yaml"} {
			if got := strings.Count(w.files()[file], "claim-devices: true"); got != want {
				t.Errorf("%q: %d namespaces in %s claim their devices, want %d", key, got, file, want)
			}
		}
	}
}

func TestInitDeploysTheListOfAMeasurement(t *testing.T) {
	w := newWorkspace(t)
	const rest = "\ngenerators: [local]\ndevices: [/dev/a]\nport: 5000\nssh-config: config"
	w.reject("nodes: [local]"+rest, "local needs an address")

	out := w.init("nodes: [{host: root@db1, rack: a, dir: /srv}, {host: alias, address: 10.0.0.2, zone: b}]" + rest)
	if !strings.Contains(out, "node1 in zone a") {
		t.Errorf("the rack is not the zone: %s", out)
	}
	if got := w.config("db1").Seeds; !slices.Contains(got, "10.0.0.2:4300") {
		t.Errorf("the seeds of db1 are %v, want 10.0.0.2:4300 among them", got)
	}
}

func TestInitIgnoresNoMistakeThatResemblesAMeasurement(t *testing.T) {
	w := newWorkspace(t)
	const devices = "devices: [/dev/a]\n"
	w.reject(devices+"nodes: [10.0.0.1]\nport: 5000", "port is only for measurements")
	w.reject(devices+"nodes: [{address: 10.0.0.1, dir: /srv}]", "dir is only for measurements")

	// YAML joins these servers into one text, which ends like a valid USER@HOST.
	w.reject(devices+"nodes:\n- root@db1\n  root@db2", "want a destination")
	w.reject(devices+"nodes:\n- root@db1,root@db2", "want a destination")
}

func TestErrorsLeadToNoNewAuthorityIfThereIsOne(t *testing.T) {
	w := newWorkspace(t)
	f := func(line, want string) {
		t.Helper()
		if out, code := w.run(line); code == 0 || !strings.Contains(out, want) || strings.Contains(out, "certs init") {
			t.Errorf("%s: exit code %d and %q, want %q and no new authority", line, code, out, want)
		}
	}
	f("status --addr 127.0.0.1:1 --credentials nowhere", "headroom-data/certs") // a client never needs one

	if _, err := certs.EnsureDevCredentials("headroom-data/certs", 1); err != nil {
		t.Fatal(err)
	}
	f("certs client --name ada --out ada", "--ca headroom-data/certs/ca")
	w.mustRun("certs client --name ada --out ada --ca headroom-data/certs/ca")
}

func TestInitWritesTheWitnessOfAPlan(t *testing.T) {
	w := newWorkspace(t)
	w.plan(map[string]any{"answer": 0, "candidates": []any{map[string]int{"nodes": 2, "racks": 2, "witnesses": 1}}})
	const servers = `nodes:
  - {address: 10.0.0.1, zone: a, devices: [/dev/a, /dev/b]}
  - {address: 10.0.0.2, zone: b, devices: [/dev/a, /dev/b]}
`
	const witness = "  - {address: 10.0.0.3, zone: %s, config: {witness: true}}\n"
	for _, hosts := range []string{servers, servers + fmt.Sprintf(witness, "a")} {
		if out := w.init(hosts); !strings.Contains(out, "the plan needs a witness") {
			t.Errorf("no warning for\n%s%s", hosts, out)
		}
	}
	if out := w.init(servers + fmt.Sprintf(witness, "c")); strings.Contains(out, "warning") {
		t.Errorf("a warning for a complete list:\n%s", out)
	}

	files := w.files()
	config := files["shop/10.0.0.3/node.yaml"]
	for text, want := range map[string]bool{"witness: true": true, "rack: 3": true, "name: orders": true, "device": false, "memory-limit": false} {
		if strings.Contains(config, text) != want {
			t.Errorf("the witness's configuration has %q: %v, want %v\n%s", text, !want, want, config)
		}
	}
	if values := files["shop/values.yaml"]; !strings.Contains(values, "replicas: 2") {
		t.Errorf("the chart would store records on the witness:\n%s", values)
	}
}

func TestInitKeepsTheModeOfAPlan(t *testing.T) {
	const durable = "    consistency: strong\n    commit-to-device: true\n"
	for stated, want := range map[string]string{"": "    consistency: available\n    memory-only: true\n", durable: durable} {
		w := newWorkspace(t)
		w.plan(map[string]any{"node_config": "namespaces:\n  - name: a\n" + stated, "kubernetes": nil})
		w.init(threeHosts)
		for _, name := range []string{"shop/10.0.0.1/node.yaml", "shop/values.yaml"} {
			if text := w.files()[name]; !strings.Contains(text, want) {
				t.Errorf("%s lacks %q:\n%s", name, want, text)
			}
		}
	}
}
