package capacity

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

func shadowPriceTable(p *ReportInput) *page.Table {
	t := &page.Table{Name: "shadow-prices", Label: "Savings from larger servers",
		Head: []string{"With more", "Extra per server", "Servers saved", "Saving per month"}}
	for _, s := range p.ShadowPrices {
		amount := s.Amount
		if amount == "" {
			amount = display.Percent(s.ExtraShare)
		}
		if s.NeededJointly {
			amount += ", only together with the other row"
		}
		servers := s.NodesSaved * p.readRequirements().sites()
		t.Rows = append(t.Rows, []page.Cell{{Text: planfile.ResourceName(s.Resource)},
			{Text: amount, Raw: fmt.Sprint(s.ExtraShare)}, {Text: fmt.Sprint(servers)},
			priceCell(hourlyToMonthly(&s.SavedUSD), p.Best().DerivedPrice)})
	}
	return t.OrNil()
}

// stateTable lists the utilization of each resource in each failure scenario. Resources are the rows, because they
// outnumber the scenarios.
func stateTable(b *planfile.Candidate) *page.Table {
	keys := resourceNames(b)
	if len(keys) == 0 {
		return nil
	}

	t := &page.Table{Name: "states", Label: "Utilization of each resource in each scenario; 100% is the limit",
		Head: []string{"Share of the limit"}, CSVHead: releasedNames}
	up := []page.Cell{{Text: "servers up"}}
	for _, s := range b.States {
		t.Head = append(t.Head, planfile.StateName(s.State))
		up = append(up, page.Cell{Text: fmt.Sprint(s.Nodes)})
	}
	t.Rows = append(t.Rows, up)

	for _, k := range keys {
		row := []page.Cell{{Text: planfile.ResourceName(k)}}
		for _, s := range b.States {
			row = append(row, shareCell(s.Resources[k]))
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

func latencyTable(b *planfile.Candidate) *page.Table {
	t := &page.Table{Name: "latency", Label: "Predicted latency by scenario",
		Head: []string{"Scenario", "Read p50", "Read p99", "Read p99.9", "Write p50", "Write p99"}}
	known := false
	for _, s := range b.States {
		name := planfile.StateName(s.State)
		row := []page.Cell{{Text: name, Raw: releasedNames[name]}}
		for _, x := range []struct {
			name string
			v    *float64
		}{{"p50_ms", s.P50}, {"p99_ms", s.P99}, {"p99_9_ms", s.P999}, {"write_p50_ms", s.WriteP50}, {"write_p99_ms", s.WriteP99}} {
			c := page.Cell{Text: formatMillis(x.v), Raw: formatCSVNumber(x.v), Faint: x.v == nil}
			if x.v == nil && slices.Contains(s.InfiniteFields, x.name) {
				c = page.Cell{Text: "∞", Note: "overloaded", Bad: true}
			}
			if x.name == "p99_ms" && s.P99Range != nil {
				c.Note = formatMillis(&s.P99Range[0]) + " to " + formatMillis(&s.P99Range[1])
			}
			known = known || x.v != nil || c.Bad
			row = append(row, c)
		}
		t.Rows = append(t.Rows, row)
	}

	if !known {
		return nil
	}
	return t
}

// formatStoredBytes formats the data on the fullest server of a candidate, which is zero if it is unknown.
func formatStoredBytes(c *planfile.Candidate) string {
	if c.BytesPerNode == 0 {
		return page.Missing
	}
	return display.Bytes(c.BytesPerNode)
}

// formatRebuild formats the rebuild time of a candidate, and its upper bound if the adaptive throttle applies.
func formatRebuild(c *planfile.Candidate) string {
	if c.ThrottledRebuildSec > 0 {
		return fmt.Sprintf("%s (up to %s when throttled)", formatDuration(c.RebuildSec), display.Seconds(c.ThrottledRebuildSec))
	}
	return formatDuration(c.RebuildSec)
}

func redundancyTable(p *planfile.Plan, b *planfile.Candidate) *page.Table {
	t := &page.Table{Name: "redundancy", Label: "Recovery and durability", Head: []string{"Metric", "Predicted"}}
	add := func(name, text, note string) {
		t.Rows = append(t.Rows, []page.Cell{{Text: name, Note: note}, {Text: text, Faint: text == page.Missing}})
	}

	add("Replication factor", fmt.Sprint(b.Copies), "")
	outages := "failovers"
	if storeHasReplicas(p) {
		outages += " and too few live replicas"
		add("Time to restore redundancy after a server failure", formatRebuild(b), "")
		t.Rows[1][0].Raw = "Time to restore redundancy after a node failure" // the released name of the row
	}
	if b.RebuildWaitSec > 0 {
		add("Wait before the rebuild starts", display.Seconds(b.RebuildWaitSec), "for the failed server's replacement, or the fill delay")
	}

	for _, s := range b.States {
		if s.RebuildSec != nil && formatDuration(s.RebuildSec) != formatDuration(b.RebuildSec) {
			add("Time to restore redundancy", formatDuration(s.RebuildSec), planfile.StateName(s.State))
		}
		if s.UnavailablePartitions > 0 {
			add("Unavailable partitions", fmt.Sprint(s.UnavailablePartitions), planfile.StateName(s.State))
		}
	}

	scope := "covers independent failures only"
	if b.ThrottledRebuildSec > 0 {
		scope += ", with an unthrottled rebuild"
	}
	add("Mean time to data loss", formatYears(b.MTTDLYears), scope)
	add("Mean downtime per record and year", formatDuration(b.DowntimeSecPerYear),
		"counts only "+outages+" after independent failures of servers, and of zones with zone-mttf; not network or operator faults")
	add("Data on the fullest server", formatStoredBytes(b), "index and records, healthy")

	r := b.Restart
	if r != nil && r.SavedIndexBytes > 0 {
		add("Space for the saved index", display.Bytes(r.SavedIndexBytes), "in each server's data-dir; not in the cost")
		add("Clean restart", display.Seconds(r.CleanSec), "with a data-dir as fast as the devices")
		add("Restart after a crash", display.Seconds(r.CrashSec), "scans the whole devices")
	}
	if r != nil && r.RollingSec > 0 {
		add("Rolling upgrade", display.Seconds(r.RollingSec), "each server restarts and catches up before the next")
	}
	return t
}

func probabilityTable(p *ReportInput) *page.Table {
	if len(p.ProbabilityCurve) == 0 {
		return nil
	}
	t := &page.Table{Name: "probability", Label: "Probability of meeting the requirements by cluster size",
		Head: []string{"Servers", "Probability", "Expected regret"}}
	for _, c := range p.ProbabilityCurve {
		t.AddRow(countCell(c.Nodes), probabilityCell(c.PFeasible), page.Cell{Text: fmt.Sprintf("%.2f", c.Regret), Raw: fmt.Sprint(c.Regret)})
	}
	return t
}

func tornadoTable(p *ReportInput) *page.Table {
	if len(p.Sensitivities) == 0 {
		return nil
	}
	t := &page.Table{Name: "tornado", Label: "Servers with one input at its p10 and its p90",
		Head: []string{"Input", "Servers at p10", "Servers at p90"}}
	needed := func(nodes int) page.Cell {
		if nodes == 0 {
			return page.Cell{Text: "not feasible", Raw: "0", Bad: true}
		}
		return countCell(nodes)
	}
	for _, s := range p.Sensitivities {
		t.AddRow(textCell(inputName(s.Input)), needed(s.NodesAtP10), needed(s.NodesAtP90))
	}
	return t
}

func catalogTable(p *ReportInput) *page.Table {
	t := &page.Table{Name: "catalog", Label: "Catalog rows of the candidates",
		Head: []string{"Server type", "Origin", "Source", "Date", "Note"}, CSVHead: releasedNames,
		TextColumns: map[int]bool{1: true, 2: true, 3: true, 4: true}}
	seen := map[string]bool{}
	for _, c := range p.Candidates {
		isRelevant := c.Feasible || p.RecommendedIndex == nil // without a recommendation, the rejected types are the answer
		if seen[c.Type] || !isRelevant || len(t.Rows) == maxCandidates {
			continue
		}

		seen[c.Type] = true
		row := page.TextCells(c.Type, c.Confidence, c.Source, strings.ReplaceAll(c.Date, "-", "\u2011"), c.Note) // non-breaking hyphens
		row[3].Raw = c.Date
		t.Rows = append(t.Rows, row)
	}
	return t.OrNil()
}

func assumptionTable(p *ReportInput) *page.Table {
	if len(p.Assumptions) == 0 {
		return nil
	}
	t := &page.Table{Name: "assumptions", Label: "Assumptions of the plan", Head: []string{"Assumption", "Basis"},
		TextColumns: map[int]bool{1: true}}
	for _, a := range p.Assumptions {
		basis := "measured, stated or calculated"
		if a.IsDefaultEstimate {
			basis = "default estimate"
		}
		t.AddRow(page.TextCells(a.Text, basis)...)
	}
	return t
}

// maxRequirementRows limits the rows of a table of requirements.
const maxRequirementRows = 200

func requirementTable(p *ReportInput) *page.Table {
	t := &page.Table{Name: "requirements", Label: "The requirements as planned", Head: []string{"Requirement", "Value"},
		TextColumns: map[int]bool{1: true}}
	var tree any
	if json.Unmarshal(p.RawRequirements, &tree) != nil {
		return nil
	}
	forEachJSONLeaf("", tree, func(key, value string) {
		if _, name, _ := strings.Cut(key, "]."); p.Requirements != nil && p.Requirements.IsUnknown(name) {
			value = "unknown"
		}
		if len(t.Rows) < maxRequirementRows && value != "" {
			t.AddRow(keyCell(key), textCell(value))
		}
	})
	return t.OrNil()
}

// forEachJSONLeaf calls f for every leaf of a JSON tree, in key order. f receives the leaf's path, joined with
// dots. A list of scalars counts as one leaf.
func forEachJSONLeaf(key string, v any, f func(key, value string)) {
	switch x := v.(type) {
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(x)) {
			forEachJSONLeaf(strings.TrimPrefix(key+"."+k, "."), x[k], f)
		}
	case []any:
		var leaves []string
		for i, e := range x {
			switch e.(type) {
			case map[string]any, []any:
				forEachJSONLeaf(fmt.Sprintf("%s[%d]", key, i), e, f)
			default:
				leaves = append(leaves, fmt.Sprint(e))
			}
		}
		f(key, strings.Join(leaves, ", "))
	case nil:
		f(key, "")
	default:
		f(key, fmt.Sprint(x))
	}
}

// remedyTable lists the changes that would make infeasible requirements feasible.
func remedyTable(p *ReportInput) *page.Table {
	if len(p.Remedies) == 0 {
		return nil
	}
	t := &page.Table{Name: "remedies", Label: "Changes that make the requirements feasible",
		Head: []string{"Change to the requirements", "Cluster", "Per month"}, TextColumns: map[int]bool{1: true}}
	for _, r := range p.Remedies {
		t.AddRow(keyCell(strings.Join(append([]string{r.Override}, r.ExtraOverrides...), ", ")), textCell(formatCluster(r.Nodes, r.Type)),
			priceCell(r.USDPerMonth, r.DerivedPrice))
	}
	return t
}
