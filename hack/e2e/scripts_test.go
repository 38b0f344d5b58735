package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"headroom/hack/isolate"
	"headroom/hack/release"
	"headroom/hack/stored"
	"headroom/hack/testmark"
)

// userScriptPrelude defines the functions of the scripts in testdata/scripts, which the package comment
// describes. A command outside check must succeed.
const userScriptPrelude = `set -euo pipefail
servers=()
trap 'code=$?; kill "${servers[@]}" 2>/dev/null || true; wait; exit $code' EXIT
check() { local code=0; echo "$ $3"; bash -o pipefail -c "$3" || code=$?; echo "$2 $code $1" >>.exits; }
varies() { printf '%s\n' "$@" >>.varies; }
only() { echo "$@" >>.only; }
needs() { for p; do command -v "$p" >/dev/null || { echo "$p is not installed"; exit 77; }; done; }
serve() { "$@" >>.servers.log 2>&1 & servers+=($!); }
await() { for ((i = 0; i < 1200; i++)); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; cat .servers.log; return 1; }
: >.exits >.varies >.only
`

// exitSkipped is the exit code of a script that lacks a program.
const exitSkipped = 77

// TestScriptsBehaveAsWithEachRelease runs each script with the programs of a release and with those of this tree. Their
// results must differ exactly as correctionsFile says. The scripts use commands that releases before 0.5 lack.
func TestScriptsBehaveAsWithEachRelease(t *testing.T) {
	testmark.Slow(t)
	forEachRelease(t, releasesSince(release.Fifth), compareUserScripts)
}

func compareUserScripts(t *testing.T, c release.Commit) {
	var releasedBin string
	for _, name := range []string{"node", "loadgen", "planner", "reports"} {
		releasedBin = filepath.Dir(releasedProgram(t, c, name))
	}
	for _, name := range userScripts(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old, current := prepareUserScript(t, c, name), prepareUserScript(t, c, name)
			var oldErr, currentErr error
			var wg sync.WaitGroup
			wg.Go(func() { oldErr = runUserScript(t.Context(), old, releasedBin) })
			currentErr = runUserScript(t.Context(), current, filepath.Dir(program("node")))
			wg.Wait()
			exit, exited := errors.AsType[*exec.ExitError](currentErr)
			if exited && exit.ExitCode() == exitSkipped || errors.Is(currentErr, os.ErrPermission) {
				t.Skipf("%v: %s", currentErr, readFile(t, filepath.Join(current, ".log")))
			}
			if err := errors.Join(oldErr, currentErr); err != nil {
				t.Fatalf("%v; see .log in %s (release) and %s", err, old, current)
			}
			results := readResults(t, name, current)
			checkUserScript(t, name, current, results)
			problems := compareResults(readResults(t, name, old), results, listedCorrections(t, c)[name])
			for _, p := range problems[:min(len(problems), *maxDifferences)] {
				t.Error(p)
			}
			if len(problems) > 0 {
				t.Errorf("%d results differ from release %s and from %s", len(problems), c.Number(), correctionsFile)
			}
		})
	}
}

// userScripts returns the names of the scripts.
func userScripts(t *testing.T) (names []string) {
	paths, _ := filepath.Glob(filepath.Join("testdata", "scripts", "*.sh"))
	for _, path := range paths {
		names = append(names, strings.TrimSuffix(filepath.Base(path), ".sh"))
	}
	if len(names) == 0 {
		t.Fatal("there are no scripts")
	}
	return names
}

// prepareUserScript returns a new directory with a script, and with the release's archive of kind "files" in .stored.
// .verified holds a sizing folder with a verified plan.
func prepareUserScript(t *testing.T, c release.Commit, name string) (dir string) {
	dir = scratchDir(t)
	script := userScriptPrelude + string(readFile(t, filepath.Join("testdata", "scripts", name+".sh")))
	err := errors.Join(os.WriteFile(filepath.Join(dir, ".script.sh"), []byte(script), 0o600),
		stored.Unpack(archiveOf(c, "files"), filepath.Join(dir, ".stored")),
		stored.Unpack(archiveOf(release.Fifth, "sizing"), filepath.Join(dir, ".verified")))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// runUserScript runs the script in dir with the programs in bin, in a network of its own.
func runUserScript(ctx context.Context, dir, bin string) error {
	log, err := os.Create(filepath.Join(dir, ".log"))
	if err != nil {
		return err
	}
	defer log.Close()
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute) // only guards against a hang
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Env = append(os.Environ(), networkShell+"=.script.sh", "PATH="+bin+":"+os.Getenv("PATH"))
	cmd.SysProcAttr = isolate.NewNetworkAttr()
	cmd.SysProcAttr.Setpgid = true
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd.Run()
}

