package hack

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// pureCores lists the packages that must be deterministic: they have no clock, socket, file, lock,
// goroutine, log or global source of randomness. An entry may be a pattern of filepath.Glob.
var pureCores = []string{
	"node/internal/protocol/*", "node/lineage", "node/partition", "node/client/route",
	"node/cluster", "node/hlc", "node/internal/scratch", "node/record", "node/wire",
}

// impureImports lists the packages that a core must not import, including their subpackages.
var impureImports = []string{"context", "crypto/rand", "io", "log", "net", "os", "runtime", "sync", "syscall", "golang.org/x/sys"}

// impureNames reports, for packages that a core may import, which of their names it must not use.
var impureNames = map[string]func(name string) bool{
	"time": func(name string) bool {
		return slices.Contains([]string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Local", "LoadLocation"}, name)
	},
	"math/rand":    usesGlobalSource,
	"math/rand/v2": usesGlobalSource,
	"headroom/node/storage": func(name string) bool { // only its plain value types are allowed
		return !slices.Contains([]string{"Cutoff", "Cutoffs", "ParseCutoffs", "AnyExpiry", "AllRecords", "Usage", "Fingerprint"}, name)
	},
}

func usesGlobalSource(name string) bool {
	return !strings.HasPrefix(name, "New") && !slices.Contains([]string{"Rand", "Source", "PCG", "ChaCha8", "Zipf"}, name)
}

// impurities describes each impure construct in a file. If source is nil, it reads the file.
func impurities(t *testing.T, path string, source any) (found []string) {
	t.Helper()
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	report := func(n ast.Node, what string) { found = append(found, fmt.Sprint(files.Position(n.Pos()), ": ", what)) }
	restricted := map[string]func(string) bool{} // keyed by the package's local name in this file
	for _, spec := range f.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value) // the parser has checked it
		name := filepath.Base(strings.TrimSuffix(imported, "/v2"))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		restricted[name] = impureNames[imported]
		if name == "." || slices.ContainsFunc(impureImports, func(p string) bool { return strings.HasPrefix(imported+"/", p+"/") }) {
			report(spec, "imports "+imported)
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			report(n, "starts a goroutine")
		case *ast.ChanType, *ast.SelectStmt:
			report(n, "uses a channel")
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok && restricted[x.Name] != nil && restricted[x.Name](n.Sel.Name) {
				report(n, "uses "+x.Name+"."+n.Sel.Name)
			}
		}
		return true
	})
	return found
}

func TestCoresArePure(t *testing.T) {
	for _, pkg := range pureCores {
		paths, _ := filepath.Glob(filepath.Join("..", pkg, "*.go"))
		if len(paths) == 0 {
			t.Errorf("no package %s", pkg)
		}
		for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
			for _, text := range impurities(t, path, nil) {
				if pkg != "node/record" || !strings.HasSuffix(text, "imports sync") { // node/record keeps hash states in a sync.Pool
					t.Error(text)
				}
			}
		}
	}
}

func TestImpureCodeIsNoticed(t *testing.T) {
	f := func(imports, body, want string) {
		t.Helper()
		got := impurities(t, "x.go", "package x\nimport ("+imports+")\nfunc f() {"+body+"\n}")
		if want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.HasSuffix(got[0], want)) {
			t.Errorf("%s %s: found %q, want %q", imports, body, got, want)
		}
	}
	f(``, `go d.tick()`, "starts a goroutine")
	f(``, `_ = make(chan int)`, "uses a channel")
	f(`"time"`, `_ = time.Since(t)`, "uses time.Since")
	f(`"time"`, `time.AfterFunc(0, f)`, "uses time.AfterFunc")
	f(`clock "time"`, `now := clock.Now`, "uses clock.Now")
	f(`. "time"`, `Now()`, "imports time")
	f(`"math/rand/v2"`, `_ = rand.Float64()`, "uses rand.Float64")
	f(`"sync/atomic"`, ``, "imports sync/atomic")
	f(`"headroom/node/storage"`, `var e *storage.Engine; var c storage.Cutoffs`, "uses storage.Engine")
	f(`"os/exec"`, ``, "imports os/exec")
	f(`"time"; "math/rand/v2"`, `var r *rand.Rand; _ = time.Duration(d.rand.IntN(r.Int())) * time.Second // time.Now()`, "")
}
