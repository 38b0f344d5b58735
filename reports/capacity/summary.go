package capacity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// answerLines returns the labeled lines that start every output of a plan.
func answerLines(a explain.Answer) (lines page.Answer) {
	for _, l := range a.Lines() {
		lines = append(lines, page.AnswerLine{Label: l.Label, Text: l.Text})
	}
	return lines
}

// describeTerms states the workload, where its records are, the terms of the prices, and how the input was read.
func describeTerms(p *ReportInput, n *requirementsView) string {
	b := p.Best()
	if b == nil {
		return workloadHeading(p)
	}
	terms := []string{workloadHeading(p) + ".", "Records are " + n.describeStorage(b) + ".", explain.PriceTerms(b, explain.Report)}
	return joinNonEmpty(" ", append(terms, p.Understood...)...)
}

// addSummary adds the first part of the report of a plan that has a recommendation. It prints on two pages.
func addSummary(d *page.Document, p *ReportInput, n *requirementsView, risks []string) {
	if outcomeOf(p.Plan) == planfile.Refuted {
		d.Stamp = "Refuted by measurement"
	}

	// A table that only repeats the answer follows the charts, so that they stay on the first screen.
	repeatsAnswer := len(p.Options) == 1 && len(p.DeviceRows) == 0 && len(risks) == 0
	if !repeatsAnswer {
		addFirstTable(d, p, risks)
	}
	if p.Sizing != nil || len(p.DeviceRows) > 0 {
		addMainCharts(d, p)
	}

	addFailures(d, p)
	if p.Verification != nil {
		lines := verdictLines(p.Plan)
		d.Add("verdict", strings.TrimSuffix(lines[0], "."), page.List(lines[1:]))
	}

	d.AddWithLayout(page.NoCard, "answer", "Key numbers", summaryValues(p, n))
	if text := describeCurrentCluster(p); text != "" && p.Option(planfile.OptionCurrent) == nil {
		d.AddWithLayout(page.NoCard, "current", "Current cluster", page.Text(text))
	}
	d.Add("what-if", "What if?", scenarioSelector(p))
	d.OmitInPrint("what-if")
	if p.Sizing == nil && len(p.DeviceRows) == 0 { // the saving on today's cluster matters more than the charts
		addMainCharts(d, p)
	}
	if repeatsAnswer {
		addFirstTable(d, p, nil)
	}
	d.Add("stores", "Stores compared on the same workload", storeSummaryTable(p.stores()), storeLoadNote(p.stores(), n))
}

// addFailures adds the findings that invalidate the plan.
func addFailures(d *page.Document, p *ReportInput) {
	d.AddWithLayout(page.NoCard, "alerts", "Failures", evidenceVerdicts(p).Failures())
}

// addFirstTable adds the table of device types, or else that of the options, followed by the risks.
func addFirstTable(d *page.Document, p *ReportInput, risks []string) {
	switch {
	case len(p.DeviceRows) > 0:
		t := deviceTable(p.Plan)
		t.TerminalTable = narrowDeviceTable(p.Plan)
		t.Footnote = joinNonEmpty(" ", t.Footnote, deviceTableNote(p.Plan))
		d.Add("ranking", "Servers by device type and redundancy", t, page.List(risks))
	case len(p.Options) > 0:
		t := reportOptionsTable(p.Options)
		t.TerminalTable = narrowRecommendationTable(p.Options)
		d.Add("ranking", "Options", t, page.List(risks))
	}
}

// summaryValues returns the key numbers of the recommendation.
func summaryValues(p *ReportInput, n *requirementsView) page.KeyNumbers {
	values := page.KeyNumbers{serversValue(p.Best(), n), costValue(p.Best(), n)}
	if v, ok := savingValue(p); ok {
		values = append(values, v)
	}

	values = append(values, toleranceValue(p))
	if v, ok := zoneToleranceValue(p, n); ok && len(p.DeviceRows) == 0 {
		values = append(values, v)
	}

	values = append(values, confidenceValue(p))
	if p.Verification == nil { // a verified plan has a section for its verdict
		values = append(values, verificationValue(p))
	}
	return values
}

