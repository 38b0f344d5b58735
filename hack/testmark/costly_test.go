package testmark

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestCostlyNamesExactlyItsTests checks the list of tests that make test skips. The Makefile skips a name in every
// package, so a name must not match a test that the list does not mean.
func TestCostlyNamesExactlyItsTests(t *testing.T) {
	list, err := os.ReadFile("costly.txt")
	if err != nil {
		t.Fatal(err)
	}
	packagesOf := packagesByTest(t)

	pkg := ""
	for line := range strings.Lines(string(list)) {
		name := strings.TrimSpace(line)
		switch {
		case name == "" || strings.HasPrefix(name, "#"):
		case !strings.HasPrefix(line, "\t"):
			pkg = name
		case len(packagesOf[name]) != 1 || packagesOf[name][0] != pkg:
			t.Errorf("costly.txt lists %s under %s, but it is a test of %q", name, pkg, packagesOf[name])
		}
	}
}

// packagesByTest returns the packages that define each name of a test.
func packagesByTest(t *testing.T) map[string][]string {
	t.Helper()
	const root = "../../"
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(`)

	packages := map[string][]string{}
	for _, folder := range []string{"loadgen", "node", "planner", "reports", "workloads"} {
		err := filepath.WalkDir(root+folder, func(path string, _ os.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}

			source, err := os.ReadFile(path)
			for _, match := range declaration.FindAllStringSubmatch(string(source), -1) {
				packages[match[1]] = append(packages[match[1]], strings.TrimPrefix(filepath.Dir(path), root))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return packages
}
