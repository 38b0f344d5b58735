package capacity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// storeRow is one store in a comparison. Cell.Raw is in µs for the latencies, and in ms for the failover time.
type storeRow struct {
	*planfile.StoreResult
	title         string
	plan          *planfile.Plan // empty if the store's plan file is not readable
	recommended   bool
	isPredicted   bool // the latencies and the failover time come from the plan, and are labeled so
	whyNotChecked string

	readP99, writeP99, failover, lostWrites, failedOps page.Cell
}

var notMeasured = page.Cell{Text: "not measured", Faint: true}

// optionalCell returns a cell for a value that may be missing.
func optionalCell(v *float64, text string) page.Cell {
	if v == nil {
		return notMeasured
	}
	return page.Cell{Text: text, Raw: formatCSVNumber(v)}
}

// withOrigin appends the origin of a value to the cell's text. It does not use the cell's note, which some outputs hide.
func withOrigin(c page.Cell, origin string) page.Cell {
	if c != notMeasured {
		c.Text += " (" + origin + ")"
	}
	return c
}

// stores returns the compared stores, or nil if the plan is about one store only.
func (r *ReportInput) stores() (rows []storeRow) {
	c := r.comparison
	if c == nil {
		return nil
	}
	for i := range c.Stores {
		row := newStoreRow(&c.Stores[i], cmp.Or(r.storePlans[i], &planfile.Plan{}))
		row.recommended = c.Recommended != nil && *c.Recommended == i
		rows = append(rows, row)
	}
	return rows
}

// newStoreRow returns a row with the results of the store's failure test or, without a test, the plan's predictions.
func newStoreRow(s *planfile.StoreResult, p *planfile.Plan) storeRow {
	r := storeRow{StoreResult: s, plan: p, title: model.StoreID{Name: s.Store, Version: s.Version}.Title(),
		readP99: notMeasured, writeP99: notMeasured, failover: notMeasured, lostWrites: notMeasured, failedOps: notMeasured}

	switch {
	case s.Outcome == planfile.NotChecked && p.Verification != nil:
		r.whyNotChecked = explain.WhyNotChecked(p.Verification)
	case s.Outcome == planfile.NotChecked:
		r.whyNotChecked = s.OutcomeText
	case s.Outcome == planfile.Consistent && len(s.UnconfirmedReasons) > 0:
		r.whyNotChecked = "the capacity is an estimate"
	}

	if s.KillTest != nil {
		r.setMeasured()
	} else if b := p.Best(); b != nil && len(b.States) > 0 {
		r.setPredicted(&b.States[0])
	}
	return r
}

// setMeasured fills in the results of the failure test.
func (r *storeRow) setMeasured() {
	k := r.KillTest
	r.readP99 = withBoundMark(optionalCell(k.ReadP99US, formatLatency(k.ReadP99US)), "≤ ", k.Disturbed)
	r.writeP99 = withBoundMark(optionalCell(k.WriteP99US, formatLatency(k.WriteP99US)), "≤ ", k.Disturbed)

	// The test kills a process. Some stores take longer to notice the loss of a whole server.
	r.failover = withBoundMark(optionalCell(k.FailoverMS, formatMillis(k.FailoverMS)), "≤ ", k.Disturbed)
	if crash := scaleOptional(k.FailoverMS, 1e-3); crash != nil && r.machineFailover(*crash) > *crash {
		r.failover.Note = "server loss: about " + formatDuration(new(r.machineFailover(*crash)))
	}

	r.failedOps = page.Cell{Text: display.Thousands(float64(k.Failed)), Raw: fmt.Sprint(k.Failed)}
	if lost := k.LostWrites; lost != nil {
		r.lostWrites = page.Cell{Text: display.Thousands(float64(*lost)), Raw: fmt.Sprint(*lost), Bad: *lost > 0,
			Note: "of " + display.Thousands(float64(k.AcknowledgedWrites))}
	}
}

// setPredicted fills in the plan's predictions for the healthy cluster.
func (r *storeRow) setPredicted(healthy *planfile.StateLoad) {
	p := r.plan
	r.isPredicted = true
	if !p.HasDefaultLatency() { // the default is the same for all stores
		r.readP99 = optionalCell(scaleOptional(healthy.P99, 1e3), formatMillis(healthy.P99))
		r.writeP99 = optionalCell(scaleOptional(healthy.WriteP99, 1e3), formatMillis(healthy.WriteP99))
	}
	if p.VerificationBasis != nil && p.VerificationBasis.Model != nil {
		seconds := new(r.machineFailover(p.VerificationBasis.Model.Failover.P50))
		r.failover = optionalCell(scaleOptional(seconds, 1e3), formatDuration(seconds))
	}
}

// machineFailover returns the store's failover time after the loss of a machine, given the time after a process crash.
func (r *storeRow) machineFailover(seconds float64) float64 {
	s, err := registry.Open(model.StoreID{Name: r.Store})
	if err != nil { // the file may come from a later release that knows more stores
		return seconds
	}
	return store.MachineFailoverTime(s, seconds)
}

// notes returns the notes on the store, its verification and its failure test.
func (r *storeRow) notes() []string {
	list := slices.Clone(r.Notes)
	if r.plan.Verification != nil {
		list = slices.Concat(list, verdictLines(r.plan), verdictReasons(r.plan.Verification))
	} else if r.OutcomeText != "" {
		list = append(list, "Verification: "+strings.TrimSuffix(r.OutcomeText, ".")+".")
	}
	if k := r.KillTest; k != nil {
		list = append(list, fmt.Sprintf("Failure test: 1 of %d nodes was killed at %s operations per second, and %s operations failed or are in doubt. Run folder: %s.",
			k.Nodes, display.Thousands(k.OpsPerSec), r.failedOps.Text, k.Run))
	}
	return list
}