// checkUserScript checks the exit codes and the fields that a script states. Otherwise a wrong command line or field
// would pass, because it is wrong with both versions.
func checkUserScript(t *testing.T, name, dir string, r results) {
	names := slices.Collect(maps.Keys(r.values))
	for _, f := range readFields(t, filepath.Join(dir, ".only")) {
		for _, field := range f[1:] {
			if pattern := name + ":" + f[0] + "/" + field; !slices.ContainsFunc(names, func(n string) bool { return matches(pattern, n) }) {
				t.Errorf("no value matches %s", pattern)
			}
		}
	}
	for _, f := range readFields(t, filepath.Join(dir, ".exits")) {
		if f[1] != f[2] {
			t.Errorf("%s: exit code %s, want %s; see .log in %s", f[0], f[1], f[2], dir)
		}
	}
}

// readFields returns the words of each line of a file.
func readFields(t *testing.T, path string) (lines [][]string) {
	for line := range strings.Lines(string(readFile(t, path))) {
		lines = append(lines, strings.Fields(line))
	}
	return lines
}

// correctionsFile lists the wrong results of releases.
const correctionsFile = "testdata/scripts/corrections.yaml"

// listedCorrections returns the entries of correctionsFile that apply to a release, by script.
func listedCorrections(t *testing.T, c release.Commit) map[string][]correction {
	byScript, err := parseCorrections(readFile(t, correctionsFile), userScripts(t), c)
	if err != nil {
		t.Fatalf("%s: %v", correctionsFile, err)
	}
	return byScript
}

// correctionEntry is one wrong result.
type correctionEntry struct {
	Reason  string   // why the release's result was wrong
	Values  []string // the values of the scripts that differ
	Command string   // the affected command, if no script reaches the result; such an entry allows no difference
}

// parseCorrections returns the corrections of the compared release and of all later ones, by script.
func parseCorrections(content []byte, scripts []string, compared release.Commit) (map[string][]correction, error) {
	var byRelease map[string][]correctionEntry
	if err := yaml.UnmarshalWithOptions(content, &byRelease, yaml.Strict()); err != nil {
		return nil, err
	}

	byScript := map[string][]correction{}
	for _, r := range releasesSince(compared) {
		for i, entry := range byRelease[r.Number()] {
			if !isSentence(entry.Reason) || (len(entry.Values) == 0 && entry.Command == "") {
				return nil, fmt.Errorf("entry %d of %s needs values or a command, and a sentence that says why the result was wrong", i+1, r.Number())
			}

			for _, value := range entry.Values {
				c, err := parseCorrection(value)
				if err != nil {
					return nil, err
				}
				script, _, _ := strings.Cut(c.pattern, ":")
				if !slices.Contains(scripts, script) {
					return nil, fmt.Errorf("%q names no script", value)
				}
				// Release 0.6 writes other requirement keys than 0.5, and to undo that would be another rename.
				if c.value == string(absent) && r != release.Fifth {
					return nil, fmt.Errorf("%q removes a name, which is a break and not a correction", value)
				}

				c.inherited = r != compared
				byScript[script] = append(byScript[script], c)
			}
		}
	}
	return byScript, nil
}

func TestEachCorrectionHasAReasonAndAScript(t *testing.T) {
	listedCorrections(t, release.First)

	const reason = "reason: The release counted each record twice."
	for entry, valid := range map[string]bool{
		reason + ", values: ['s:exit/a = 1']":         true,
		reason + ", values: ['other:exit/a = 1']":     false,
		reason + ", values: ['s:exit/a is 1']":        false,
		reason + ", values: ['s:a.csv/0/b = absent']": false,
		reason:                     false,
		"values: ['s:exit/a = 1']": false,
	} {
		got, err := parseCorrections([]byte(`"0.6": [{`+entry+"}]"), []string{"s"}, release.Sixth)
		if (err == nil) != valid || valid && len(got["s"]) != 1 {
			t.Errorf("%s: got %v, %v; want valid = %v", entry, got, err, valid)
		}
	}
}

func TestACorrectionDoesNotApplyToLaterReleases(t *testing.T) {
	const content = `"0.5": [{reason: The release counted each record twice., values: ['s:exit/a = 1']}]`
	for c, want := range map[release.Commit]int{release.Fourth: 1, release.Fifth: 1, release.Sixth: 0} {
		if got, err := parseCorrections([]byte(content), []string{"s"}, c); err != nil || len(got["s"]) != want {
			t.Errorf("release %s: got %v, %v; want %d corrections", c.Number(), got, err, want)
		}
	}
}
