package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
)

// TestASiteIsCutOff puts load on three sites that are 5 ms apart, and isolates one. With a strong-consistency
// namespace only the other two keep serving; with an AP namespace all three do.
func TestASiteIsCutOff(t *testing.T) {
	testmark.Exhaustive(t)
	for _, consistency := range []string{"strong", "available"} {
		t.Run(consistency, func(t *testing.T) { isolateSite(t, consistency) })
	}
}

func isolateSite(t *testing.T, consistency string) {
	dir := scratchDir(t)
	run := filepath.Join(dir, "run")
	out, code := runCommand(t, 3*time.Minute, program("loadgen"), "run", "ycsb-a", "--local-nodes", "3", "--sites", "3", "--site-latency", "5ms",
		"--set", "consistency="+consistency, "--rate", "600/s", "--duration", "21s", "--set", "records=2k", "--fault", "cut site2 @6s",
		"--fault", "heal site2 @18s", "--out", run)
	t.Logf("%s", out)
	checkExitCode(t, code, run)
	r, err := result.Open(run)
	if err != nil {
		t.Fatal(err)
	}
	a, s := r.Summary.Audit, r.Sites
	if a.Lost+a.Corrupt != 0 || a.ReadBack == 0 || a.ReadBack != a.KeysWritten {
		dataError(t, "audit: %+v", a)
	}
	if s == nil || len(s.Sites) != 3 || len(s.Latency) != 18 || len(s.Cuts) != 1 || len(s.Cuts[0].Cost) != 3 {
		t.Fatalf("sites.json: %+v", s)
	}
	for _, x := range s.Latency { // a master at another site costs a round trip
		if x.Response.P50 != nil && x.ClientSite != x.NodeSite && *x.Response.P50 < 10e3 {
			t.Errorf("%s from site %d at site %d took %.1f ms, less than the way", x.Op, x.ClientSite, x.NodeSite, *x.Response.P50/1e3)
		}
	}
	for _, x := range s.Cuts[0].Cost {
		if x.ClientSite != 2 && (x.OK < 2200 || x.MaxOKResponseMS > 1900) { // 200/s for 12 s, less 600 ms for a failover
			missedTarget(t, "clients at site %d were answered %d times while site 2 was cut off, after %.0f ms at most", x.ClientSite, x.OK, x.MaxOKResponseMS)
		}
	}
	checkServiceDuringCut(t, r, consistency == "strong")
	if consistency == "strong" {
		checkAuditClean(t, a)
		if a.Linear == nil || !a.Linear.Promised || a.Linear.Violations != 0 {
			dataError(t, "linearizability: %+v", a.Linear)
		}
	}
	page := filepath.Join(dir, "report.html")
	if out, code := runCommand(t, time.Minute, program("reports"), "show", run, "-o", page); code != 0 {
		t.Fatalf("report: exit code %d:\n%s", code, out)
	}
	checkSelfContained(t, page)
	checkRecomputable(t, run)
}

// checkServiceDuringCut checks the share of its requests that each site served in its best second while
// site 2 was cut off. In a strong-consistency namespace, site 2 must serve no request.
func checkServiceDuringCut(t *testing.T, r *result.Run, strong bool) {
	t.Helper()
	seconds, err := r.SiteSeconds()
	if err != nil {
		t.Fatal(err)
	}
	cut := r.Sites.Cuts[0]
	best, rejected := map[int]float64{}, int64(0)
	for _, x := range seconds {
		// Count only the seconds whose responses all arrived before the end of the cut.
		if float64(x.TSec) < cut.AtSec+0.5 || float64(x.TSec+1)+float64(x.MaxOKResponseUS)/1e6 > cut.HealedSec {
			continue
		}
		if x.OK > 0 {
			best[x.Site] = max(best[x.Site], float64(x.OK)/float64(x.OK+x.Failed+x.InDoubt))
		}
		if x.Site != 2 {
			continue
		}
		rejected += x.Failed + x.InDoubt
		if strong && x.OK > 0 {
			dataError(t, "second %d: the site without a quorum served %d requests", x.TSec, x.OK)
		}
		if !strong && x.OK == 0 {
			missedTarget(t, "second %d: the isolated site of an AP namespace served no request", x.TSec)
		}
	}
	// Each node is the master of a third of the partitions, and has a replica of another third. A failover
	// therefore raises the share from 2/3 to 1 at sites 1 and 3, and from 1/3 to 2/3 at site 2.
	if best[1] < 0.9 || best[3] < 0.9 || !strong && best[2] < 0.5 {
		t.Errorf("the sites served these shares of their requests in their best second of the cut: %v\n%+v", best, seconds)
	}
	if strong && rejected == 0 {
		t.Errorf("no request failed at the site without a quorum:\n%+v", seconds)
	}
}

// Two sites have a replica of every record each, so by default no value has to come from the other site.
func TestClientsReadAtTheirOwnSite(t *testing.T) {
	testmark.Exhaustive(t)
	run := filepath.Join(scratchDir(t), "run")
	out, code := runCommand(t, 2*time.Minute, program("loadgen"), "run", "ycsb-a", "--local-nodes", "2", "--sites", "2", "--site-latency", "5ms",
		"--rate", "400/s", "--warmup", "1s", "--duration", "12s", "--set", "records=4k",
		"--set", "keys.distribution=uniform", "--out", run)
	r, err := result.Open(run)
	if code != 0 || err != nil {
		t.Fatalf("exit code %d, %v:\n%s", code, err, out)
	}
	checkAuditClean(t, r.Summary.Audit)
	local, remote := map[int]int64{}, map[int]int64{} // by the site of the client
	for _, x := range r.Sites.Latency {
		if x.Op == "get" && x.ClientSite == x.NodeSite {
			local[x.ClientSite] += x.Response.Samples
		} else if x.Op == "get" {
			remote[x.ClientSite] += x.Response.Samples
		}
	}
	for site := 1; site <= 2; site++ {
		// Reads from masters would give 50 %, with a standard deviation of 1.7 % for 1,200 gets of 4,000
		// records. While a replica is paused, its gets go to the master, but 60 % allows that for most of the run.
		share := float64(local[site]) / float64(local[site]+remote[site])
		if !(share > 0.6) {
			t.Errorf("site %d: %d gets were served at their own site and %d at the other:\n%s", site, local[site], remote[site], out)
		}
		if share < 0.8 {
			missedTarget(t, "site %d: replicas were too slow for %d of %d gets", site, remote[site], local[site]+remote[site])
		}
	}
}
