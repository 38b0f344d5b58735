package hack

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"headroom/workloads/display"
)

var rewrite = flag.Bool("rewrite", false, "write the generated reference and the generated blocks of the README")

// textBetween returns the text between the first begin and the next end.
func textBetween(t *testing.T, text, begin, end string) string {
	t.Helper()
	_, rest, found := strings.Cut(text, begin)
	inner, _, closed := strings.Cut(rest, end)
	if !found || !closed {
		t.Fatalf("no text between %q and %q in:\n%s", begin, end, text)
	}
	return inner
}

func TestTheReadmeShowsARealPlan(t *testing.T) {
	checkSamplePlan(t, "README.md", "bin/headroom-planner")
}

func TestThePlanPageShowsARealPlan(t *testing.T) {
	checkSamplePlan(t, "planner/docs/plan.md", "headroom-planner")
}

func TestTheReadmeShowsARealTableOfSystems(t *testing.T) {
	file, err := filepath.Abs("../planner/examples/systems.csv")
	if err != nil {
		t.Fatal(err)
	}
	checkSampleOutput(t, "README.md", "plan", file)
}

// checkSamplePlan compares a page's sample output with the output of the page's first command.
func checkSamplePlan(t *testing.T, path, program string) {
	checkSampleOutput(t, path, strings.Fields(textBetween(t, readPage(t, path), "```sh run\n"+program+" ", " -o report.html"))...)
}

// checkSampleOutput compares the block of a page that names the test with the output of the planner.
func checkSampleOutput(t *testing.T, path string, args ...string) {
	t.Setenv("SOURCE_DATE_EPOCH", "1798243200") // fix the date so that the prices are less than a year old
	page := readPage(t, path)
	out, err := runProgram(t, "planner", args...)
	if err != nil {
		t.Fatal(err, out)
	}
	for line := range strings.SplitSeq(out, "\n") {
		if utf8.RuneCountInString(line) > display.TerminalWidth {
			t.Errorf("a line is wider than %d columns: %s", display.TerminalWidth, line)
		}
	}
	marker := "<!-- go test ./hack -run " + t.Name() + " -rewrite -->\n```\n"
	got, want := textBetween(t, page, marker, "```"), out
	if *rewrite {
		if err := os.WriteFile("../"+path, []byte(strings.Replace(page, marker+got, marker+want, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want {
		t.Errorf("%s is out of date; run this test with -rewrite. The planner prints:\n%s", path, want)
	}
}
