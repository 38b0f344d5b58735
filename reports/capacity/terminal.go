package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store/registry"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// OptionalSections selects the optional sections of a plan's output.
type OptionalSections struct {
	Verbose       bool // the alternatives, the analyses, the configuration and the assumptions
	AllCandidates bool // every candidate, including the infeasible ones
	Calculation   bool // the calculation of the bottleneck
}

// PlanOutput returns the output of `headroom-planner plan`. By default it is the short answer.
func PlanOutput(p *planfile.Plan, detail OptionalSections) *page.Document {
	d := &page.Document{}
	addPlan(d, p, detail)
	return d
}

func addPlan(d *page.Document, plan *planfile.Plan, detail OptionalSections) {
	p := newReportInput(plan)
	answer := addRecommendation(d, p, storeIntroduction(plan))

	if detail.Verbose {
		d.Add("details", "Further remarks", page.List(answer.Details))
		addOtherOptions(d, plan, narrowRecommendationTable)
		addLeadingSections(d, p.Headroom, detail, plan)
		if len(p.Options) > 0 { // otherwise the answer is the whole summary
			addSummarySections(d, p)
		}
		addHeadroom(d, p.Headroom, true)
	} else if len(p.Options) > 0 || answer.OmittedRisks > 0 {
		next := "explain the plan"
		if p.Model.IsDefaultEstimate && isStoreTestable(plan) && p.Best() != nil {
			next += "; size measures it"
		}
		addNextStep(d, answer, "the report (-o report.html) "+next)
	}

	if detail.AllCandidates {
		addCandidates(d, p, fullCandidateView)
	} else if detail.Verbose {
		addCandidates(d, p, bestCandidateView)
	}
	if detail.Calculation {
		addCalculation(d, p)
	}

	if !detail.Verbose {
		return
	}
	addTradeOffs(d, p)
	if p.Best() != nil {
		addAnalysis(d, p)
	}
	addGrowth(d, p)
	addConfiguration(d, p)
	addAssumptions(d, p)
	d.Add("untested", "Not verified", page.List(planfile.Texts(p.UntestedNotes)))
}

// addSummarySections adds the plan's summary, with the confidence after the first line of the recommendation.
func addSummarySections(d *page.Document, p *ReportInput) {
	for _, s := range p.SummarySections {
		lines := planfile.Texts(s.Lines)
		if s.Topic == planfile.TopicRecommendation && p.Best() != nil {
			v := confidenceValue(p)
			lines = slices.Insert(lines, min(len(lines), 1), "Confidence: "+v.Text+" ("+v.Note+").")
		}
		d.Add(string(s.Topic), s.Title, page.List(lines))
	}
}

// storeIntroduction describes a store that the reader may not know. It is empty if a store runs today.
func storeIntroduction(p *planfile.Plan) string {
	s, err := registry.Open(p.Store)
	if err != nil || s.Traits().Description == "" || len(p.Options) == 0 || p.Option(planfile.OptionCurrent) != nil {
		return ""
	}
	return fmt.Sprintf("%s is %s; --store selects another.", p.Store.Title(), s.Traits().Description)
}

// addNextStep ends the short answer with a line that refers to --verbose. rest continues its sentence.
func addNextStep(d *page.Document, answer explain.Answer, rest string) {
	verbose := "--verbose"
	if n := answer.OmittedRisks; n > 0 {
		verbose += " (" + display.Plural(n, "more risk") + ")"
	}
	last := &d.Sections[len(d.Sections)-1]
	last.Blocks = append(last.Blocks, page.Text("Next: "+verbose+" and "+rest+"."))
}

// addText adds paragraphs without a title. It skips empty ones.
func addText(d *page.Document, paragraphs ...string) {
	var blocks []page.Block
	for _, text := range paragraphs {
		if text != "" {
			blocks = append(blocks, page.Text(text))
		}
	}
	d.AddWithLayout(page.NoCard, "", "", blocks...)
}

