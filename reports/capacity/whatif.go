package capacity

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// maxScenarios limits the scenarios that a report shows. The planner writes at most 192.
const maxScenarios = 256

// scenarioNote returns the note that explains the scope of the what-if scenarios.
func scenarioNote(p *ReportInput) string {
	own := p.plannedScenario()
	text := "Results ignore the budget. Charts, bill and downloads still describe the planned case."
	if slices.ContainsFunc(p.Scenarios, func(s planfile.Scenario) bool { return otherProviderTitle(p, &s) != "" }) {
		text += fmt.Sprintf(" Results are on %s unless they name another provider. Providers without the selected price type in the catalog are left out.",
			catalog.ProviderTitle(own.Provider))
	}
	if own.USDPerMonth != nil && !slices.ContainsFunc(p.Scenarios, func(s planfile.Scenario) bool { return s.Price != own.Price }) {
		text += fmt.Sprintf(" All prices are %s, the only type that the catalog has for these servers. For other types, plan with another provider or an imported price list.",
			explain.PriceName(own.Price))
	}
	return text
}

// otherProviderTitle returns the title of a scenario's provider, or "" if the recommended cluster has the same provider.
func otherProviderTitle(p *ReportInput, s *planfile.Scenario) string {
	if s.Provider == "" || s.Provider == p.Best().Provider {
		return ""
	}
	return catalog.ProviderTitle(s.Provider)
}

// priceCaveat states the risks of a price. staleDate is empty for a recent price.
func priceCaveat(p catalog.PriceType, staleDate string) (text string) {
	if staleDate != "" {
		text = "price from " + staleDate
	}
	if p == catalog.Spot {
		text = joinNonEmpty("; ", text, "several servers may be reclaimed at once")
	}
	return text
}

// priceFallbackNote returns a note if a scenario is billed at a different price type than requested, and otherwise "".
func priceFallbackNote(s *planfile.Scenario) string {
	if s.BilledPrice == "" || s.BilledPrice == s.Price {
		return ""
	}
	return "no discount known"
}

func loadFactorLabel(factor float64) string { return fmt.Sprintf("%g×", factor) }

// plannedScenario returns the scenario of the plan's own requirements, or nil if the plan has no scenarios.
func (r *ReportInput) plannedScenario() *planfile.Scenario {
	i := slices.IndexFunc(r.Scenarios, func(s planfile.Scenario) bool { return s.IsBaseline })
	if i < 0 || r.Best() == nil || len(r.Scenarios)+len(r.DataScenarios) > maxScenarios {
		return nil
	}
	return &r.Scenarios[i]
}

// scenario returns the scenario for the planned data and load with a failure tolerance and price type, or nil.
func (r *ReportInput) scenario(t planfile.FailureTolerance, price catalog.PriceType) *planfile.Scenario {
	for i := range r.Scenarios {
		if s := &r.Scenarios[i]; s.LoadFactor == 1 && s.FailureTolerance == t && s.Price == price {
			return s
		}
	}
	return nil
}

// scenarioLabels returns the labels that select a scenario, in the order of the controls: data, load, failure and
// price.
func scenarioLabels(p *ReportInput, s *planfile.Scenario) []string {
	factor := cmp.Or(s.DataFactor, 1) // zero means the planned amount of data
	data := loadFactorLabel(factor)
	if p.Requirements != nil {
		bytes, _ := p.Requirements.DataSizeAndRate()
		data = formatDataSize(factor * bytes)
	}
	return []string{data, loadFactorLabel(s.LoadFactor), explain.FormatTolerance(s.FailureTolerance), explain.PriceName(s.Price)}
}

// scenarioSelector returns the controls that offer a choice of scenarios. It returns nil unless every
// combination has a scenario.
func scenarioSelector(p *ReportInput) page.Block {
	own := p.plannedScenario()
	if own == nil {
		return nil
	}
	list := slices.Concat(p.Scenarios, p.DataScenarios)
	slices.SortStableFunc(list, func(a, b planfile.Scenario) int { return cmp.Compare(cmp.Or(a.DataFactor, 1), cmp.Or(b.DataFactor, 1)) })

	controls := []page.Control{{Name: "data", Label: "Data"}, {Name: "load", Label: "Load"},
		{Name: "failure", Label: "Survives"}, {Name: "price", Label: "Price"}}
	combinations := 1
	for i := range controls {
		c := &controls[i]
		for _, s := range list {
			if label := scenarioLabels(p, &s)[i]; !slices.Contains(c.Options, label) {
				c.Options = append(c.Options, label)
			}
		}
		c.Selected = slices.Index(c.Options, scenarioLabels(p, own)[i])
		combinations *= len(c.Options)
	}
	if combinations != len(list) {
		return nil
	}

	// The options of the last control vary fastest.
	sel := &page.Selector{Note: scenarioNote(p), Results: make([]page.KeyNumbers, combinations)}
	for _, s := range list {
		index := 0
		for i, label := range scenarioLabels(p, &s) {
			index = index*len(controls[i].Options) + slices.Index(controls[i].Options, label)
		}
		sel.Results[index] = scenarioValues(p, &s)
	}
	sel.Controls = slices.DeleteFunc(controls, func(c page.Control) bool { return len(c.Options) < 2 })
	return sel
}

