package main

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// writeModule creates a module with the given files and returns its root.
func writeModule(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	files["go.mod"] = "module example\n\ngo 1.27\n"
	writeFiles(t, root, files)
	return root
}

func writeFiles(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// testFile returns a test file of pkg whose only test has the given body.
func testFile(pkg, body string) string {
	return "package " + pkg + "\nimport \"testing\"\nfunc TestIt(t *testing.T) { " + body + " }\n"
}

func TestOperatorsAndSampling(t *testing.T) {
	root := writeModule(t, map[string]string{"a/a.go": `package a
func F(n int, x float64, s string, err error) (float64, error) {
	if err != nil && n < 0x10 {
		return 0.0, err
	}
	y := max(x, 10.0)
	if s+s == "" {
		x *= y
	}
	return -x, nil
}
`})
	all, err := loadMutants(t.Context(), root, []string{"./a/"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range all {
		if m.typeChecks() {
			got = append(got, strings.TrimPrefix(m.String(), "a/a.go:"))
		}
	}
	// The candidate s-s does not compile. The removal of x *= y does, although it is the only use of y.
	want := []string{
		"3:9  != -> ==", "3:16  && -> ||", "3:21  < -> <=", "3:21  < -> >=", "3:23  0x10 -> 17",
		"4:3  return 0.0, err -> (removed)", "4:10  0.0 -> 1.0", "6:7  max -> min", "6:14  10.0 -> 11.0",
		"7:9  == -> !=", "8:3  x *= y -> (removed)", "8:5  *= -> =", "8:5  *= -> /=", "10:9  - -> +",
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("mutants:\n got %q\nwant %q", got, want)
	}

	order := func(seed uint64) []mutant {
		list := slices.Clone(all)
		shuffle(list, seed)
		return list
	}
	if first := order(1); !slices.Equal(first, order(1)) || slices.Equal(first, order(2)) {
		t.Error("the order must depend on the seed, and on nothing else")
	}
}

func TestRunReportsCaughtAndSurvivingMutants(t *testing.T) {
	root := writeModule(t, map[string]string{
		"a/a.go":      "package a\nconst Own = 2\nconst Shared = 4\nconst Untested = 6\nconst Length = 8\n",
		"a/a_test.go": testFile("a", "var _ [8]int = [Length]int{}; if Own != 2 { t.Fail() }"),
		"b/b.go":      "package b\nimport \"example/a\"\nconst shared = a.Shared\n",
		"b/b_test.go": testFile("b", "if shared != 4 { t.Fail() }"),
		"c/c.go":      "package c\nconst NoTests = 1\n",
	})
	cfg := config{
		root: root, packages: []string{"a", "c"}, extraTestPackages: map[string][]string{"a": {"b"}},
		numMutants: 9, extraTimeout: time.Hour,
	}
	var out strings.Builder
	if err := run(t.Context(), cfg, &out); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{
		"caught a/a.go:2:13 2 -> 3 (a: TestIt)",
		"caught a/a.go:3:16 4 -> 5 (b: TestIt)",
		"survived a/a.go:4:18 6 -> 7",
		"6 -> 7 const Untested = 6",
		"a 2 of 3 66.7 %", // the mutant of Length breaks the build of the tests and is not counted
		"c 0 of 1 0.0 %",
		"total 2 of 4 50.0 %",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("output lacks %q:\n%s", want, &out)
		}
	}
}

func TestSinceSelectsTheChangedLines(t *testing.T) {
	const moved = "package c\nconst Moved = 50\n"
	root := writeModule(t, map[string]string{
		"a/a.go":   "package a\nconst A = 1\nconst B = 2\nconst C = 3\nconst Deleted = 4\nconst D = 5\nconst E = 6\n",
		"b/b.go":   "package b\nconst Same = 40\n",
		"c/old.go": moved,
	})
	git := func(args ...string) {
		t.Helper()
		args = append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"}, args...)
		if _, err := runTool(t.Context(), root, "git", args...); err != nil {
			t.Fatal(err)
		}
	}
	git("init")
	git("add", ".")
	git("commit", "-m", "first")
	git("mv", "c/old.go", "c/new.go")
	writeFiles(t, root, map[string]string{"d/d.go": "package d\nconst Committed = 60\n"})
	git("add", ".")
	git("commit", "-m", "second")
	writeFiles(t, root, map[string]string{
		"a/a.go":       "package a\nconst A = 10\nconst B = 20\nconst C = 3\nconst D = 5\nconst E = 30\nconst Same = 6\n",
		"b/b_test.go":  testFile("b", "_ = 1"),
		"e/e.go":       "package e\nconst Untracked = 70\n",
		"other/go.mod": "module other\n",
		"other/o.go":   "package other\nconst OtherModule = 80\n",
	})
	f := func(since, packages, want string) {
		t.Helper()
		all, err := loadCandidates(t.Context(), config{root: root, since: since, packages: strings.Fields(packages)})
		var got []string
		for _, m := range all {
			got = append(got, strings.Fields(m.sourceLine())[1])
		}
		if strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("since %s in %q: %q, %v, want %q", since, packages, got, err, want)
		}
	}
	f("HEAD~", "", "A B E Same Committed Untracked")
	f("HEAD", "", "A B E Same Untracked")
	f("HEAD~", "b d/", "Committed")
	f("HEAD~", "b c", "")
	f("unknown", "", "")
}

func TestRunRejectsTestsThatFailWithoutAMutant(t *testing.T) {
	root := writeModule(t, map[string]string{"a/a.go": "package a\nconst N = 1\n", "a/a_test.go": testFile("a", "t.Fail()")})
	err := run(t.Context(), config{root: root, packages: []string{"a"}, numMutants: 1}, t.Output())
	if err == nil || !strings.Contains(err.Error(), "without a mutant") {
		t.Errorf("run = %v, want an error about the unmutated tests", err)
	}
}

func TestHangsAndCrashesAreFailures(t *testing.T) {
	for _, c := range []struct {
		script  string
		timeout time.Duration
		want    string
	}{
		{"sleep 3600 & wait", 100 * time.Millisecond, "timeout"},
		{"exit 2", time.Hour, "crash"},
		{`test "$3 $4" = "-test.run A|B"`, time.Hour, ""},
		{`test "$(ulimit -v)" != unlimited`, time.Hour, ""},
	} {
		tr := &tester{root: t.TempDir(), tempDir: t.TempDir(), testPattern: "A|B"}
		if err := os.WriteFile(tr.binaryPath(), []byte("#!/bin/sh\n"+c.script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		if got, _, err := tr.runTests(t.Context(), ".", c.timeout); got != c.want || err != nil {
			t.Errorf("%s: failure = %q, %v, want %q", c.script, got, err, c.want)
		}
	}
}

func TestWilsonInterval(t *testing.T) {
	// With z² = 3.8416: (80 + 1.9208 ± 1.96·√(16 + 0.9604)) / 103.8416 = 0.7889 ± 0.0777.
	low, high := wilsonInterval(80, 100)
	if math.Abs(low-0.7112) > 1e-4 || math.Abs(high-0.8666) > 1e-4 {
		t.Errorf("wilsonInterval(80, 100) = %v, %v, want 0.7112, 0.8666", low, high)
	}
}

func TestDefaultPackagesExist(t *testing.T) {
	for pkg, neighbours := range defaultPackages {
		for _, dir := range append([]string{pkg}, neighbours...) {
			if _, err := os.Stat(filepath.Join("../..", dir)); err != nil {
				t.Error(err)
			}
		}
	}
}