// addLeadingSections adds the sections that precede a recommendation: why stores are ruled out, the health of
// today's cluster, and the memory for today's servers. The health comes first if the cluster is failing.
func addLeadingSections(d *page.Document, today *planfile.Headroom, detail OptionalSections, plans ...*planfile.Plan) {
	failing := today != nil && today.Health != nil && today.Health.Status == planfile.StatusFailing
	if failing {
		addHealth(d, today)
	}
	for _, p := range plans {
		if len(p.UnsupportedFeatures) > 0 {
			addText(d, p.Summary())
		}
	}
	if !failing {
		addHealth(d, today)
	}
	addMemory(d, plans[0], detail.Verbose) // all plans have the same memory budget
}

func addCalculation(d *page.Document, p *ReportInput) {
	if len(p.Calculation) > 0 {
		d.Add("arithmetic", p.Calculation[0], page.Code(strings.Join(p.Calculation[1:], "\n")))
	} else if b := p.Best(); b != nil {
		addText(d, fmt.Sprintf("The bottleneck, %s, has no short calculation.", planfile.ResourceName(b.BusiestResource.Resource)))
	}
}

// ComparisonOutput returns the output of `headroom-planner plan` for several stores. plans has the
// plan of each store. If any field of detail is set, the output includes each store's guarantees and plan.
func ComparisonOutput(c *planfile.StoreComparison, plans []*planfile.Plan, detail OptionalSections) *page.Document {
	d := &page.Document{}
	rows := newStoreRows(c, plans)
	today := c.CurrentStorePlan(plans).Headroom
	if c.Recommended != nil {
		answer := addRecommendation(d, newReportInput(withComparisonOptions(plans[*c.Recommended], c)), comparisonConditions(rows))
		if detail == (OptionalSections{}) {
			addNextStep(d, answer, "size --store compare guarantees, failover and latency")
			return d
		}
	} else {
		d.Answer = page.Answer{{Label: "Do", Text: "No store meets the requirements."}}
	}

	addLeadingSections(d, today, detail, plans...)

	for i := range rows {
		rows[i].isPredicted = false // omit the labels, because the short answer already says that nothing was measured
	}
	t := storeTable(rows).SelectColumns("Store", "Servers", "Layout", "Per month", "Bottleneck", "Read p99", "Failover time", "CPU costs")
	if !slices.ContainsFunc(rows, func(r storeRow) bool { return r.readP99 != notMeasured }) {
		t = t.WithoutColumns("Read p99")
	}
	t.Notes = page.NotesHidden
	d.AddWithLayout(page.NoCard, "stores", "", t)
	d.AddWithLayout(page.NoCard, "guarantees", "", storeRemarks(rows))

	if detail != (OptionalSections{}) {
		addHeadroom(d, today, detail.Verbose)
		for _, p := range plans {
			own := *p // without the parts that are shown above
			own.Headroom = nil
			own.Memory = nil
			own.HitRatio = nil
			addPlan(d, &own, detail)
		}
	}
	return d
}

// comparisonConditions names the stores that the table lacks, and the terms on which the others are compared.
func comparisonConditions(rows []storeRow) string {
	var infeasible, licenses []string
	for _, r := range rows {
		switch {
		case len(r.UnsupportedFeatures) > 0:
			infeasible = append(infeasible, explain.MissingFeaturesText(r.plan))
		case r.Servers == 0:
			infeasible = append(infeasible, r.title+" has no feasible cluster")
		}
		if !r.recommended && explain.UnpricedLicense(r.plan) != "" {
			licenses = append(licenses, r.title)
		}
	}

	sentence := func(label string, items []string) string {
		if len(items) == 0 {
			return ""
		}
		return label + ": " + strings.Join(items, "; ") + "."
	}
	return joinNonEmpty(" ", sentence("Ruled out", infeasible), sentence("Without licenses", licenses), storeFillText(rows))
}