// The positions of the key numbers in explain.KeyResults. scenarioValues adds the last one.
const (
	serversIndex = iota
	costIndex
	bottleneckIndex
	utilizationIndex
	verificationIndex
)

// scenarioValues returns the key numbers of a scenario: the servers with their confidence, the cost,
// the bottleneck, the utilization and the verification.
func scenarioValues(p *ReportInput, s *planfile.Scenario) (list page.KeyNumbers) {
	for _, f := range explain.KeyResults(&s.Recommendation) {
		list = append(list, page.KeyNumber{Label: f.Label, Text: f.Text, Note: f.Detail})
	}

	own := p.plannedScenario()
	cost := &list[costIndex]
	if change := explain.CostChange(&own.Recommendation, &s.Recommendation); !s.IsBaseline {
		cost.Note = joinNonEmpty(", ", change, cost.Note)
	}
	cost.Note = joinNonEmpty("; ", cost.Note, machineCostText(&s.Recommendation))
	caveat := joinNonEmpty("; ", priceFallbackNote(s), priceCaveat(cmp.Or(s.BilledPrice, s.Price), s.StalePriceDate))
	if caveat != "" && s.USDPerMonth != nil {
		cost.Note = joinNonEmpty("; ", cost.Note, caveat)
		cost.Caution = true
	}
	if s.OverBudget {
		cost.Note = joinNonEmpty(", ", "over budget", cost.Note)
		cost.Caution = true
	}

	servers := &list[serversIndex]
	if s.Nodes == 0 {
		servers.Bad = true
		servers.Note = s.Reason
	} else {
		servers.Note += ", " + confidenceText(p.Plan, s.PFeasible) + " confidence"
	}
	if name := otherProviderTitle(p, s); name != "" {
		servers.Text += " (" + name + ")"
	}

	v := page.KeyNumber{Label: "Verification", Text: "Not verified", Note: "calculated only", Caution: true}
	if verificationCovers(s, own) {
		v = verificationValue(p)
		v.Note = "the recommended cluster"
	}
	return append(list, v)
}

// verificationCovers reports whether a scenario is the planned cluster at the planned load, whatever its price.
func verificationCovers(s, planned *planfile.Scenario) bool {
	hasPlannedDemand := s.DataFactor == 0 && s.LoadFactor == planned.LoadFactor && s.FailureTolerance == planned.FailureTolerance
	return hasPlannedDemand && s.SameCluster(&planned.Recommendation)
}

// releasedOutcomes holds the outcomes that the table of scenarios spells differently in CSV, where scripts match them.
var releasedOutcomes = map[planfile.Verdict]string{planfile.Confirmed: "Confirmed", planfile.Consistent: "Consistent"}

// scenarioBlocks returns the table of all scenarios, for print and for browsers without scripts.
func scenarioBlocks(p *ReportInput) []page.Block {
	planned := p.plannedScenario()
	if planned == nil {
		return []page.Block{page.Placeholder("This plan file has no results for other loads, failures and prices. " +
			"headroom-planner plan --out adds them.")}
	}

	t := &page.Table{Name: "what-if", Label: "Servers and cost by load, tolerated failure and price type",
		TextColumns: map[int]bool{1: true, 2: true, 3: true, 5: true, 7: true},
		Head:        []string{"Load", "Survives", "Price", "Servers", "Per month", "Bottleneck", "Utilization", "Verification", "Confidence"},
		Units:       map[int]string{4: "USD"}}
	if planned.Shards > 0 {
		t.Head = append(t.Head, "Shards")
	}

	list := slices.Clone(p.Scenarios)
	order := func(s planfile.Scenario) int { // the planned price type comes first
		if s.Price == planned.Price {
			return -1
		}
		return slices.Index(catalog.PriceTypes, s.Price)
	}
	slices.SortStableFunc(list, func(a, b planfile.Scenario) int { return cmp.Compare(order(a), order(b)) })
	for _, s := range list {
		t.Rows = append(t.Rows, scenarioRow(p, &s, planned))
	}

	note := page.Note(scenarioNote(p) + " Data changes the number of records, and load the request rates. " +
		"Each cost is the whole bill, including traffic between zones.")
	if p.scenario(planned.FailureTolerance, catalog.Spot) != nil {
		note += " The provider may reclaim several spot servers at once, which can exceed the tolerated failures."
	}
	all := page.Details{Summary: fmt.Sprintf("All %d combinations for the planned data", len(list)),
		Blocks: []page.Block{t}, Fallback: true}
	return []page.Block{note, all, dataScenarioTable(p, planned)}
}