func (r *storeRow) hasDerivedPrice() bool { return r.plan.Summarize().DerivedPrice }

// storeTable compares the stores on the same requirements. Each output shows only some of the columns, because none has
// room for all. It returns nil without a comparison.
func storeTable(rows []storeRow) *page.Table {
	if len(rows) == 0 {
		return nil
	}

	t := &page.Table{Name: "stores", Label: "Stores compared on the same workload",
		Head: []string{"Store", "Servers", "Layout", "Per month", "Bottleneck", "CPU costs", "Verification",
			"Failure test at", "Read p99", "Write p99", "Failover time", "Failed operations", "Acknowledged writes lost"},
		TextColumns: map[int]bool{2: true, 4: true, 5: true, 6: true}}
	for _, r := range rows {
		name := textCell(r.title)
		if r.recommended {
			name.Note = "recommended"
		}
		purchase := []page.Cell{name, {Text: "not feasible", Faint: true}, {}, {}, {}, {}}
		if r.Servers > 0 {
			purchase = []page.Cell{name, {Text: formatCluster(r.Servers, r.Type), Raw: fmt.Sprint(r.Servers)},
				textCell(fmt.Sprint("RF ", r.Copies, shardText(r.Shards))), priceCell(r.USDPerMonth, r.hasDerivedPrice()),
				textCell(planfile.BottleneckLabel(r.Bottleneck)), textCell(string(r.Origin))}
		}

		verdict := verdictCell(r.Outcome)
		verdict.Note = r.whyNotChecked
		verdict.Bad = r.Outcome == planfile.Refuted
		if r.isPredicted {
			r.readP99 = withOrigin(r.readP99, "predicted")
			r.writeP99 = withOrigin(r.writeP99, "predicted")
			r.failover = withOrigin(r.failover, "estimated")
		}

		load := textCell("not run")
		if r.KillTest != nil {
			load = textCell(display.Thousands(r.KillTest.OpsPerSec) + " ops/s")
		}
		t.AddRow(append(purchase, verdict, load, r.readP99, r.writeP99, r.failover, r.failedOps, r.lostWrites)...)
	}
	return t
}

// storeSummaryTable returns the columns of storeTable that fit on the first page of a report.
func storeSummaryTable(rows []storeRow) *page.Table {
	return storeTable(rows).SelectColumns("Store", "Servers", "Per month", "Read p99", "Write p99", "Failover time",
		"Failed operations", "Acknowledged writes lost", "Verification")
}

// storeLoadNote states the loads at which the stores were sized and tested. It returns nil without
// a comparison.
func storeLoadNote(rows []storeRow, n *requirementsView) page.Block {
	if len(rows) == 0 {
		return nil
	}
	text := "Servers and cost are for a peak of " + display.LargeCount(n.peakRate()) + " operations per second."

	var loads []string
	for _, r := range rows {
		if r.KillTest == nil || r.KillTest.OpsPerSec == 0 {
			continue
		}
		if load := display.Thousands(r.KillTest.OpsPerSec); !slices.Contains(loads, load) {
			loads = append(loads, load)
		}
	}

	if len(loads) > 0 {
		text += " Latency, failover time, failed operations and lost writes were measured at " + strings.Join(loads, " and ") +
			" operations per second on a test cluster that lost one node to a process kill. Failed operations include those in doubt."
	}
	if slices.ContainsFunc(rows, func(r storeRow) bool { return r.isPredicted }) {
		text += " Estimated failover times are for the loss of a server."
	}
	return page.Note(joinNonEmpty(" ", text, storeFillText(rows)))
}

// storeFillText states the device fill at which the stores were compared, or returns "" if there is none.
func storeFillText(rows []storeRow) string {
	for _, r := range rows {
		if r.DeviceFill > 0 {
			return "Every store fills its devices to at most " + display.Percent(r.DeviceFill) + " (limits.device)."
		}
	}
	return ""
}

// storeDetails describes the layout, guarantees and settings of each compared store, or the
// guarantees of the plan's only store.
func storeDetails(p *ReportInput) (blocks []page.Block) {
	rows := p.stores()
	if len(rows) == 0 && len(p.Guarantees) > 0 {
		return []page.Block{page.Heading(p.RecommendedStore().Title()), page.Text(strings.Join(p.Guarantees, " "))}
	}

	for _, r := range rows {
		text := "Not feasible: " + r.Reason + "."
		if r.Servers > 0 {
			text = fmt.Sprintf("%s, replication factor %d%s.", formatCluster(r.Servers, r.Type), r.Copies, shardText(r.Shards))
		}
		if r.Bottleneck != "" {
			text += " Bottleneck: " + planfile.BottleneckLabel(r.Bottleneck) + "."
		}
		blocks = append(blocks, page.Heading(r.title), page.Text(text+" "+strings.Join(r.Guarantees, " ")))

		more := page.Details{Summary: "Settings and notes", Blocks: noteBlocks(r.notes()...)}
		var settings page.Code
		for _, name := range slices.Sorted(maps.Keys(r.Settings)) {
			settings += page.Code(name + " " + r.Settings[name] + "\n")
		}
		if settings != "" {
			more.Blocks = append(more.Blocks, settings)
		}
		if len(more.Blocks) > 0 {
			blocks = append(blocks, more)
		}
	}

	if c := p.comparison; c != nil && c.Host != "" {
		blocks = append(blocks, page.Heading("Method"), page.Note("Measured on "+c.Host+"."))
		blocks = append(blocks, noteBlocks(c.Notes...)...)
	}
	return blocks
}

func shardText(shards int) string {
	if shards == 0 {
		return ""
	}
	return ", " + display.Plural(shards, "shard")
}
