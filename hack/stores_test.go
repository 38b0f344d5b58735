package hack

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"headroom/planner/store/registry"
)

// storeSpecificFiles matches the files that may depend on a specific store: the store packages and their registry,
// and the code that implements one store's protocol or starts its server.
var storeSpecificFiles = regexp.MustCompile(`^(planner/store/\w+/|planner/internal/observe/|loadgen/target/|loadgen/serverstats/|loadgen/testbed/(headroom|valkey)|hack/)`)

// storeNames finds the expressions that evaluate to the name of a store.
type storeNames struct {
	names     []string
	constants map[string]bool // keyed by package.Name
}

// collect adds the constants and variables of a file that hold a store's name, and reports whether
// any was new.
func (s *storeNames) collect(f *ast.File) (found bool) {
	ast.Inspect(f, func(n ast.Node) bool {
		if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Names) == len(spec.Values) {
			for i, name := range spec.Names {
				if key := f.Name.Name + "." + name.Name; s.isName(f, spec.Values[i]) && !s.constants[key] {
					s.constants[key], found = true, true
				}
			}
		}
		return true
	})
	return found
}

// isName reports whether e is a store's name, or a literal that contains one.
func (s *storeNames) isName(f *ast.File, e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		name, _, _ := strings.Cut(strings.ToLower(text), "@")
		return slices.Contains(s.names, name)
	case *ast.Ident:
		return s.constants[f.Name.Name+"."+e.Name]
	case *ast.SelectorExpr:
		pkg, ok := e.X.(*ast.Ident)
		return ok && s.constants[pkg.Name+"."+e.Sel.Name]
	case *ast.KeyValueExpr:
		return s.isName(f, e.Value)
	case *ast.CompositeLit:
		return slices.ContainsFunc(e.Elts, func(e ast.Expr) bool { return s.isName(f, e) })
	}
	return false
}

var comparingFunc = regexp.MustCompile(`^(Equal|EqualFold|Compare|Contains|HasPrefix|HasSuffix|Index)$`)

// comparisons returns the positions at which a file compares a value with a store's name, or uses the name as
// a key.
func (s *storeNames) comparisons(f *ast.File) (list []token.Pos) {
	ast.Inspect(f, func(n ast.Node) bool {
		var operands []ast.Expr
		switch n := n.(type) {
		case *ast.BinaryExpr:
			if n.Op == token.EQL || n.Op == token.NEQ {
				operands = []ast.Expr{n.X, n.Y}
			}
		case *ast.CaseClause:
			operands = n.List
		case *ast.IndexExpr:
			operands = []ast.Expr{n.Index}
		case *ast.KeyValueExpr:
			if _, isField := n.Key.(*ast.Ident); !isField {
				operands = []ast.Expr{n.Key}
			}
		case *ast.CallExpr:
			if fun, ok := n.Fun.(*ast.SelectorExpr); ok && comparingFunc.MatchString(fun.Sel.Name) {
				operands = n.Args
			}
		}
		if slices.ContainsFunc(operands, func(e ast.Expr) bool { return s.isName(f, e) }) {
			list = append(list, n.Pos())
		}
		return true
	})
	return list
}

func newStoreNames(files ...*ast.File) *storeNames {
	s := &storeNames{registry.Names(), map[string]bool{}}
	for again := true; again; { // repeat, because a constant may be defined in terms of another
		again = false
		for _, f := range files {
			again = s.collect(f) || again
		}
	}
	return s
}

func TestOnlyStorePackagesKnowAStoreByName(t *testing.T) {
	set := token.NewFileSet()
	var files []*ast.File
	eachFile(t, func(path string) {
		// The node is one store, and uses its name for clusters and certificates.
		if path = filepath.ToSlash(path); strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "../node/") {
			return
		}
		f, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	})
	names := newStoreNames(files...)
	for _, f := range files {
		path := strings.TrimPrefix(set.Position(f.Pos()).Filename, "../")
		if storeSpecificFiles.MatchString(path) {
			continue
		}
		for _, pos := range names.comparisons(f) {
			t.Errorf("%s compares a store's name: add a trait or a method to the store instead", set.Position(pos))
		}
		for _, i := range f.Imports {
			if name, ok := strings.CutPrefix(strings.Trim(i.Path.Value, `"`), module+"planner/store/"); ok && name != "registry" {
				t.Errorf("%s imports the store %s: open it through the registry", path, name)
			}
		}
	}
}

func TestComparisonsOfStoreNamesAreFound(t *testing.T) {
	parse := func(source string) *ast.File {
		f, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	other := parse(`package other; const Alias = Name; const Name = "valkey"; const Color = "red"`)
	f := func(statement string, want int) {
		t.Helper()
		file := parse(`package p; const own = other.Alias; func f() {` + statement + `}`)
		if got := len(newStoreNames(file, other).comparisons(file)); got != want {
			t.Errorf("%s: found %d comparisons, want %d", statement, got, want)
		}
	}
	f(`_ = s == "redis"`, 1)
	f(`_ = ("Aerospike") != s`, 1)
	f(`_ = s == other.Name || s == own`, 2)
	f(`_ = id == model.StoreID{Name: "headroom"}`, 1)
	f(`switch s { case "a", other.Alias: }`, 1)
	f(`_ = strings.HasPrefix(s, "redis@7")`, 1)
	f(`_ = slices.Contains([]string{"valkey", "redis"}, s)`, 1)
	f(`_ = map[string]int{"valkey": 1}[s]`, 1)
	f(`_ = sizes["valkey"]`, 1)
	f(`_ = s == other.Color || s == t.Name`, 0)
	f(`print("valkey", Table{Name: "headroom"})`, 0)
}
