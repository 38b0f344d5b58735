package capacity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/reports/page"
	"headroom/workloads/display"
)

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

// describeWorkload states the data, the load and the failures that the cluster survives.
func describeWorkload(v *view) string {
	tolerance := ""
	if best := v.Best(); best != nil && explain.ToleratedFailures(best) == (planfile.FailureTolerance{}) {
		tolerance = "survives no failure"
	} else if best != nil {
		tolerance = "survives the loss of " + explain.FormatTolerance(explain.ToleratedFailures(best))
	}

	return display.Capitalize(joinNonEmpty(", ", describeLoad(v.Requirements), tolerance))
}

// describeTerms states the terms of the prices, and introduces a store that the reader may not know.
func describeTerms(v *view) string {
	return joinNonEmpty(" ", explain.PriceTerms(v.Best(), v.medium), explain.ReadZoneCondition(v.Plan),
		explain.StoreIntroduction(v.Plan, v.medium))
}

// describeLoad states the data and the rates, as far as they are known. r may be nil.
func describeLoad(r *requirements.Requirements) (text string) {
	if r == nil {
		return ""
	}

	data, rate := r.DataSizeAndRate()
	isCounted := func(n requirements.Namespace) bool {
		return r.IsAssumed(&n, "value-size") && !r.IsAssumed(&n, "records")
	}
	switch {
	case !r.KnowsData():
	case len(r.Sources) > 0 && slices.ContainsFunc(r.Namespaces, isCounted): // the size would rest on an assumed value size
		text = display.LargeCount(float64(r.TotalRecords())) + " records"
	case r.UsedMemory > 0 || r.StatesUsedMemory(): // a saved plan has only the memory of each key
		text = formatDataSize(cmp.Or(r.UsedMemory, r.Namespaces[0].Observed.MemoryPerKey*float64(r.TotalRecords()))) + " of used memory"
	default:
		text = formatDataSize(data)
	}
	if r.KnowsRates() {
		text = joinNonEmpty(", ", text, display.LargeCount(rate)+" operations/s")
	}
	return text
}

// rankingBlocks returns the first table, the notes that a reader needs to trust it, and the risks.
func rankingBlocks(v *view) []page.Block {
	var heading, terms string
	if v.medium == explain.Terminal { // a report has both in its lead
		heading, terms = describeWorkload(v), describeTerms(v)
	}

	var table *page.Table
	var method string
	remarks := append(fact.Texts(v.Understood), terms)
	if len(v.DeviceRows) > 0 {
		table, method = deviceTable(v.Plan), deviceTableNote(v)
		remarks = append(remarks, explain.CheaperOptionText(v.Plan))
	} else if startsWithOptions(v) {
		table = optionTable(v.Options)
		remarks = append(remarks, deviceFillNote(v))
	}

	remarks = slices.Concat(remarks, sizingCaveats(v.Sizing), comparisonConditions(v))

	blocks := slices.Concat(texts(heading), []page.Block{table}, notes(method, joinNonEmpty(" ", remarks...)))
	for _, text := range v.answer.Risks {
		blocks = append(blocks, page.Text("Risk: "+text))
	}
	return blocks
}

// startsWithOptions reports whether the first table is that of the options. In a report, a single row would only repeat
// the key numbers.
func startsWithOptions(v *view) bool {
	return len(v.DeviceRows) == 0 && (len(v.Options) > 1 || len(v.Options) == 1 && v.medium == explain.Terminal)
}

func otherOptionBlocks(v *view) []page.Block {
	if startsWithOptions(v) || len(v.Options) == 0 {
		return []page.Block{remedyTable(v.Remedies)}
	}
	return withNotes(optionTable(v.Options), deviceFillNote(v))
}

// optionTable returns the table of options, of which the first is recommended.
func optionTable(options []planfile.PlanOption) *page.Table {
	t := &page.Table{Name: "answer", Label: "Ways to run the workload; the first is recommended", MarkFirst: true,
		Head:        []string{"Option", "Servers", "Server cost", "Traffic", "Per month", "Change", "Note"},
		TextColumns: map[int]bool{1: true, 6: true}, CSVHead: releasedNames, Optional: []string{"Server cost", "Traffic"}}
	best, today := &options[0], planfile.FindOption(options, planfile.OptionCurrent)
	if slices.ContainsFunc(options, func(o planfile.PlanOption) bool { return o.IsMostlyTraffic() }) {
		t.Optional = []string{"Server cost", "Change"}
	}

	hasTraffic := slices.ContainsFunc(options, func(o planfile.PlanOption) bool { return o.Cost != nil && o.Cost.Traffic() >= 1 })
	for i := range options {
		o := &options[i]
		var machines, traffic page.Cell
		if o.Cost != nil && hasTraffic {
			rounded := math.Round(o.Cost.Traffic()) // so that the printed parts add up
			machines = priceCell(new(o.Cost.USDPerMonth-rounded), o.DerivedPrice)
			traffic = priceCell(&rounded, false)
		}

		if o.DerivedPrice && o.USDPerMonth != nil {
			t.Footnote = explain.DerivedPriceNote
		}

		name := explain.OptionName(o, best, today)
		t.AddRow(page.Cell{Text: name, Brief: abbreviated(name)}, serversCell(o), machines, traffic,
			priceCell(o.USDPerMonth, o.DerivedPrice), changeCell(o, today), noteCell(o, best, today))
	}
	return t.WithoutEmptyColumns()
}

