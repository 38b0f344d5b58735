package hack

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// qualifiedName matches a reference in a comment, such as plan.New or plan.Planner.Search.
	qualifiedName = regexp.MustCompile(`\w+(\.\w+)+`)
	// exportedName excludes file extensions and keys, which are in lower case, and placeholders, which are in capitals.
	exportedName = regexp.MustCompile(`^[A-Z].*[a-z]`)
)

// nameIndex records which names may follow a package or a type and a dot. It merges all packages and types of one name,
// so it needs no type checker. It can therefore miss a stale reference.
type nameIndex struct {
	isDeclared map[string]bool     // the names of this module's packages and exported types
	isForeign  map[string]bool     // the names of imported packages of other modules
	hasMember  map[[2]string]bool  // pairs of a qualifier and its member
	inherits   map[string][]string // the types whose members a type, field or parameter also has
}

func newNameIndex() *nameIndex {
	return &nameIndex{
		isDeclared: map[string]bool{},
		isForeign:  map[string]bool{},
		hasMember:  map[[2]string]bool{},
		inherits:   map[string][]string{},
	}
}

func (ni *nameIndex) addMembers(qualifier string, names ...*ast.Ident) {
	for _, name := range names {
		ni.hasMember[[2]string{qualifier, name.Name}] = true
	}
}

func (ni *nameIndex) addFile(f *ast.File) {
	pkg := f.Name.Name
	ni.isDeclared[pkg] = true

	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ImportSpec:
			if imported := stringLiteral(n.Path); !strings.HasPrefix(imported, module) {
				ni.isForeign[filepath.Base(imported)] = true
			}
		case *ast.FuncDecl:
			if n.Recv == nil {
				ni.addMembers(pkg, n.Name)
			} else {
				ni.addMembers(baseName(n.Recv.List[0].Type), n.Name)
			}
		case *ast.ValueSpec:
			ni.addMembers(pkg, n.Names...)
		case *ast.TypeSpec:
			if n.Name.IsExported() { // a private type may have the name of a standard package
				ni.isDeclared[n.Name.Name] = true
			}
			ni.addMembers(pkg, n.Name)
			ni.addType(n.Name.Name, n.Type)
		case *ast.Field: // a field or parameter may have the name of an unrelated type
			for _, name := range n.Names {
				ni.addType(name.Name, n.Type)
			}
		case *ast.SelectorExpr: // so may a variable
			ni.addMembers(baseName(n.X), n.Sel)
		}
		return true
	})
}

// addType gives a qualifier the members of a type.
func (ni *nameIndex) addType(qualifier string, typ ast.Expr) {
	var fields []*ast.Field
	switch t := typ.(type) {
	case *ast.StructType:
		fields = t.Fields.List
	case *ast.InterfaceType:
		fields = t.Methods.List
	default:
		if name := baseName(typ); name != "" {
			ni.inherits[qualifier] = append(ni.inherits[qualifier], name)
		}
	}

	for _, f := range fields {
		ni.addMembers(qualifier, f.Names...)
		if len(f.Names) == 0 { // embedded
			ni.addMembers(qualifier, ast.NewIdent(baseName(f.Type)))
			ni.addType(qualifier, f.Type)
		}
	}
}

// baseName returns T for T, *T, p.T and T[U], and otherwise "".
func baseName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.StarExpr:
		return baseName(e.X)
	case *ast.IndexExpr:
		return baseName(e.X)
	case *ast.IndexListExpr:
		return baseName(e.X)
	}
	return ""
}

func (ni *nameIndex) resolves(qualifier, member string, visited map[string]bool) bool {
	if visited[qualifier] {
		return false
	}
	visited[qualifier] = true
	return ni.hasMember[[2]string{qualifier, member}] ||
		slices.ContainsFunc(ni.inherits[qualifier], func(t string) bool { return ni.resolves(t, member, visited) })
}

// staleNames returns the references in a comment to members that this module's packages and types do not have.
func (ni *nameIndex) staleNames(comment string) (stale []string) {
	for _, name := range qualifiedName.FindAllString(comment, -1) {
		parts := strings.Split(name, ".")
		for i, member := range parts[1:] {
			qualifier := parts[i]
			if !ni.isDeclared[qualifier] || ni.isForeign[qualifier] {
				break // the rest may belong to another module
			}
			if exportedName.MatchString(member) && !ni.resolves(qualifier, member, map[string]bool{}) {
				stale = append(stale, qualifier+"."+member)
			}
		}
	}
	return stale
}

func TestQualifiedNamesInCommentsExist(t *testing.T) {
	index := newNameIndex()
	set := token.NewFileSet()
	var comments []*ast.CommentGroup
	eachFile(t, func(path string) {
		f, err := parser.ParseFile(set, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		index.addFile(f)
		comments = append(comments, f.Comments...)
	})

	for _, c := range comments {
		for _, name := range index.staleNames(c.Text()) {
			t.Errorf("%s: the comment cites %s, which is not declared", set.Position(c.Pos()), name)
		}
	}
}

func TestStaleNamesInCommentsAreFound(t *testing.T) {
	const source = `package shop
		import "io"
		type encoding int
		type Base struct{ Name string }
		type Cart struct{ *Base; Total int }
		func (c *Cart) Add() {}
		func New() {}`
	file, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	index := newNameIndex()
	index.addFile(file)
	index.addFile(&ast.File{Name: ast.NewIdent("io")})

	f := func(comment string, want ...string) {
		t.Helper()
		if got := index.staleNames(comment); !slices.Equal(got, want) {
			t.Errorf("staleNames(%q) = %q, want %q", comment, got, want)
		}
	}
	f("See shop.New, [Cart.Add], Cart.Total, Cart.Base and Cart.Name.")
	f("See fmt.Stringer, io.Reader, encoding.TextMarshaler, shop.go and shop.NAME.")
	f("See shop.Open and [Cart.Sum].", "shop.Open", "Cart.Sum")
	f("Base.Total belongs to another type.", "Base.Total")
	f("See shop.Cart.Total and shop.Cart.Sum.", "Cart.Sum")
}
