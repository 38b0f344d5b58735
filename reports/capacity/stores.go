package capacity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// storeRow is one store in a comparison.
type storeRow struct {
	*planfile.StoreResult
	title       string
	plan        *planfile.Plan // empty if the store's plan file is not readable
	recommended bool
}

// stores returns the compared stores, or nil if the plan is about one store only.
func (r *ReportInput) stores() (rows []storeRow) {
	for i, p := range r.storePlans {
		c := r.comparison
		s := &c.Stores[i]
		rows = append(rows, storeRow{s, model.StoreID{Name: s.Store, Version: s.Version}.Title(), p, c.Recommended != nil && *c.Recommended == i})
	}
	return rows
}

// storesDecide reports whether the short answer needs the table of stores, because they were tested or none is recommended.
func storesDecide(v *view) bool {
	return !isFeasible(v) || slices.ContainsFunc(v.stores(), func(r storeRow) bool { return r.KillTest != nil })
}

// comparisonConditions names the stores that the table of options lacks, and the terms on which the others are compared.
func comparisonConditions(v *view) (list []string) {
	for _, r := range v.stores() {
		switch {
		case len(r.UnsupportedFeatures) > 0:
			list = append(list, "Ruled out: "+explain.MissingFeaturesText(r.plan)+".")
		case r.Servers == 0 && isFeasible(v):
			list = append(list, "Ruled out: "+r.title+" has no feasible cluster.")
		case r.Servers == 0:
			list = append(list, r.title+": "+r.Reason)
		case !r.recommended && explain.UnpricedLicense(r.plan) != "":
			list = append(list, "The cost of "+r.title+" excludes licenses.")
		}
	}
	if i := slices.IndexFunc(v.stores(), func(r storeRow) bool { return r.DeviceFill > 0 }); i >= 0 {
		list = append(list, "Every store fills its devices to at most "+display.Percent(v.stores()[i].DeviceFill)+".")
	}
	return list
}

// deviceFillNote says that another store in the table of options fills its devices less than the recommended one, or is empty.
func deviceFillNote(v *view) string {
	i := slices.IndexFunc(v.Options, func(o planfile.PlanOption) bool { return o.DeviceFill > 0 })
	if i < 0 || v.comparison != nil || v.level == levelShort {
		return ""
	}
	o := &v.Options[i]
	return fmt.Sprintf("%s fills its devices only to %s. To compare at the same fill, use --store %s,%s.",
		o.Store.Title(), display.Percent(o.DeviceFill), v.Store.Name, o.Store.Name)
}

// storeAlerts lists the findings about the stores that are not recommended, as far as they could change the choice.
func storeAlerts(v *view) (list page.Verdicts) {
	for _, r := range v.stores() {
		if r.recommended {
			continue
		}
		for _, alert := range planAlerts(r.plan, v.medium) {
			list = append(list, page.Verdict{Level: "warn", Rule: r.title + ", " + strings.ToLower(alert.Rule), Text: alert.Text})
		}
		if text := explain.LowCPUText(r.plan); text != "" && len(v.Options) > 0 && r.plan.Sizing.LowCPUCase.IsClearlyCheaperThan(&v.Options[0]) {
			list = append(list, page.Verdict{Level: "warn", Rule: r.title, Text: text})
		}
	}
	return list
}

// storeBlocks compares the stores. In CSV, the latencies are in µs and the failover time is in ms.
func storeBlocks(v *view) []page.Block {
	t := &page.Table{Name: "stores", Label: "Stores compared on the same workload", TextColumns: map[int]bool{8: true},
		Head: []string{"Store", "Servers", "Per month", "Read p99", "Write p99", "Failover time", "Failed operations",
			"Acknowledged writes lost", "Verification"}, Transposable: true}
	var loads []string
	for _, r := range v.stores() {
		purchase := []page.Cell{textCell(r.title), {Text: "not feasible", Faint: true}, {}}
		if r.recommended {
			purchase[0].Note = "recommended"
		}
		if r.Servers > 0 {
			purchase[1] = page.Cell{Text: explain.ServersName(r.Servers, r.Type), Raw: fmt.Sprint(r.Servers)}
			purchase[2] = priceCell(r.USDPerMonth, r.plan.Summarize().DerivedPrice)
		}

		results := predictedCells(r.plan)
		if r.KillTest != nil {
			results = r.measuredCells()
			loads = slices.Compact(append(loads, display.Thousands(r.KillTest.OpsPerSec)))
		}
		t.AddRow(slices.Concat(purchase, results, []page.Cell{verdictCell(r.Outcome)})...)
	}

	if len(loads) == 0 {
		return withNotes(t)
	} else if v.level == levelShort { // the table of options has the servers and the bills
		return withNotes(t.WithoutColumns("Servers", "Per month"),
			"Measured at "+strings.Join(loads, " and ")+" operations/s, on a test cluster in which one node was killed.")
	}
	return withNotes(t, "Latency, failover time, failed operations and lost writes were measured at "+strings.Join(loads, " and ")+
		" operations per second on a test cluster that lost one node to a process kill. Failed operations include those in doubt.")
}

