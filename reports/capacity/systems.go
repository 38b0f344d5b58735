package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// SystemDetails holds the blocks to which the row of each planned system opens. They take far less memory than its plan.
type SystemDetails map[*planfile.System][]page.Block

// OpeningBlocks returns the start of the report of a plan: its answer, its first table and its risks.
func OpeningBlocks(in *ReportInput) []page.Block {
	v := newView(in, levelReport, OptionalSections{})
	lead := notes(joinNonEmpty(". ", describeWorkload(v), describeTerms(v)))
	v.doc.Add("", "", slices.Concat([]page.Block{v.doc.Answer}, lead, rankingBlocks(v))...)

	blocks := v.doc.Sections[0].Blocks
	for _, t := range v.doc.Tables() {
		t.Name = "" // a name must be unique in its page
	}
	return blocks
}

// SystemsDocument returns the report of several systems, for HTML and Markdown.
func SystemsDocument(all *planfile.Systems, details SystemDetails, date string) *page.Document {
	d := &page.Document{Kind: reportKind, Meta: "planned " + date, Title: "Capacity plan: " + display.Plural(len(all.Rows), "system"),
		Answer: labeledLines(explain.SystemsAnswer(all).Lines()), Footer: "Format: " + all.Format + "."}

	tableOf := func(name string, rows []*planfile.System) page.Block {
		t := systemsTable(name, rows)
		for _, s := range rows {
			t.Details = append(t.Details, slices.Concat(details[s], notes(s.Warnings...), notes("Source: "+s.Source)))
		}
		return t.OrNil()
	}
	open, right, failed := splitSystems(all)
	d.Add("money", "Where the money goes", systemsChart(all))
	d.Add("systems", "Risks and changes", tableOf("systems", open))
	if len(right) > 0 {
		d.Add("right", "No change", page.Details{Summary: rightSystemsText(right), Blocks: []page.Block{tableOf("right", right)}})
	}
	d.Add("failed", "Not planned", failureList(failed))
	return d
}

// statusMarks replace the column of the status in a terminal, which has no space for it.
var statusMarks = map[planfile.SystemStatus]string{
	planfile.SystemInfeasible: "!!", planfile.SystemInsufficient: "!!", planfile.SystemAtRisk: "!", planfile.SystemBelowMargin: "!",
	planfile.SystemUnchecked: "?",
}

// SystemsOutput returns what a terminal shows of several systems. Only --verbose lists those that are right as they are.
func SystemsOutput(all *planfile.Systems, detail OptionalSections) *page.Document {
	open, right, failed := splitSystems(all)
	if detail.Verbose {
		open, right = append(open, right...), nil
	}

	t := systemsTable("systems", open).WithoutColumns("Status")
	t.Head[0] = "   " + t.Head[0]
	t.Footnote = joinNonEmpty(" ", "!! not sufficient; ! at risk or below margin; ? not checked.", t.Footnote)
	for i, s := range open {
		mark := fmt.Sprintf("%-3s", statusMarks[s.Status])
		t.Rows[i][0] = page.Cell{Text: mark + s.Name, Brief: &page.Cell{Text: mark + s.Name, Brief: &page.Cell{Text: mark + shortName(s.Name)}}}
	}

	d := &page.Document{Answer: labeledLines(explain.SystemsAnswer(all).Lines())}
	d.AddWithLayout(page.NoCard, "systems", "", append([]page.Block{t.OrNil()}, texts(rightSystemsText(right))...)...)
	d.Add("failed", "Not planned", failureList(failed))
	return d
}

// shortName leaves out the middle of a long name, because the names of systems often differ only at one end.
func shortName(name string) string {
	const keptRunes = 12 // at each end
	if r := []rune(name); len(r) > 2*keptRunes+1 {
		return string(r[:keptRunes]) + "…" + string(r[len(r)-keptRunes:])
	}
	return name
}

// SystemsCSV returns a table with a row for every system, for a spreadsheet.
func SystemsCSV(all *planfile.Systems) *page.Table {
	t := &page.Table{Head: []string{"name", "status", "today", "busiest_resource", "utilization", "recommended", "other_changes",
		"today_usd_per_month", "usd_per_month", "change_usd_per_month", "do", "because", "unsure", "risks", "warnings", "source", "error"}}
	for _, s := range all.Rows {
		today, recommended := cmp.Or(s.Today, &planfile.PlanOption{}), cmp.Or(s.Recommended, &planfile.PlanOption{})
		busiest := cmp.Or(s.Busiest, &planfile.Bottleneck{})
		servers, details := explain.BriefAction(s)

		row := page.TextCells(s.Name, string(s.Status), todayCell(s).Text, busiest.Resource, formatCSVNumber(busiest.Utilisation), servers, details,
			formatCSVNumber(today.USDPerMonth), formatCSVNumber(recommended.USDPerMonth), formatCSVNumber(s.ChangeUSD),
			s.Answer["do"], s.Answer["because"], s.Answer["unsure"], strings.Join(s.Risks, " "), strings.Join(s.Warnings, "; "), s.Source, s.Error)
		row[0].DerivedPrice = hasDerivedPrice(s)
		t.AddRow(row...)
	}
	return t
}

