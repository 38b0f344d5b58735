// Package capacity describes plans as documents of package page: the recommended cluster, its cost, the failures that
// it tolerates, and the evidence for all three. It computes no plan. A sizing is a plan from `headroom-planner size`,
// which includes measurements. Today's cluster is the one that the user already runs.
//
// Each section and each table is built by one function. An outline is a function that selects and orders the
// sections. Document is the outline of the report, and terminal.go and sizeoutput.go have those of the shorter
// outputs that headroom-planner prints.
//
// To add a section, write a function like addHeadroom and call it from each outline that should show it. If a table
// is too wide for one output, build it with all columns, and let the outline select some with Table.SelectColumns or
// Table.WithoutColumns. WritePlainText omits charts, so a chart needs a table or a sentence with the same facts. The
// sentences that are stored in the plan file come from planner/explain.
//
// The first part of the report, before its folds, is a summary for the person who approves the budget. Values
// that come from default estimates, or that were not verified, are labeled as such.
package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/planner/store/registry"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// Document returns the capacity report of a plan.
func Document(p *ReportInput) *page.Document {
	needs := p.readRequirements()
	d := &page.Document{Kind: reportKind, Title: joinNonEmpty(": ", "Capacity plan", needs.Name), Meta: describeDates(p),
		Footer: "Format: " + p.Format + "."}

	feasible, answer := p.Best() != nil, explain.NewAnswer(p.Plan, explain.Report)
	d.Answer = answerLines(answer)
	d.Lead = describeTerms(p, needs)

	if feasible {
		addSummary(d, p, needs, answer.Risks)
	} else if len(p.Options) > 0 {
		d.Stamp = "Not checked"
		addFirstTable(d, p, answer.Risks)
		d.Add("curves", curvesTitle, latencyCurves(p, chart.WideWidth))
	} else {
		d.Stamp = "Not feasible"
		d.Add("answer", "Changes that would allow a plan", remedyTable(p))
		d.Add("curves", curvesTitle, latencyCurves(p, chart.WideWidth))
		d.Add("stores", "Stores compared", storeSummaryTable(p.stores()), storeLoadNote(p.stores(), needs))
	}

	if !feasible { // addSummary has added them otherwise
		addFailures(d, p)
	}
	d.EndPage()

	d.AddFolded("notes", "Warnings and notes", func() {
		warnings := evidenceVerdicts(p) // the failures come first, and are not folded
		d.Add("verdicts", "Evidence", page.VerdictBlocks(warnings[len(warnings.Failures()):])...)
		d.Add("details", "Further remarks", page.List(answer.Details))
		addHealth(d, p.Headroom)
	})
	addExports(d, p)

	d.AddFolded("today", "Today's cluster and its memory", func() { addCurrentCluster(d, p) })
	d.AddFolded("bill", "Costs and alternatives", func() { addCosts(d, p) })
	if feasible {
		d.AddFolded("states", "Failures, growth and uncertainty", func() {
			addAnalysis(d, p)
			addGrowth(d, p)
		})
	}
	d.AddFolded("evidence", "Evidence and assumptions", func() { addEvidence(d, p) })
	d.AddFolded("configuration", "Configuration, downloads and approval", func() { addDeployment(d, p) })
	return d
}

// describeDates gives the dates of the plan, its prices and its verification.
func describeDates(p *ReportInput) string {
	var prices, tested string
	if p.PricesDate != "" {
		prices = "prices of " + p.PricesDate
	}
	if v := p.Verification; v != nil && v.Time != "" {
		date, _, _ := strings.Cut(v.Time, "T")
		tested = "tested " + date
	}
	return joinNonEmpty(" · ", "planned "+cmp.Or(p.Date, "on an unknown date"), cmp.Or(prices, "prices undated"), tested)
}

// addExports adds the tables and charts that scripts can export by name, but that would repeat the first screen or show a default.
func addExports(d *page.Document, p *ReportInput) {
	var figures []*page.Figure
	if p.Best() != nil {
		figures = append(figures, billChart(p, "cost", chart.WideWidth), tradeOffChart(p))
	}
	if b := p.Best(); b != nil && p.HasDefaultLatency() && latencyTable(b) != nil {
		d.Exports = append(d.Exports, latencyTable(b))
		figures = append(figures, latencyChart(b))
	}
	if s := p.Sizing; s != nil {
		d.Exports = append(d.Exports, optionTable(s))
		figures = append(figures, throughputChart(namedCurves(s)))
	}
	if p.Sizing != nil && p.Best() != nil {
		figures = append(figures, utilizationBarChart(p.Best()))
	}
	d.FigureExports = slices.DeleteFunc(figures, func(f *page.Figure) bool { return f == nil })
}

