package capacity

import (
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// maxSizingLines limits the default output of a comparison of stores. Three more lines name the files that were written.
const maxSizingLines = 36

// SizingOutput returns the output of `headroom-planner size`: the first lines of a plan, what was verified, the results
// of each device type, and the caveats that could change the decision. detail.Verbose adds the other levels of
// redundancy, the test conditions, all clusters and the evidence of the verification.
func SizingOutput(p *planfile.Plan, detail OptionalSections) *page.Document {
	d, s := &page.Document{}, p.Sizing
	caveats := slices.Concat(sizingAlerts(s), describeInfeasibleDevices(s))

	switch {
	case detail.Verbose:
		details := addRecommendation(d, newReportInput(p)).Details
		addText(d, caveats...)
		if p.Verification != nil {
			addText(d, verdictLines(p)...)
		}
		d.Add("details", "Further remarks", page.List(details))
		addOtherOptions(d, p, narrowRecommendationTable)
		addSizingDetails(d, p)

	case len(p.DeviceRows) > 0:
		answer := explain.NewAnswer(p, explain.Terminal)
		d.Answer = answerLines(answer)
		for _, text := range answer.Risks {
			caveats = append(caveats, "Risk: "+text)
		}
		legend := joinNonEmpty(" ", explain.PriceTerms(p.Best(), explain.Terminal), "The p99 is predicted for the planned load.", rangesText(s))
		notes := slices.Concat([]string{legend}, driveCaveats(s), p.Understood, caveats)
		d.AddWithLayout(page.NoCard, "answer", "", append([]page.Block{shortDeviceTable(p)}, noteBlocks(notes...)...)...)

	default: // the first table compares the options with today's cluster, so the measurements need a second one
		addRecommendation(d, newReportInput(p))
		addText(d, caveats...)
		if measuredTable(s) != nil {
			d.AddWithLayout(page.NoCard, "measured", "", append([]page.Block{narrowMeasuredTable(s)}, noteBlocks(driveCaveats(s)...)...)...)
		}
	}

	if p.Best() != nil {
		d.Answer = append(d.Answer, page.AnswerLine{Label: "Verified", Text: verifiedText(p)})
	}
	return d
}

// shortDeviceTable has one line for each device type, with the cheapest cluster that has the required redundancy. p must
// have device rows.
func shortDeviceTable(p *planfile.Plan) *page.Table {
	t := &page.Table{Name: "servers", MarkFirst: true, TextColumns: map[int]bool{1: true},
		Head: []string{"Device type", "Origin", throughputHeader, p99Header, "Servers, bill"}}
	onOneLine := func(c page.Cell) page.Cell {
		if c.Note != "" {
			c.Text, c.Note = c.Text+" ("+c.Note+")", ""
		}
		return c
	}

	for _, row := range p.DeviceRows {
		cluster := noClusterCell(p, &row)
		for _, c := range row.Clusters {
			if c.IsRequiredLevel && c.Nodes > 0 {
				c.TrafficShare = 0 // the table has no footnote for it
				cluster = textCell(fmt.Sprintf("%d, %s", c.Servers, billText(&c.PricedCluster, p.Best().Provider)))
			}
		}
		cells := performanceCells(p, &row)
		t.AddRow(textCell(row.Name), textCell(cells[0].Note), onOneLine(cells[1]), onOneLine(cells[2]), cluster)
	}
	return t
}

// rangesText explains the intervals of a sizing, and its bounds if it has any.
func rangesText(s *planfile.Sizing) string {
	isBound := func(p result.CurvePoint) bool { return p.LimitedBy != "" }
	if slices.ContainsFunc(s.Curves, func(c result.Curve) bool { return slices.ContainsFunc(c.Points, isBound) }) {
		return intervalText + " ≥ and ≤ mark runs that the test machine limited."
	}
	return intervalText
}

// addSizingDetails adds the sections of size --verbose for one store.
func addSizingDetails(d *page.Document, p *planfile.Plan) {
	addMeasurements(d, p.Sizing)
	addClusterOptions(d, p.Sizing, narrowClusterTable(p))
	var results page.List
	if v := p.Verification; v != nil {
		results = verdictReasons(v)
		for _, k := range v.Checks {
			if k.Verdict == planfile.Refuted || k.Verdict == planfile.NotChecked {
				results = append(results, display.Capitalize(k.Name)+": "+k.Text+".")
			}
		}
		for _, t := range v.FailureTests {
			results = append(results, "Failure test: "+t.Reason+".")
		}
	}
	for _, text := range explain.UnevaluatedTargetTexts(p.UnevaluatedTargets) {
		results = append(results, "Not evaluated: "+text)
	}
	d.Add("verification", "Verification", results)
}

// sizingAlerts lists the reasons to doubt the recommendation of a sizing. s may be nil.
func sizingAlerts(s *planfile.Sizing) (list []string) {
	if s == nil {
		return nil
	}

	if s.Recommended != nil && s.AllOptionsFail() {
		list = append(list, missedTargetsText)
	}
	if s.DisturbanceMatters() {
		list = append(list, "DISTURBED: "+explain.DisturbanceText(s, explain.Terminal))
	}
	for _, note := range s.Notes {
		if note.Code == planfile.CodeStringsOnly {
			list = append(list, note.Text)
		}
	}
	return list
}

// describeInfeasibleDevices names the device types on which no cluster is feasible, with the reason for the first.
func describeInfeasibleDevices(s *planfile.Sizing) []string {
	var names []string
	reason, isUndecided := "", false
	for _, o := range s.Options {
		if slices.ContainsFunc(s.Options, func(other planfile.SizingOption) bool { return other.Device == o.Device && other.Nodes > 0 }) {
			continue
		}
		if len(names) == 0 {
			reason = joinNonEmpty(": ", o.Type, o.Reason)
			isUndecided = o.Inconclusive
		}
		names = slices.Compact(append(names, s.DeviceName(o.Device)))
	}
	if len(names) == 0 {
		return nil
	}
	if isUndecided {
		return []string{"No cluster was found with " + strings.Join(names, ", ") + ", but the measured latency is only an upper bound."}
	}
	return []string{"No cluster is feasible with " + strings.Join(names, ", ") + " (" + reason + ")."}
}

// StoreSizingOutput returns the output of `headroom-planner size --store`: the short answer, and the verification and
// the failure test of each store. plans has the plan of each store. detail.Verbose adds guarantees and measurements.
func StoreSizingOutput(c *planfile.StoreComparison, plans []*planfile.Plan, detail OptionalSections) *page.Document {
	d := &page.Document{}
	rows := newStoreRows(c, plans)
	if c.Recommended == nil {
		d.Answer = page.Answer{{Label: "Do", Text: "No store meets the requirements."}}
	} else {
		addRecommendation(d, newReportInput(withComparisonOptions(plans[*c.Recommended], c)))
	}

	if detail.Verbose {
		addStoreSizingDetails(d, c, rows)
		return d
	}

	verified := slices.DeleteFunc(slices.Clone(rows), func(r storeRow) bool { return r.plan.Verification == nil })
	if len(verified) > 0 {
		for i := range verified {
			verified[i].whyNotChecked = "" // listed below the table instead
		}
		t := storeTable(verified).SelectColumns("Store", "Verification", "Failure test at", "Read p99", "Write p99", "Failover time",
			"Failed operations", "Acknowledged writes lost").Transposed()
		d.AddWithLayout(page.NoCard, "stores", "", t)
	}

	addTextWithinLimit(d, maxSizingLines, storeCaveats(rows))
	return d
}

// withComparisonOptions returns a shallow copy of p in which c.Options, unless empty, replaces p.Options.
func withComparisonOptions(p *planfile.Plan, c *planfile.StoreComparison) *planfile.Plan {
	merged := *p
	merged.DeviceRows = nil // a comparison starts with its options
	if len(c.Options) > 0 {
		merged.Options = c.Options
	}
	return &merged
}

// storeCaveats lists the caveats that could change the choice of a store. The recommended store comes first.
func storeCaveats(rows []storeRow) (list []string) {
	winner := slices.IndexFunc(rows, func(r storeRow) bool { return r.recommended && len(r.plan.Options) > 0 })
	for _, r := range rows {
		own := sizingAlerts(r.plan.Sizing)
		if text := explain.LowCPUText(r.plan); text != "" && winner >= 0 && !r.recommended &&
			r.plan.Sizing.LowCPUCase.IsClearlyCheaperThan(&rows[winner].plan.Options[0]) {
			own = append(own, text)
		}
		switch {
		case r.Servers == 0:
			own = append(own, r.Reason)
		case r.Outcome == planfile.Refuted:
			own = append(own, "do not deploy this plan, because a test refuted it: "+r.OutcomeText+".")
		case r.Outcome == planfile.NotChecked:
			own = append(own, "not checked: "+strings.TrimSuffix(r.whyNotChecked, ".")+".")
		}

		for i := range own {
			own[i] = r.title + ": " + own[i]
		}
		if r.recommended {
			list = append(own, list...)
		} else {
			list = append(list, own...)
		}
	}
	return list
}

// addTextWithinLimit adds paragraphs as long as d stays within maxLines, and always adds the first. If it omits any, it
// adds a line that refers to --verbose.
func addTextWithinLimit(d *page.Document, maxLines int, paragraphs []string) {
	sections := len(d.Sections)
	addText(d, paragraphs...)
	for n := len(paragraphs) - 1; n > 0 && countLines(d) > maxLines; n-- {
		d.Sections = d.Sections[:sections]
		addText(d, append(paragraphs[:n:n], "--verbose lists further caveats.")...)
	}
}

// addStoreSizingDetails adds the sections of size --store --verbose.
func addStoreSizingDetails(d *page.Document, c *planfile.StoreComparison, rows []storeRow) {
	var results page.List
	for i := range rows {
		r := &rows[i]
		results = append(results, r.results()...)
		for _, text := range sizingAlerts(r.plan.Sizing) {
			results = append(results, r.title+": "+text)
		}
		r.whyNotChecked = "" // listed below the table instead
	}
	d.AddWithLayout(page.NoCard, "stores", "", storeTable(rows).WithoutColumns("CPU costs").Transposed())
	d.AddWithLayout(page.NoCard, "results", "", results)
	addText(d, c.CurrentHeadroomText...)
	for _, r := range rows {
		if r.plan.Sizing != nil {
			addText(d, strings.ToUpper(r.title))
			addSizingDetails(d, r.plan)
		}
	}
}

// results lists the store's main guarantee, and the scope of its verification.
func (r *storeRow) results() page.List {
	switch {
	case r.Servers == 0:
		return page.List{r.title + ": " + r.Reason}
	case r.Outcome == planfile.Refuted:
		return page.List{r.title + ": refuted: " + r.OutcomeText}
	}
	var list page.List
	if len(r.Guarantees) > 0 {
		list = append(list, r.title+": "+r.Guarantees[0])
	}
	if r.plan.Verification != nil {
		return append(list, r.title+": "+strings.Join(verdictLines(r.plan), " "))
	}
	return append(list, r.title+": not checked: "+strings.TrimSuffix(r.whyNotChecked, ".")+".")
}
