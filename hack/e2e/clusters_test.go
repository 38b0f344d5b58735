package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
)

// TestTwoClustersEndUpEqual writes to two clusters that replicate to each other, while the XDR link is cut
// and later a node of the second cluster is killed.
func TestTwoClustersEndUpEqual(t *testing.T) {
	testmark.Exhaustive(t)
	dir := scratchDir(t)
	run := filepath.Join(dir, "run")
	out, code := runCommand(t, 3*time.Minute, program("loadgen"), "run", "ycsb-a", "--clusters", "2", "--local-nodes", "2", "--rate", "1k/s",
		"--warmup", "1s", "--duration", "18s", "--set", "records=5k", "--fault", "cut link @4s", "--fault", "heal link @10s",
		"--fault", "kill node3 @12s", "--fault", "start node3 @14s", "--out", run)
	t.Log(out)
	checkExitCode(t, code, run)
	r, err := result.Open(run)
	if err != nil {
		t.Fatal(err)
	}
	checkAuditClean(t, r.Summary.Audit)
	l := r.Links
	if l == nil || l.ConvergedAfterSec == nil || len(l.Lag) != 2 || len(l.Faults) != 4 {
		t.Fatalf("links.json: %+v", l)
	}
	t.Logf("equal %.1f s after the load; written at both %+v; of the workload %+v", *l.ConvergedAfterSec, l.WrittenToBoth, l.Workload)
	if l.WrittenToBoth.Bad()+l.Workload.Bad() != 0 || l.WrittenToBoth.Keys == 0 || l.Workload.Keys != r.Summary.Audit.KeysWritten {
		dataError(t, "the clusters differ, or too little was compared")
	}
	for _, x := range l.Lag {
		t.Logf("lag %s: p50 %s ms, p99 %s ms, max %s ms; %d markers, %d held up by the cut", x.Link, formatOptional(x.P50MS), formatOptional(x.P99MS), formatOptional(x.MaxMS), x.Markers, x.MarkersDuringCut)
		if x.MarkersDuringCut == 0 || x.Markers == 0 || x.MarkersMissing != 0 {
			t.Errorf("the markers do not show the cut: %+v", x)
		}
		if x.MarkersDuringCut < 45 || x.Markers < 50 { // ten markers per second, and the cut lasts 6 s
			missedTarget(t, "too few markers: %+v", x)
		}
	}
	checkMarkersWaited(t, run, l)
	if l.Faults[1].CaughtUpSec == nil {
		t.Error("the clusters did not catch up after the heal")
	}
	page := filepath.Join(dir, "report.html")
	if out, code := runCommand(t, time.Minute, program("reports"), "show", run, "-o", page); code != 0 {
		t.Fatalf("report: exit code %d:\n%s", code, out)
	}
	checkSelfContained(t, page)
	checkRecomputable(t, run)
}

// checkMarkersWaited checks that the markers that were written during the cut arrived only after it.
func checkMarkersWaited(t *testing.T, dir string, l *result.Links) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "markers.csv"))
	if err != nil {
		t.Fatal(err)
	}
	cut, heal := l.Faults[0].AtSec, l.Faults[1].AtSec
	waited, crossed := map[string]int{}, map[string]int{}
	for _, line := range strings.Fields(string(text))[1:] {
		var writtenSec, lagMS float64
		var link string
		if _, err := fmt.Sscan(strings.ReplaceAll(line, ",", " "), &writtenSec, &link, &lagMS); err != nil {
			t.Fatalf("markers.csv: %q: %v", line, err)
		}
		switch {
		case writtenSec < cut || writtenSec >= heal:
		case writtenSec+lagMS/1e3 >= heal:
			waited[link]++
		default:
			crossed[link]++
		}
	}
	// A marker's time is that of its acknowledgment, so the first one may have crossed before the cut.
	for _, x := range l.Lag {
		if waited[x.Link] <= crossed[x.Link] {
			t.Errorf("link %s: %d markers crossed the cut and %d waited for its end", x.Link, crossed[x.Link], waited[x.Link])
		}
	}
}