// addMainCharts adds the chart of the bill beside the measured latency, or else beside the predicted utilization.
func addMainCharts(d *page.Document, p *ReportInput) {
	d.AddWithLayout(page.Half, "alternatives", "Bill against servers", billChart(p, "options", chart.HalfWidth))
	if p.Sizing != nil {
		d.AddWithLayout(page.Half, "curves", curvesTitle, latencyCurves(p, chart.HalfWidth))
	} else {
		d.AddWithLayout(page.Half, "binding", "Predicted utilization", utilizationBarChart(p.Best()))
	}
}

const curvesTitle = "Latency against throughput"

// reportOptionsTable returns the table of options with each utilization as a share of its limit, as in every other output.
func reportOptionsTable(options []planfile.PlanOption) *page.Table {
	ofServer := recommendationTable(options)
	noteColumn := slices.Index(ofServer.Head, noteHeader)
	if noteColumn < 0 {
		return ofServer
	}

	// Without Bottleneck.Limit, a note cannot convert the utilization to a share of the server.
	options = slices.Clone(options)
	for i := range options {
		if b := options[i].BusiestResource; b != nil {
			options[i].BusiestResource = &planfile.Bottleneck{State: b.State, Resource: b.Resource, Utilisation: b.Utilisation}
		}
	}
	t := recommendationTable(options)
	t.Head[noteColumn] = "Note"

	// CSV has the note in both forms, as a share of the limit and of a server, because scripts may read either column.
	t.CSVTable = &page.Table{Head: slices.Insert(ofServer.Head, noteColumn, "Note (% of limit)"), CSVHead: t.CSVHead}
	for i, row := range ofServer.Rows {
		o := &options[i]
		ofLimit := t.Rows[i][noteColumn]
		isEligible := o.Obstacle.IsZero() && !o.InOtherRegion(&options[0].Offer)
		if b := o.BusiestResource; isEligible && b != nil && b.Utilisation != nil {
			ofLimit.Raw = planfile.ResourceName(b.Resource) + " at " + display.Percent(*b.Utilisation)
		}
		t.CSVTable.AddRow(slices.Insert(row, noteColumn, ofLimit)...)
	}
	return t
}

func serversValue(b *planfile.Candidate, n *requirementsView) page.KeyNumber {
	v := page.KeyNumber{Label: "Servers", Text: fmt.Sprint(b.Nodes * n.sites()),
		Note: fmt.Sprintf("%s, replication factor %d", b.Type, b.Copies)}
	if b.Sharding != nil {
		v.Note += shardText(b.Sharding.Shards)
	}
	if b.Racks > 1 {
		v.Note += fmt.Sprintf(", in %d zones", b.Racks)
	}
	if n.sites() > 1 {
		v.Note += fmt.Sprintf(", %d per site", b.Nodes)
	}
	return v
}

func costValue(b *planfile.Candidate, n *requirementsView) page.KeyNumber {
	if b.Cost == nil {
		return page.KeyNumber{Label: "Cost per month", Text: "no price", Note: "the catalog has no price for this server"}
	}
	price := cmp.Or(b.Price, n.Catalog.Price)
	caveat := priceCaveat(price, "")
	return page.KeyNumber{Label: "Cost per month", Text: formatPrice(&b.Cost.USDPerMonth, b.DerivedPrice),
		Note: joinNonEmpty("; ", costNote(b, price), caveat), Caution: caveat != ""}
}

// savingValue compares the recommended bill with today's, if both are known and for the same region.
func savingValue(p *ReportInput) (v page.KeyNumber, ok bool) {
	today := p.Option(planfile.OptionCurrent)
	if today == nil || p.KeepsCurrent() {
		return v, false
	}
	best := &p.Options[0]
	if today.USDPerMonth == nil || best.USDPerMonth == nil || today.InOtherRegion(&best.Offer) {
		return v, false
	}

	saved := planfile.BillDifference(today, best)
	v = page.KeyNumber{Label: "Saving per month", Text: explain.Price(math.Abs(saved), best.DerivedPrice || today.DerivedPrice),
		Note: "today's whole bill is " + formatPrice(today.USDPerMonth, today.DerivedPrice)}
	if saved < 0 {
		v.Label = "Extra per month"
		v.Caution = true
	}
	return v, true
}

