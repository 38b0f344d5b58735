// Package hack holds the rules of the house as tests: which package may
// import which, and how code is laid out. It ships nothing. Start reading at
// layers.
package hack

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// layers is the dependency table: a package of this module may import the
// listed ones and no others. "..." allows a whole tree. Test files are free.
// A package that is not listed fails the test: say here where it belongs.
var layers = map[string][]string{
	// values
	"node/cluster":          {},
	"node/internal/planted": {}, // bugs, in builds with that tag only
	"node/retention":        {},
	"node/sizing":           {},
	"node/hlc":              {},
	"node/record":           {"node/cluster", "node/hlc"},
	"node/wire":             {"node/cluster", "node/hlc", "node/record"},
	// cores
	"node/internal/protocol/watchdog":   {},
	"node/internal/protocol/wallclock":  {"node/cluster", "node/wire", "node/internal/planted"},
	"node/internal/protocol/heartbeat":  {"node/cluster", "node/internal/protocol/wallclock", "node/wire", "node/internal/planted"},
	"node/internal/protocol/membership": {"node/cluster", "node/wire", "node/internal/planted"},
	"node/lineage":                      {"node/cluster", "node/record", "node/wire", "node/internal/planted"},
	"node/internal/protocol/origin":     {"node/wire", "node/internal/planted"},
	"node/internal/protocol/roster":     {"node/cluster", "node/wire", "node/internal/planted"},
	"node/partition":                    {"node/cluster", "node/record", "node/wire", "node/lineage", "node/internal/protocol/roster", "node/internal/planted", "node/retention"},
	"node/internal/protocol/migrate":    {"node/cluster", "node/hlc", "node/record", "node/wire", "node/lineage", "node/partition", "node/internal/planted"},
	"node/internal/protocol/txn":        {"node/cluster", "node/hlc", "node/record", "node/wire", "node/lineage", "node/internal/planted"},
	"node/internal/protocol/xdr":        {"node/client/route", "node/storage", "node/cluster", "node/record", "node/wire", "node/internal/planted"},
	"node/internal/protocol/evict":      {"node/cluster", "node/hlc", "node/record", "node/wire", "node/partition", "node/storage", "node/internal/protocol/migrate", "node/internal/planted"},
	"node/internal/protocol/truncate":   {"node/cluster", "node/hlc", "node/record", "node/wire", "node/partition", "node/internal/planted"},
	"node/internal/protocol/absence":    {"node/cluster", "node/wire", "node/lineage", "node/partition", "node/internal/planted"},
	"node/internal/protocol/barrier":    {"node/cluster", "node/internal/protocol/roster", "node/internal/planted"},
	"node/internal/protocol/seal":       {"node/cluster", "node/wire", "node/internal/planted"},
	"node/internal/protocol/viewplan": {"node/cluster", "node/wire", "node/lineage", "node/partition", "node/storage",
		"node/internal/protocol/evict", "node/internal/protocol/origin", "node/internal/protocol/roster", "node/internal/protocol/truncate"},
	// I/O
	"node/linux":             {}, // any package may import it, like golang.org/x/sys/unix
	"node/internal/fdlimit":  {},
	"node/internal/inflight": {},
	"node/contention":        {},
	"node/cgroup":            {},
	"node/timer":             {},
	"node/disk":              {"node/disk/ring"},
	"node/disk/ring":         {},
	"node/disk/profile":      {"workloads/strict", "workloads/text", "workloads/units"},
	"node/disk/class":        {"node/disk"},
	"node/disk/emulate":      {"node/disk", "node/disk/profile", "node/timer", "workloads/units"},
	"node/disk/faulty":       {"node/disk"}, // for tests
	"node/storage":           {"node/cluster", "node/hlc", "node/record", "node/disk", "node/disk/ring", "node/internal/planted", "node/contention"},
	"node/transport":         {"node/cluster", "node/internal/fdlimit", "node/internal/inflight", "node/contention", "node/sizing", "node/internal/protocol/watchdog", "node/wire", "node/transport/certs"},
	"node/transport/certs":   {"node/cluster"},
	"node/client/route":      {"node/cluster", "node/record", "node/wire", "node/internal/planted"}, // what a client decides, without I/O
	"node/client":            {"node/client/route", "node/cluster", "node/hlc", "node/record", "node/wire", "node/transport", "node/transport/certs"},
	// clients of another protocol
	"node/gateway/message": {},
	"node/gateway":         {"node/cluster", "node/internal/fdlimit", "node/internal/inflight", "node/record", "node/wire", "node/gateway/message"},
	// the whole node, without I/O
	"node/internal/xdrlink": {"node/cluster", "node/record", "node/wire", "node/storage", "node/internal/protocol/xdr", "node/internal/protocol/txn", "node/internal/planted"},
	"node/internal/member": {"node/internal/xdrlink", "node/internal/protocol/...", "node/cluster", "node/hlc", "node/record", "node/wire", "node/lineage",
		"node/partition", "node/retention", "node/storage", "node/disk", "node/contention", "node/client/route",
		"node/internal/inflight", "node/internal/planted"},
	// parts of node/server
	"node/internal/throttle":    {"node/cluster", "node/timer"},
	"node/internal/machine":     {},
	"node/internal/readlimit":   {},
	"node/internal/devicecheck": {"node/disk/emulate", "node/storage", "workloads/units"},
	"node/internal/nodemeta":    {"node/cluster", "node/disk", "node/wire"},
	// who gives it a machine, and a virtual one: see rules_test.go
	"node/server":       {"node/...", "workloads/loopback", "workloads/units"},
	"node/internal/sim": {"node/..."},
	// the commands that talk to a running node
	"node/internal/admin/adminclient": {"node/internal/admin/health", "node/client", "node/record", "node/server", "node/transport", "node/transport/certs", "node/wire", "workloads/command", "workloads/units"},
	"node/internal/admin/pod":         {"node/cluster", "node/transport/certs"}, // the init container of the Helm chart
	"node/internal/admin/health":      {"node/server"},
	"node/internal/admin/console":     {"node/internal/admin/adminclient", "node/internal/admin/health", "node/server", "workloads/command", "workloads/units"},
	"node/internal/admin/backup":      {"node/internal/admin/adminclient", "node/client", "node/cluster", "node/hlc", "node/record", "node/wire", "workloads/command", "workloads/units"},
	"node/internal/admin/recordcmd":   {"node/internal/admin/adminclient", "node/client", "node/cluster", "node/record", "workloads/command", "workloads/text", "workloads/units"},
	"node/internal/program":           {"node/...", "workloads/..."},

	"workloads":        {"workloads/..."},
	"workloads/text":   {}, // what people bring, decoded
	"workloads/expect": {}, // for tests
	"workloads/units":  {"workloads/text"},
	"workloads/strict": {"workloads/text"}, // YAML with places
	"workloads/keys":   {},
	"workloads/exit":   {},
	// numbers and durations for people
	"workloads/display": {"workloads/units"},
	// the release number and the commit; any package may import it
	"workloads/version": {},
	// the Host check of HTTP servers on loopback
	"workloads/loopback": {},
	// what the four programs share on the command line
	"workloads/command": {"workloads/exit", "workloads/strict", "workloads/text", "workloads/units"},
	// the formats of other tools
	"workloads/convert": {"workloads", "workloads/..."},

	"loadgen/address": {}, // passwords in it are hidden

	// the driver interface, the drivers and their registry
	"loadgen/target":              {"loadgen/address"},
	"loadgen/internal/stream":     {"loadgen/target"},
	"loadgen/internal/targettest": {"loadgen/target"},
	"loadgen/target/redis":        {"loadgen/address", "loadgen/target", "loadgen/internal/stream"},
	"loadgen/target/memcached":    {"loadgen/target", "loadgen/internal/stream"},
	"loadgen/target/aerospike":    {"loadgen/target", "loadgen/internal/stream"},
	"loadgen/target/rawdevice":    {"loadgen/target", "node/disk", "node/disk/emulate", "workloads/units"},
	"loadgen/target/headroom":     {"loadgen/target", "node/client", "node/cluster", "node/record", "node/wire", "node/transport", "node/transport/certs"},
	"loadgen/target/drivers":      {"loadgen/address", "loadgen/target..."},

	"loadgen/internal/linearizability": {},
	"loadgen/internal/live":            {"workloads/units"},
	"loadgen/pace":                     {"workloads/text", "workloads/units"},
	"loadgen/result":                   {"loadgen/address", "workloads/text"},
	"loadgen/login":                    {"loadgen/address", "loadgen/target", "workloads/text"},
	"loadgen/outage":                   {"loadgen/result"},
	"loadgen/internal/metrics":         {"loadgen/result"},
	"loadgen/serverstats":              {"loadgen/result", "loadgen/target...", "loadgen/internal/stream"},
	"loadgen/runstats":                 {"loadgen/result"},
	"loadgen/rounds":                   {"loadgen/result", "workloads/units"},
	"loadgen/internal/ratesearch":      {"loadgen/result"},
	"loadgen/trace":                    {"loadgen/result", "workloads", "workloads/..."},
	"loadgen/drive":                    {"loadgen/trace", "loadgen/internal/linearizability", "loadgen/pace", "loadgen/result", "loadgen/runstats", "loadgen/target", "node/timer", "workloads", "workloads/..."},
	"loadgen/internal/dataset":         {"loadgen/drive", "loadgen/result", "loadgen/target", "workloads", "workloads/..."},
	"loadgen/internal/xdraudit":        {"loadgen/result", "loadgen/target...", "node/client", "node/record"},
	"loadgen/relay":                    {"loadgen/result", "node/timer"},
	"loadgen/host":                     {"loadgen/result", "node/disk/class", "workloads/strict", "workloads/text", "workloads/units"},
	"loadgen/testbed":                  {"loadgen/host", "loadgen/target...", "node/cluster", "loadgen/relay", "loadgen/result", "node/cgroup", "node/transport/certs", "workloads", "workloads/...", "loadgen/serverstats"},
	"loadgen/internal/device/fio":      {"workloads/units"}, // fio's output
	"loadgen/internal/device":          {"loadgen/internal/device/fio", "loadgen/pace", "loadgen/result", "node/disk", "node/disk/profile", "node/timer", "workloads/units"},
	"loadgen/experiment":               {"loadgen/host", "loadgen/internal/merge", "workloads/keys", "loadgen/address", "loadgen/internal/dataset", "loadgen/internal/device", "loadgen/drive", "loadgen/internal/xdraudit", "loadgen/pace", "loadgen/runstats", "loadgen/result", "loadgen/target...", "loadgen/testbed", "node/disk", "node/disk/...", "workloads", "workloads/exit", "workloads/strict", "workloads/units", "loadgen/outage", "loadgen/internal/metrics", "loadgen/serverstats"},
	"loadgen/internal/qualify":         {"loadgen/address", "loadgen/internal/device", "loadgen/result", "loadgen/internal/ratesearch", "loadgen/testbed", "node/disk", "node/disk/...", "workloads/exit", "workloads/units"},
	"loadgen/study":                    {"loadgen/address", "loadgen/drive", "loadgen/experiment", "loadgen/pace", "loadgen/runstats", "loadgen/result", "loadgen/rounds", "loadgen/internal/ratesearch", "loadgen/target...", "loadgen/testbed", "workloads/exit", "workloads/units", "workloads/text", "workloads", "loadgen/outage"},
	"loadgen/internal/merge":           {"loadgen/drive", "loadgen/runstats", "loadgen/result", "workloads/exit", "loadgen/outage"},
	"loadgen/internal/program":         {"loadgen/...", "planner/requirements", "workloads", "workloads/...", "node/cgroup", "node/transport/certs", "node/disk", "node/disk/..."},

	"planner/catalog":            {"workloads/strict", "workloads/text", "workloads/units"},
	"planner/internal/pricelist": {"planner/catalog", "workloads/text"},
	"planner/examples":           {},
	"planner/model":              {"node/record", "workloads/text"},
	"planner/store":              {"planner/topology", "planner/topology/sharded", "planner/model", "planner/catalog", "planner/planfile", "planner/requirements", "loadgen/result"},
	"planner/fit":                {"planner/store", "loadgen/result", "node/disk/profile", "planner/model", "workloads", "workloads/units", "planner/store/registry", "planner/internal/rig", "planner/topology"},
	"planner/internal/verify":    {"planner/catalog", "loadgen/target...", "planner/requirements", "planner/store", "loadgen/experiment", "loadgen/pace", "loadgen/result", "loadgen/testbed", "node/disk/emulate", "node/disk/profile", "node/record", "planner/fit", "planner/model", "planner/plan", "workloads", "workloads/units", "loadgen/target", "planner/planfile", "planner/explain", "workloads/display", "planner/internal/rig", "planner/topology"},
	"planner/plan":               {"planner/topology", "planner/planfile", "planner/store", "node/cluster", "planner/catalog", "planner/model", "planner/requirements", "workloads/strict", "planner/store/registry"},
	"planner/internal/observe":   {"planner/requirements", "planner/store", "loadgen/address", "loadgen/serverstats", "loadgen/target...", "node/client", "node/cluster", "node/record", "planner/model", "workloads/display", "workloads/units", "loadgen/target", "planner/store/..."},
	"planner/requirements":       {"workloads", "node/cluster", "node/retention", "planner/catalog", "planner/examples", "planner/model", "workloads/strict", "workloads/text", "workloads/units"},
	// the stores: see stores_test.go
	"planner/topology":         {"planner/model", "planner/planfile", "planner/requirements"},
	"planner/topology/hashed":  {"planner/topology", "planner/model", "planner/planfile", "planner/requirements"},
	"planner/topology/sharded": {"planner/topology", "planner/model", "planner/planfile", "planner/requirements", "workloads/display"},
	"planner/topology/partitioned": {"planner/topology", "planner/model", "planner/planfile", "planner/requirements", "workloads/display",
		"node/cluster", "node/partition"},

	"planner/store/headroom":  {"planner/topology", "planner/topology/partitioned", "planner/store", "planner/model", "planner/planfile", "planner/requirements", "node/cluster", "node/record", "node/retention", "node/sizing", "node/storage", "workloads/display", "workloads/units", "loadgen/result"},
	"planner/store/valkey":    {"planner/topology", "planner/topology/sharded", "planner/store", "planner/model", "planner/planfile", "planner/requirements", "workloads/display", "loadgen/result"},
	"planner/store/aerospike": {"planner/topology", "planner/topology/partitioned", "planner/store", "planner/model", "planner/planfile", "planner/requirements", "workloads/display", "loadgen/result"},
	"planner/store/memcached": {"planner/topology", "planner/topology/hashed", "planner/store", "planner/model", "planner/planfile",
		"planner/requirements"},
	"planner/store/registry": {"planner/store", "planner/store/...", "planner/model"},

	"planner/internal/rig": {"loadgen/experiment", "loadgen/result", "loadgen/testbed", "planner/model", "planner/store",
		"planner/store/registry", "planner/topology", "workloads", "workloads/display", "workloads/units"},

	"planner/size":              {"loadgen/...", "node/disk", "node/disk/...", "planner/...", "workloads", "workloads/exit", "workloads/units", "workloads/display"},
	"planner/internal/program":  {"loadgen/host", "loadgen/testbed", "planner/...", "loadgen/experiment", "reports/capacity", "reports/page", "loadgen/address", "loadgen/login", "loadgen/target...", "node/disk/profile", "workloads/...", "loadgen/target"},
	"planner/planfile":          {"loadgen/result", "planner/catalog", "planner/model", "planner/requirements", "workloads/text", "workloads/units"},
	"planner/explain":           {"planner/topology...", "planner/plan", "planner/planfile", "planner/store", "planner/catalog", "planner/model", "planner/requirements", "workloads/display", "workloads/units", "planner/store/registry"},
	"planner/internal/hitratio": {"loadgen/trace", "planner/model", "planner/plan", "planner/requirements", "planner/store", "workloads"},
	"planner/internal/drift":    {"planner/analysis", "planner/internal/observe", "planner/planfile", "planner/requirements", "planner/store", "planner/store/registry", "workloads/exit"},
	"planner/analysis":          {"planner/explain", "planner/plan", "planner/planfile", "planner/store", "loadgen/result", "node/cluster", "planner/catalog", "planner/model", "planner/requirements", "workloads/display", "workloads/units", "planner/store/registry"},

	"reports/internal/hlog":       {"loadgen/result"},
	"reports/internal/stats":      {"workloads/display", "loadgen/result", "reports/internal/hlog"},
	"reports/internal/chart":      {},
	"reports/page":                {"workloads/display", "reports/internal/chart", "workloads/text"},
	"reports/internal/runs":       {"workloads/display", "loadgen/result", "reports/internal/stats", "reports/internal/chart", "reports/page", "loadgen/outage"},
	"reports/internal/studies":    {"workloads/display", "loadgen/result", "reports/internal/stats", "reports/internal/chart", "reports/page", "reports/internal/runs", "reports/internal/curves"},
	"reports/internal/curves":     {"loadgen/result", "reports/internal/chart", "reports/page"},
	"reports/internal/diff":       {"workloads/display", "loadgen/result", "reports/internal/hlog", "reports/internal/stats", "reports/internal/chart", "reports/page"},
	"reports/recompute":           {"loadgen/runstats", "loadgen/result", "reports/internal/hlog", "reports/internal/stats", "loadgen/outage"}, // proof: the same statistics, else nothing is compared
	"reports/internal/serve":      {"workloads/display", "loadgen/address", "loadgen/result", "reports/internal/stats", "reports/page", "workloads/loopback", "workloads/text"},
	"reports/capacity":            {"planner/store/registry", "loadgen/result", "reports/internal/curves", "planner/planfile", "planner/explain", "planner/catalog", "workloads/display", "planner/model", "reports/internal/chart", "reports/page", "workloads/text", "workloads/units", "planner/store"}, // the plan file's types
	"reports/internal/reporttest": {"reports/internal/chart", "reports/page"},
	"reports/sample":              {"loadgen/runstats", "loadgen/result", "loadgen/outage"},
	"reports/internal/program":    {"loadgen/result", "planner/planfile", "reports/...", "workloads/..."},

	"hack":          {},
	"hack/pages":    {},
	"hack/nullsink": {},                                           // a module of its own
	"hack/compat":   {"node/gateway", "node/record", "node/wire"}, // likewise

	"hack/rig":        {"loadgen/...", "workloads", "workloads/...", "node/client"},
	"hack/browser":    {},
	"hack/screenshot": {"hack/browser"},
	"hack/image":      {}, // a module of its own
	"hack/lint":       {},
	"hack/mutate":     {}, // a module of its own
	"hack/manifests":  {}, // a module of its own: tests only
	"hack/isolate":    {},
	"hack/programs":   {},
	"hack/release":    {}, // source and programs of released commits
	"hack/apicheck":   {"hack/release"},
	"hack/stored":     {}, // data of earlier versions
	"hack/e2e":        {"workloads", "hack/pages", "hack/rig", "loadgen/...", "node/client", "node/record"},

	"hack/bench/sdkbench": {"node/client", "node/record", "node/wire"},
	"hack/bench": {"hack/rig", "hack/release", "loadgen/...", "planner/...", "workloads", "workloads/...",
		"node/client", "node/disk", "node/hlc", "node/record", "node/contention", "node/storage", "node/timer"},

	// Main packages, each twice: `go build ./node` makes node, `go install` wants the full name.
	"node":                     {"node/internal/program"},
	"node/headroom-node":       {"node/internal/program"},
	"loadgen":                  {"loadgen/internal/program"},
	"loadgen/headroom-loadgen": {"loadgen/internal/program"},
	"planner":                  {"planner/internal/program"},
	"planner/headroom-planner": {"planner/internal/program"},
	"reports":                  {"reports/internal/program"},
	"reports/headroom-reports": {"reports/internal/program"},
}