// scenarioRow returns the row of s in the table of all scenarios.
func scenarioRow(p *ReportInput, s, planned *planfile.Scenario) []page.Cell {
	const load, cost, utilization, verification, confidence = 0, 4, 6, 7, 8 // column indexes
	v := scenarioValues(p, s)
	row := page.TextCells(loadFactorLabel(s.LoadFactor), explain.FormatTolerance(s.FailureTolerance), explain.PriceName(s.Price),
		v[serversIndex].Text, v[costIndex].Text, v[bottleneckIndex].Text, v[utilizationIndex].Text, v[verificationIndex].Text, "")

	row[load].Raw = fmt.Sprint(s.LoadFactor)
	if s.IsBaseline {
		row[load].Note = "planned"
	}

	row[cost].Raw = formatCSVNumber(s.USDPerMonth)
	row[cost].DerivedPrice = s.DerivedPrice
	row[cost].Note = joinNonEmpty(", ", priceFallbackNote(s), priceCaveat("", s.StalePriceDate))
	if s.OverBudget {
		row[cost].Note = joinNonEmpty(", ", "over budget", row[cost].Note)
	}

	if verificationCovers(s, planned) {
		row[verification].Raw = releasedOutcomes[outcomeOf(p.Plan)]
	}
	if planned.Shards > 0 {
		row = append(row, page.Cell{Text: explain.ShardCount(&s.Recommendation)})
	}
	if s.Nodes > 0 {
		row[confidence] = page.Cell{Text: confidenceText(p.Plan, s.PFeasible), Raw: formatCSVNumber(&s.PFeasible)}
	}
	if s.BusiestResource != nil {
		row[utilization] = shareCell(s.BusiestResource.Utilisation)
	}
	return row
}

// dataScenarioTable lists the scenarios that differ from the planned one only in the amount of data. It returns nil without any.
func dataScenarioTable(p *ReportInput, own *planfile.Scenario) *page.Table {
	if len(p.DataScenarios) == 0 {
		return nil
	}
	t := &page.Table{Name: "what-if-data", Label: "Servers and cost by amount of data", TextColumns: map[int]bool{1: true, 3: true},
		Head: []string{"Data", "Servers", "Per month", "Bottleneck"}}
	for _, s := range p.DataScenarios {
		if s.LoadFactor == own.LoadFactor && s.FailureTolerance == own.FailureTolerance && s.Price == own.Price {
			v := scenarioValues(p, &s)
			t.AddRow(textCell(scenarioLabels(p, &s)[0]), textCell(v[serversIndex].Text),
				priceCell(s.USDPerMonth, s.DerivedPrice), textCell(v[bottleneckIndex].Text))
		}
	}
	return t
}

// zoneToleranceValue returns the cost of a cluster that survives the loss of a zone. ok is false if no such cluster
// is known, or if the recommended cluster already survives that loss. Without scenarios, the cost comes from
// p.TradeOffs, which covers only the recommended machine type.
func zoneToleranceValue(p *ReportInput, n *requirementsView) (v page.KeyNumber, ok bool) {
	b := p.Best()
	zone := planfile.FailureTolerance{FailNodes: 1, FailRacks: 1}

	var survivor planfile.Recommendation
	if i := slices.IndexFunc(p.TradeOffs, func(t planfile.RedundancyTradeOff) bool { return t.FailRacks > 0 && t.Nodes > 0 }); i >= 0 {
		t := &p.TradeOffs[i]
		survivor = planfile.NewRecommendation(&planfile.Candidate{Feasible: true, Type: b.Type, Nodes: t.Nodes, Racks: t.Racks,
			Cost: t.Cost, DerivedPrice: t.Cost != nil && t.Cost.DerivedPrice}, n.sites())
	}
	if own := p.plannedScenario(); own != nil {
		if s := p.scenario(zone, own.Price); s != nil && otherProviderTitle(p, s) == "" { // only the same provider is comparable
			survivor = s.Recommendation
		}
	}
	if survivor.Nodes == 0 || toleratedFailures(b).FailRacks > 0 {
		return v, false
	}

	own := planfile.NewRecommendation(b, n.sites())
	v = page.KeyNumber{Label: "To survive a zone", Text: explain.FormatServers(survivor.Servers),
		Note: "in " + display.Plural(survivor.Racks, "zone")}
	if survivor.USDPerMonth != nil {
		v.Note = joinNonEmpty(", ", "per month for "+v.Text+" "+v.Note, explain.CostChange(&own, &survivor))
		v.Text = formatPrice(survivor.USDPerMonth, survivor.DerivedPrice)
		v.Note = joinNonEmpty("; ", v.Note, machineCostText(&survivor))
	}
	return v, true
}

// machineCostText states the cost of the machines, or returns "" if they make up the whole bill. The split matters
// because traffic between zones can cost several times as much as the machines.
func machineCostText(a *planfile.Recommendation) string {
	if a.USDPerMonth == nil || a.USDPerHour == nil || a.Nodes == 0 {
		return ""
	}
	usd := *hourlyToMonthly(a.USDPerHour) * float64(a.Servers) / float64(a.Nodes)
	if *a.USDPerMonth-usd < 1 {
		return ""
	}
	return formatPrice(&usd, a.DerivedPrice) + " of it for servers"
}
