package hack

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// trackedFiles returns the files that git ls-files lists with the given flags.
func trackedFiles(t *testing.T, flags ...string) []string {
	t.Helper()
	if _, err := os.Stat("../.git"); err != nil {
		t.Skip("not a Git checkout")
	}
	out, err := exec.Command("git", append([]string{"-C", "..", "ls-files", "-z", "--cached"}, flags...)...).Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
}

func TestTheTopLevelHasOnlyTheChosenEntries(t *testing.T) {
	chosen := strings.Fields("node loadgen planner reports workloads hack go.mod Makefile README.md CHANGELOG.md")
	placedByConvention := strings.Fields("go.sum LICENSE .ci .github .gitattributes .gitignore")

	for _, path := range trackedFiles(t) {
		top, _, _ := strings.Cut(path, "/")
		if !slices.Contains(chosen, top) && !slices.Contains(placedByConvention, top) {
			t.Errorf("%s adds an entry to the top level; move it into one of the existing folders", path)
		}
	}
}

func TestNoIgnoredFileIsTracked(t *testing.T) {
	for _, path := range trackedFiles(t, "--ignored", "--exclude-per-directory=.gitignore") {
		t.Errorf("%s is tracked, although .gitignore lists it", path)
	}
}