// toleratedFailures returns the simultaneous failures that a candidate survives.
func toleratedFailures(b *planfile.Candidate) (t planfile.FailureTolerance) {
	for _, s := range b.States {
		switch lost := b.Nodes - s.Nodes; {
		case lost <= 0 || s.UnavailablePartitions > 0:
		case s.State == planfile.NodesLost.Key():
			t.FailNodes = lost
		case s.State == planfile.RackLost.Key():
			t.FailRacks = max(lost*b.Racks/max(b.Nodes, 1), 1) // the lost nodes, divided by the nodes of a rack
		}
	}
	return t
}

func toleranceValue(p *ReportInput) page.KeyNumber {
	t := toleratedFailures(p.Best())
	if t == (planfile.FailureTolerance{}) {
		return page.KeyNumber{Label: "Survives", Text: "no failure", Note: "the cluster is not sized for the loss of a server", Caution: true}
	}

	v := page.KeyNumber{Label: "Survives the loss of", Text: explain.FormatTolerance(t), Note: "calculated for full load"}
	if s := p.Best().RebuildSec; s != nil && *s > 0 {
		v.Note += "; predicted rebuild time " + formatRebuild(p.Best())
		if p.Best().Sharding != nil {
			v.Note += " once it is replaced"
		}
	}
	return v
}

// confidenceValue gives the probability that the recommended cluster is enough, and what that probability rests on.
func confidenceValue(p *ReportInput) page.KeyNumber {
	b := p.Best()
	if _, inputs := explain.ConfidenceText(p.Plan, b.PFeasible); inputs != "" {
		return page.KeyNumber{Label: "Confidence", Text: "Unknown", Note: "it depends on " + inputs, Caution: true}
	}
	if p.Summarize().LacksMargin {
		return page.KeyNumber{Label: "Confidence", Text: display.Probability(b.PFeasible), Caution: true,
			Note: "probability that it is enough with the default margins"}
	}
	if p.Sizing.DisturbanceMatters() {
		return page.KeyNumber{Label: "Confidence", Text: "Unknown", Caution: true,
			Note: display.Probability(b.PFeasible) + " if the disturbed measurements are right"}
	}

	v := page.KeyNumber{Label: "Confidence", Text: display.Probability(b.PFeasible),
		Caution: p.Model.IsDefaultEstimate || p.Model.UsesDefaultCPU || len(p.UnevaluatedTargets) > 0}
	switch {
	case p.Model.IsDefaultEstimate:
		v.Note = "from default estimates only"
	case p.Model.UsesDefaultCPU:
		v.Note = "partly from default estimates"
	case b.CPUCostsScaled:
		v.Note = "extrapolated from measurements"
	default:
		v.Note = "from measurements"
	}
	v.Note = "probability that it is enough under the stated conditions, " + v.Note
	if n := len(p.UnevaluatedTargets); n > 0 {
		v.Note += "; " + display.Plural(n, "target") + " not evaluated"
	}
	return v
}

// isStoreTestable reports whether `headroom-planner verify` can start the plan's store. It returns true for an unknown
// store.
func isStoreTestable(p *planfile.Plan) bool {
	s, err := registry.Open(p.Store)
	return err != nil || store.Testable(s)
}

// storeHasReplicas reports whether the plan's store has replicas. It returns true for an unknown store.
func storeHasReplicas(p *planfile.Plan) bool {
	s, err := registry.Open(p.Store)
	return err != nil || store.Replicates(s)
}

// evidenceTable lists the origin of the plan's inputs, and says if the plan was not verified.
func evidenceTable(p *ReportInput) *page.Table {
	t := &page.Table{Name: "evidence", Label: "Origin of the inputs",
		Head: []string{"Status", "Items"}, TextColumns: map[int]bool{1: true}}
	add := func(status string, items []string) {
		if len(items) > 0 {
			t.AddRow(page.TextCells(status, strings.Join(items, ", "))...)
		}
	}

	for _, origin := range []model.Origin{model.Measured, model.Emulated, model.Published, model.Default} {
		var items []string
		for _, in := range p.Origins {
			if in.Origin == origin {
				items = append(items, in.Name)
			}
		}
		add(display.Capitalize(string(origin))+" inputs", items)
	}

	if p.Verification == nil {
		text := "the whole plan; headroom-planner verify tests it on a running cluster"
		if !isStoreTestable(p.Plan) {
			text = "the whole plan; headroom-planner verify does not start " + p.Store.Title()
		}
		add("Not verified", []string{text})
		return t
	}

	// A page has the verdicts in a section of their own, but scripts read them from this table. The page therefore gets
	// a copy of the rows so far, and the rows below go only to CSV.
	shown := *t
	shown.CSVTable = t
	names := map[planfile.Verdict][]string{}
	for _, c := range p.Verification.Checks {
		names[c.Verdict] = append(names[c.Verdict], c.Name)
	}
	for _, verdict := range []planfile.Verdict{planfile.Refuted, planfile.Confirmed, planfile.Consistent, planfile.NotChecked} {
		status := verdictCell(verdict)
		add(display.Capitalize(cmp.Or(status.Raw, status.Text)), names[verdict])
	}
	return &shown
}

