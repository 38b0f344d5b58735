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

func TestTheVersionFollowsTheNewestRelease(t *testing.T) {
	var major, minor int
	if _, err := fmt.Sscanf(release.NewestNumber, "%d.%d", &major, &minor); err != nil {
		t.Fatal(err)
	}
	next := fmt.Sprintf("%d.%d", major, minor+1)
	if !strings.HasPrefix(version.Number, next+".") {
		t.Errorf("the version is %s, but the newest release is %s", version.Number, release.NewestNumber)
	}
	if heading := "\n## " + next; !strings.Contains(readPage(t, "CHANGELOG.md"), heading) {
		t.Errorf("CHANGELOG.md lacks the heading %q", heading)
	}
}