// storeRemarks lists the guarantees of each store or why it is not feasible, then the caveats on the
// prices, and then the notes. A note that several stores share appears once.
func storeRemarks(rows []storeRow) page.List {
	var guarantees, notes page.List
	prices := page.List{storeFillText(rows)}
	for _, r := range rows {
		if len(r.UnsupportedFeatures) == 0 {
			guarantees = append(guarantees, r.title+": "+cmp.Or(r.Reason, strings.Join(r.Guarantees, " ")))
		}
		prices = append(prices, explain.UnpricedLicense(r.plan), explain.DescribeManagedOffer(r.plan))
		for _, note := range r.Notes {
			if !slices.Contains(notes, note) {
				notes = append(notes, note)
			}
		}
	}
	return slices.DeleteFunc(slices.Concat(guarantees, prices, notes), func(text string) bool { return text == "" })
}

// VerificationOutput returns the output of `headroom-planner verify` for a verified plan.
func VerificationOutput(p *planfile.Plan) *page.Document {
	d := &page.Document{}
	addText(d, verdictLines(p)...)
	d.AddWithLayout(page.NoCard, "verification", "", append(verificationBlocks(p), page.List(planfile.Texts(p.UntestedNotes)))...)
	return d
}

// DifferenceOutput returns the output of `headroom-planner whatif` and `diff`: the inputs that
// differ, and both recommendations even if they are the same.
func DifferenceOutput(a, b *planfile.Plan, differences []planfile.Difference) *page.Document {
	var before, after []explain.LabeledResult
	add := func(label, from, to string) {
		before = append(before, explain.LabeledResult{Label: label, Text: from})
		after = append(after, explain.LabeledResult{Label: label, Text: to})
	}

	for _, x := range differences {
		if x.Kind == planfile.DiffInput {
			add(requirements.DisplayedKey(x.Subject), x.Before, x.After)
		}
	}
	from := explain.KeyResults(new(a.Summarize()))
	to := explain.KeyResults(new(b.Summarize()))
	before = append(before, from[:]...)
	after = append(after, to[:]...)

	var parts []explain.BillChange
	if a.Best() != nil && b.Best() != nil {
		parts = explain.BillChanges(a.Best().Cost, b.Best().Cost)
		for _, part := range parts {
			add("Cost of "+part.Name, explain.Price(part.Before, part.DerivedPrice), explain.Price(part.After, part.DerivedPrice))
		}
		add("Confidence", confidenceText(a, a.Best().PFeasible), confidenceText(b, b.Best().PFeasible))
	}

	t := &page.Table{Name: "plans", Head: []string{"", "before", "after"}, TextColumns: map[int]bool{1: true, 2: true}, Notes: page.NotesBelow}
	addFactColumn(t, before)
	addFactColumn(t, after)
	d := &page.Document{Lead: "There is no difference."}
	if len(differences) > 0 {
		d.Lead = describeChange(a, b, parts)
	}
	d.AddWithLayout(page.NoCard, "plans", "", t)
	return d
}

// describeChange states how the store, the cluster and the parts of the bill change.
func describeChange(a, b *planfile.Plan, parts []explain.BillChange) string {
	text := explain.RecommendationChangeText(new(a.Summarize()), new(b.Summarize()))
	var changes []string
	for _, part := range parts {
		changes = append(changes, part.String())
	}
	if len(changes) > 0 {
		text += " By part of the bill: " + strings.Join(changes, ", ") + "."
	}
	if len(b.Options) > 0 && b.Options[0].Action.HasSteps() { // the same servers may suffice only with these steps
		text += " After the change: " + explain.NewAnswer(b, explain.Terminal).Do
	}

	if a.Store.Title() == b.Store.Title() {
		return text
	}
	stores := "The store changes from " + a.Store.Title() + " to " + b.Store.Title() + "."
	return joinNonEmpty(" ", stores, text, explain.UnpricedLicense(a), explain.UnpricedLicense(b))
}
