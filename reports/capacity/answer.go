package capacity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/reports/page"
	"headroom/workloads/display"
)

const noteHeader = "Note (% of a server)"

// recommendationTable returns the table of options. The first option is the recommended one.
// It returns nil without options.
func recommendationTable(options []planfile.PlanOption) *page.Table {
	if len(options) == 0 {
		return nil
	}

	t := &page.Table{Name: "answer", Label: "Ways to run the workload; the first is recommended", MarkFirst: true,
		Head:        []string{"Option", "Servers", "Server cost", "Traffic", "Per month", "Change", noteHeader},
		TextColumns: map[int]bool{1: true, 6: true}, CSVHead: releasedNames}

	best := &options[0]
	today := planfile.FindOption(options, planfile.OptionCurrent)
	if today != nil {
		t.Head[0] = "Action"
	}
	hasTraffic := slices.ContainsFunc(options, func(o planfile.PlanOption) bool { return o.Cost != nil && o.Cost.Traffic() >= 1 })
	for i := range options {
		o := &options[i]
		servers := page.Cell{Text: fmt.Sprintf("%d x %s", o.Servers, o.Type)}
		if o.Type == planfile.UnnamedType {
			servers.Text = explain.FormatServers(o.Servers)
		}
		if o.Witnesses > 0 {
			servers.Text += " + witness"
		}

		bill := priceCell(o.USDPerMonth, o.DerivedPrice)
		var machines, traffic page.Cell
		if o.USDPerMonth == nil {
			bill.Text = "no price"
		} else if o.Cost != nil && hasTraffic {
			rounded := math.Round(o.Cost.Traffic()) // so that the printed parts add up
			machines = priceCell(new(o.Cost.USDPerMonth-rounded), o.DerivedPrice)
			traffic = dollarCell(&rounded)
		}

		note := page.Cell{Text: explain.OptionNote(o, best, today), Bad: o.Obstacle.Outcome == planfile.Insufficient || o.LacksMargin}
		name := page.Cell{Text: explain.OptionName(o, best, today), Raw: explain.OptionLabel(o, best)} // scripts may compare the label
		t.AddRow(name, servers, machines, traffic, bill, changeCell(o, today), note)
	}

	var empty []string
	for column, header := range t.Head {
		if !slices.ContainsFunc(t.Rows, func(row []page.Cell) bool { return row[column].Text != "" }) {
			empty = append(empty, header)
		}
	}
	return t.WithoutColumns(empty...)
}

// narrowRecommendationTable shortens reportOptionsTable for a terminal. As long as a cell wraps, it drops these parts in order: the
// server cost column, the long names of network disks and clouds, the Traffic column, the ends of the notes, and the
// long names of the storage. If traffic is most of a price, that column stays, and the Change column goes last instead.
func narrowRecommendationTable(options []planfile.PlanOption) *page.Table {
	t := reportOptionsTable(options)

	// Without wrapping, the table has one line for its header and one for each row.
	wraps := func() bool { return strings.Count(t.String(), "\n") > len(t.Rows) }
	if wraps() {
		t = t.WithoutColumns("Server cost")
	}
	for i := len(t.Rows) - 1; i >= 0 && wraps(); i-- {
		if machine, disk, _ := strings.Cut(options[i].Type, "+"); len(disk) > len("disk") && options[i].Provider != "" {
			short := options[i]
			short.Type = machine + "+disk"
			t.Rows[i][1] = recommendationTable([]planfile.PlanOption{short}).Rows[0][1]
		}
	}

	for i := len(t.Rows) - 1; i >= 0 && wraps(); i-- {
		if title, code := catalog.ProviderTitle(options[i].Provider), strings.ToUpper(options[i].Provider); len(code) < len(title) {
			t.Rows[i][0].Text = strings.Replace(t.Rows[i][0].Text, title, code, 1)
		}
	}

	needsTraffic := slices.ContainsFunc(options, func(o planfile.PlanOption) bool { return o.IsMostlyTraffic() })
	if wraps() && !needsTraffic {
		t = t.WithoutColumns("Traffic")
	}
	for wraps() && shortenLongestNote(t, options) {
	}
	for i := len(t.Rows) - 1; i >= 0 && wraps(); i-- {
		t.Rows[i][0].Text = shortStorageNames.Replace(t.Rows[i][0].Text)
	}
	if wraps() && needsTraffic {
		t = t.WithoutColumns("Change")
	}
	return t
}

var shortStorageNames = strings.NewReplacer("on local flash", "on flash", "on network disk", "on disk")

// shortenLongestNote gives the next shorter form to the longest note that has one. It reports false if there is none.
func shortenLongestNote(t *page.Table, options []planfile.PlanOption) bool {
	today := planfile.FindOption(options, planfile.OptionCurrent)
	var longest *page.Cell
	shorter := ""
	for i, row := range t.Rows {
		note := &row[len(row)-1]
		forms := explain.ShortOptionNotes(&options[i], &options[0], today)
		next := slices.IndexFunc(forms, func(form string) bool { return len(form) < len(note.Text) })
		if next >= 0 && (longest == nil || len(note.Text) > len(longest.Text)) {
			longest = note
			shorter = forms[next]
		}
	}

	if longest != nil {
		longest.Text = shorter
	}
	return longest != nil
}