// measuredCells returns the results of the store's failure test, from the read p99 to the lost writes.
func (r *storeRow) measuredCells() []page.Cell {
	k := r.KillTest
	duration := func(v *float64, format func(float64) string) page.Cell {
		if v == nil {
			return notMeasured
		}
		return withBoundMark(numberCell(v, format), atMost, k.Disturbed)
	}

	// The test kills a process. Some stores take longer to notice the loss of a whole server.
	failover := duration(k.FailoverMS, display.Millis)
	if seconds := explain.FailoverSeconds(r.plan); seconds != nil && k.FailoverMS != nil {
		failover.Note = "server loss: " + display.Seconds(*seconds)
	}
	lost := notMeasured
	if n := k.LostWrites; n != nil {
		lost = numberCell(new(float64(*n)), display.Thousands)
		lost.Note, lost.Bad = "of "+display.Thousands(float64(k.AcknowledgedWrites)), *n > 0
	}
	failed := numberCell(new(float64(k.Failed)), display.Thousands)

	// The verification kills servers too, at the planned load. A success under a light load must not hide its failure.
	if r.plan.Verification.FailedFailureTest() {
		failover = page.Cell{Text: "failed", Note: "at the planned load", Bad: true}
		failed = failover
		if !lost.Bad {
			lost = failover
		}
	}
	return []page.Cell{duration(k.ReadP99US, units.FormatMicros), duration(k.WriteP99US, units.FormatMicros), failover, failed, lost}
}

// predictedCells is like measuredCells, with the predictions of a plan for its healthy cluster.
func predictedCells(p *planfile.Plan) []page.Cell {
	predicted := func(c page.Cell, value *float64) page.Cell {
		return page.Cell{Text: c.Text, Note: "predicted", Raw: formatCSVNumber(new(1e3 * *value))}
	}

	cells := slices.Repeat([]page.Cell{notMeasured}, 5)
	if best := p.Best(); best != nil && len(best.States) > 0 && !p.HasDefaultLatency() { // the default is the same for all stores
		if healthy := &best.States[0]; healthy.P99 != nil && healthy.WriteP99 != nil {
			cells[0] = predicted(readP99Cell(p, healthy), healthy.P99)
			cells[1] = predicted(numberCell(healthy.WriteP99, display.Millis), healthy.WriteP99)
		}
	}
	if seconds := explain.FailoverSeconds(p); seconds != nil {
		cells[2] = predicted(numberCell(seconds, display.Seconds), seconds)
	}
	return cells
}

// guaranteeBlocks describes the layout and the guarantees of the plan's store, or those of each compared store with its
// settings and its verification.
func guaranteeBlocks(v *view) (blocks []page.Block) {
	if v.comparison == nil && isFeasible(v) {
		return texts(joinNonEmpty(" ", append([]string{explain.StoreText(v.Plan)}, fact.Texts(v.Guarantees)...)...))
	}

	for _, r := range v.stores() {
		text := "Not feasible: " + r.Reason
		if r.Servers > 0 {
			text = joinNonEmpty(" ", append([]string{explain.StoreText(r.plan)}, r.Guarantees...)...)
		}

		more := page.Details{Summary: "Settings and notes", Blocks: notes(r.Notes...)}
		more.Blocks = append(more.Blocks, notes("Verification: "+cmp.Or(explain.VerifiedText(r.plan), r.OutcomeText, "none"))...)
		if r.plan.Verification != nil {
			more.Blocks = append(more.Blocks, notes(verdictReasons(r.plan.Verification)...)...)
		}
		var settings page.Code
		for _, name := range slices.Sorted(maps.Keys(r.Settings)) {
			settings += page.Code(name + " " + r.Settings[name] + "\n")
		}
		if settings != "" {
			more.Blocks = append(more.Blocks, settings)
		}
		blocks = append(blocks, page.Heading(r.title), page.Text(text), more)
	}

	if c := v.comparison; c != nil && c.Host != "" {
		blocks = slices.Concat(blocks, []page.Block{page.Heading("Method")}, notes("Measured on "+c.Host+"."), notes(c.Notes...))
	}
	return blocks
}
