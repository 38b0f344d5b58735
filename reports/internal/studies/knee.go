package studies

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/runs"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

func kneeStudy(k *result.Knee) *Study {
	s := &Study{
		Kind: Kind{Title: "Maximum throughput", table: "probes", label: "Every rate tried", names: []string{"Probe", "phase"},
			percentiles: []string{"p50", "p99"}, details: []string{"beyond the SLO", "p99 during the fault"},
			notInDigest: []string{"beyond the SLO"}, digestSteps: 6},
		Study:      k.Study,
		Lead:       kneeLead(k),
		KeyNumbers: kneeValues(k),
		MeetsLimit: k.Confirmed,
	}
	for _, p := range k.Probes {
		s.Steps = append(s.Steps, probeStep(p))
	}

	s.facts.AddFact("Lowest failing rate", display.Optional(k.HighOpsPerSec, formatRate, ""))
	if b := k.Bottleneck; b.Text != "" {
		s.facts.AddFact("Limit", b.Resource+": "+b.Text)
	}
	if k.Replay != nil {
		s.facts.AddFact("Load", k.Replay.String())
	}

	s.addSections = func(d *page.Document, steps *page.Table) error {
		d.Add("curve", "Latency against throughput", page.OrPlaceholder(kneeChart(k), "Nothing to draw: no probe measured a latency."), steps)
		bottleneck := cmp.Or(k.Bottleneck.Text, "the bottleneck is unknown")
		d.Add("limit", "Bottleneck", page.Text(display.Capitalize(bottleneck)+"."), utilizationChart(k))
		if h := k.Hysteresis; h != nil && h.RecoveryOpsPerSec > 0 {
			d.Add("hysteresis", "After an overload", page.Text(hysteresisText(h)))
		}
		d.Add("audit", "Audit of all probes", page.OrPlaceholder(runs.AuditTable(k.Audit),
			"Lost writes were not looked for (no audit: "+cmp.Or(k.Audit.Why, "reason not recorded")+")."))
		return nil
	}
	s.footnote = "Failed operations count as infinitely slow."
	return s
}

func probeStep(p result.Probe) Step {
	step := Step{Names: page.TextCells(fmt.Sprint(p.N), p.Phase), Offered: rateCell(p.OfferedOpsPerSec), Achieved: rateCell(p.AchievedOpsPerSec),
		Latency: &p.Response, Details: make([]page.Cell, 1),
		Outcome: page.Cell{Text: string(p.Outcome), Bad: p.Outcome == result.SLOMissed}, Reason: p.Reason, Dir: p.Dir}
	if len(p.Tests) > 0 {
		worst := slices.MaxFunc(p.Tests, func(a, b result.LimitTest) int { return cmp.Compare(a.OverLimit, b.OverLimit) })
		step.Details[0] = tabular.CountCell(worst.OverLimit)
		step.Details[0].Note = "of " + display.Count(worst.Samples)
	}
	if p.MigrationResponse != nil { // the SLO applies to the time until redundancy is restored
		step.Details = append(step.Details, runs.PercentileCell(*p.MigrationResponse, "p99"))
	}
	return step
}

// faultClauses describes the values of result.Knee.DuringFault.
var faultClauses = map[string]string{
	"kill":            " while a node is killed and restarted",
	"term":            " while a node is stopped and restarted",
	"stop":            " while a node is paused",
	"rolling-restart": " throughout a rolling restart",
}

func kneeLead(k *result.Knee) string {
	slo := "the SLO of " + formatSLO(k.SLO) + faultClauses[k.DuringFault]
	if k.KneeOpsPerSec == nil { // a verdict gives the reason
		return "No rate was shown to meet " + slo
	}

	lead := formatRate(*k.KneeOpsPerSec) + " meets " + slo
	if k.HighOpsPerSec == nil {
		lead = "At least " + lead
	}
	if !k.Confirmed {
		lead += ", not confirmed by a longer run"
	}
	return lead
}

func kneeValues(k *result.Knee) page.KeyNumbers {
	rate := page.KeyNumber{Label: "Highest rate within the SLO", Text: display.Optional(k.KneeOpsPerSec, formatRate, "none"),
		Bad: k.KneeOpsPerSec == nil}
	if k.Confirmed {
		rate.Note = "confirmed by a run of " + display.MeasuredSeconds(k.ConfirmSec)
	} else if k.KneeOpsPerSec != nil {
		rate.Note = "not confirmed by a longer run"
	}
	if passed, _ := k.Contradiction(); passed != nil && !rate.Bad {
		rate.Note += "; the probes contradict each other"
		rate.Caution = true
	}

	p99 := runs.PercentileCell(k.Response, "p99")
	if p99.Faint {
		p99.Text = page.Missing
	}
	values := page.KeyNumbers{
		rate,
		{Label: "Lowest failing rate", Text: display.Optional(k.HighOpsPerSec, formatRate, page.Missing), Note: "the knee lies below it"},
		{Label: "p99 at the highest rate", Text: p99.Text, Note: p99.Note, Bad: p99.Bad},
	}
	if b := k.Bottleneck; b.Resource != "" && b.Resource != "unknown" {
		values = append(values, page.KeyNumber{Label: "Bottleneck", Text: b.Resource, Note: b.Node})
	}
	if ratio := k.MaxSendRateRatio; ratio != nil {
		values = append(values, page.KeyNumber{Label: "Generator capacity", Text: display.Factor(*ratio),
			Note: "its rate against a null target, relative to this load", Bad: *ratio < 1.2})
	}
	return values
}