// targetResources are the resources of a plan that are targets rather than hardware.
var targetResources = []planfile.Resource{planfile.Redundancy, planfile.Durability, planfile.Availability, planfile.Cost,
	planfile.ReadLatency, planfile.WriteLatency}

// minSerialUtilization is the lowest utilization at which the summary shows single-thread capacity. That resource
// is otherwise hidden, because it needs an explanation and is far from its limit on most machines.
const minSerialUtilization = 0.5

// maxSummaryRows is the number of bars that fit on the first screen.
const maxSummaryRows = 6

// utilizationBarChart compares each resource in the healthy cluster with its worst failure scenario.
func utilizationBarChart(b *planfile.Candidate) *page.Figure {
	type use struct {
		name            string
		healthy, failed float64
	}
	var list []use
	for _, name := range resourceNames(b) {
		u := use{name: name}
		for _, s := range b.States {
			if v := s.RequiredUtilization(name); v != nil && s.State == planfile.Healthy.Key() {
				u.healthy = *v
			} else if v != nil {
				u.failed = max(u.failed, *v)
			}
		}

		isTarget := slices.Contains(targetResources, planfile.ParseResource(name))
		isMinorSerial := name == planfile.SerialSection.Key() && max(u.healthy, u.failed) < minSerialUtilization
		isBottleneck := b.BusiestResource != nil && b.BusiestResource.Resource == name
		relevant := isBottleneck || !(isTarget || isMinorSerial)
		if relevant && u.healthy+u.failed > 0 {
			list = append(list, u)
		}
	}
	if len(list) == 0 {
		return nil
	}

	slices.SortStableFunc(list, func(a, b use) int { return cmp.Compare(max(b.healthy, b.failed), max(a.healthy, a.failed)) })
	list = list[:min(len(list), maxSummaryRows)]

	r := newUtilizationRows(joinNonEmpty(" ", bottleneckText(b), whyNotFewerText(b)))
	if slices.ContainsFunc(list, func(u use) bool { return u.name == planfile.SerialSection.Key() }) {
		r.Alt += " " + serialResourceNote
	}
	r.MinRowHeight = min(216/float64(len(list)), 56) // so that the chart fills its card
	for _, u := range list {
		r.Rows = append(r.Rows, utilizationRow(planfile.ResourceName(u.name), u.healthy, u.failed))
	}
	return page.Draw("utilization", r.Alt, r, chart.HalfWidth)
}

// newUtilizationRows returns an empty chart, to which the caller adds rows from utilizationRow.
func newUtilizationRows(caption string) chart.RowChart {
	return chart.RowChart{Unit: "share of the allowed limit", X: chart.UnitFraction, Limit: 1, Alt: caption,
		Legend: []chart.Swatch{{Name: "healthy", Color: chart.Blue}, {Name: "after a failure", Color: chart.Gold}}}
}

// utilizationRow returns the bars of one resource, labeled with the higher utilization. It omits a utilization of zero.
func utilizationRow(name string, healthy, failed float64) chart.Row {
	row := chart.Row{Label: display.Capitalize(name), Text: display.Percent(max(healthy, failed))}
	for _, bar := range []chart.Bar{{To: healthy, Color: chart.Blue, PairPosition: 1}, {To: failed, Color: chart.Gold, PairPosition: -1}} {
		if bar.To > 0 {
			row.Bars = append(row.Bars, bar)
		}
	}
	return row
}