// changeCell returns the monthly cost of an option minus that of the current cluster. The cell is empty if the two
// cannot be compared.
func changeCell(o, today *planfile.PlanOption) page.Cell {
	if today == nil || o == today || today.USDPerMonth == nil || o.USDPerMonth == nil || o.InOtherRegion(&today.Offer) {
		return page.Cell{}
	}
	change := planfile.BillDifference(o, today)
	sign := map[int]string{-1: "-", +1: "+"}[cmp.Compare(change, 0)]
	derived := o.DerivedPrice || today.DerivedPrice
	return page.Cell{Text: sign + explain.Price(math.Abs(change), derived), Raw: formatCSVNumber(&change), DerivedPrice: derived}
}

// workloadHeading describes the workload in one line.
func workloadHeading(p *ReportInput) string {
	const maxNameLength = 24 // longer names would wrap the line
	n := p.readRequirements()
	name := n.Name
	if runes := []rune(name); len(runes) > maxNameLength {
		name = string(runes[:maxNameLength-1]) + "…"
	}

	load := ""
	if r := p.Requirements; r != nil {
		data, rate := r.DataSizeAndRate()
		isCounted := func(n requirements.Namespace) bool {
			return r.IsAssumed(&n, "value-size") && !r.IsAssumed(&n, "records")
		}
		switch {
		case !r.KnowsData():
		case len(r.Sources) > 0 && slices.ContainsFunc(r.Namespaces, isCounted): // the size would rest on an assumed value size
			load = display.LargeCount(float64(r.TotalRecords())) + " records"
		case r.UsedMemory > 0 || r.StatesUsedMemory(): // a saved plan has only the memory of each key
			load = formatDataSize(cmp.Or(r.UsedMemory, r.Namespaces[0].Observed.MemoryPerKey*float64(r.TotalRecords()))) + " of used memory"
		default:
			load = formatDataSize(data)
		}
		if r.KnowsRates() {
			load = joinNonEmpty(", ", load, display.LargeCount(rate)+" operations/s")
		}
	}

	tolerance := ""
	if b := p.Best(); b != nil && toleratedFailures(b) == (planfile.FailureTolerance{}) {
		tolerance = "survives no failure"
	} else if b != nil {
		tolerance = "survives the loss of " + explain.FormatTolerance(toleratedFailures(b))
	}
	if name == "" && load == "" {
		return display.Capitalize(tolerance)
	}
	return joinNonEmpty(": ", name, joinNonEmpty(", ", load, tolerance))
}

// confidenceText formats the probability that a cluster meets the requirements; see explain.ConfidenceText.
func confidenceText(p *planfile.Plan, probability float64) string {
	text, _ := explain.ConfidenceText(p, probability)
	return text
}

// formatDataSize formats bytes in decimal units, in which people usually state the size of their data.
func formatDataSize(bytes float64) string {
	units := []string{"B", "kB", "MB", "GB", "TB", "PB"}
	for bytes >= 999.5 && len(units) > 1 { // 999.5 would be rounded to 1000
		bytes /= 1000
		units = units[1:]
	}
	return display.Quantity(bytes, units[0])
}

// addRecommendation starts d with the short answer of a plan: the labeled lines, the table and the risks. The notes follow the
// table. It returns the answer, whose details are for --verbose.
func addRecommendation(d *page.Document, p *ReportInput, notes ...string) explain.Answer {
	answer := explain.NewAnswer(p.Plan, explain.Terminal)
	if d.Answer == nil {
		d.Answer = answerLines(answer)
	} else { // a comparison with --verbose has the answer of each store
		addText(d, p.Store.Title()+": "+answer.Do+" "+answer.Because)
	}

	blocks := []page.Block{page.Text(workloadHeading(p))}
	if len(p.DeviceRows) > 0 {
		blocks = append(blocks, narrowDeviceTable(p.Plan))
		notes = append(notes, explain.CheaperOptionText(p.Plan))
	} else if len(p.Options) > 0 {
		blocks = append(blocks, narrowRecommendationTable(p.Options))
	}
	if note := joinNonEmpty(" ", slices.Concat(p.Understood, []string{explain.PriceTerms(p.Best(), explain.Terminal)}, notes)...); note != "" {
		blocks = append(blocks, page.Note(note))
	}
	if slices.ContainsFunc(p.Options, func(o planfile.PlanOption) bool { return o.DerivedPrice }) {
		blocks = append(blocks, page.Note(explain.DerivedPriceNote))
	}
	d.AddWithLayout(page.NoCard, "answer", "", blocks...)

	var risks []string
	for _, text := range answer.Risks {
		risks = append(risks, "Risk: "+text)
	}
	addText(d, risks...)
	return answer
}

// addOtherOptions adds the table of options, unless the output starts with it.
func addOtherOptions(d *page.Document, p *planfile.Plan, table func([]planfile.PlanOption) *page.Table) {
	if len(p.DeviceRows) > 0 && len(p.Options) > 0 {
		d.Add("other-options", "Options", table(p.Options))
	}
}

// countLines returns the length of a document on a terminal.
func countLines(d *page.Document) int {
	var text strings.Builder
	_ = page.WritePlainText(&text, d) // a strings.Builder never fails
	return strings.Count(text.String(), "\n")
}
