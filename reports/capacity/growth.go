package capacity

import (
	"cmp"
	"fmt"

	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
)

func addGrowth(d *page.Document, p *ReportInput) {
	if p.Best() != nil {
		d.Add("growth", "Growth", growthBlocks(p)...)
	}
}

// growthBlocks shows when the cluster becomes too small and how it should grow.
func growthBlocks(p *ReportInput) []page.Block {
	f := p.MonthsUntilFull
	if f == nil {
		return []page.Block{page.Placeholder("The requirements state no growth. Set growth-per-month to see when the cluster runs out of capacity.")}
	}
	text := "At the stated growth rate, the cluster has enough capacity for more than ten years."
	if f.P50 != nil {
		text = "At the median growth rate, the recommended cluster runs out of capacity in " + explain.FormatMonths(f.P50) + "."
	}
	if len(p.Growth) > 0 {
		text += " Each quarter starts from the cluster of the quarter before."
	}

	// The percentiles of f are those of the remaining time, so fast growth corresponds to f.P10.
	t := &page.Table{Name: "growth", Label: "Time until the cluster is full", Head: []string{"Growth rate", "Full in"},
		Rows: [][]page.Cell{page.TextCells("Fast (90th percentile)", explain.FormatMonths(f.P10)), page.TextCells("Median", explain.FormatMonths(f.P50)),
			page.TextCells("Slow (10th percentile)", explain.FormatMonths(f.P90))}}
	return []page.Block{page.Text(text), growthChart(p), quarterTable(p), collapseTable("Range of the estimate", t)}
}

// growthChart draws the monthly cost over time, or the number of servers if there is no price.
// Each expansion is labeled with the new cluster.
func growthChart(p *ReportInput) *page.Figure {
	if len(p.Growth) == 0 {
		return timeUntilFullChart(p.MonthsUntilFull)
	}

	best := p.Best()
	panel := chart.Panel{Unit: "cost per month", Y: chart.UnitDollars, X: chart.UnitInteger, XUnit: "months from now", ShowBandLabels: true, Height: 150,
		Alt: "The cheapest cluster that keeps up with the stated growth, evaluated every three months."}

	// The axis has one unit, so a single cluster without a price makes it count servers.
	hasPrices := monthlyTotal(best) != nil
	for _, q := range p.Growth {
		if q.Nodes > 0 && q.USDPerMonth == nil {
			hasPrices = false
		}
	}
	if !hasPrices {
		panel.Unit = "servers"
		panel.Y = chart.UnitInteger
	}
	value := func(nodes int, usd *float64) float64 {
		if hasPrices && usd != nil {
			return *usd
		}
		return float64(nodes)
	}

	s := chart.Series{Color: chart.Blue, Step: true, Dots: true, Points: []chart.Point{{Y: value(best.Nodes, monthlyTotal(best))}}}
	panel.Bands = []chart.Band{{Edge: &chart.Grey, Label: formatCluster(best.Nodes, best.Type)}}
	for _, q := range p.Growth {
		panel.To = max(panel.To, q.Months*1.02)
		if q.Nodes == 0 {
			panel.Bands = append(panel.Bands, chart.Band{From: q.Months, To: q.Months, Edge: &chart.Red, Label: "no cluster fits"})
			break
		}
		s.Points = append(s.Points, chart.Point{X: q.Months, Y: value(q.Nodes, q.USDPerMonth)})
		if q.Step != "" {
			panel.Bands = append(panel.Bands, chart.Band{
				From:  q.Months,
				To:    q.Months,
				Edge:  &chart.Grey,
				Label: formatCluster(q.Nodes, q.Type),
			})
		}
	}

	panel.Series = []chart.Series{s}
	return page.Draw("growth", panel.Alt, panel, chart.WideWidth)
}

// timeUntilFullChart shows the time until the cluster is full, for a plan without expansion steps.
func timeUntilFullChart(f *planfile.MonthsUntilFull) *page.Figure {
	if f.P10 == nil {
		return nil
	}
	const tenYears = 120.0 // months
	row := chart.Row{Label: "Full in", Text: explain.FormatMonths(f.P50),
		Spans: []chart.Span{{From: *f.P10, To: *cmp.Or(f.P90, new(tenYears)), Color: chart.Blue}}}
	if f.P50 != nil {
		row.Dots = []chart.Dot{{At: *f.P50, Color: chart.Blue}}
	}
	r := chart.RowChart{Unit: "months from now", Rows: []chart.Row{row},
		Alt: "Time until the cluster is full, from fast to slow growth. The line ends at ten years at most."}
	return page.Draw("growth", r.Alt, r, chart.WideWidth)
}

// quarterTable lists the cheapest expansion for each quarter.
func quarterTable(p *ReportInput) *page.Table {
	if len(p.Growth) == 0 {
		return nil
	}
	t := &page.Table{Name: "quarters", Label: "The cheapest expansion in each quarter", TextColumns: map[int]bool{3: true, 4: true},
		Head: []string{"After", "Records", "Probability without expansion", "Expansion", "Cluster", "Per month"}}
	for _, q := range p.Growth {
		after := "none fits"
		if q.Nodes > 0 {
			after = formatCluster(q.Nodes, q.Type)
		}
		t.Rows = append(t.Rows, []page.Cell{{Text: fmt.Sprintf("%.0f months", q.Months)},
			{Text: fmt.Sprintf("× %.2f", q.RecordsFactor)}, probabilityCell(q.PFeasibleBeforeStep),
			textCell(cmp.Or(q.Step, "none")), {Text: after}, priceCell(q.USDPerMonth, q.DerivedPrice)})
	}
	return t
}
