package capacity

import (
	"fmt"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
)

// billPoint is a cluster in a chart of the bill against the number of servers.
type billPoint struct {
	label       string
	servers     int
	usdPerMonth *float64 // nil if unknown
}

// drawBills draws the clusters of line as one curve, and each of marked as a labeled dot. If none of marked has a
// price, it draws their servers as bars.
func drawBills(name, caption string, line, marked []billPoint, width float64) *page.Figure {
	panel := chart.Panel{Unit: "cost per month", Y: chart.UnitDollars, X: chart.UnitInteger, XUnit: "servers", Height: 176, Alt: caption}
	add := func(s chart.Series, list ...billPoint) {
		for _, b := range list {
			if b.usdPerMonth != nil {
				s.Points = append(s.Points, chart.Point{X: float64(b.servers), Y: *b.usdPerMonth})
				panel.To = max(panel.To, 1.05*float64(b.servers))
			}
		}
		if len(s.Points) > 0 {
			panel.Series = append(panel.Series, s)
		}
	}

	bars := chart.RowChart{Unit: "servers", X: chart.UnitInteger, Alt: "The catalog has no prices, so the chart shows only the servers."}
	add(chart.Series{Color: chart.Grey, Dots: true}, line...)
	for i, b := range marked[:min(len(marked), maxChartRows)] {
		color := chart.LineColors[min(i, len(chart.LineColors)-1)]
		add(chart.Series{Name: b.label, Color: color, Dots: true}, b)
		bars.Rows = append(bars.Rows, chart.Row{Label: b.label, Text: explain.FormatServers(b.servers),
			Bars: []chart.Bar{{To: float64(b.servers), Color: color}}})
	}

	if len(panel.Series) == 0 {
		return page.Draw(name, bars.Alt, bars, width)
	}
	return page.Draw(name, caption, panel, width)
}

// maxLabeledFrontier is the most clusters that a frontier can have for all of them to get a label. A longer frontier is
// labeled only at its ends.
const maxLabeledFrontier = 4

// billChart draws the frontier of a plan that has a recommendation. The frontier consists of the feasible clusters that
// cost less than all smaller ones. The chart marks the recommendation, the frontier, today's cluster and the other
// stores of a comparison.
func billChart(p *ReportInput, name string, width float64) *page.Figure {
	pointOf := func(r *planfile.Recommendation) billPoint {
		label := formatCluster(r.Servers, r.Type)
		if r.Provider != p.Best().Provider {
			label = joinNonEmpty(", ", label, catalog.ProviderTitle(r.Provider))
		}
		return billPoint{label, r.Servers, r.USDPerMonth}
	}

	var line []billPoint
	marked := []billPoint{pointOf(new(p.Summarize()))}
	frontier := p.Frontier()
	for i := range frontier {
		b := pointOf(&frontier[i])
		line = append(line, b)
		isEnd := i == 0 || i == len(frontier)-1
		hasLabel := isEnd || len(frontier) <= maxLabeledFrontier
		if hasLabel && b.label != marked[0].label {
			marked = append(marked, b)
		}
	}

	if o := p.Option(planfile.OptionCurrent); o != nil && !o.Recommended {
		marked = append(marked, billPoint{"today", o.Servers, o.USDPerMonth})
	}
	for _, r := range p.stores() {
		if r.Servers > 0 && !r.recommended {
			marked = append(marked, billPoint{r.title, r.Servers * p.readRequirements().sites(), r.USDPerMonth})
		}
	}

	caption := "The blue dot is the recommendation."
	if len(line) > 1 {
		caption += " Each cluster on the line meets the requirements, and costs less than the smaller ones."
	}

	// The last cluster of the frontier is the cheapest. A difference of up to one dollar a month is ignored.
	if n := len(line); n > 0 && planfile.OrInf(line[n-1].usdPerMonth) < planfile.OrInf(marked[0].usdPerMonth)-1 {
		caption += " The text below the table says why the cheapest is not recommended."
	}
	return drawBills(name, caption, line, marked, width)
}

// tradeOffChart draws the recommended server type at each level of redundancy. It returns nil without any.
func tradeOffChart(p *ReportInput) *page.Figure {
	var list []billPoint
	for _, t := range p.TradeOffs {
		b := billPoint{label: fmt.Sprintf("%s, RF %d", t.ToleranceText, t.Copies), servers: t.Nodes * p.readRequirements().sites()}
		if t.Cost != nil {
			b.usdPerMonth = &t.Cost.USDPerMonth
		}
		if t.Nodes > 0 {
			list = append(list, b)
		}
	}
	if len(list) == 0 {
		return nil
	}
	return drawBills("redundancy", "The smallest cluster of "+p.Best().Type+" for each level of redundancy.", nil, list, chart.WideWidth)
}
