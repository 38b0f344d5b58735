package runs

import (
	"path/filepath"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/reports/sample"
)

func TestSitesAreShownWithWhatACutCost(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	if err := sample.WriteComplete(dir); err != nil {
		t.Fatal(err)
	}
	run, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	tables := map[string]*page.Table{}
	for _, b := range siteTables(&stats.RunStats{Run: run}) {
		if x, ok := b.(*page.Table); ok {
			tables[x.Name] = x
			for _, row := range x.Rows {
				if len(row) != len(x.Head) {
					t.Errorf("%s: a row has %d cells, the head %d", x.Name, len(row), len(x.Head))
				}
			}
		}
	}
	if x := tables["site-latency"]; x == nil || len(x.Rows) != 4 || len(x.Head) != 11 {
		t.Errorf("latencies: %+v", x)
	}
	x := tables["site-cuts"]
	if x == nil || len(x.Rows) != 2 || x.Rows[1][5].Raw != "120" || x.Rows[1][5].Bad {
		t.Fatalf("cuts: %+v", x)
	}
	run.Summary.Faults = []result.Fault{{Action: "cut", Node: "site2", AtSec: 16.99}}
	f := &stats.RunStats{Run: run}
	cut := disruptiveFaults(f)
	if got := describeFault(cut[0]) + " " + describeImpact(f, cut[0]); got != "cutting off site2 had a failover time of 9.00 ms at the other sites" {
		t.Errorf("%q", got)
	}
}
