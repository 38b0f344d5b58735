package hack

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A node's behavior is implemented once, in node/internal/member. node/server runs it on a real machine and
// node/internal/sim on a simulated one. Neither may contain protocol logic of its own, or the simulator would
// test different code than runs in production.

// cores lists the protocol packages that only node/internal/member may instantiate and wire together.
var cores = []string{"heartbeat", "membership", "migrate", "txn"}

// ruleFrames lists the messages that only node/internal/member may handle.
var ruleFrames = []string{"Replicate", "ResolveRequest", "ResolveReply", "Migrate", "Progress", "Prepare", "Promise", "Accept", "Accepted"}

// memberOnlyConstructs describes each construct in a file of server or sim that is reserved for node/internal/member.
func memberOnlyConstructs(f *ast.File) (list []string) {
	ast.Inspect(f, func(n ast.Node) bool {
		s, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		pkg, ok := s.X.(*ast.Ident)
		switch {
		case !ok:
		case s.Sel.Name == "New" && slices.Contains(cores, pkg.Name):
			list = append(list, "makes a core: "+pkg.Name+".New")
		case pkg.Name == "wire" && slices.Contains(ruleFrames, s.Sel.Name):
			list = append(list, "reads or writes a frame between nodes: wire."+s.Sel.Name)
		}
		return true
	})
	return list
}

func TestRulesStandInMemberAlone(t *testing.T) {
	for _, pkg := range []string{"server", "internal/sim"} {
		files, err := filepath.Glob(filepath.Join("..", "node", pkg, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("no files of %s: %v", pkg, err)
		}
		for _, path := range files {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			f, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			if filepath.Base(path) == "falsepositives.go" {
				continue // simulates thousands of hours of heartbeats only, without a full node
			}
			for _, what := range memberOnlyConstructs(f) {
				t.Errorf("%s %s; that belongs to node/internal/member", path, what)
			}
		}
	}
}

func TestACopiedRuleIsNoticed(t *testing.T) {
	f := func(src string, want int) {
		t.Helper()
		file, err := parser.ParseFile(token.NewFileSet(), "copied.go", "package sim\n"+src, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := memberOnlyConstructs(file); len(got) != want {
			t.Errorf("%q: found %q, want %d", src, got, want)
		}
	}
	f("func (a *app) replicate(b []byte) { var m wire.Replicate; _ = m.Parse(b) }", 1)
	f("var core = txn.New(txn.Config{})", 1)
	f("func (n *Node) heard(b []byte) { var p wire.Progress; _ = p.Parse(b); n.hb = heartbeat.New(0, heartbeat.Config{}) }", 2)
	f("func f(k wire.Kind) bool { return k == wire.KindReply }", 0)
}