func addCurrentCluster(d *page.Document, p *ReportInput) {
	addHeadroom(d, p.Headroom, true)
	if p.Headroom == nil && p.comparison != nil && len(p.comparison.CurrentHeadroomText) > 0 {
		d.Add("today", headroomTitle, page.Text(strings.Join(p.comparison.CurrentHeadroomText, " ")))
	}
	addMemoryBreakdown(d, p)
	addMemory(d, p.Plan, true)
}

func addCosts(d *page.Document, p *ReportInput) {
	if p.Best() != nil {
		d.Add("bill", "Monthly cost", billBlocks(p)...)
	}
	addOtherOptions(d, p.Plan, reportOptionsTable)
	if p.Sizing != nil {
		addClusterOptions(d, p.Sizing, clusterTable(p.Plan))
	}
	addTradeOffs(d, p)
	addCandidates(d, p, reportCandidateView)
	if p.Best() != nil {
		d.Add("scenarios", "Other data, loads, failures and prices", scenarioBlocks(p)...)
	}
}

func addEvidence(d *page.Document, p *ReportInput) {
	if s := p.Sizing; s != nil {
		addMeasurements(d, s, collapseTable("Every measured point", pointTable(s)))
	}
	if p.Best() != nil {
		d.Add("verification", "Verification", slices.Concat(verificationBlocks(p.Plan), measurementBlocks(p.Verification))...)
		d.Add("evidence", "Origin of the inputs", evidenceTable(p))
	}
	addAssumptions(d, p)
	d.Add("summary", "The planner's summary", plannerSummary(p)...)
	d.Add("requirements", "Requirements", requirementTable(p))
	d.Add("catalog", "Catalog entries, with source and date", catalogTable(p))
	d.OmitInPrint("summary", "requirements", "catalog")
}

// addDeployment must be called last, because its downloads include the tables of all sections.
func addDeployment(d *page.Document, p *ReportInput) {
	d.Add("guarantees", "Guarantees and settings", storeDetails(p)...)
	addConfiguration(d, p)
	d.Add("downloads", "Downloads", downloadLinks(p, d)...)
	d.OmitInPrint("downloads")
	if p.Best() != nil {
		d.Add("signature", "Approval", page.Text("The undersigned have read the assumptions and approve this capacity plan."),
			page.SignatureBlock{"Capacity engineer, date", "Service owner, date", "Budget owner, date"})
	}
}

const reportKind = "Headroom capacity report"

// DeployCommand returns the command that deploys the plan in a file. It is empty if the plan has no configuration, or
// its store no such command.
func DeployCommand(p *planfile.Plan, file string) string {
	s, err := registry.Open(p.Store)
	if err != nil || s.Traits().DeployCommand == "" || p.NodeConfig == "" {
		return ""
	}
	return fmt.Sprintf(s.Traits().DeployCommand, file)
}

func addConfiguration(d *page.Document, p *ReportInput) {
	if command := DeployCommand(p.Plan, planfile.PlanFile); command != "" {
		d.Add("configuration", "Node configuration", page.Code(p.NodeConfig+"\n"), // a blank line ends the text to copy
			page.Note("These are only the planned keys. This command writes the complete files for servers, and the values for Kubernetes:"),
			page.Code(command+"\n"))
		return
	}

	if p.NodeConfig != "" {
		d.Add("configuration", "Node configuration", page.Code(p.NodeConfig))
	}
	if pod := p.Pod; pod != nil {
		memory := fmt.Sprintf("%.0fMi", pod.MemoryRequestBytes/(1<<20))
		var config page.Block
		if pod.Config != "" {
			config = page.Code("# Use this configuration in a pod. Its memory settings fit the request.\n" + pod.Config)
		}
		d.Add("kubernetes", "Kubernetes resources",
			page.Code(fmt.Sprintf("resources:\n  requests: {cpu: %.0fm, memory: %s}\n  limits: {memory: %[2]s}\n", 1000*pod.CPU, memory)),
			page.Note("Each server runs up to "+display.Plural(pod.PerServer, "pod")+". There is no CPU limit, because throttling adds latency. "+
				"If the servers have less allocatable memory, raise limits.memory-reserve and plan again."), config)
	}
}