// abbreviations shortens the labels in the first table.
var abbreviations = strings.NewReplacer("Google Cloud", "GCP", ", lasts ", ", ",
	"on network disk", "on disk", "on local flash", "on flash",
	"device bandwidth", "disk MB/s")

// abbreviated returns a cell whose brief form has abbreviations. As a brief form itself, it makes them the last resort.
func abbreviated(text string) *page.Cell {
	return &page.Cell{Text: text, Brief: &page.Cell{Text: abbreviations.Replace(text)}}
}

func noteCell(o, best, today *planfile.PlanOption) page.Cell {
	clauses := explain.OptionNoteParts(o, best, today)
	if len(clauses) == 0 {
		return page.Cell{}
	}

	brief := abbreviated(clauses[0])
	if len(clauses) > 1 && len(o.Changes) > 1 {
		brief.Text += " etc."
	}
	return page.Cell{Text: strings.Join(clauses, ", "), Brief: brief, Bad: o.Obstacle.Outcome == planfile.Insufficient}
}

func serversCell(o *planfile.PlanOption) page.Cell {
	witness := ""
	if o.Witnesses > 0 {
		witness = " + witness"
	}

	c := textCell(explain.ServersName(o.Servers, o.Type) + witness)
	if machine, _, hasDisk := strings.Cut(o.Type, "+"); hasDisk && o.Provider != "" { // such a type is named MACHINE+DISK
		c.Brief = &page.Cell{Text: explain.ServersName(o.Servers, machine+"+disk") + witness}
	}
	return c
}

func changeCell(o, today *planfile.PlanOption) page.Cell {
	change, isDerived := explain.BillChange(o, today)
	if change == nil {
		return page.Cell{}
	}
	sign := map[int]string{-1: "-", +1: "+"}[cmp.Compare(*change, 0)]
	return page.Cell{Text: sign + explain.Price(math.Abs(*change), isDerived), Raw: formatCSVNumber(change), DerivedPrice: isDerived}
}

// remedyTable lists the changes that would make infeasible requirements feasible.
func remedyTable(remedies []planfile.Remedy) *page.Table {
	t := &page.Table{Name: "remedies", Label: "Changes that make the requirements feasible",
		Head: []string{"Change to the requirements", "Cluster", "Per month"}, TextColumns: map[int]bool{1: true}}
	for _, r := range remedies {
		t.AddRow(keyCell(strings.Join(append([]string{r.Override}, r.ExtraOverrides...), ", ")), textCell(explain.ServersName(r.Nodes, r.Type)),
			priceCell(r.USDPerMonth, r.DerivedPrice))
	}
	return t.OrNil()
}

// alertBlocks returns the findings that may invalidate the recommendation, and those about the other compared stores.
func alertBlocks(v *view) []page.Block {
	return []page.Block{slices.Concat(planAlerts(v.Plan, v.medium), storeAlerts(v))}
}

func planAlerts(p *planfile.Plan, m explain.Medium) (list page.Verdicts) {
	if outcomeOf(p) == planfile.Refuted {
		list = append(list, page.Verdict{Level: "fail", Rule: "Plan refuted", Text: p.Verification.Text})
	}
	if s := p.Sizing; s != nil && s.Best() != nil && s.AllOptionsFail() {
		list = append(list, page.Verdict{Level: "fail", Rule: "Latency target",
			Text: "No device type met the latency target at any measured rate, so this cluster may miss it too."})
	}
	if p.Sizing.DisturbanceMatters() {
		list = append(list, page.Verdict{Level: "fail", Rule: "Disturbed", Text: explain.DisturbanceText(p.Sizing, m)})
	}
	return list
}

func consequenceBlocks(v *view) []page.Block {
	readP99 := ""
	if states := v.Best().States; len(states) > 0 && states[0].P99 != nil && !v.HasDefaultLatency() {
		readP99 = readP99Cell(v.Plan, &states[0]).Text
	}
	return []page.Block{labeledLines(explain.Consequences(v.Plan, readP99))}
}

