package runs

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/outage"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// fillDigest selects the table and the facts of a run's first screen.
func fillDigest(g *page.Digest, f *stats.RunStats) {
	s := &f.Run.Summary

	// The proofs and limits of a failover gate replace the table, and the latencies that include the failover.
	if !outage.HasProofs(s.Verdicts) {
		g.Table = mainTable(f)
		g.Periods = Compact(periodTable(f))
		g.AddFact("Latency", describeOverallLatency(f))
	}
	if all := &f.Run.Summary.All; all.Failed+all.InDoubt > 0 {
		g.AddFact("Errors", fmt.Sprintf("%s failed and %s in doubt, of %s",
			display.Count(all.Failed), display.Count(all.InDoubt), display.Plural(all.Count, "operation")))
	}
	if ratio, reads := s.HitRatio(); reads > 0 && ratio < 1 {
		g.AddFact("Hit ratio", s.DescribeHits())
	} else if n := f.Run.Summary.All.NotFound; n > 0 && s.Target != "null" {
		g.AddFact("Not found", fmt.Sprintf("%d operations, whose replies were empty", n))
	}
	if n := countDiscarded(f.Run.Summary.Conflicts); n > 0 {
		g.AddFact("Discarded", display.Plural(n, "acknowledged version")+" after a network partition")
	}
	for _, x := range s.Faults {
		if by := s.RestoringFault(&x); by != nil {
			g.AddFact("Redundancy", fmt.Sprintf("after %s, it was restored only by %s, at %s",
				describeFault(x), describeFault(*by), formatTime(x.AtSec+*x.RedundancyRestoredSec)))
		}
	}

	if s.Replay != nil {
		g.AddFact("Load", s.Replay.String())
	}
	if s.Clients != nil {
		g.AddFact("Clients", s.Clients.String())
	}
}

// mainTable returns the table on the subject of the test: replication, faults, sites, or else the operations.
func mainTable(f *stats.RunStats) *page.Table {
	switch sites := f.Run.Sites; {
	case f.Run.Links != nil:
		return replicationLagTable(f.Run.Links)
	case sites != nil && len(sites.Cuts) > 0:
		return siteIsolationTable(sites)
	case len(f.Run.Summary.Faults) > 0:
		return Compact(faultTable(f))
	case sites != nil:
		return Compact(siteLatencyTable(sites).WithoutColumns("relay added p50", "relay added p99"))
	}
	return Compact(operationTable(f))
}

// Compact returns a narrower copy of t for a terminal, without the columns that are zero or unmeasured in every row.
func Compact(t *page.Table) *page.Table {
	if t == nil {
		return nil
	}

	var empty []string
	for i := 1; i < len(t.Head); i++ {
		hasValue := func(row []page.Cell) bool {
			return !row[i].Faint && !slices.Contains([]string{"", "0", page.Missing}, row[i].Text)
		}
		if !slices.ContainsFunc(t.Rows, hasValue) {
			empty = append(empty, t.Head[i])
		}
	}
	return t.WithoutColumns(empty...)
}

// describeOverallLatency states the percentiles of all operations that have enough samples, and their period.
func describeOverallLatency(f *stats.RunStats) string {
	p := f.Run.Summary.All.Response
	var parts []string
	for _, name := range []string{"p50", "p99", "max"} {
		if !math.IsNaN(p.Value(name)) {
			text, _ := percentileParts(p, name)
			parts = append(parts, name+" "+text)
		}
	}

	if len(parts) == 0 {
		return ""
	}
	return strings.Join(parts, ", ") + " over " + measuredPhaseName(f)
}