func addAssumptions(d *page.Document, p *ReportInput) {
	if t := assumptionTable(p); t != nil {
		d.Add("assumptions", "All assumptions", t, page.Note("A range is [p10, p50, p90]."))
	}
}

// addAnalysis adds the sections that explain the size of the recommended cluster.
func addAnalysis(d *page.Document, p *ReportInput) {
	b := p.Best()
	d.Add("states", "Utilization in each failure scenario", page.Text(joinNonEmpty(" ", bottleneckText(b), whyNotFewerText(b))),
		page.OrPlaceholder(utilizationHeatMap(b), "The plan lists no failure scenario."), serialNote(b),
		collapseTable("Table", stateTable(b)), shadowPriceTable(p))
	if !p.HasDefaultLatency() { // the default is the same for every cluster; see addExports
		d.Add("latency", "Predicted latency", page.OrPlaceholder(latencyChart(b), noLatencyText(p)),
			collapseTable("Table", latencyTable(b)))
	}
	d.Add("redundancy", "Recovery and durability", redundancyTable(p.Plan, b))
	d.Add("uncertainty", "Probability by cluster size",
		page.OrPlaceholder(probabilityChart(p), "The plan has no probabilities by cluster size."), regretNote(p), uncoveredNote(p),
		collapseTable("Table", probabilityTable(p)))
	d.Add("sensitivity", "Sensitivity to each input",
		page.OrPlaceholder(tornadoChart(p), "No single input changes the number of servers between its p10 and its p90."),
		collapseTable("Table", tornadoTable(p)))
}

// uncoveredNote names the unknown and assumed inputs that a plan's probabilities leave out, or is nil.
func uncoveredNote(p *ReportInput) page.Block {
	if _, inputs := explain.ConfidenceText(p.Plan, 0); inputs != "" {
		return page.Note("The probabilities do not cover " + inputs + ".")
	}
	return nil
}

// regretNote names the cluster size with the least regret, which is the expected cost of over- or undersizing. It
// also points out a cluster size that does worse than a smaller size.
func regretNote(p *ReportInput) page.Block {
	if p.LeastRegretNodes == nil {
		return nil
	}
	text := fmt.Sprintf("The expected cost of over- or undersizing (the regret) is lowest with %s.", explain.FormatServers(*p.LeastRegretNodes))
	if dip := explain.ProbabilityDropNote(p.Plan); dip != "" {
		text += " " + dip + "."
	}
	return page.Note(text)
}

// serialResourceNote explains single-thread capacity, which unlike the other resources is not a hardware component.
const serialResourceNote = "Single-thread capacity limits the work that more cores do not speed up."

func serialNote(b *planfile.Candidate) page.Block {
	if !slices.Contains(resourceNames(b), planfile.SerialSection.Key()) {
		return nil
	}
	return page.Note(serialResourceNote)
}

// minCollapsedRows is the minimum number of rows for which collapseIfLong collapses a table.
const minCollapsedRows = 15

func collapseIfLong(summary string, t *page.Table) page.Block {
	if t != nil && len(t.Rows) < minCollapsedRows {
		return t
	}
	return collapseTable(summary, t)
}

// collapseTable wraps a table in a block that the reader can expand. It returns nil for a nil table.
func collapseTable(summary string, t *page.Table) page.Block {
	if t == nil {
		return nil
	}
	return page.Details{Summary: summary, Blocks: []page.Block{t}}
}

// noteBlocks returns a paragraph in small print for each text.
func noteBlocks(texts ...string) (blocks []page.Block) {
	for _, text := range texts {
		blocks = append(blocks, page.Note(text))
	}
	return blocks
}

// plannerSummary returns the summary that the planner stored in the plan, or nil.
func plannerSummary(p *ReportInput) (blocks []page.Block) {
	for _, s := range p.SummarySections {
		blocks = append(blocks, page.Heading(s.Title), page.List(planfile.Texts(s.Lines)))
	}
	return blocks
}

