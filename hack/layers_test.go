// Package hack enforces the project's conventions with tests: which package may import which, and
// how code is laid out. It is not part of any program. Start reading at layers.
package hack

import (
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// layers orders the packages of this module, from the lowest rank to the highest. A package may import those of its own
// rank and of lower ranks, within the limits of mayImportFolder. Test files are exempt.
//
// A pattern that ends in "/..." also matches the packages below it. The longest pattern that matches a package gives its rank.
var layers = []struct{ name, patterns string }{
	{"shared types and formats", `workloads/... node/cluster node/compression node/hlc node/record node/redis/... node/retention node/sizing
		node/wire node/internal/delta node/internal/invariants node/internal/planted node/internal/scratch loadgen/address hack/deploy`},
	{"the operating system", `node/cgroup node/contention node/disk/... node/linux node/timer node/internal/fdlimit node/internal/inflight
		node/internal/buffers node/internal/slab node/internal/tlsrecord node/rawtcp`},
	{"the status of a node", `node/status`},
	{"storage", `node/storage`},
	{"protocol cores", `node/client/route node/lineage node/partition node/internal/protocol/...`}, // see purity_test.go
	{"result files", `loadgen/devicefile loadgen/fio loadgen/hlog loadgen/outage loadgen/result loadgen/runstats
		loadgen/serverinfo loadgen/summary reports/sample`},
	{"the inputs and results of a plan", `planner/catalog planner/examples planner/fact planner/model planner/planfile planner/requirements`},
	{"planning", `planner/analysis planner/explain planner/plan planner/store/... planner/topology/... planner/verdict
		planner/internal/observe/check`},
	{"reports", `reports/...`},
	{"a node without I/O", `node/internal/member/... node/internal/xdrlink`},
	{"the network", `node/adminconn node/client node/gateway/... node/transport/...`},
	{"diagnosis", `node/health/...`},
	{"running nodes", `node/server node/internal/daemon node/internal/sim`},
	{"drivers and load", `loadgen/...`},
	{"test beds", `loadgen/host loadgen/relay loadgen/testbed`},
	{"experiments", `loadgen/experiment loadgen/study loadgen/internal/qualify`},
	{"measured plans and observations", `planner/...`},
	{"command lines", `workloads/command node/internal/admin/... node/internal/program loadgen/internal/program planner/internal/program
		reports/internal/program`},
	{"programs and tools", `node node/headroom-node loadgen loadgen/headroom-loadgen planner planner/headroom-planner reports
		reports/headroom-reports hack/...`},
}

// mayImportFolder lists the other top folders that a top folder may import. The command lines may import any.
var mayImportFolder = map[string]string{
	"workloads": "",
	"node":      "workloads hack", // for the monitoring files in hack/deploy
	"loadgen":   "workloads node",
	"planner":   "workloads node loadgen",
	"reports":   "workloads loadgen planner",
	"hack":      "workloads node loadgen planner reports",
}

// rankOf returns the index of a package's layer, or -1.
func rankOf(pkg string) int {
	rank, longest := -1, ""
	for i, layer := range layers {
		for pattern := range strings.FieldsSeq(layer.patterns) {
			if pattern == pkg {
				return i
			}
			if root, isTree := strings.CutSuffix(pattern, "..."); isTree && strings.HasPrefix(pkg+"/", root) && len(root) > len(longest) {
				rank, longest = i, root
			}
		}
	}
	return rank
}

// checkImport returns an error if package pkg may not import package dep.
func checkImport(pkg, dep string) error {
	rank, depRank := rankOf(pkg), rankOf(dep)
	if rank < 0 || depRank < 0 {
		return errors.New("one of them has no rank; add it to layers")
	}
	if depRank > rank {
		return fmt.Errorf("the layer %q is below the layer %q", layers[rank].name, layers[depRank].name)
	}

	folder, _, _ := strings.Cut(pkg, "/")
	depFolder, _, _ := strings.Cut(dep, "/")
	isCommandLine := folder != "node" && strings.HasSuffix(pkg, "/internal/program")
	if folder != depFolder && !isCommandLine && !slices.Contains(strings.Fields(mayImportFolder[folder]), depFolder) {
		return fmt.Errorf("%s must not depend on %s", folder, depFolder)
	}
	return nil
}

const module = "headroom/"

// imports returns the module's packages, each with the imports of its non-test files.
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
		for path := range list {
			dep, isOurs := strings.CutPrefix(path, module)
			if !isOurs {
				continue
			}
			if err := checkImport(pkg, dep); err != nil {
				t.Errorf("%s imports %s: %v", pkg, dep, err)
			}
		}
	}
}

// importChain returns a chain of imports that leads from pkg to dep, or nil. It removes the packages that it visits from graph.
func importChain(graph map[string]map[string]bool, pkg, dep string) []string {
	if pkg == dep {
		return []string{dep}
	}

	paths := graph[pkg]
	delete(graph, pkg)
	for path := range paths {
		if chain := importChain(graph, strings.TrimPrefix(path, module), dep); chain != nil {
			return append([]string{pkg}, chain...)
		}
	}
	return nil
}

func TestOnlyTheNodeLinksTheStorageEngine(t *testing.T) {
	graph := imports(t)
	for _, program := range []string{"node", "loadgen", "planner", "reports"} {
		chain := importChain(maps.Clone(graph), program, "node/storage")
		if got, want := chain != nil, program == "node"; got != want {
			t.Errorf("%s links node/storage: %t, want %t; the chain of imports is %v", program, got, want, chain)
		}
	}
}

func TestWrongImportsAreNoticed(t *testing.T) {
	f := func(pkg, dep string, wantAllowed bool) {
		t.Helper()
		if err := checkImport(pkg, dep); (err == nil) != wantAllowed {
			t.Errorf("%s imports %s: got %v, want allowed = %t", pkg, dep, err, wantAllowed)
		}
	}
	f("node/server", "node/internal/member/stats", true)
	f("node/internal/member", "node/transport", false)
	f("node/internal/protocol/txn", "node/internal/member", false)
	f("node/server", "loadgen/result", false)
	f("node/new", "node/wire", false)
	f("planner/plan", "loadgen/testbed", false)
	f("planner/size", "loadgen/testbed", true)
	f("planner/size", "workloads/command", false)
	f("reports/page", "loadgen/drive", false)
	f("loadgen/study", "reports/loadtest", false)
	f("loadgen/internal/program", "reports/loadtest", true)
}