const module = "headroom/"

// imports returns the module's packages and what their non-test files import.
func imports(t *testing.T) map[string]map[string]bool {
	t.Helper()
	all := map[string]map[string]bool{}
	eachFile(t, func(path string) {
		if strings.HasSuffix(path, "_test.go") {
			return
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		rel, _ := filepath.Rel("..", filepath.Dir(path))
		rel = filepath.ToSlash(rel)
		if all[rel] == nil {
			all[rel] = map[string]bool{}
		}
		for _, i := range f.Imports {
			all[rel][strings.Trim(i.Path.Value, `"`)] = true
		}
	})
	return all
}

// eachFile calls f with the path of every Go file of the module.
func eachFile(t *testing.T, f func(path string)) {
	t.Helper()
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != ".." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "bin" || d.Name() == "out" || d.Name() == "testdata"):
			return filepath.SkipDir
		case strings.HasSuffix(path, ".go"):
			f(path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestPackagesImportOnlyDownwards(t *testing.T) {
	for pkg, list := range imports(t) {
		allowed, known := layers[pkg]
		if !known {
			t.Errorf("package %s is not in the dependency table: add it to layers, at its place", pkg)
			continue
		}
		for path := range list {
			if !strings.HasPrefix(path, module) {
				continue
			}
			dep := strings.TrimPrefix(path, module)
			ok := slices.ContainsFunc(allowed, func(a string) bool {
				tree, whole := strings.CutSuffix(a, "...")
				return a == dep || whole && strings.HasPrefix(dep, tree)
			})
			if !ok && dep != "node/linux" && dep != "workloads/version" {
				t.Errorf("%s imports %s, which its layer may not", pkg, dep)
			}
		}
	}
}