// splitSystems separates the systems that are right as they are, and those that could not be planned, from the others.
func splitSystems(all *planfile.Systems) (open, right, failed []*planfile.System) {
	for _, s := range all.Rows {
		switch {
		case s.Status == planfile.SystemFailed:
			failed = append(failed, s)
		case s.IsRight():
			right = append(right, s)
		default:
			open = append(open, s)
		}
	}
	return open, right, failed
}

func systemsTable(name string, rows []*planfile.System) *page.Table {
	t := &page.Table{Name: name, Label: "Each system with its recommended action", Footnote: "Busiest is a share of the limit.",
		Head:        []string{"System", "Status", "Today", "Busiest", "Do", "Per month", "Change"},
		TextColumns: map[int]bool{1: true, 2: true, 4: true}, Optional: []string{"Per month"}}
	for _, s := range rows {
		var busiest, bill, change page.Cell
		if b := s.Busiest; b != nil {
			busiest = shareCell(b.Utilisation)
			busiest.Text = planfile.ResourceName(b.Resource) + " " + busiest.Text
		}
		if o := s.Recommended; o != nil {
			bill = priceCell(o.USDPerMonth, o.DerivedPrice)
		}
		if s.NeedsChange() {
			change = changeCell(s.Recommended, s.Today)
		}

		status := page.Cell{Text: explain.StatusName(s.Status), Bad: slices.Contains(planfile.SystemRisks, s.Status)}
		t.AddRow(textCell(s.Name), status, todayCell(s), busiest, briefServersCell(explain.BriefAction(s)), bill, change)
	}
	if slices.ContainsFunc(rows, hasDerivedPrice) {
		t.Footnote += " " + explain.DerivedPriceNote
	}
	return t
}

func todayCell(s *planfile.System) page.Cell {
	if s.Today == nil {
		return page.Cell{}
	}
	return briefServersCell(explain.ServersName(s.Today.Servers, s.Today.Type), "")
}

// briefServersCell returns a cell whose brief form omits the prefix that all types of ElastiCache have.
func briefServersCell(servers, details string) page.Cell {
	text := joinNonEmpty(", ", servers, details)
	return page.Cell{Text: text, Brief: &page.Cell{Text: strings.Replace(text, " x cache.", " x ", 1)}}
}

func hasDerivedPrice(s *planfile.System) bool {
	return s.Recommended != nil && (s.Recommended.DerivedPrice || s.Today != nil && s.Today.DerivedPrice)
}

func rightSystemsText(right []*planfile.System) string {
	text := display.Plural(len(right), "system") + " are right as they are"
	switch len(right) {
	case 0:
		return ""
	case 1:
		text = "1 system is right as it is"
	}
	if slices.ContainsFunc(right, func(s *planfile.System) bool { return s.HasUnknowns }) {
		text += ", as far as the load is known"
	}
	return text + "."
}

func failureList(failed []*planfile.System) (list page.List) {
	for _, s := range failed {
		list = append(list, fmt.Sprintf("%s (%s): %s", s.Name, s.Source, s.Error))
	}
	return list
}

// maxChartedSystems is the number of bars that leave the table within reach on the first screen.
const maxChartedSystems = 10

// systemsChart shows the highest bills, today and after the recommended changes. It is nil if no bill is known.
func systemsChart(all *planfile.Systems) *page.Figure {
	highestBill := func(s *planfile.System) float64 { return max(*s.Today.USDPerMonth, *s.Recommended.USDPerMonth) }
	rows := slices.DeleteFunc(slices.Clone(all.Rows), func(s *planfile.System) bool { return s.ChangeUSD == nil })
	slices.SortStableFunc(rows, func(a, b *planfile.System) int { return cmp.Compare(highestBill(b), highestBill(a)) })
	if all.Totals.TodayUSD == 0 {
		return nil
	}

	c := chart.RowChart{Unit: "per month", X: chart.UnitDollars, Alt: "The highest bills, today and as recommended.",
		Legend: []chart.Swatch{{Name: "today", Color: chart.Gold}, {Name: "recommended", Color: chart.Blue}}}
	charted := 0.0
	for _, s := range rows[:min(len(rows), maxChartedSystems)] {
		today, next := *s.Today.USDPerMonth, *s.Recommended.USDPerMonth
		charted += today
		c.Rows = append(c.Rows, chart.Row{Label: display.Printable(s.Name),
			Text: explain.Price(today, s.Today.DerivedPrice) + " to " + explain.Price(next, s.Recommended.DerivedPrice),
			Bars: []chart.Bar{{To: today, Color: chart.Gold, PairPosition: 1}, {To: next, Color: chart.Blue, PairPosition: -1}}})
	}

	caption := c.Alt
	if len(rows) > len(c.Rows) {
		caption += fmt.Sprintf(" These %d systems make up %s of today's total.", len(c.Rows), display.Percent(charted/all.Totals.TodayUSD))
	}
	return page.Draw("bills", caption, c, chart.WideWidth)
}
