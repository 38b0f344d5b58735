package planfile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"headroom/planner/fact"
)

// reshapeClusters converts the fields that describe clusters and their prices.
func reshapeClusters(doc object) {
	// A pod of release 0.6 fills its server, and has no separate request.
	if pod := doc.child("kubernetes"); pod["memory_request_bytes"] == nil {
		pod["memory_request_bytes"] = pod["memory_bytes"]
	}

	for _, o := range doc.objects("sizing.options") {
		o["derived_price"] = o["derived_price"] == true || o.child("cost")["derived_price"] == true
		o["storage"] = OnFlash
		if o["flash"] != true && (o.text("device") == "dram" || doc.child("sizing")["rig"] != nil) { // flash is as old as rig
			o["storage"] = InMemory
		}
		if o["today"] == true {
			o["kind"] = OptionCurrent
		}
	}
	// A disturbed sizing had a best and a worst case. The one that differs from the plan is its other possible answer.
	for _, r := range doc.objects("sizing.answer_range") {
		planned, other := r.child("planned"), "best_case"
		if best := r.child(other); best.number("servers") == planned.number("servers") && best.text("type") == planned.text("type") {
			other = "worst_case"
		}
		if sizing := doc.child("sizing"); r["moves"] == true {
			sizing["low_cpu_case"] = r[other]
		} else {
			sizing["holds_despite_disturbances"] = true
		}
	}
	for _, c := range slices.Concat(doc.objects("device_types.clusters"), doc.objects("device_types.clusters.fewest")) {
		if usd := c.number("usd_per_month"); usd > 0 { // a cell had the caveats of its bill instead of its parts
			traffic := usd * c.number("traffic_share")
			c["cost"], c["licensed"] = Bill{USDPerMonth: usd, Machines: usd - traffic, Replication: traffic}, c["license_not_included"]
		}
	}
	for _, q := range doc.objects("growth") {
		q["p_feasible_before"], q["p_feasible"] = q["p_feasible"], nil
	}
	reshapeKeptCluster(doc)
}

// reshapeKeptCluster converts a plan that keeps today's cluster without some margins, as releases up to 0.10 did. The
// recommendation stays, and gets a warning.
func reshapeKeptCluster(doc object) {
	for _, o := range doc.objects("options") {
		if o["kind"] == "with_margin" {
			o["kind"] = string(OptionPlanned)
		}
	}
	if doc.child("options").text("obstacle") != string(BelowMargin) {
		return
	}

	warnings, _ := doc["warnings"].([]any)
	codes := doc.child("note_codes")
	topics, _ := codes["warnings"].([]any)
	doc["warnings"] = append(warnings, "the recommended cluster lacks a safety margin, which an earlier release allowed; run plan again")
	codes["warnings"] = append(topics, "")
}

// reshapeScenarios joins the two lists of scenarios into one.
func reshapeScenarios(doc object) error {
	var list []Scenario
	rows, err := json.Marshal(slices.Concat(doc.objects("what_if"), doc.objects("what_if_data")))
	if err == nil {
		err = json.Unmarshal(rows, &list)
	}

	delete(doc, "what_if")
	if len(list) > 0 && len(list) <= maxScenarios {
		doc["what_if"] = Scenarios(list)
	}
	return err
}

// completeClusters derives the bills and the options that the plan lacks.
func (p *Plan) completeClusters(doc object) {
	sites, _ := strconv.Atoi(fmt.Sprint(doc.child("requirements.redundancy")["sites"]))
	sites = max(sites, 1)

	// Release 0.10 rounded the limits only to print them.
	for i, u := range p.Unknowns {
		if u.HoldsUpTo > 0 {
			p.Unknowns[i].HoldsUpTo = u.RoundLimit(u.HoldsUpTo)
		}
	}

	// The options of a sizing were in the order of their bills, with an index for the recommended one.
	if old := doc.child("sizing"); p.Sizing != nil && old["recommended"] != nil {
		options, i := p.Sizing.Options, int(old.number("recommended"))
		if i >= 0 && i < len(options) {
			p.Sizing.Options = slices.Concat(options[i:i+1], options[:i], options[i+1:])
			slices.SortStableFunc(p.Sizing.Options[1:], func(a, b SizingOption) int { return a.Score().Compare(b.Score()) })
		}
	}

	p.convertOldBills(sites)
	p.convertOldOptions(doc.child("instead"), sites)
}

