package hack

import (
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// A file over the limit usually has two responsibilities, and a function over the limit does not fit on a
// screen. Comments and blank lines do not count, so that no limit discourages an explanation.
const (
	maxFileLines     = 800
	maxFunctionLines = 70
	maxColumns       = 140
	tabColumns       = 4
)

func TestFilesAndFunctionsFit(t *testing.T) {
	eachFile(t, func(path string) {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if n := countCodeLines(source); n > maxFileLines {
			t.Errorf("%s has %d lines of code, limit %d", path, n, maxFileLines)
		}

		set := token.NewFileSet()
		f, err := parser.ParseFile(set, path, source, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			text := source[set.Position(fn.Pos()).Offset:set.Position(fn.End()).Offset]
			if n := countCodeLines(text); n > maxFunctionLines {
				t.Errorf("%s: %s has %d lines of code, limit %d", path, fn.Name.Name, n, maxFunctionLines)
			}
		}
	})
}

// countCodeLines returns the number of lines that hold more than comments and white space.
func countCodeLines(source []byte) int {
	file := token.NewFileSet().AddFile("", -1, len(source))
	var s scanner.Scanner
	s.Init(file, source, nil, 0)

	lines := map[int]bool{}
	for pos, kind, text := s.Scan(); kind != token.EOF; pos, kind, text = s.Scan() {
		if kind == token.SEMICOLON {
			continue // The scanner reports the end of a line as one.
		}
		for i := range 1 + strings.Count(text, "\n") { // A raw string can span lines.
			lines[file.Line(pos)+i] = true
		}
	}
	return len(lines)
}

func TestCommentsAndBlankLinesAreNotCounted(t *testing.T) {
	f := func(source string, want int) {
		t.Helper()
		if got := countCodeLines([]byte(source)); got != want {
			t.Errorf("countCodeLines(%q) = %d, want %d", source, got, want)
		}
	}
	f("a()\nb()\n", 2)
	f("a()\n\n\t// The reason.\nb() // Another.\n", 2)
	f("a()\n/* The\nreason. */\nb()", 2)
	f("s := `\n// text\n\n`\n", 4)
}

// wideLines returns the numbers of the lines that exceed maxColumns. The contents of string literals
// do not count, so that a message can stay on one line and be found by a search.
func wideLines(source string) (numbers []int) {
	file := token.NewFileSet().AddFile("", -1, len(source))
	var s scanner.Scanner
	s.Init(file, []byte(source), nil, 0)
	var code strings.Builder
	copied := 0
	for pos, kind, text := s.Scan(); kind != token.EOF; pos, kind, text = s.Scan() {
		if kind == token.STRING {
			start := file.Offset(pos)
			code.WriteString(source[copied:start] + `"` + strings.Repeat("\n", strings.Count(text, "\n")) + `"`)
			copied = start + len(text)
		}
	}
	code.WriteString(source[copied:])
	for i, line := range strings.Split(code.String(), "\n") {
		if utf8.RuneCountInString(line)+strings.Count(line, "\t")*(tabColumns-1) > maxColumns {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

func TestLinesFit(t *testing.T) {
	eachFile(t, func(path string) {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range wideLines(string(source)) {
			t.Errorf("%s:%d exceeds %d columns, not counting string literals", path, n, maxColumns)
		}
	})
}

func TestWideLinesAreFound(t *testing.T) {
	f := func(source string, want ...int) {
		t.Helper()
		if got := wideLines(source); !slices.Equal(got, want) {
			t.Errorf("wideLines(%q) = %v, want %v", source, got, want)
		}
	}
	x := func(n int) string { return strings.Repeat("x", n) }
	f(x(140))
	f(x(141), 1)
	f("\t" + x(136))
	f("\n\t"+x(137), 2)
	f("// " + strings.Repeat("µ", 137))
	f(`// "`+x(140)+`"`, 1)
	f(`f("` + x(200) + `")`)
	f(x(137)+`("a")`, 1)
	f("s := `\n"+x(200)+"\n`\n"+x(141), 4)
}

// hidesStatement reports whether the first statement of an if or a switch has an effect that its condition is not about. A
// declaration has none, and neither has an assignment whose results the condition examines.
func hidesStatement(init ast.Stmt, condition ast.Node) bool {
	if step, isStep := init.(*ast.IncDecStmt); isStep {
		return !mentions(condition, step.X)
	}
	assignment, isAssignment := init.(*ast.AssignStmt)
	if !isAssignment {
		return init != nil
	}
	if assignment.Tok == token.DEFINE {
		return false
	}

	examined := 0
	for _, target := range assignment.Lhs {
		if mentions(condition, target) {
			examined++
		}
	}

	// Of the results of one call, the condition needs to examine only one, such as the error.
	return examined < len(assignment.Rhs)
}

func mentions(n ast.Node, wanted ast.Expr) bool {
	text := types.ExprString(wanted)
	for part := range ast.Preorder(n) {
		if e, isExpr := part.(ast.Expr); isExpr && types.ExprString(e) == text {
			return true
		}
	}
	return false
}

// hiddenStatements returns the positions of the statements for which hidesStatement is true.
func hiddenStatements(f *ast.File) (list []token.Pos) {
	for n := range ast.Preorder(f) {
		switch n := n.(type) {
		case *ast.IfStmt:
			if hidesStatement(n.Init, n.Cond) {
				list = append(list, n.Init.Pos())
			}
		case *ast.SwitchStmt:
			if hidesStatement(n.Init, switchCondition(n)) {
				list = append(list, n.Init.Pos())
			}
		}
	}
	return list
}

// switchCondition returns the tag of a switch, or else the conditions of its cases, without their bodies.
func switchCondition(s *ast.SwitchStmt) ast.Node {
	if s.Tag != nil {
		return s.Tag
	}

	all := &ast.CaseClause{}
	for _, c := range s.Body.List {
		all.List = append(all.List, c.(*ast.CaseClause).List...)
	}
	return all
}

func TestNoConditionHidesAStatement(t *testing.T) {
	eachFile(t, func(path string) {
		set := token.NewFileSet()
		f, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, pos := range hiddenStatements(f) {
			t.Errorf("%s: the condition is not about this statement; put it on a line of its own", set.Position(pos))
		}
	})
}

func TestHiddenStatementsAreFound(t *testing.T) {
	f := func(statement string, want int) {
		t.Helper()
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() { "+statement+" {} }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(hiddenStatements(file)); got != want {
			t.Errorf("%s: found %d hidden statements, want %d", statement, got, want)
		}
	}
	f("if p.conn = nil; err != nil", 1)
	f("if a, b = 1, 2; a > 0", 1)
	f("if n++; ok", 1)
	f("if sort(list); list[0] > 0", 1)
	f("if ok {} else if x.n = 0; y.n > 0", 1)
	f("switch a = 1; b", 1)
	f("switch a = 1; { case b: use(a) };", 1)
	f("switch a = 1; { case a > b: };", 0)
	f("if p.conn, err = dial(); err != nil", 0)
	f("if n++; n == 1", 0)
	f("if r.n += 2; r.n > limit", 0)
	f("if v, ok := m[k]; ok", 0)
}

func TestEveryPackageSaysWhatItIs(t *testing.T) {
	documented := map[string]bool{}
	eachFile(t, func(path string) {
		if strings.HasSuffix(path, "_test.go") && filepath.Dir(path) != filepath.Join("..", "hack") {
			return
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		dir := filepath.Dir(path)
		documented[dir] = documented[dir] || f.Doc != nil && len(f.Doc.Text()) > 80
	})
	for dir, ok := range documented {
		if !ok {
			t.Errorf("%s has no package comment: say what it owns, what not, the one invariant, where to start reading", dir)
		}
	}
}

func TestExportedNamesAreDocumented(t *testing.T) {
	eachFile(t, func(path string) {
		if strings.HasSuffix(path, "_test.go") {
			return
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		if f.Name.Name == "main" {
			return
		}
		for _, d := range f.Decls {
			checkDoc(t, path, d)
		}
	})
}

func checkDoc(t *testing.T, path string, d ast.Decl) {
	t.Helper()
	switch d := d.(type) {
	case *ast.FuncDecl:
		exported := d.Name.IsExported() && (d.Recv == nil || ast.IsExported(receiver(d)))
		if exported && d.Doc == nil {
			t.Errorf("%s: %s has no comment", path, d.Name.Name)
		}
	case *ast.GenDecl:
		for _, s := range d.Specs {
			if ts, ok := s.(*ast.TypeSpec); ok && ts.Name.IsExported() && d.Doc == nil && ts.Doc == nil {
				t.Errorf("%s: %s has no comment", path, ts.Name.Name)
			}
		}
	}
}

func receiver(d *ast.FuncDecl) string {
	x := d.Recv.List[0].Type
	for {
		switch e := x.(type) {
		case *ast.StarExpr:
			x = e.X
		case *ast.IndexExpr:
			x = e.X
		case *ast.Ident:
			return e.Name
		default:
			return ""
		}
	}
}
