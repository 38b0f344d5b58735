package hack

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"headroom/hack/pages"
	"headroom/hack/programs"
)

func readPages(t *testing.T) []pages.Page {
	t.Helper()
	list, err := pages.Read("..")
	if err != nil || len(list) < 2 {
		t.Fatalf("%d pages: %v", len(list), err)
	}
	return list
}

// readPage returns the text of one page.
func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestLinksOfPagesResolve(t *testing.T) {
	list := readPages(t)
	for _, p := range list {
		for _, l := range p.Links() {
			if strings.Contains(l.Text, "://") {
				continue
			}
			target, anchor, _ := strings.Cut(l.Text, "#")
			to := p.Path
			if target != "" {
				to = path.Join(path.Dir(p.Path), target)
			}
			if _, err := os.Stat(filepath.Join("..", to)); err != nil {
				t.Errorf("%s:%d: %s leads nowhere", p.Path, l.Line, l.Text)
				continue
			}
			i := slices.IndexFunc(list, func(q pages.Page) bool { return q.Path == to })
			if anchor != "" && (i < 0 || !slices.Contains(list[i].Anchors(), anchor)) {
				t.Errorf("%s:%d: %s has no heading %q", p.Path, l.Line, to, anchor)
			}
		}
	}
}

// TestEveryPageIsInAnIndex requires a link to each page from README.md, or from the README of
// its top folder. A link to the folder of the generated reference counts for all its pages.
func TestEveryPageIsInAnIndex(t *testing.T) {
	top := readPage(t, "README.md")
	for _, p := range readPages(t) {
		folder, rest, nested := strings.Cut(p.Path, "/")
		if !nested {
			continue
		}
		index := readPage(t, folder+"/README.md")
		linked := strings.Contains(top, "("+p.Path) || strings.Contains(index, "("+rest)
		if isReference(p.Path) {
			linked = linked || strings.Contains(index, "(docs/reference)") || strings.Contains(index, "(docs/reference/)")
		}
		if !linked {
			t.Errorf("neither README.md nor %s/README.md links to %s", folder, p.Path)
		}
	}
}

// programDir returns the directory of the four programs, and builds them if necessary.
var programDir = sync.OnceValues(func() (string, error) {
	dir, remove, err := programs.Dir("..")
	if err != nil {
		return "", err
	}
	removePrograms = remove
	return dir, programs.DependOnSources("..")
})

var removePrograms = func() {}

func TestMain(m *testing.M) {
	os.Setenv("SOURCE_DATE_EPOCH", "1798243200") // 2026-12-26: fixed, because the planner warns about old prices
	code := m.Run()
	removePrograms()
	os.Exit(code)
}

