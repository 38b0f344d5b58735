package serve

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/reports/internal/studies"
	"headroom/reports/page"
	"headroom/reports/sample"
)

func server(t *testing.T) (*Server, *int) {
	t.Helper()
	root := t.TempDir()
	dir := filepath.Join(root, "runs")
	for i, name := range []string{"old", "week/new"} {
		if err := sample.WriteLarge(filepath.Join(dir, name),
			sample.LargeRunConfig{Seconds: 2, Operations: 1, Nodes: 1, Samples: 9, Day: i}); err != nil {
			t.Fatal(err)
		}
	}
	if err := sample.EditSummary(filepath.Join(dir, "old"), func(s *result.Summary) { s.Workload.Name = "<script>alert(1)</script>" }); err != nil {
		t.Fatal(err)
	}
	// Beside the directory, and reachable by a link: neither may be shown.
	if err := sample.WriteLarge(filepath.Join(root, "secret"),
		sample.LargeRunConfig{Seconds: 2, Operations: 1, Nodes: 1, Samples: 9}); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(root, "secret"), filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	renders := 0
	s, err := New(Config{Dir: dir, Render: func(p string) (*page.Document, error) {
		renders++
		return &page.Document{Title: "report of " + p}, nil
	}, Compare: func(p []string) (*page.Document, error) {
		return &page.Document{Title: "compared " + strings.Join(p, " with ")}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	return s, &renders
}

func get(s *Server, target, host string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", target, nil)
	r.Host = host
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

func TestRunsAreListedNewestFirstAndEscaped(t *testing.T) {
	s, _ := server(t)
	text := get(s, "/", "127.0.0.1:8080").Body.String()
	a, b := strings.Index(text, "week/new"), strings.Index(text, ">old<")
	if a < 0 || b < 0 || a > b {
		t.Errorf("new stands at %d, old at %d: want the newest first", a, b)
	}
	if strings.Contains(text, "<script>") || strings.Contains(text, "secret") || strings.Contains(text, ">link<") {
		t.Error("the list holds what it must not: an unescaped name, or a folder outside")
	}
}

func TestTheListShowsResultsAndSortsByAnyColumn(t *testing.T) {
	s, _ := server(t)
	for name, x := range map[string]struct {
		latencies sample.Latencies
		verdict   result.Verdict
	}{
		"old":      {sample.Latencies{500: 9000}, result.Verdict{Rule: "AUDIT", Level: result.Fail}},
		"week/new": {sample.Latencies{2000: 10000}, result.Verdict{Rule: "R4", Level: result.Warn}},
	} {
		run := result.Summary{DurationSec: 1, Started: time.Unix(int64(len(name)), 0), Verdicts: []result.Verdict{x.verdict}}
		if err := sample.WriteExact(filepath.Join(s.cfg.Dir, name), run, []sample.Second{{Op: "get", OK: x.latencies}}); err != nil {
			t.Fatal(err)
		}
	}
	text := get(s, "/", "localhost").Body.String()
	for _, want := range []string{">9.00k ops/s<", ">500 µs<", ">Invalid run<", ">Completed<", ">Goodput<", "sort=date&amp;order=ascending"} {
		if !strings.Contains(text, want) {
			t.Errorf("the list lacks %q", want)
		}
	}
	for query, oldFirst := range map[string]bool{"date&order=ascending": true, "throughput&order=ascending": true, "throughput&order=descending": false,
		"p99&order=descending": false, "p99": true, "verdict": true, "unknown": false} {
		text := get(s, "/?sort="+query, "localhost").Body.String()
		if got := strings.Index(text, ">old<") < strings.Index(text, ">week/new<"); got != oldFirst {
			t.Errorf("sort=%s: the old run comes first: %v, want %v", query, got, oldFirst)
		}
	}
}

func TestReportsAreRenderedOnceUntilTheRunChanges(t *testing.T) {
	s, renders := server(t)
	for range 2 {
		if w := get(s, "/report?run=old", "localhost:1"); w.Code != 200 || !strings.Contains(w.Body.String(), "report of ") {
			t.Fatalf("report: %d %.80s", w.Code, w.Body)
		}
	}
	if *renders != 1 {
		t.Errorf("rendered %d times, want once", *renders)
	}
	later := time.Now().Add(time.Minute)
	if err := os.Chtimes(filepath.Join(s.cfg.Dir, "old", "run.json"), later, later); err != nil {
		t.Fatal(err)
	}
	get(s, "/report?run=old", "localhost:1")
	if *renders != 2 {
		t.Errorf("a changed run was not rendered again")
	}
	w := get(s, "/compare?run=week/new&run=old", "[::1]:80")
	if !strings.Contains(w.Body.String(), "old with ") {
		t.Errorf("the older run is not the baseline: %.300s", w.Body)
	}
}

func TestNothingOutsideTheDirectoryIsReached(t *testing.T) {
	s, renders := server(t)
	for _, name := range []string{"../secret", "link", "week/../old", "./old", "/etc", "old/", "old/..", "..", "", "old\x00", "week\\new"} {
		if w := get(s, "/report?run="+url.QueryEscape(name), "127.0.0.1"); w.Code == 200 {
			t.Errorf("run=%q was shown", name)
		}
		if w := get(s, "/compare?run=old&run="+url.QueryEscape(name), "127.0.0.1"); w.Code == 200 {
			t.Errorf("run=%q was compared", name)
		}
	}
	for _, target := range []string{"/../../etc/passwd", "/runs/old/run.json", "/report", "/compare?run=old"} {
		if w := get(s, target, "127.0.0.1"); w.Code == 200 {
			t.Errorf("%s answers 200", target)
		}
	}
	if *renders != 0 {
		t.Errorf("%d pages were rendered", *renders)
	}
}

func TestOnlyLoopbackNamesAreAnswered(t *testing.T) {
	s, _ := server(t)
	for host, want := range map[string]int{
		"127.0.0.1:80":    200,
		"localhost":       200,
		"[::1]:9":         200,
		"evil.example:80": http.StatusForbidden,
		"10.0.0.1":        http.StatusForbidden,
		"":                http.StatusForbidden,
	} {
		if w := get(s, "/", host); w.Code != want {
			t.Errorf("host %q: %d, want %d", host, w.Code, want)
		}
	}
}

func TestASizingJobIsOneRowWithServersAndCost(t *testing.T) {
	s, _ := server(t)
	const plan = `{"requirements":{"name":"shop"},"answer":1,"verification":{"outcome":"confirmed"},
		"candidates":[{"type":"small","nodes":9},{"type":"r6g.large","nodes":4,"cost":{"usd_per_month":1234.4}}]}`
	for name, text := range map[string]string{"week/plan.json": plan, "week/report.html": "",
		"week2/comparison.json":  `{"recommended":0,"stores":[{"store":"valkey","servers":6,"type":"m7g.large","usd_per_month":99,"outcome":"refuted"}]}`,
		"week2/valkey/plan.json": plan, "week2/valkey/report.html": "",
		"week3/plan.json": `{"answer":null}`, "week3/report.html": "",
		"week4/plan.json": `{"answer":7}`, "week4/report.html": ""} {
		path := filepath.Join(s.cfg.Dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	f := func(target string, want ...string) {
		t.Helper()
		text := get(s, target, "localhost").Body.String()
		for _, w := range want {
			var found bool
			if _, text, found = strings.Cut(text, w); !found {
				t.Errorf("%s lacks %q, or has it out of order", target, w)
			}
		}
	}
	f("/?sort=cost", "5 results", ">week2<", ">valkey<", ">6 × m7g.large<", ">$99<", ">Target missed<",
		">week<", `"/?job=week"`, ">shop<", ">4 × r6g.large<", ">$1,234<", ">Passed<", ">old<")
	f("/?sort=folder", ">week3<", ">none<", ">week4<", ">Unreadable<")
	f("/?job=week", "1 result of the sizing job week", "job=week", ">week/new<")
	f("/report?run=week/new", "report of ")
	s.cfg.Dir = filepath.Join(s.cfg.Dir, "week")
	f("/", "1 result<", ">4 × r6g.large<")
}

func TestAStudyIsListedWithTheStampOfItsReport(t *testing.T) {
	f := func(name, text, want string) {
		t.Helper()
		dir := t.TempDir()
		s, err := New(Config{Dir: dir, Render: studies.Document})
		if err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		e, _ := findEntry(dir, ".")
		s.read(&e)
		if got := fmt.Sprint(e.Kind, ", ", e.Throughput(), ", ", e.Verdict.Text); got != want {
			t.Errorf("%s is listed as %q, want %q", text, got, want)
		}
	}
	const live = `{"format":"headroom-comparison/1","candidate":"b","gate":`
	f("comparison.json", live+`"undecided"}`, "live comparison, –, Undecided")
	f("comparison.json", live+`"fail","verdicts":[{"rule":"GATE","level":"fail"}]}`, "live comparison, –, Failed")
	f("survey.json", `{"format":"headroom-survey/1","interrupted":true,"rows":[{"ops_per_s":500}]}`, "survey, 500 ops/s, Interrupted")
	for _, name := range []string{"run", "knee", "matrix", "device"} {
		f(name+".json", "{}", name+", –, Unreadable")
	}
}

func TestEveryPageLinksToTheListAndNamesItsFolders(t *testing.T) {
	s, _ := server(t)
	for target, want := range map[string]string{
		"/report?run=week/new":          "</a> › <strong>week/new</strong></nav>",
		"/compare?run=week/new&run=old": "</a> › <strong>old</strong>, <strong>week/new</strong></nav>",
		"/report?run=%3Cb%3E":           "</a> › <strong>&lt;b&gt;</strong></nav>",
		"/compare?run=old":              "</a></nav>",
	} {
		if text := get(s, target, "localhost").Body.String(); !strings.Contains(text, `<a href="/">All results`+want) {
			t.Errorf("%s lacks the link to the list, followed by %q", target, want)
		}
	}
}
