package capacity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// Compare returns a report with a column for each plan: its recommendation, and the requirements
// in which the plans differ. names has a heading for each plan. The first plan is the baseline.
func Compare(names []string, plans []*ReportInput) *page.Document {
	d := &page.Document{Kind: reportKind, Title: "Plans compared"}
	t := &page.Table{Name: "plans", Label: "The recommendation of each plan", Head: []string{"Plan", "Store", "Provider", "Servers",
		"Cost per month", "Change in cost", "Bottleneck", "Highest utilization", "Survives the loss of", "Confidence", "Verification"},
		Notes: page.NotesBelow}
	for i, p := range plans {
		rec := p.Summarize()
		var key []page.Cell
		for _, f := range explain.KeyResults(&rec) {
			key = append(key, page.Cell{Text: f.Text, Note: f.Detail})
		}

		var survives, confidence, monthly string
		cost := textCell(key[costIndex].Text)
		change := "baseline"
		if i > 0 {
			change = explain.CostChange(new(plans[0].Summarize()), &rec)
		}
		if b := p.Best(); b != nil {
			survives, confidence = explain.FormatTolerance(explain.ToleratedFailures(b)), confidenceText(p.Plan, b.PFeasible)
			cost.Note = billParts(b.Cost)
		}
		if rec.USDPerMonth != nil {
			monthly = key[costIndex].Text + " a month"
		}

		store, where := p.RecommendedStore().Title(), explain.ProviderAndRegion(rec.Provider, rec.Region)
		t.AddRow(textCell(names[i]), textCell(store), textCell(where), key[serversIndex], cost, textCell(change),
			key[bottleneckIndex], key[utilizationIndex], textCell(survives), textCell(confidence), textCell(verificationValue(p.Plan).Text))
		d.Meta = joinNonEmpty("; ", d.Meta, names[i]+": "+describeDates(p))
		d.Lead = joinNonEmpty(" ", d.Lead, names[i]+": "+joinNonEmpty(", ", store, key[serversIndex].Text, where, monthly)+".")
	}

	inputs := &page.Table{Name: "requirements", Label: "Requirements that differ", Head: append([]string{"Requirement"}, names...)}
	for _, row := range differingRequirements(plans...) {
		inputs.AddRow(append([]page.Cell{keyCell(row[0])}, page.TextCells(row[1:]...)...)...)
	}
	d.Add("plans", "Recommendations", t.Transposed())
	d.Add("requirements", inputs.Label, inputs.OrNil())
	return d
}