// runProgram runs a program of the project and returns what it prints.
func runProgram(t *testing.T, program string, args ...string) (string, error) {
	t.Helper()
	dir, err := programDir()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(filepath.Join(dir, "headroom-"+program), args...)
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestCommandsOfPagesParse checks that the programs accept the subcommands and flags used in the
// documentation. It appends --help, so that a program parses its arguments without running the command.
func TestCommandsOfPagesParse(t *testing.T) {
	checked := 0
	for _, p := range readPages(t) {
		lines := p.CodeSpans()
		for i := range p.Blocks {
			b := &p.Blocks[i]
			checkMarks(t, &p, b)
			lines = append(lines, b.Commands()...)
		}
		for _, l := range lines {
			if err := checkCommand(t, l.Text); err != nil {
				t.Errorf("%s:%d: %s\n%v", p.Path, l.Line, l.Text, err)
			}
			checked += len(pages.Invocations(l.Text))
		}
	}
	t.Logf("%d calls of the programs", checked)
}

func TestAWrongCommandIsNoticed(t *testing.T) {
	for _, line := range []string{"headroom-loadgen run ycsb-b --ratee 5", "headroom-node stauts", "headroom-loadgen matrix --nodes 1 -- --slow",
		"make tset", "hack/no.sh", "go test ./node/internal/sim -run TestNoSuchThing", "go test ./node/smi"} {
		if checkCommand(t, line) == nil {
			t.Errorf("%s passes", line)
		}
	}
}

// checkMarks fails the test if a block has no mark that says how it is tested, or names a script that does
// not run it.
func checkMarks(t *testing.T, p *pages.Page, b *pages.Block) {
	t.Helper()
	if by := b.TagValue("by"); by != "" {
		if strings.HasSuffix(by, "_test.go") && goTestRuns(readPage(t, by), p.Path, b) {
			return
		}
		if !strings.HasSuffix(by, ".sh") || !scriptRuns(readPage(t, by), p.Path, b) {
			t.Errorf("%s:%d: %s does not run these exact commands; mark the block run, e2e or example (hack/README.md)", p.Path, b.Line, by)
		}
		return
	}
	for _, c := range b.Commands() {
		if len(pages.Invocations(c.Text)) > 0 && !b.HasTag("run") && !b.HasTag("e2e") && !b.HasTag("example") {
			t.Errorf("%s:%d: mark the block run, e2e, by=PATH or example (hack/README.md)", p.Path, c.Line)
		}
	}
}

// goTestRuns reports whether the source of a test runs all blocks that the page assigns to it, as the test of the tutorial
// does, or selects every command of the block with pageCommands.
func goTestRuns(source, pagePath string, b *pages.Block) bool {
	if strings.Contains(source, `tutorialPage = "`+pagePath+`"`) {
		return true
	}
	calls := regexp.MustCompile(`pageCommands\(t, "`+regexp.QuoteMeta(pagePath)+`", "([^"]*)"`).FindAllStringSubmatch(source, -1)
	return !slices.ContainsFunc(b.Commands(), func(c pages.Command) bool {
		return !slices.ContainsFunc(calls, func(call []string) bool { return strings.Contains(c.Text, call[1]) })
	})
}

func TestAGoTestMustSelectEveryCommand(t *testing.T) {
	b := &pages.Block{Lang: "sh", Text: "headroom-node backup\nheadroom-node restore"}
	for source, want := range map[string]bool{
		`pageCommands(t, "a.md", "headroom-node")`:                              true,
		`pageCommands(t, "a.md", "backup"); pageCommands(t, "a.md", "restore")`: true,
		`pageCommands(t, "a.md", "backup"); pageCommands(t, "b.md", "restore")`: false,
		`readFile(t, "a.md")`: false,
	} {
		if got := goTestRuns(source, "a.md", b); got != want {
			t.Errorf("goTestRuns(%q) = %v, want %v", source, got, want)
		}
	}
}

// scriptRuns reports whether a shell script reads its commands from the page with page_block
// (hack/netns/lib.sh), or has every command of the block as a whole line.
func scriptRuns(script, pagePath string, b *pages.Block) bool {
	if regexp.MustCompile(`(?m)^[^#\n]*\bpage_block ` + regexp.QuoteMeta(pagePath) + ` `).MatchString(script) {
		return true
	}
	for _, c := range b.Commands() {
		if !regexp.MustCompile(`(?m)^(exec )?` + regexp.QuoteMeta(c.Text) + `$`).MatchString(script) {
			return false
		}
	}
	return true
}

func TestAScriptMustRunTheExactCommands(t *testing.T) {
	b := &pages.Block{Lang: "sh", Text: "headroom-node backup --out a"}
	for script, want := range map[string]bool{
		"exec headroom-node backup --out a\n": true,
		"eval \"$(page_block a.md 1)\"\n":     true,
		"headroom-node backup --out b\n":      false,
		"# headroom-node backup --out a\n":    false,
		"echo backup\n":                       false,
		"eval \"$(page_block b.md 1)\"\n":     false,
		"# page_block a.md 1\n":               false,
	} {
		if got := scriptRuns(script, "a.md", b); got != want {
			t.Errorf("scriptRuns(%q) = %v, want %v", script, got, want)
		}
	}
}

func checkCommand(t *testing.T, line string) error {
	t.Helper()
	for _, c := range pages.Invocations(line) {
		args := c.Args
		if strings.ContainsAny(line, "…") || slices.ContainsFunc(args, func(a string) bool { return strings.Contains(a, "|") }) {
			args = args[:min(len(args), 1)] // a usage synopsis: check only the subcommand
		}
		if len(args) == 0 {
			continue
		}
		for i, a := range args {
			args[i] = strings.ReplaceAll(a, "$i", "1")
		}
		if i := slices.Index(args, "--"); i > 0 && args[0] != "matrix" { // the rest is another tool's command line
			args = args[:i]
		} else if i > 0 { // matrix passes the rest to run
			if err := checkParses(t, c.Program, append([]string{"run", "ycsb-a"}, args[i+1:]...)); err != nil {
				return err
			}
			args = args[:i]
		}
		if err := checkParses(t, c.Program, args); err != nil {
			return err
		}
	}
	return checkReferences(t, line)
}

var parsedInvocations = map[string]bool{} // caches the invocations that parsed successfully

func checkParses(t *testing.T, program string, args []string) error {
	t.Helper()
	key := program + "\n" + strings.Join(args, "\n")
	if parsedInvocations[key] {
		return nil
	}
	if out, err := runProgram(t, program, append(slices.Clone(args), "--help")...); err != nil {
		return fmt.Errorf("%w: %s", err, out[:min(len(out), 400)])
	}
	parsedInvocations[key] = true
	return nil
}

var (
	makeTarget      = regexp.MustCompile(`^make ([a-z][a-z0-9-]*)`)
	repoPathPattern = regexp.MustCompile(`(?:^|\s)((?:node|loadgen|planner|reports|workloads|hack|\.ci)/[\w/.-]+)`)
	goTest          = regexp.MustCompile(`^go test (?:-\S+ )*\./(\S+)(?:.* -run '?([\w|]+))?`)
)

// checkReferences checks that the make targets, files and tests named in a command line exist.
func checkReferences(t *testing.T, line string) error {
	t.Helper()
	if m := makeTarget.FindStringSubmatch(line); m != nil && !strings.Contains(readPage(t, "Makefile"), "\n"+m[1]+":") {
		return fmt.Errorf("the Makefile has no target %s", m[1])
	}
	for _, m := range repoPathPattern.FindAllStringSubmatch(line, -1) {
		if _, err := os.Stat(filepath.Join("..", m[1])); err != nil {
			return err
		}
	}
	m := goTest.FindStringSubmatch(line)
	if m == nil {
		return nil
	}
	files, err := filepath.Glob(filepath.Join("..", m[1], "*_test.go"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("%s has no tests: %v", m[1], err)
	}
	var all []byte
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			return err
		}
		all = append(all, b...)
	}
	for name := range strings.SplitSeq(m[2], "|") {
		if !regexp.MustCompile(`func Test\w*` + strings.TrimPrefix(name, "Test")).Match(all) {
			return fmt.Errorf("%s has no test like %s", m[1], name)
		}
	}
	return nil
}

var citedFunctionsPattern = regexp.MustCompile("`([\\w/]+\\.go)`: ((?:`\\w+`(?:, )?)+)")

// TestFunctionsOfPagesExist checks references of the form "`a/b.go`: `f`, `T`" in the documentation: the file
// must declare each function or type.
func TestFunctionsOfPagesExist(t *testing.T) {
	found := 0
	for _, p := range readPages(t) {
		for _, m := range citedFunctionsPattern.FindAllStringSubmatch(p.Text, -1) {
			text := readPage(t, m[1])
			for _, name := range strings.FieldsFunc(m[2], func(r rune) bool { return strings.ContainsRune("`, ", r) }) {
				found++
				if !regexp.MustCompile(`(?m)^(func|type)\b.*\b` + name + `\b`).MatchString(text) {
					t.Errorf("%s: there is no %s in %s", p.Path, name, m[1])
				}
			}
		}
	}
	if found == 0 {
		t.Error("no page says where anything is")
	}
}
