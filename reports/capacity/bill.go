package capacity

import (
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// hourlyToMonthly converts dollars per hour to dollars a month. It returns nil for nil.
func hourlyToMonthly(hour *float64) *float64 {
	if hour == nil {
		return nil
	}
	month := *hour * planfile.HoursPerMonth
	return &month
}

// monthlyTotal returns a candidate's monthly bill, or nil if it is unknown.
func monthlyTotal(c *planfile.Candidate) *float64 {
	if c.Cost == nil {
		return nil
	}
	return &c.Cost.USDPerMonth
}

func formatDollars(v *float64) string { return display.Optional(v, display.Dollars, page.Missing) }

func dollarCell(v *float64) page.Cell {
	return page.Cell{Text: formatDollars(v), Raw: formatCSVNumber(v), Faint: v == nil}
}

// priceCell is like dollarCell for an amount that pays for servers. It marks a derived price.
func priceCell(v *float64, derived bool) page.Cell {
	cell := dollarCell(v)
	cell.Text = formatPrice(v, derived)
	cell.DerivedPrice = derived && v != nil
	return cell
}

func formatPrice(v *float64, derived bool) string {
	return explain.MarkDerived(formatDollars(v), derived && v != nil)
}

// costNote lists the components of a candidate's total cost, and names its price type.
func costNote(c *planfile.Candidate, price catalog.PriceType) string {
	b := c.Cost
	where := ""
	if price != "" {
		where = ", " + explain.PriceName(price)
	}
	if w := explain.ProviderAndRegion(c.Provider, c.Region); w != "" {
		where += ", on " + w
	}
	if b.USDPerMonth == b.Machines {
		return "servers only" + where
	}
	return billParts(b) + where
}

// billParts lists the cost of the machines, and the other parts of a bill that are not zero.
func billParts(b *planfile.Bill) string {
	text := explain.Price(b.Machines, b.DerivedPrice) + " servers"
	add := func(usd float64, name string) {
		if usd > 0 {
			text += ", " + display.Dollars(usd) + " " + name
		}
	}
	add(b.Witness, "witness")
	add(b.Disks, "disks")
	add(b.Licenses, "licenses")
	add(b.Traffic(), "traffic")
	return text
}

// billBlocks returns the itemized cost of the recommended cluster and the costs it excludes.
func billBlocks(p *ReportInput) []page.Block {
	t := billTable(p)
	if t == nil {
		return []page.Block{page.Placeholder("The catalog has no price for this server type.")}
	}
	blocks := []page.Block{t}
	if len(p.CostExcluded) > 0 {
		blocks = append(blocks, page.Note("Not included: "+strings.Join(p.CostExcluded, "; ")+"."))
	}
	return blocks
}

// billTable itemizes the bill of the recommended cluster. It returns nil without a price.
func billTable(p *ReportInput) *page.Table {
	b := p.Best()
	if monthlyTotal(b) == nil {
		return nil
	}
	t := &page.Table{Name: "bill", Label: "Monthly bill of the recommended cluster",
		Head: []string{"Item", "Per month", "Basis"}, TextColumns: map[int]bool{2: true}}
	for _, item := range p.CostItems {
		name, isDerived := textCell(item.Name), false
		if item.Item == "machines" {
			name.Raw, isDerived = "Machines", b.DerivedPrice // scripts select the row by its name in CSV
		}
		t.Rows = append(t.Rows, []page.Cell{name, priceCell(&item.USDPerMonth, isDerived), {Text: item.Basis}})
	}
	t.Rows = append(t.Rows, []page.Cell{{Text: "Total"}, priceCell(monthlyTotal(b), b.DerivedPrice), {}})
	return t
}

// addTradeOffs adds the servers, cost and risk of each level of redundancy.
func addTradeOffs(d *page.Document, p *ReportInput) {
	if p.Best() != nil && len(p.TradeOffs) > 0 {
		d.Add("options", "Redundancy options with "+p.Best().Type, tradeOffTable(p),
			page.Note(explain.TradeOffNote(p.TradeOffs)))
	}
}

func tradeOffTable(p *ReportInput) *page.Table {
	t := &page.Table{Name: "redundancy-options", Label: "The fewest servers of type " + p.Best().Type + " for each level of redundancy",
		Head: []string{"Survives the loss of", "RF", "Zones", "Servers", "Per month",
			"Mean time to data loss", "Mean downtime per record and year", "Requirements not met"},
		CSVHead: releasedNames, TextColumns: map[int]bool{7: true}}

	for _, o := range p.TradeOffs {
		level := textCell(o.ToleranceText)
		misses := keyCell(strings.Join(o.MissedRequirements, ", "))
		if o.Nodes == 0 {
			t.AddRow(level, countCell(o.Copies), countCell(o.Racks),
				textCell("none"), textCell(""), textCell(""), textCell(""), textCell(o.Reason))
			continue
		}

		if o.Chosen {
			level.Note = "recommended"
			misses.Text = ""
		}
		cost := dollarCell(nil)
		if b := o.Cost; b != nil {
			cost = priceCell(&b.USDPerMonth, b.DerivedPrice)
			if b.USDPerMonth != b.Machines {
				cost.Note = billParts(b)
			}
			if b.LacksTraffic {
				cost.Note = "without traffic, which is unknown"
			}
		}

		t.AddRow(level, countCell(o.Copies), countCell(o.Racks), countCell(o.Nodes), cost,
			page.Cell{Text: formatYears(o.MTTDLYears), Raw: formatCSVNumber(o.MTTDLYears)},
			page.Cell{Text: formatDuration(o.DowntimeSecPerYear), Raw: formatCSVNumber(o.DowntimeSecPerYear)}, misses)
	}
	return t
}