// evidenceVerdicts lists the failures, warnings and notes about the plan's evidence, the most severe first.
func evidenceVerdicts(p *ReportInput) page.Verdicts {
	var v page.Verdicts
	add := func(level, name string, texts ...string) {
		for _, text := range texts {
			v = append(v, page.Verdict{Level: level, Rule: name, Text: text})
		}
	}

	best := p.Best()
	if best == nil && len(p.Options) == 0 {
		add("fail", "Feasibility", "no candidate meets the requirements")
	}
	if outcomeOf(p.Plan) == planfile.Refuted {
		add("fail", "Plan refuted", p.Verification.Text)
	}
	if s := p.Sizing; s != nil && best != nil && s.AllOptionsFail() {
		add("fail", "Latency target", missedTargetsText)
	}
	if p.Sizing.DisturbanceMatters() {
		add("fail", "Disturbed", explain.DisturbanceText(p.Sizing, explain.Report))
	}

	// The other stores add only the warnings that the plan itself lacks.
	warnings := planfile.Texts(p.Warnings)
	add("warn", "Input", warnings...)
	for _, r := range p.stores() {
		for _, w := range r.plan.Warnings {
			if !r.recommended && !slices.Contains(warnings, w.Text) {
				add("warn", r.title, w.Text)
			}
		}
	}
	add("warn", "Not tested", planfile.Texts(p.UntestedNotes)...)
	add("warn", "Target not evaluated", explain.UnevaluatedTargetTexts(p.UnevaluatedTargets)...)

	switch {
	case p.Model.IsDefaultEstimate:
		add("warn", "Default estimates", "nothing was measured, so the plan uses default performance estimates; "+
			"run headroom-planner size or fit to calibrate them")
	case p.Model.UsesDefaultCPU:
		add("warn", "Default estimates", "the model was fitted, but some or all of its CPU costs are default estimates")
	}
	if best != nil && best.CPUCostsScaled && !p.Model.IsDefaultEstimate {
		add("warn", "Extrapolated",
			"the measurements were not made on "+best.Type+"; its CPU and device performance are scaled from the catalog")
	}

	if !p.Model.IsDefaultEstimate && p.Model.Name != "" {
		add("info", "Model", fmt.Sprintf("%s, fitted to %s", p.Model.Name, describeRuns(p.Model.Runs)))
	}
	if slices.ContainsFunc(p.Candidates, func(c planfile.Candidate) bool { return c.Feasible && c.DerivedPrice }) {
		add("info", "Prices", explain.DerivedPriceNote)
	}
	if best != nil && best.Confidence != "" && best.Confidence != "measured" {
		add("info", "Catalog", fmt.Sprintf("the specifications of %s are %s (%s, %s)",
			best.Type, best.Confidence, best.Source, best.Date))
	}
	return v
}

func describeRuns(list []string) string {
	switch {
	case len(list) == 0:
		return "unnamed runs"
	case len(list) <= 3:
		return "the runs " + strings.Join(list, ", ")
	default:
		return fmt.Sprintf("%d runs", len(list))
	}
}

const minimumSizeText = "The failures to survive set the number of servers."

func bottleneckText(b *planfile.Candidate) string {
	x := b.BusiestResource
	switch {
	case x == nil || x.Utilisation == nil:
		return minimumSizeText
	case b.WhyNotFewer != nil && b.WhyNotFewer.LacksRedundancy():
		return minimumSizeText + fmt.Sprintf(" The busiest resource is %s, at %s of its limit (%s).",
			planfile.ResourceName(x.Resource), display.Percent(*x.Utilisation), planfile.StateName(x.State))
	}
	return fmt.Sprintf("The bottleneck is %s, at %s of its limit (%s).",
		planfile.ResourceName(x.Resource), display.Percent(*x.Utilisation), planfile.StateName(x.State))
}

func whyNotFewerText(b *planfile.Candidate) string {
	f := b.WhyNotFewer
	switch {
	case f == nil:
		return ""
	case f.Text != "":
		return "Why not fewer: " + f.Text + "."
	case f.Utilisation != nil:
		return fmt.Sprintf("With %s, %s would be at %s of its limit (%s).",
			explain.FormatServers(f.Nodes), planfile.ResourceName(f.Resource), display.Percent(*f.Utilisation), planfile.StateName(f.State))
	default:
		return fmt.Sprintf("A cluster of %s cannot provide the required redundancy.", explain.FormatServers(f.Nodes))
	}
}

func noLatencyText(p *ReportInput) string {
	if p.Model.IsDefaultEstimate {
		return "Latency is not predicted, because nothing was measured."
	}
	return "The plan predicts no latency."
}

// resourceNames returns the sorted names of the resources in all states.
func resourceNames(b *planfile.Candidate) (out []string) {
	for _, s := range b.States {
		for k := range s.Resources {
			out = append(out, k)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
