package program

import (
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
)

func TestARunPrintsItsResultFirstAndRoutineNotesOnRequest(t *testing.T) {
	r := &experiment.Result{Dir: "run", Summary: result.Summary{Loop: "open", Verdicts: []result.Verdict{
		{Rule: "R8", Level: result.Info, Text: "one run"}, {Rule: "R10", Level: result.Warn, Text: "shared host"}, {Rule: "NOT-AUDITED", Level: result.Info, Text: "counters"}}}}
	text := func(o outputOptions) string {
		var b strings.Builder
		if err := printRun(&b, r, o); err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(b.String())
	}
	brief := text(outputOptions{})
	for _, want := range []string{"Lost writes  not measured", "warn  INTERFERENCE: shared host", "info  NOT-AUDITED: counters", "notes not shown: 1"} {
		if !strings.Contains(brief, want) {
			t.Errorf("the output lacks %q:\n%s", want, brief)
		}
	}
	if !strings.HasPrefix(brief, "Throughput") || strings.Contains(brief, "one run") {
		t.Errorf("want the throughput first and no routine note:\n%s", brief)
	}
	if got := text(outputOptions{verbose: true}); !strings.Contains(got, "info  REPETITIONS: one run") {
		t.Errorf("--verbose omits a note:\n%s", got)
	}
	if got := text(outputOptions{json: true}); !strings.Contains(got, `"rule": "R10"`) {
		t.Errorf("the JSON lacks the rule's code:\n%s", got)
	}
	r.Summary.Audit = result.Audit{Enabled: true, AcknowledgedWrites: 10, Lost: 3}
	r.Summary.Verdicts = []result.Verdict{{Rule: "AUDIT", Level: result.Fail}}
	got := text(outputOptions{})
	if !strings.HasPrefix(got, "INVALID RUN (AUDIT)") || !strings.Contains(got, "Lost writes  3 of 10 acknowledged") {
		t.Errorf("want the invalid run and its lost writes on top:\n%s", got)
	}
}

func TestARunThatFindsNothingSaysSo(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost)
	f := func(want string, warned bool, more ...string) {
		t.Helper()
		_, stdout, stderr := runProgram(t.Context(), runArgs(filepath.Join(t.TempDir(), "run"), "redis://"+s.addr(),
			append(more, "--set", "mix.get=100", "--set", "mix.update=0")...)...)
		if !strings.Contains(stdout, "Hit ratio    "+want) || strings.Contains(stdout, "warn  DELIVERED: the hit ratio is low") != warned {
			t.Errorf("want a hit ratio of %s, and a warning: %t\n%s%s", want, warned, stdout, stderr)
		}
	}
	f("100.0 %", false)
	f("0.0 %", true, "--set", "ttl=1s", "--warmup", "2s")
}

func TestLatenciesAndRecoveryTimesNameTheirPeriod(t *testing.T) {
	f := func(startRestoredSec float64, want string, present bool) {
		t.Helper()
		r := &experiment.Result{Summary: result.Summary{DurationSec: 30, Faults: []result.Fault{
			{Action: "kill", Node: "node3", AtSec: 5, RedundancyRestoredSec: new(14.7)},
			{Action: "start", Node: "node3", AtSec: 12.8, RedundancyRestoredSec: &startRestoredSec}}}}
		var b strings.Builder
		if err := printRun(&b, r, outputOptions{}); err != nil || strings.Contains(b.String(), want) != present {
			t.Errorf("want %q in the output: %t; error %v:\n%s", want, present, err, &b)
		}
	}
	f(6.9, "max inf over the whole 30.0 s, including faults", true)
	f(6.9, "after kill node3, redundancy was restored only after start node3: both times end at 19.70 s", true)
	f(9, "restored only after", false)
}

func TestTheLatenciesBetweenSitesFitOneTable(t *testing.T) {
	r := &experiment.Result{Sites: &result.Sites{
		Sites: []result.SiteNodes{{Site: 1}},
		Pairs: []result.SitePair{{A: 1, B: 1, LatencyMS: 5}},
		Latency: []result.SiteLatency{
			{ClientSite: 1, NodeSite: 1, Op: "get", Response: result.Percentiles{P50: new(10_400.0)}}, {ClientSite: 1, NodeSite: 1, Op: "update"},
		},
	}}
	r.Summary.Operations = map[string]result.Operation{"get": {}, "update": {}}
	var out strings.Builder
	(&runPrinter{Result: r, stdout: &out}).printSites()
	const want = "site1 site1 5.00 ms few few 10.4 ms few few few (response times"
	if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("got\n%s\nwant the row %q", &out, want)
	}
}
