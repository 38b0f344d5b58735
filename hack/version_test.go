package hack

import (
	"debug/buildinfo"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/release"
	"headroom/workloads/version"
)

// builtVersion returns the version number, with the commit that Go recorded in a program. Go records
// none in a linked worktree or with -buildvcs=false.
func builtVersion(t *testing.T, program string) string {
	t.Helper()
	dir, _ := programDir() // the preceding call of runProgram has reported any error
	info, err := buildinfo.ReadFile(filepath.Join(dir, "headroom-"+program))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return version.Number + "+g" + s.Value[:7]
		}
	}
	return version.Number
}

func TestEverythingReportsOneVersion(t *testing.T) {
	for _, program := range []string{"node", "loadgen", "planner", "reports"} {
		got, err := runProgram(t, program, "version")
		if want := builtVersion(t, program); err != nil || !strings.HasPrefix(got, "headroom-"+program+" "+want) {
			t.Errorf("%s version = %q, %v; want %s", program, got, err, want)
		}
	}
	chart := readPage(t, "hack/deploy/chart/Chart.yaml")
	for _, key := range []string{"version", "appVersion"} {
		if line := "\n" + key + ": " + version.Number + "\n"; !strings.Contains(chart, line) {
			t.Errorf("Chart.yaml lacks %q", line)
		}
	}
}

func TestTheTableOfReleasesIsComplete(t *testing.T) {
	text := readPage(t, "node/docs/compatibility.md")
	rows := []string{"| " + version.Number[:strings.LastIndexByte(version.Number, '.')] + " | the current version |"}
	for i, r := range release.All() {
		rows = append(rows, fmt.Sprintf("| 0.%d | `%v` |", i+1, r))
	}
	for _, row := range rows {
		if !strings.Contains(text, row) {
			t.Errorf("the table of releases lacks %q", row)
		}
	}
}