// convertOldBills adds the bills that release 0.1 lacks. It has only the hourly price of the servers at one site.
func (p *Plan) convertOldBills(sites int) {
	monthly := func(usdPerHour *float64) float64 { return *usdPerHour * HoursPerMonth * float64(sites) }
	for i := range p.Candidates {
		if c := &p.Candidates[i]; c.Feasible && c.Cost == nil && c.USDPerHour != nil {
			c.Cost = &Bill{USDPerMonth: monthly(c.USDPerHour), Machines: monthly(c.USDPerHour), LacksTraffic: true}
		}
	}
	if b := p.Best(); b != nil && b.Cost != nil && len(p.CostItems) == 0 {
		p.CostItems = []BillItem{{Item: "machines", Name: "Servers", USDPerMonth: b.Cost.Machines,
			Basis: fact.New("bill:count", b.Nodes*sites, b.Type)}}
	}

	for _, o := range p.groupWinners() {
		o.Servers = cmp.Or(o.Servers, o.Nodes*sites)
		if o.USDPerMonth == nil && o.USDPerHour != nil && o.Cost == nil {
			o.USDPerMonth = new(monthly(o.USDPerHour))
		} else if o.USDPerMonth == nil && o.Cost != nil {
			o.USDPerMonth = &o.Cost.USDPerMonth
		}
	}

	// Up to 0.10, every level of redundancy had the recommended type.
	for i := range p.TradeOffs {
		if row, best := &p.TradeOffs[i], p.Best(); best != nil && row.Type == "" {
			row.Type, row.Provider = best.Type, best.Provider
		}
	}
}

// groupWinners returns the options that format1 describes only in part.
func (p *Plan) groupWinners() (list []*PlanOption) {
	for i := range p.Growth {
		list = append(list, &p.Growth[i].PlanOption)
	}
	for i := range p.Remedies {
		list = append(list, &p.Remedies[i].PlanOption)
	}
	for i := range p.TradeOffs {
		list = append(list, &p.TradeOffs[i].PlanOption)
	}
	for i := range cmp.Or(p.Sizing, &Sizing{}).Options {
		list = append(list, &p.Sizing.Options[i].PlanOption)
	}
	return list
}

// convertOldOptions gives the plan a current table of options.
func (p *Plan) convertOldOptions(instead object, sites int) {
	best := p.Best()
	if best == nil {
		return
	}

	// Up to 0.4, the recommendation is the only option.
	if len(p.Options) == 0 {
		o := NewOption(best, sites)
		o.Kind, o.Store, o.Recommended = OptionPlanned, p.RecommendedStore(), true
		p.Options = []PlanOption{o}
		if instead["keep"] == true {
			p.Options[0].Kind = OptionCurrent
		}
	}

	// Old plans may keep today's cluster although too little is known to evaluate it. Its candidate has no results.
	if best.Rule == "not_checked" || p.Options[0].Obstacle.Outcome == Unchecked {
		p.RecommendedIndex = nil
		p.Options[0].Obstacle = Obstacle{Outcome: Unchecked}
	}

	// Up to 0.10, the list price of today's servers was part of a separate comparison.
	if today := p.Option(OptionCurrent); today != nil && instead.number("list_usd_per_hour") > 0 {
		today.ShareOfListPrice = instead.number("usd_per_hour") / instead.number("list_usd_per_hour")
	}

	// The number of servers no longer makes a kind of option or a change.
	const otherSize Change = "other_size"
	for i := range p.Options {
		o := &p.Options[i]
		if o.Kind == "fewer_servers" {
			o.Kind = OptionPlanned
		}
		o.Changes = slices.DeleteFunc(o.Changes, func(c Change) bool { return c == otherSize })
		if o.Obstacle.Change == otherSize {
			o.Obstacle.Change = cmp.Or(o.Changes...)
		}
	}
	p.Options = withoutRepeatedDeviceRows(p.Options)
}

// withoutRepeatedDeviceRows removes each option that has the same kind and machines as an option before it, but another
// device type. Old sizings have such duplicates.
func withoutRepeatedDeviceRows(options []PlanOption) (list []PlanOption) {
	for _, o := range options {
		repeats := func(x PlanOption) bool {
			return x.Device != o.Device && x.Kind == o.Kind && x.SameMachines(&o)
		}
		if !slices.ContainsFunc(list, repeats) {
			list = append(list, o)
		}
	}
	return list
}