// chartedLimit returns the first limit that applies to all operations and whose percentile the probes hold. The default
// is the p99 without a limit.
func chartedLimit(list []result.Limit) result.Limit {
	for _, l := range list {
		if l.Op == "" && slices.Contains([]string{"p50", "p90", "p99", "p99_9"}, l.Percentile) {
			return l
		}
	}
	return result.Limit{Percentile: "p99", P: 0.99}
}

var outcomeColors = map[result.Outcome]chart.ThemeColor{
	result.SLOMet: chart.Green, result.SLOMissed: chart.Red, result.Undecided: chart.Amber,
}

// kneeChart draws latency against rate, with one dot per probe. It returns nil if no probe measured a latency.
func kneeChart(k *result.Knee) *page.Figure {
	limit := chartedLimit(k.SLO)
	percentile := display.PercentileName(limit.P)
	p := chart.Panel{Unit: percentile + " response time, log scale", XUnit: "offered operations per second", X: chart.UnitAmount,
		LogScale: true, Height: 260, ShowBandLabels: true,
		Series: []chart.Series{{Color: chart.Grey, Width: 1.2, AlwaysVisible: true}},
		Alt:    fmt.Sprintf("Each dot is a probe, with the 99%% interval of its %s; the shaded band contains the knee. %s.", percentile, kneeLead(k))}

	byRate := func(a, b result.Probe) int { return cmp.Compare(a.OfferedOpsPerSec, b.OfferedOpsPerSec) }
	for _, x := range slices.SortedStableFunc(slices.Values(k.Probes), byRate) {
		at := chart.Point{X: x.OfferedOpsPerSec, Y: x.Response.Value(limit.Percentile)}
		p.To = 1.05 * at.X
		if math.IsNaN(at.Y) {
			continue
		}
		if x.IsRepresentative() { // every probe gets a dot, but the line joins only these
			p.Series[0].Points = append(p.Series[0].Points, at)
		}

		i := slices.IndexFunc(p.Series, func(s chart.Series) bool { return s.Dots && s.Name == string(x.Outcome) })
		if i < 0 {
			i = len(p.Series)
			p.Series = append(p.Series, chart.Series{Name: string(x.Outcome), Color: cmp.Or(outcomeColors[x.Outcome], chart.Grey), Dots: true, Width: -1})
		}
		dots := &p.Series[i]
		dots.Points = append(dots.Points, at)
		if ci := x.Response.CI99[limit.Percentile]; ci[0] != nil {
			dots.Bars = append(dots.Bars, chart.Extent{X: at.X, Low: *ci[0], High: *cmp.Or(ci[1], new(math.Inf(1)))})
		}
	}
	if len(p.Series) == 1 {
		return nil
	}

	if us := limit.LatencyUS; us > 0 {
		p.Series = append(p.Series, chart.Series{Name: "SLO " + display.Micros(us), Color: chart.Red, Dashed: true, Width: 1.2,
			AlwaysVisible: true, Points: []chart.Point{{X: 0, Y: us}, {X: p.To, Y: us}}})
	}
	if k.LowOpsPerSec != nil && k.HighOpsPerSec != nil {
		p.Bands = append(p.Bands, chart.Band{From: *k.LowOpsPerSec, To: *k.HighOpsPerSec, FillColor: chart.AmberTint, Label: "knee"})
	}
	if rate := k.KneeOpsPerSec; rate != nil {
		p.Bands = append(p.Bands, chart.Band{From: *rate, To: *rate, FillColor: chart.Grid, Edge: &chart.Green, Label: display.Rate(*rate) + " holds"})
	}
	return page.Draw("knee", p.Alt, p, chart.WideWidth)
}

// utilizationChart shows the utilization of each resource in the probe that shows the bottleneck, or returns nil.
func utilizationChart(k *result.Knee) *page.Figure {
	p := k.BottleneckProbe()
	if p == nil || len(p.ResourceUse) == 0 {
		return nil
	}

	r := chart.RowChart{Unit: "utilization at " + formatRate(p.OfferedOpsPerSec), X: chart.UnitFraction,
		Alt: fmt.Sprintf("At %s the busiest resource is %s.", formatRate(p.OfferedOpsPerSec), p.ResourceUse[0].Resource)}
	for _, u := range p.ResourceUse {
		ink := chart.BlueTint
		if u.Resource == k.Bottleneck.Resource && u.Node == k.Bottleneck.Node {
			ink = chart.Amber
		}
		r.Rows = append(r.Rows, chart.Row{Label: strings.TrimSpace(u.Resource + " " + u.Node),
			Text: display.MeasuredPercent(math.Round(u.Utilisation*1000) / 1000), Bars: []chart.Bar{{To: max(u.Utilisation, 0), Color: ink}}})
	}
	return drawRows("resources", r)
}

func hysteresisText(h *result.Hysteresis) string {
	if h.Recovered {
		return fmt.Sprintf("After an overload of %s the SLO was met again at %s: the cluster recovers by itself.",
			formatRate(h.OverloadOpsPerSec), formatRate(h.RecoveryOpsPerSec))
	}
	return fmt.Sprintf("After an overload of %s the SLO was still missed at %s, a rate that passed before (metastable failure). Plan for load shedding.",
		formatRate(h.OverloadOpsPerSec), formatRate(h.RecoveryOpsPerSec))
}
