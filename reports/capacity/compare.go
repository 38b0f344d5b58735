package capacity

import (
	"encoding/json"
	"maps"
	"slices"

	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/page"
)

// Summarize returns the recommendation of the plan in brief.
func (r *ReportInput) Summarize() planfile.Recommendation {
	if b := r.Best(); b != nil {
		return planfile.NewRecommendation(b, r.readRequirements().sites())
	}
	if len(r.Options) > 0 {
		return r.Options[0].Recommendation
	}
	return planfile.Recommendation{}
}

// Compare returns a report with a column for each plan: its recommendation, and the requirements
// in which the plans differ. names has a heading for each plan. The first plan is the baseline.
func Compare(names []string, plans []*ReportInput) *page.Document {
	d := &page.Document{Kind: reportKind, Title: "Plans compared"}
	t := &page.Table{Name: "plans", Label: "The recommendation of each plan", Head: append([]string{"Plan"}, names...)}
	base := plans[0].Summarize()
	for i, p := range plans {
		d.Meta = joinNonEmpty("; ", d.Meta, names[i]+": "+describeDates(p))
		a := p.Summarize()
		facts := explain.KeyResults(&a)
		where := explain.ProviderAndRegion(a.Provider, a.Region)
		facts[costIndex].Detail = "" // the provider has its own row
		cost := ""
		if a.USDPerMonth != nil {
			cost = facts[costIndex].Text + " a month"
		}
		summary := joinNonEmpty(", ", p.RecommendedStore().Title(), facts[serversIndex].Text, where, cost)
		d.Lead = joinNonEmpty(" ", d.Lead, names[i]+": "+summary+".")

		change := "baseline"
		if i > 0 {
			change = explain.CostChange(&base, &a)
		}
		var survives, confidence string
		if b := p.Best(); b != nil {
			survives = explain.FormatTolerance(toleratedFailures(b))
			confidence = confidenceText(p.Plan, b.PFeasible)
		}

		addFactColumn(t, []explain.LabeledResult{
			{Label: "Store", Text: p.RecommendedStore().Title()},
			{Label: "Provider", Text: where},
			facts[serversIndex],
			facts[costIndex],
			{Label: "Change in cost", Text: change},
			facts[bottleneckIndex],
			facts[utilizationIndex],
			{Label: "Survives the loss of", Text: survives},
			{Label: "Confidence", Text: confidence},
			{Label: "Verification", Text: verificationValue(p).Text},
		})
	}

	d.Add("plans", "Recommendations", t)
	d.Add("requirements", "Requirements that differ", differingRequirements(names, plans))
	return d
}

// addFactColumn adds a cell to each row of t. The first column also creates the rows.
func addFactColumn(t *page.Table, facts []explain.LabeledResult) {
	for row, f := range facts {
		if row == len(t.Rows) {
			t.Rows = append(t.Rows, page.TextCells(f.Label))
		}
		t.Rows[row] = append(t.Rows[row], page.Cell{Text: f.Text, Note: f.Detail})
	}
}

// differingRequirements returns a table of the requirements in which the plans differ, or nil if there are none.
func differingRequirements(names []string, plans []*ReportInput) *page.Table {
	values := map[string][]string{}
	for i, p := range plans {
		var tree any
		_ = json.Unmarshal(p.RawRequirements, &tree) // unreadable requirements have no values
		forEachJSONLeaf("", tree, func(key, value string) {
			if values[key] == nil {
				values[key] = make([]string, len(plans))
			}
			values[key][i] = value
		})
	}

	t := &page.Table{Name: "requirements", Label: "Requirements that differ", Head: append([]string{"Requirement"}, names...)}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if v := values[key]; slices.Min(v) != slices.Max(v) && len(t.Rows) < maxRequirementRows {
			t.AddRow(append([]page.Cell{keyCell(key)}, page.TextCells(v...)...)...)
		}
	}
	return t.OrNil()
}
