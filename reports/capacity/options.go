package capacity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
)

// costBar is a cluster in a chart of servers and cost.
type costBar struct {
	group        string // the store or machine type; each group gets a row if possible
	label        string
	provider     string // the provider's title, or empty
	nodes        int
	usdPerMonth  *float64 // nil if unknown
	recommended  bool
	derivedPrice bool
}

// compareByCost orders options by cost, then by size. Options without a price come last.
func compareByCost(a, b costBar) int {
	unknown := new(math.Inf(1))
	return cmp.Or(cmp.Compare(*cmp.Or(a.usdPerMonth, unknown), *cmp.Or(b.usdPerMonth, unknown)), cmp.Compare(a.nodes, b.nodes))
}

// shortlistOptions returns at most n options by ascending cost: the recommendation, the cheapest of
// each group, and then the cheapest others that have a price.
func shortlistOptions(list []costBar, n int) []costBar {
	slices.SortStableFunc(list, compareByCost)
	var chosen, first, rest []costBar
	seen := map[string]bool{}
	for _, o := range list {
		switch {
		case o.recommended:
			chosen = append(chosen, o)
		case !seen[o.group]:
			first = append(first, o)
		case o.usdPerMonth != nil || list[0].usdPerMonth == nil:
			rest = append(rest, o)
		}
		seen[o.group] = true
	}
	list = slices.Concat(chosen, first, rest)
	list = list[:min(len(list), n)]
	slices.SortStableFunc(list, compareByCost)
	return list
}

// optionChart draws a bar for the monthly cost of each option, or for its number of servers if
// no option has a price. It names the providers if they differ. It returns nil without options.
func optionChart(name, caption string, list []costBar, width float64) *page.Figure {
	if len(list) == 0 {
		return nil
	}
	priced := slices.ContainsFunc(list, func(o costBar) bool { return o.usdPerMonth != nil })
	mixed := slices.ContainsFunc(list, func(o costBar) bool { return o.provider != list[0].provider })
	r := chart.RowChart{Unit: "servers", X: chart.UnitInteger, Alt: caption, MinRowHeight: rowHeight(len(list), width),
		Legend: []chart.Swatch{{Name: "recommended", Color: chart.Blue}, {Name: "alternative", Color: chart.HeatMapColors[2]}}}
	if priced {
		r.Unit, r.X = "cost per month", chart.UnitDollars
	}
	for _, o := range list {
		row, ink := chart.Row{Label: o.label, Text: explain.FormatServers(o.nodes)}, chart.HeatMapColors[2]
		if mixed {
			row.Label = joinNonEmpty(": ", o.provider, o.label)
		}
		if o.recommended {
			ink = chart.Blue
		}
		switch {
		case o.usdPerMonth != nil:
			row.Text += ", " + formatPrice(o.usdPerMonth, o.derivedPrice)
			row.Bars = []chart.Bar{{To: *o.usdPerMonth, Color: ink}}
		case priced:
			row.Text += ", no price"
		default:
			row.Bars = []chart.Bar{{To: float64(o.nodes), Color: ink}}
		}
		r.Rows = append(r.Rows, row)
	}
	return page.Draw(name, caption, r, width)
}

// rowHeight returns a row height with which a half-width chart of n rows fills its card.
func rowHeight(n int, width float64) float64 {
	if width > chart.HalfWidth {
		return 0
	}
	return min(216/float64(n), 56)
}

// summaryChart returns the summary's main chart and its title. It compares the stores if there
// are several, and otherwise the machine types.
func summaryChart(p *ReportInput) (title string, f *page.Figure) {
	list, title := storeOptions(p.stores()), "Servers and cost by store"
	caption := "The smallest clusters that meet the requirements. RF is the replication factor."
	if len(list) < 2 {
		list, title = machineOptions(p), "Servers and cost by server type"
		if len(list) > 0 && !slices.MinFunc(list, compareByCost).recommended {
			caption += " The text below the options says why the cheapest is not recommended."
		}
	}
	return title, optionChart("options", caption, shortlistOptions(list, maxSummaryRows), chart.HalfWidth)
}

// machineOptions returns the cheapest feasible layout of each machine type.
func machineOptions(p *ReportInput) (list []costBar) {
	seen := map[string]bool{}
	if b := p.Best(); b != nil {
		seen[b.Type] = true
	}
	sites := p.readRequirements().sites()
	for i, c := range p.Candidates {
		chosen := p.RecommendedIndex != nil && *p.RecommendedIndex == i
		if !c.Feasible || seen[c.Type] && !chosen {
			continue
		}
		seen[c.Type] = true
		label := fmt.Sprintf("%s, RF %d", c.Type, c.Copies)
		if c.Racks > 1 {
			label += fmt.Sprintf(", %d zones", c.Racks)
		}
		list = append(list, costBar{c.Type, label, catalog.ProviderTitle(c.Provider), c.Nodes * sites,
			monthlyTotal(&c), chosen, c.DerivedPrice})
	}
	return list
}

// maxChartRows limits the rows of a full-width chart. Tables may have more rows.
const maxChartRows = 12

func machineChart(p *ReportInput) *page.Figure {
	return optionChart("cost", "The cheapest cluster of each server type that meets the requirements.",
		shortlistOptions(machineOptions(p), maxChartRows), chart.WideWidth)
}

func tradeOffChart(p *ReportInput) *page.Figure {
	var list []costBar
	sites := p.readRequirements().sites()
	for _, t := range p.TradeOffs {
		o := costBar{label: fmt.Sprintf("Survives %s, RF %d", explain.Reword(t.ToleranceText), t.Copies), nodes: t.Nodes * sites, recommended: t.Chosen}
		if t.Racks > 1 && t.FailRacks == 0 {
			o.label += fmt.Sprintf(", %d zones", t.Racks)
		}
		if t.Cost != nil {
			o.usdPerMonth = &t.Cost.USDPerMonth
			o.derivedPrice = t.Cost.DerivedPrice
		}
		if t.Nodes > 0 {
			list = append(list, o)
		}
	}
	return optionChart("redundancy", "The smallest cluster of "+p.Best().Type+" for each level of redundancy.", list, chart.WideWidth)
}

// remedyTable lists the changes that would make infeasible requirements feasible.
func remedyTable(p *ReportInput) *page.Table {
	if len(p.Remedies) == 0 {
		return nil
	}
	t := &page.Table{Name: "remedies", Label: "Changes that make the requirements feasible",
		Head: []string{"Change to the requirements", "Cluster", "Per month"}, TextColumns: map[int]bool{1: true}}
	for _, r := range p.Remedies {
		t.AddRow(keyCell(strings.Join(append([]string{r.Override}, r.ExtraOverrides...), ", ")), textCell(formatCluster(r.Nodes, r.Type)),
			priceCell(cmp.Or(r.USDPerMonth, hourlyToMonthly(r.USDPerHour)), r.DerivedPrice))
	}
	return t
}