// keyNumberBlocks returns the key numbers of the recommendation. A number without a label does not apply.
func keyNumberBlocks(v *view) []page.Block {
	values := page.KeyNumbers{serversValue(v), costValue(v.Best()), savingValue(v.Plan), toleranceValue(v.Best()),
		zoneValue(v), confidenceValue(v.Plan), verificationValue(v.Plan)}
	return []page.Block{slices.DeleteFunc(values, func(n page.KeyNumber) bool { return n.Label == "" })}
}

func serversValue(v *view) page.KeyNumber {
	rec, storage := v.Summarize(), ""
	if len(v.Options) > 0 {
		storage = explain.RecordStorage(planfile.RecordStorage{Storage: v.Options[0].Storage, DeviceName: v.Options[0].DeviceName})
	}
	return page.KeyNumber{Label: "Servers", Text: fmt.Sprint(rec.Servers), Note: joinNonEmpty(", ", rec.Type, storage)}
}

func costValue(best *planfile.Candidate) page.KeyNumber {
	if best.Cost == nil {
		return page.KeyNumber{Label: "Cost per month", Text: noPrice, Note: "the catalog has no price for this server"}
	}
	caveat := priceCaveat(best.Price, "")
	return page.KeyNumber{Label: "Cost per month", Text: explain.Price(best.Cost.USDPerMonth, best.DerivedPrice),
		Note: joinNonEmpty("; ", cmp.Or(billParts(best.Cost), "servers only"), caveat), Caution: caveat != ""}
}

// savingValue compares the recommended bill with today's.
func savingValue(p *planfile.Plan) page.KeyNumber {
	today := p.Option(planfile.OptionCurrent)
	if today == nil {
		return page.KeyNumber{}
	}
	change, isDerived := explain.BillChange(&p.Options[0], today)
	if change == nil {
		return page.KeyNumber{}
	}

	n := page.KeyNumber{Label: "Saving per month", Text: explain.Price(math.Abs(*change), isDerived),
		Note: "today's whole bill is " + explain.Price(*today.USDPerMonth, today.DerivedPrice)}
	if *change > 0 {
		n.Label, n.Caution = "Extra per month", true
	}
	return n
}

func toleranceValue(best *planfile.Candidate) page.KeyNumber {
	t := explain.ToleratedFailures(best)
	if t == (planfile.FailureTolerance{}) {
		return page.KeyNumber{Label: "Survives", Text: "no failure", Note: "the cluster is not sized for the loss of a server", Caution: true}
	}
	return page.KeyNumber{Label: "Survives the loss of", Text: explain.FormatTolerance(t), Note: "at full load"}
}

// zoneValue gives the bill of a cluster that survives the loss of a zone, unless the answer or its table has that.
func zoneValue(v *view) page.KeyNumber {
	s := explain.FindScenario(v.Plan, func(s *planfile.Scenario) { s.FailNodes, s.FailRacks = 1, 1 })
	if s == nil || s.USDPerMonth == nil || len(v.DeviceRows) > 0 || explain.ToleratedFailures(v.Best()).FailRacks > 0 {
		return page.KeyNumber{}
	}
	servers := joinNonEmpty(" on ", explain.FormatServers(s.Servers), otherProviderTitle(v.Plan, s.Provider))
	return page.KeyNumber{Label: "To survive a zone", Text: explain.Price(*s.USDPerMonth, s.DerivedPrice),
		Note: joinNonEmpty("; ", servers, machineCostText(&s.PlanOption), scenarioCaveats(s)), Caution: scenarioCaveats(s) != ""}
}

// confidenceValue gives the probability that the recommended cluster is enough, and what that probability rests on.
func confidenceValue(p *planfile.Plan) page.KeyNumber {
	text, dependsOn := explain.ConfidenceText(p, p.Best().PFeasible)
	n := page.KeyNumber{Label: "Confidence", Text: text, Note: "that it is enough", Caution: true}
	switch {
	case dependsOn != "":
		n.Text, n.Note = "Unknown", "it depends on "+dependsOn
	case p.Sizing.DisturbanceMatters():
		n.Text, n.Note = "Unknown", text+" if the disturbed measurements are right"
	case p.Model.IsDefaultEstimate:
		n.Note += ", by estimates only"
	case p.Model.UsesDefaultCPU:
		n.Note += ", partly by estimates"
	case len(p.UnevaluatedTargets) > 0:
		n.Note += "; " + display.Plural(len(p.UnevaluatedTargets), "target") + " not evaluated"
	default:
		n.Note, n.Caution = n.Note+", by measurements", false
	}
	return n
}