// differingRequirements returns a row for each key in which the plans differ: the key, and its value in each plan.
func differingRequirements(plans ...*ReportInput) (rows [][]string) {
	values := map[string][]string{}
	for i, p := range plans {
		for key, value := range p.requirementValues() {
			if values[key] == nil {
				values[key] = make([]string, len(plans))
			}
			values[key][i] = value
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if v := values[key]; slices.Min(v) != slices.Max(v) {
			rows = append(rows, append([]string{key}, v...))
		}
	}
	return rows
}

// confidenceText formats the probability that a cluster meets the requirements; see explain.ConfidenceText.
func confidenceText(p *planfile.Plan, probability float64) string {
	text, _ := explain.ConfidenceText(p, probability)
	return text
}

// DifferenceOutput returns the output of `headroom-planner whatif` and `diff`: Compare for two plans, led by the change.
func DifferenceOutput(a, b *planfile.Plan) *page.Document {
	d := Compare([]string{"before", "after"}, []*ReportInput{NewReportInput(a), NewReportInput(b)})
	d.Title, d.Lead = "", "There is no difference."
	if len(Differences(a, b)) == 0 {
		return d
	}

	d.Lead = explain.RecommendationChangeText(new(a.Summarize()), new(b.Summarize()))
	before, after := explain.NewAnswer(a, explain.Terminal), explain.NewAnswer(b, explain.Terminal)
	if len(b.Options) > 0 && b.Options[0].Action.HasSteps() { // the same servers may suffice only with these steps
		d.Lead += " After the change: " + after.Do
	}
	if after.Safety != "" && after.Safety != before.Safety {
		d.Lead += " The guarantees change. " + after.Safety
	}
	if a.Store.Title() != b.Store.Title() {
		d.Lead = joinNonEmpty(" ", "The store changes from "+a.Store.Title()+" to "+b.Store.Title()+".", d.Lead,
			explain.UnpricedLicense(a), explain.UnpricedLicense(b))
	}
	return d
}

// A Summary is a recommendation in a comparison of plans for scripts.
type Summary struct {
	planfile.PlanOption
	ReasonText string `json:"reason,omitempty"` // why no cluster is feasible, as a sentence
}

// NewSummary returns the summary of a recommendation.
func NewSummary(r planfile.PlanOption) Summary { return Summary{r, r.Reason.String()} }

// Differences lists for scripts how two plans differ: in their inputs, in the recommendation, and in the node count of
// each candidate that both have.
func Differences(a, b *planfile.Plan) (list []planfile.Difference) {
	add := func(kind planfile.DifferenceKind, subject, before, after string) {
		if before != after {
			list = append(list, planfile.Difference{Subject: subject, Before: before, After: after, Kind: kind})
		}
	}
	for _, row := range differingRequirements(NewReportInput(a), NewReportInput(b)) {
		add(planfile.DiffInput, row[0], row[1], row[2])
	}
	add(planfile.DiffInput, "store", a.Store.Title(), b.Store.Title())
	add(planfile.DiffInput, "model", a.Model.Name, b.Model.Name)

	before, after := describeRecommendation(a), describeRecommendation(b)
	for _, subject := range []string{"answer", "nodes", "cost", "binding", "why not fewer", "probability", "rebuild", "a partition lost", "bytes per node"} {
		add(planfile.DiffRecommendation, subject, cmp.Or(before[subject], "none"), cmp.Or(after[subject], "none"))
	}

	for _, x := range a.Candidates {
		isSame := func(y planfile.Candidate) bool { return y.Type == x.Type && y.Copies == x.Copies && y.Racks == x.Racks }
		if i := slices.IndexFunc(b.Candidates, isSame); i >= 0 {
			add(planfile.DiffCandidate, fmt.Sprintf("%s, RF %d, %d racks", x.Type, x.Copies, x.Racks), describeNodes(&x), describeNodes(&b.Candidates[i]))
		}
	}
	return list
}

func describeNodes(c *planfile.Candidate) string {
	if !c.Feasible {
		return "not feasible"
	}
	return fmt.Sprintf("%d nodes", c.Nodes)
}

// describeRecommendation returns a text for each subject of Differences that the plan has.
func describeRecommendation(p *planfile.Plan) map[string]string {
	c := p.Best()
	if c == nil {
		return nil
	}

	texts := map[string]string{
		"answer":         fmt.Sprintf("%s, RF %d", c.Type, c.Copies),
		"nodes":          fmt.Sprint(c.Nodes),
		"probability":    confidenceText(p, c.PFeasible),
		"rebuild":        display.Optional(c.RebuildSec, display.Seconds, ""),
		"bytes per node": display.Bytes(c.BytesPerNode),
	}
	if c.Racks > 1 {
		texts["answer"] = fmt.Sprintf("%s in %d racks, RF %d", c.Type, c.Racks, c.Copies)
	}
	if c.Cost != nil {
		texts["cost"] = explain.Price(c.Cost.USDPerMonth, c.DerivedPrice) + " a month"
	}
	if b := c.BusiestResource; b != nil {
		texts["binding"] = planfile.ResourceName(b.Resource) + " in state " + planfile.StateName(b.State) + " at " +
			display.Optional(b.Utilisation, display.Percent, "no capacity")
	}
	if smaller := c.WhyNotFewer; smaller != nil {
		texts["why not fewer"] = planfile.ResourceName(smaller.Resource) + " in state " + planfile.StateName(smaller.State)
	}
	if c.ThrottledRebuildSec > 0 {
		texts["rebuild"] += " (up to " + display.Seconds(c.ThrottledRebuildSec) + " when throttled)"
	}
	if c.MTTDLYears != nil {
		texts["a partition lost"] = explain.FormatFrequency(*c.MTTDLYears) + " (independent failures)"
	}
	return texts
}
