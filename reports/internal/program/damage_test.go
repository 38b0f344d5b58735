package program

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/reports/internal/serve"
	"headroom/reports/sample"
	"headroom/workloads/display"
)

// outputOf returns what a command prints, and its exit code.
func outputOf(args ...string) (string, int) {
	var out bytes.Buffer
	code := call(args, &out, &out)
	return out.String(), code
}

// outputsOf returns each output that shows the run "after". The current directory also has the run "before".
func outputsOf(t *testing.T) map[string]string {
	t.Helper()
	outputs := map[string]string{}
	for _, line := range []string{"show after", "compare before after", "compare after before", "trend before after before"} {
		outputs[line], _ = outputOf(strings.Fields(line)...)
	}

	for _, name := range []string{"after.html", "after.md"} {
		outputOf("show", "after", "-o", name)
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		outputs[name] = string(text)
	}

	server, err := serve.New(serve.Config{Dir: ".", Render: loadDocument, Compare: compareFolders})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/", "/report?run=after"} {
		w := httptest.NewRecorder()
		server.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
		outputs["serve "+path] = w.Body.String()
	}
	return outputs
}

// firstDetail matches the first chart or table of an output, or the first empty line of a command.
var firstDetail = regexp.MustCompile(`<figure|!\[|\n\n `)

var markup = regexp.MustCompile(`<[^>]*>|\pZ`)

func withoutMarkup(text string) string { return markup.ReplaceAllString(text, "") }

// damage deletes, truncates or changes one raw file of a run, and returns its name.
func damage(r *rand.Rand, dir string, files []string) (string, error) {
	name := files[r.IntN(len(files))]
	path := filepath.Join(dir, name)
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}

	switch at := r.IntN(len(text) - 1); r.IntN(4) {
	case 0:
		return name, os.Remove(path)
	case 1:
		text = text[:at]
	case 2:
		text = text[:bytes.LastIndexByte(text[:at], '\n')+1]
	case 3:
		text[at] ^= 1
	}
	return name, os.WriteFile(path, text, 0o600)
}

// interrupt leaves a run as a kill would: with a provisional run.json, and with files that end at different times.
func interrupt(r *rand.Rand, dir string, files []string) error {
	err := sample.EditSummary(dir, func(s *result.Summary) {
		s.Incomplete, s.Interrupted, s.Files, s.All = true, true, nil, result.Operation{}
		s.Verdicts = []result.Verdict{result.RuleIncomplete.Verdictf(result.Fail, "the run was killed")}
	})
	for _, name := range files {
		text, readErr := os.ReadFile(filepath.Join(dir, name))
		err = errors.Join(err, readErr, os.WriteFile(filepath.Join(dir, name), text[:len(text)-r.IntN(len(text)/3)], 0o600))
	}
	return err
}

func TestEveryOutputHasTheSameFiguresOrSaysWhatIsMissing(t *testing.T) {
	const forgedP99 = 7.77
	intact := writeSmallRun(t)
	files := []string{"series.csv", "op01-response.hlog", "op01-service.hlog", "op01-lateness.hlog", "events.csv", "nodes/node1.csv"}
	f := func(name string, change func() (onTop, stamp string, err error)) {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			copyErr := errors.Join(os.CopyFS("before", os.DirFS(intact)), os.CopyFS("after", os.DirFS(intact)))
			onTop, stamp, changeErr := change()
			run, err := summary.Open("after")
			if err := errors.Join(copyErr, changeErr, err); err != nil {
				t.Fatal(err)
			}

			p99 := *run.Summary.All.Response.P99
			for name, text := range outputsOf(t) {
				top, notice := firstDetail.Split(text, 2)[0], onTop
				switch {
				case name == "serve /":
					top, notice = text, stamp
				case strings.HasPrefix(name, "trend") && onTop != "":
					notice = "leaves out 1 of 3"
				}
				if !strings.Contains(strings.ToLower(top), strings.ToLower(notice)) {
					t.Errorf("%s does not start with %q:\n%.2000s", name, notice, top)
				}

				// A comparison or a trend may refuse a damaged run.
				mayRefuse := onTop != "" && (strings.HasPrefix(name, "compare") || strings.HasPrefix(name, "trend"))
				has := func(us float64) bool { return strings.Contains(withoutMarkup(text), withoutMarkup(display.Micros(us))) }
				if (!mayRefuse && !has(p99)) || has(forgedP99) {
					t.Errorf("%s does not have the p99 of the summary, %v µs", name, p99)
				}
			}

			if out, _ := outputOf("show", "after", "operations"); strings.HasPrefix(out, "warning: ") != (onTop != "") {
				t.Errorf("an exported table must come with a warning only if data is missing:\n%s", out)
			}
			if out, code := outputOf("verify", "after"); code == 0 || !strings.Contains(strings.ToLower(out), onTop) {
				t.Errorf("verify exits %d, and must fail and name %q:\n%s", code, onTop, out)
			}
			if out, code := outputOf("compare", "before", "after", "--gate", "--undecided", "pass"); (code == 0) != (onTop == "") {
				t.Errorf("the gate exits %d:\n%s", code, out)
			}
		})
	}

	f("the raw files outrank run.json", func() (string, string, error) {
		return "", "", sample.EditSummary("after", func(s *result.Summary) { s.All.Response.P99 = new(forgedP99) })
	})
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 0))
		f(fmt.Sprint("seed ", seed), func() (string, string, error) {
			if seed%4 == 0 {
				return "incomplete", "incomplete", interrupt(r, "after", files[:4])
			}
			name, err := damage(r, "after", files)
			return name, "Damaged data", err
		})
	}
}

func TestAnExportedPlotSaysWhatIsMissing(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	plot := func() []byte {
		out, code := outputOf("show", dir, "throughput", "-o", dir+".svg")
		picture, err := os.ReadFile(dir + ".svg")
		if code != 0 || err != nil {
			t.Fatalf("exit code %d, %v: %s", code, err, out)
		}
		return picture
	}
	if err := os.CopyFS(dir, os.DirFS(writeSmallRun(t))); err != nil {
		t.Fatal(err)
	}

	intact := plot()
	if err := os.Remove(filepath.Join(dir, "op01-service.hlog")); err != nil { // the plot does not use it
		t.Fatal(err)
	}
	if len(plot()) <= len(intact) {
		t.Error("the plot of a damaged run has no longer caption than that of an intact one")
	}
}
