package sim

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"headroom/node/internal/planted"
)

// checkReadmeTable compares got with the table between the markers of that name in README.md. With
// -rewrite, it replaces the table. These tables are never edited by hand.
func checkReadmeTable(t *testing.T, name, got string) {
	t.Helper()
	const file = "README.md"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	begin := fmt.Sprintf("<!-- %s: go test ./node/internal/sim -run %s -rewrite -->\n", name, t.Name())
	end := fmt.Sprintf("<!-- end of %s -->\n", name)
	before, rest, ok := strings.Cut(string(text), begin)
	old, after, ended := strings.Cut(rest, end)
	switch {
	case !ok || !ended:
		t.Fatalf("%s lacks the markers %q and %q", file, begin, end)
	case got == old:
	case *rewrite:
		if err := os.WriteFile(file, []byte(before+begin+got+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("the table of %s in %s is out of date; read the diff after go test ./node/internal/sim -run %s -rewrite\ngot:\n%s", name, file, t.Name(), got)
	}
}

// TestPlantedTable checks the list of injected bugs in README.md.
func TestPlantedTable(t *testing.T) {
	var b strings.Builder
	fmt.Fprintln(&b, "| | rule that the bug breaks |\n|---|---|")
	for i := planted.Bug(1); i < planted.End; i++ {
		fmt.Fprintf(&b, "| %d | %s |\n", i, planted.Rules[i])
	}
	checkReadmeTable(t, "planted", b.String())
}
