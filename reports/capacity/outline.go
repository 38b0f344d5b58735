// Package capacity describes plans as documents of package page: the recommended cluster, its cost, the failures that
// it tolerates, and the evidence for all three. It computes no plan. A sizing is a plan from `headroom-planner size`,
// which includes measurements. Today's cluster is the one that the user already runs.
//
// There is one outline, in which each section has a level. The short answer, --verbose and the report are that outline,
// cut off at a level. A section is a function of the plan, and has no blocks if the plan has nothing to say in it. So a
// plan, a sizing and a comparison of stores need no outlines of their own.
//
// To add a section, add a line to the outline. Plain text omits charts, so a chart needs a table or a sentence with
// the same facts. A table is built once, and says what a terminal may leave out; see Table.Fitted. The sentences and
// the figures that several sections quote come from planner/explain.
package capacity

import (
	"cmp"

	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// A level says which outputs show a section.
type level int

const (
	levelShort   level = iota // every output
	levelVerbose              // --verbose and the report
	levelReport               // only the report
)

// A section is an entry of the outline.
type section struct {
	id, title  string
	level      level
	blocks     func(*view) []page.Block
	layout     page.Layout      // the default is page.Full
	onlyIf     func(*view) bool // if set, the section exists only in some plans
	alsoIf     func(*view) bool // if set, a terminal may show the section whatever its level
	screenOnly bool             // a printed report omits the section
}

// A part is a group of sections. A report folds those that have a title.
type part struct {
	id, title string
	sections  []section
}

// outline is the content of every output, after the lines of the answer. Its first part is for the person who approves
// the budget, and prints on two pages.
var outline = []part{
	{sections: []section{
		{id: "ranking", title: "Options", blocks: rankingBlocks},
		// The charts come first if they show measurements. Otherwise the key numbers matter more.
		{id: "alternatives", title: "Bill against servers", level: levelReport, layout: page.Half, blocks: billChart, onlyIf: isMeasured},
		{id: "curves", title: "Latency against throughput", level: levelReport, layout: page.Half, blocks: latencyCurves, onlyIf: isMeasured},
		{id: "alerts", title: "Failures", layout: page.NoCard, blocks: alertBlocks},
		{id: "answer", title: "Key numbers", level: levelVerbose, layout: page.NoCard, blocks: keyNumberBlocks, onlyIf: isFeasible},
		{id: "what-if", title: "What if?", level: levelReport, blocks: selectorBlocks, screenOnly: true},
		{id: "alternatives", title: "Bill against servers", level: levelReport, layout: page.Half, blocks: billChart, onlyIf: isEstimated},
		{id: "binding", title: "Predicted utilization", level: levelReport, layout: page.Half, blocks: utilizationChart, onlyIf: isEstimated},
		{id: "consequences", title: "What this means", level: levelVerbose, blocks: consequenceBlocks, onlyIf: isFeasible},
		{id: "stores", title: "Stores compared on the same workload", level: levelVerbose, blocks: storeBlocks, alsoIf: storesDecide},
	}},
	{"notes", "Warnings and notes", []section{
		{id: "details", title: "Further remarks", level: levelVerbose, blocks: remarkBlocks},
		{id: "verdicts", title: "Limits of the evidence", level: levelVerbose, blocks: warningBlocks},
	}},
	{"today", "Today's cluster and its memory", []section{
		{id: "health", title: "Today", level: levelVerbose, blocks: healthBlocks, onlyIf: isObserved},
		{id: "advice", title: "What to change", level: levelVerbose, blocks: adviceBlocks, onlyIf: isObserved},
		{id: "today", title: "Today's spare capacity", level: levelVerbose, blocks: headroomBlocks},
		{id: "account", title: "Where today's memory goes", level: levelReport, blocks: memoryBreakdownBlocks},
		{id: "memory", title: "Memory for each of today's processes", level: levelVerbose, blocks: memoryBudgetBlocks},
		{id: "hit-ratio", title: "Hit ratio against memory", level: levelVerbose, blocks: hitRatioBlocks},
	}},
	{"bill", "Costs and alternatives", []section{
		{id: "bill", title: "Monthly cost", level: levelVerbose, blocks: billBlocks, onlyIf: isFeasible},
		{id: "other-options", title: "Options", level: levelVerbose, blocks: otherOptionBlocks},
		{id: "devices", title: "What to buy", level: levelVerbose, blocks: clusterBlocks, onlyIf: isMeasured},
		{id: "options", title: "Levels of redundancy", level: levelVerbose, blocks: tradeOffBlocks},
		{id: "cost", title: "Servers and cost by server type", level: levelVerbose, blocks: candidateBlocks, alsoIf: wantsAllCandidates},
		{id: "scenarios", title: "Other data, loads, failures and prices", level: levelReport, blocks: scenarioBlocks, onlyIf: isFeasible},
	}},
	{"states", "Failures, growth and uncertainty", []section{
		{id: "states", title: "Utilization in each failure scenario", level: levelVerbose, blocks: stateBlocks, onlyIf: isFeasible},
		{id: "arithmetic", title: "Calculation of the bottleneck", level: levelReport, blocks: calculationBlocks, alsoIf: wantsCalculation},
		{id: "latency", title: "Predicted latency", level: levelVerbose, blocks: latencyBlocks, onlyIf: isFeasible},
		{id: "redundancy", title: "Recovery and durability", level: levelVerbose, blocks: recoveryBlocks, onlyIf: isFeasible},
		{id: "uncertainty", title: "Probability", level: levelVerbose, blocks: uncertaintyBlocks, onlyIf: isFeasible},
		{id: "growth", title: "Growth", level: levelVerbose, blocks: growthBlocks, onlyIf: isFeasible},
	}},
	{"evidence", "Evidence and assumptions", []section{
		{id: "measured", title: "What was measured", level: levelVerbose, blocks: measuredBlocks, onlyIf: isMeasured, alsoIf: lacksDeviceRows},
		{id: "points", title: "Every measured point", level: levelReport, blocks: pointBlocks, onlyIf: isMeasured},
		{id: "verification", title: "Verification", level: levelVerbose, blocks: verificationBlocks, onlyIf: isFeasible},
		{id: "evidence", title: "Origin of the inputs", level: levelVerbose, blocks: originBlocks},
		{id: "assumptions", title: "All assumptions", level: levelVerbose, blocks: assumptionBlocks},
		{id: "requirements", title: "Requirements", level: levelReport, blocks: requirementBlocks, screenOnly: true},
		{id: "catalog", title: "Catalog entries, with source and date", level: levelReport, blocks: catalogBlocks, screenOnly: true},
	}},
	{"configuration", "Configuration, downloads and approval", []section{
		{id: "guarantees", title: "Guarantees and settings", level: levelVerbose, blocks: guaranteeBlocks},
		{id: "configuration", title: "Node configuration", level: levelVerbose, blocks: configurationBlocks},
		{id: "kubernetes", title: "Kubernetes resources", level: levelVerbose, blocks: kubernetesBlocks},
		{id: "downloads", title: "Downloads", level: levelReport, blocks: downloadBlocks, screenOnly: true},
		{id: "signature", title: "Approval", level: levelReport, blocks: approvalBlocks, onlyIf: isFeasible},
	}},
}

func isFeasible(v *view) bool         { return v.Best() != nil }
func isMeasured(v *view) bool         { return v.Sizing != nil }
func isEstimated(v *view) bool        { return v.Sizing == nil && isFeasible(v) }
func isObserved(v *view) bool         { return v.Headroom != nil && v.Headroom.Health != nil }
func lacksDeviceRows(v *view) bool    { return len(v.DeviceRows) == 0 && v.comparison == nil }
func wantsAllCandidates(v *view) bool { return v.detail.AllCandidates }
func wantsCalculation(v *view) bool   { return v.detail.Calculation }

// OptionalSections selects what a terminal shows besides the short answer.
type OptionalSections struct {
	Verbose       bool // the alternatives, the analyses, the configuration and the assumptions
	AllCandidates bool // every candidate, including the infeasible ones
	Calculation   bool // the calculation of the bottleneck
}

// A view is a plan on its way into one output.
type view struct {
	*ReportInput
	level  level
	detail OptionalSections
	medium explain.Medium
	answer explain.Answer
	doc    *page.Document // the sections so far
}

// newView returns a view whose document has only the lines of the answer.
func newView(in *ReportInput, l level, detail OptionalSections) *view {
	v := &view{ReportInput: in, level: l, detail: detail, medium: explain.Terminal, doc: &page.Document{}}
	if l == levelReport {
		v.medium = explain.Report
	}

	v.answer = explain.NewAnswer(in.Plan, v.medium)
	if in.comparison != nil && in.comparison.Recommended == nil {
		v.answer = explain.Answer{Do: "No store meets the requirements."}
	}
	if in.comparison != nil {
		v.answer.Measured, v.answer.Verified = "", "" // the table of stores has the verdict on each
	}
	v.doc.Answer = labeledLines(v.answer.Lines())
	return v
}

// add adds those of the sections that the view shows.
func (v *view) add(sections []section) {
	for _, s := range sections {
		exists := s.onlyIf == nil || s.onlyIf(v)
		isShown := s.level <= v.level || s.alsoIf != nil && s.alsoIf(v)
		if !exists || !isShown {
			continue
		}

		layout := cmp.Or(s.layout, page.Full)
		if v.medium == explain.Terminal && (s.level == levelShort || v.detail == OptionalSections{}) { // the short answer has no titles
			layout = page.NoCard
		}
		v.doc.AddWithLayout(layout, s.id, s.title, s.blocks(v)...)
		if s.screenOnly {
			v.doc.OmitInPrint(s.id)
		}
	}
}

const reportKind = "Headroom capacity report"

// Document returns the capacity report of a plan, for HTML and Markdown.
func Document(in *ReportInput) *page.Document {
	v := newView(in, levelReport, OptionalSections{})
	d := v.doc
	d.Kind, d.Title = reportKind, joinNonEmpty(": ", "Capacity plan", in.requirementValues()["name"])
	d.Meta = describeDates(in)
	d.Lead = joinNonEmpty(". ", describeWorkload(v), describeTerms(v))
	d.Footer = "Format: " + in.Format + "."
	switch {
	case outcomeOf(in.Plan) == planfile.Refuted:
		d.Stamp = "Refuted by measurement"
	case len(in.Options) > 0 && in.Best() == nil:
		d.Stamp = "Not checked"
	case in.Best() == nil:
		d.Stamp = "Not feasible"
	}

	v.add(outline[0].sections)
	d.EndPage()
	for _, p := range outline[1:] {
		d.AddFolded(p.id, p.title, func() { v.add(p.sections) })
	}
	return d
}

// Output returns what a terminal shows of a plan. By default, that is the short answer.
func Output(in *ReportInput, detail OptionalSections) *page.Document {
	l := levelShort
	if detail.Verbose {
		l = levelVerbose
	}

	v := newView(in, l, detail)
	for _, p := range outline {
		v.add(p.sections)
	}
	if next := nextStepText(v); next != "" && len(v.doc.Sections) == 1 {
		v.doc.Sections[0].Blocks = append(v.doc.Sections[0].Blocks, page.Text(next))
	} else {
		v.doc.AddWithLayout(page.NoCard, "next", "", texts(next)...)
	}
	return v.doc
}

// PlanOutput is Output for a plan that was not read from a file.
func PlanOutput(p *planfile.Plan, detail OptionalSections) *page.Document {
	return Output(NewReportInput(p), detail)
}

// ComparisonOutput is Output for a comparison of stores. plans has the plan of each store.
func ComparisonOutput(c *planfile.StoreComparison, plans []*planfile.Plan, detail OptionalSections) *page.Document {
	return Output(NewComparisonInput(c, plans), detail)
}

// nextStepText ends the short answer with the ways to learn more. A sizing ends with the name of its report instead.
func nextStepText(v *view) string {
	omitted := v.answer.OmittedRisks
	hasMore := omitted > 0 || len(v.Options) > 0 && !isMeasured(v)
	if v.level > levelShort || !hasMore {
		return ""
	}

	text := "Next: --verbose"
	if omitted > 0 {
		text += " (" + display.Plural(omitted, "more risk") + ")"
	}
	text += " and the report (-o report.html) explain the plan"
	if s := v.store(); s != nil && store.Testable(s) && v.Model.IsDefaultEstimate && isFeasible(v) {
		text += "; size measures it"
	}
	return text + "."
}
