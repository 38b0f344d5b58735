package strict

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
)

// flow prints a node in flow style with sorted keys, through the functions that readers use.
func flow(t *testing.T, f *File, n ast.Node) string {
	t.Helper()
	if s, ok := Scalar(n); ok {
		return s
	}
	var parts []string
	if list, ok := n.(*ast.SequenceNode); ok {
		for _, v := range list.Values {
			parts = append(parts, flow(t, f, v))
		}
		return fmt.Sprint(parts)
	}
	err := f.ReadBlock(n, ErrorPrefixes{}, func(key *token.Token, v ast.Node) error {
		parts = append(parts, key.Value+":"+flow(t, f, v))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(parts)
	return "{" + strings.Join(parts, " ") + "}"
}

var anchorKind = FileKind{Description: "a test", MaxBytes: 1 << 20}

func TestAnchorsAndMergeKeysExpand(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		file, err := Read("a.yaml", []byte(text), anchorKind)
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if got := flow(t, file, file.Body); got != want {
			t.Errorf("%q = %s, want %s", text, got, want)
		}
	}
	f("a: &n 5\nb: *n\nc: [*n, 6]\n", "{a:5 b:5 c:[5 6]}")
	f("a: &m\n  x: 1\n  y: 2\nb:\n  y: 3\n  <<: *m\n", "{a:{x:1 y:2} b:{x:1 y:3}}")
	f("l:\n  - &m\n    x: 1\n  - <<: *m\n    y: 2\n  - {<<: *m, x: 3}\n", "{l:[{x:1} {x:1 y:2} {x:3}]}")
	f("x-a: &a {x: 1}\nx-b: &b {x: 2, y: 2}\nc: {<<: [*a, *b]}\n", "{c:{x:1 y:2}}")
	f("x-a: &a {x: 1}\nx-b: &b {<<: *a, y: 2}\n<<: *b\n", "{x:1 y:2}")
	f("a: &n 1\nb: &n 2\nc: *n\nx-plain: 3\n", "{a:1 b:2 c:2 x-plain:3}")
}

func TestAliasExpansionIsBounded(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		if _, err := Read("a.yaml", []byte(text), anchorKind); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: error %v, want %q", text, err, want)
		}
	}
	wide, deep := "a0: &a0 [x, x]\n", "a0: &a0 [x]\n"
	for i := 1; i < 100; i++ {
		wide += fmt.Sprintf("a%d: &a%d [*a%d, *a%d]\n", i, i, i-1, i-1)
		deep += fmt.Sprintf("a%d: &a%d [*a%d]\n", i, i, i-1)
	}
	f(wide, "aliases expand the file by more than")
	f(deep, "levels deep")
	f("a: &a "+strings.Repeat("xy", 50_000)+"\nb: ["+strings.Repeat("*a, ", 20)+"1]\n", "aliases expand")
	f("a: &a [*a]\n", "a.yaml:1:8: alias *a")
	f("a: *b\n", "no complete anchor &b")
	f("a: &a 1\nb: {<<: *a}\n", "want a block")
}
