package studies

import (
	"cmp"
	"fmt"
	"math"
	"sort"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/runs"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

func kneeDocument(dir string, k *result.Knee) *page.Document {
	d := beginDocument("Maximum throughput", kneeTitle(k), kneeStatus(k), k.Study)
	fillKneeDigest(d.Digest, k)
	d.AddWithLayout(page.NoCard, "figures", "Key numbers", kneeValues(k).Measured())
	d.Add("curve", "Latency against throughput",
		page.OrPlaceholder(kneeChart(k), "Nothing to draw: no probe measured a latency."), probeTable(k))
	d.Add("limit", "Bottleneck", page.Text(bottleneckText(k)), utilizationChart(k))
	if h := k.Hysteresis; h != nil {
		d.Add("hysteresis", "After an overload", page.Text(hysteresisText(h)))
	}
	d.Add("slo", "SLO and audit", page.Text("SLO: "+formatSLO(k.SLO)+". Failed operations count as infinitely slow."), auditBlock(k.Audit))
	return endDocument(d, k.Study)
}

func kneeStatus(k *result.Knee) runs.Status {
	switch {
	case k.KneeOpsPerSec != nil && k.Confirmed:
		return runs.Passed
	case k.KneeOpsPerSec != nil:
		return runs.Completed
	}
	return runs.Undecided // unless a check says that the target failed
}

// maxDigestProbes is the number of probes on the first screen. The last ones are the closest to the result.
const maxDigestProbes = 6

func fillKneeDigest(g *page.Digest, k *result.Knee) {
	if t := probeTable(k); t != nil {
		t.Rows = t.Rows[max(len(t.Rows)-maxDigestProbes, 0):]
		g.Table = runs.Compact(t.WithoutColumns("beyond the SLO", "why", "folder"))
	}

	g.AddFact("Lowest failing rate", display.Optional(k.HighOpsPerSec, formatRate, ""))
	if b := k.Bottleneck; b.Text != "" {
		g.AddFact("Limit", b.Resource+": "+b.Text)
	}
	if k.Replay != nil {
		g.AddFact("Load", k.Replay.String())
	}
}

func faultClause(during string) string {
	if during == "" {
		return ""
	}
	for _, x := range [][2]string{{"kill", "while a node is killed and restarted"}, {"term", "while a node is stopped and restarted"},
		{"stop", "while a node is paused"}, {"rolling-restart", "throughout a rolling restart"}} {
		if x[0] == during {
			return " " + x[1]
		}
	}
	return " during " + during
}

func kneeTitle(k *result.Knee) string {
	if k.KneeOpsPerSec == nil {
		word := "No rate met the SLO of"
		if highestUnconfirmedRate(k) > 0 {
			word = "No rate was confirmed to meet the SLO of"
		} else if k.HighestUndecidedProbe() != nil || k.Inconclusive() {
			word = "No rate was shown to meet the SLO of"
		}
		return fmt.Sprintf("%s %s%s", word, formatSLO(k.SLO), faultClause(k.DuringFault))
	}

	t := fmt.Sprintf("%s meets the SLO of %s%s", formatRate(*k.KneeOpsPerSec), formatSLO(k.SLO), faultClause(k.DuringFault))
	if k.HighOpsPerSec == nil {
		t = "At least " + t
	}
	if !k.Confirmed {
		t += ", not confirmed by a longer run"
	}
	return t
}

// rateTolerance is the relative difference up to which two offered rates count as equal. Poisson arrivals vary.
const rateTolerance = 0.05

// probeCaveats returns a note on the probes that cast doubt on the resulting rate, or "".
func probeCaveats(k *result.Knee) string {
	var held, undecided bool // the outcomes of the probes at the resulting rate
	above := 0.0             // the highest rate above it that passed
	for _, x := range k.Probes {
		switch rate := x.OfferedOpsPerSec; {
		case x.Outcome == result.SLOMet && rate > *k.KneeOpsPerSec*(1+rateTolerance):
			above = max(above, rate)
		case math.Abs(rate / *k.KneeOpsPerSec - 1) > rateTolerance: // the probe ran at another rate
		case x.Outcome == result.SLOMet:
			held = true
		case x.Outcome == result.Undecided:
			undecided = true
		}
	}

	text := ""
	if undecided && !held {
		text = "; its probe was inconclusive"
	}
	if above > 0 {
		text += "; a probe at " + formatRate(above) + " also passed"
	}
	return text
}

// kneeRateValue gives the resulting rate, and how far it can be trusted.
func kneeRateValue(k *result.Knee) page.KeyNumber {
	rate := page.KeyNumber{Label: "Highest rate within the SLO", Text: display.Optional(k.KneeOpsPerSec, formatRate, page.Missing)}
	switch {
	case k.KneeOpsPerSec == nil:
		rate.Text = "none"
		rate.Bad = true
		if once := highestUnconfirmedRate(k); once > 0 {
			rate.Note = formatRate(once) + " passed one probe but failed the confirmation"
		} else if p := k.HighestUndecidedProbe(); p != nil {
			rate.Note = "the probe at " + formatRate(p.RateOpsPerSec) + " was undecided"
		}
	case k.Confirmed:
		rate.Note = "confirmed by a run of " + display.MeasuredSeconds(k.ConfirmSec)
	default:
		rate.Note = "not confirmed by a longer run"
	}

	if k.KneeOpsPerSec != nil {
		rate.Note += probeCaveats(k)
	}
	if passed, _ := k.Contradiction(); passed != nil {
		rate.Note += "; the probes contradict each other"
		rate.Caution = !rate.Bad
	}
	return rate
}

// kneeRangeValue gives the rates between which the search has located the knee.
func kneeRangeValue(k *result.Knee) page.KeyNumber {
	between := page.KeyNumber{Label: "The knee lies between", Text: page.Missing}
	switch {
	case k.LowOpsPerSec != nil && k.HighOpsPerSec != nil:
		between.Text = display.Rate(*k.LowOpsPerSec) + " and " + formatRate(*k.HighOpsPerSec)
		between.Note = "the resulting rate and the lowest failing rate"
	case k.LowOpsPerSec != nil:
		between.Text = "above " + formatRate(*k.LowOpsPerSec)
		between.Note = "no rate failed within the limits of the search"
	case k.HighOpsPerSec != nil:
		between.Text = "below " + formatRate(*k.HighOpsPerSec)
		between.Note = "every rate tried failed"
		if highestUnconfirmedRate(k) > 0 {
			between.Note = "no rate passed twice"
		} else if k.HighestUndecidedProbe() != nil {
			between.Note = "the lowest failing rate"
		}
	}
	return between
}

func kneeValues(k *result.Knee) page.KeyNumbers {
	rate := kneeRateValue(k)
	between := kneeRangeValue(k)
	if k.KneeOpsPerSec == nil { // without a resulting rate there is no p99 to show
		return page.KeyNumbers{rate, between, bottleneckValue(k)}
	}

	p99 := page.KeyNumber{Label: "p99 at that rate", Text: display.Optional(k.Response.P99, display.Micros, page.Missing)}
	if lo, hi, of := confidenceInterval(k.Response, "p99"); of != "" && !math.IsInf(hi, 1) {
		p99.Note = of + " interval " + display.Interval(lo, hi, display.Micros)
	}

	out := page.KeyNumbers{rate, between, p99, bottleneckValue(k)}
	if k.MaxSendRateRatio != nil {
		out = append(out, page.KeyNumber{
			Label: "Generator capacity",
			Text:  display.Factor(*k.MaxSendRateRatio),
			Note:  "its rate against a null target, relative to this load",
			Bad:   *k.MaxSendRateRatio < 1.2,
		})
	}
	return out
}

func bottleneckValue(k *result.Knee) page.KeyNumber {
	limit := page.KeyNumber{Label: "Bottleneck", Text: k.Bottleneck.Resource, Note: k.Bottleneck.Node}
	if resource := k.Bottleneck.Resource; resource == "" || resource == "unknown" {
		limit.Text = page.Missing
	}
	return limit
}

// highestUnconfirmedRate returns the highest offered rate that passed a probe. It returns 0 if the rate search has a
// result, or if no probe passed.
func highestUnconfirmedRate(k *result.Knee) (rate float64) {
	for _, x := range k.Probes {
		if x.Outcome == result.SLOMet && k.KneeOpsPerSec == nil {
			rate = max(rate, x.OfferedOpsPerSec)
		}
	}
	return rate
}

// chartedPercentile returns the percentile that the chart shows, and its latency limit in microseconds. It uses the
// first latency target from p50 to p99.9 that applies to all operations. The default is p99 with a limit of zero.
func chartedPercentile(list []result.Limit) (name string, p, us float64) {
	for _, l := range list {
		if l.Op == "" && (l.Percentile == "p50" || l.Percentile == "p90" || l.Percentile == "p99" || l.Percentile == "p99_9") {
			return l.Percentile, l.P, l.LatencyUS
		}
	}
	return "p99", 0.99, 0
}

var outcomeColors = map[result.Outcome]chart.ThemeColor{
	result.SLOMet:           chart.Green,
	result.SLOMissed:        chart.Red,
	result.Undecided:        chart.Amber,
	result.GeneratorLimited: chart.Grey,
}

// kneeChart draws latency against rate, with one dot per probe. It returns nil if no probe measured a latency.
func kneeChart(k *result.Knee) *page.Figure {
	name, p, slo := chartedPercentile(k.SLO)
	var curve []chart.Point
	top := 0.0
	of := "" // the confidence level of the error bars, such as "95% "
	byOutcome := map[result.Outcome]*chart.Series{}
	for _, x := range k.Probes {
		v := x.Response.Value(name)
		top = max(top, x.OfferedOpsPerSec)
		if math.IsNaN(v) {
			continue
		}

		s := byOutcome[x.Outcome]
		if s == nil {
			s = &chart.Series{Color: outcomeColors[x.Outcome], Dots: true, Width: -1, Name: string(x.Outcome)}
			if s.Color.Name == "" {
				s.Color = chart.Grey
			}
			byOutcome[x.Outcome] = s
		}
		s.Points = append(s.Points, chart.Point{X: x.OfferedOpsPerSec, Y: v})

		if lo, hi, confidence := confidenceInterval(x.Response, name); confidence != "" {
			if of != "" && of != confidence+" " {
				confidence = "95 or 99%"
			}
			of = confidence + " "
			s.Bars = append(s.Bars, chart.Extent{X: x.OfferedOpsPerSec, Low: lo, High: hi})
		}

		// Every probe gets a dot, but the line joins only those that show the target's normal latency at their rate.
		if x.Phase != result.PhaseRecovery && x.Outcome != result.GeneratorLimited && !x.RepeatedByNext {
			curve = append(curve, chart.Point{X: x.OfferedOpsPerSec, Y: v})
		}
	}
	if len(byOutcome) == 0 {
		return nil
	}

	sort.Slice(curve, func(i, j int) bool { return curve[i].X < curve[j].X })
	panel := chart.Panel{
		Unit:           display.PercentileName(p) + " response time, log scale",
		XUnit:          "offered operations per second",
		X:              chart.UnitAmount,
		LogScale:       true,
		To:             top * 1.05,
		Height:         260,
		ShowBandLabels: true,
		Series:         []chart.Series{{Color: chart.Grey, Width: 1.2, Points: curve, AlwaysVisible: true}},
	}

	for _, o := range []result.Outcome{result.SLOMet, result.SLOMissed, result.Undecided, result.GeneratorLimited, result.Disturbed} {
		if s := byOutcome[o]; s != nil {
			sort.Slice(s.Points, func(i, j int) bool { return s.Points[i].X < s.Points[j].X })
			panel.Series = append(panel.Series, *s)
		}
	}
	if slo > 0 {
		panel.Series = append(panel.Series, chart.Series{
			Name:          "SLO " + display.Micros(slo),
			Color:         chart.Red,
			Dashed:        true,
			Width:         1.2,
			AlwaysVisible: true,
			Points:        []chart.Point{{X: 0, Y: slo}, {X: panel.To, Y: slo}},
		})
	}

	panel.Bands = kneeBands(k)
	panel.Alt = fmt.Sprintf("Each dot is a probe at one rate with the %sinterval of its %s; the shaded band contains the knee. %s.",
		of, display.PercentileName(p), kneeTitle(k))
	return page.Draw("knee", panel.Alt, panel, chart.WideWidth)
}

func kneeBands(k *result.Knee) []chart.Band {
	var out []chart.Band
	if k.LowOpsPerSec != nil && k.HighOpsPerSec != nil {
		out = append(out, chart.Band{From: *k.LowOpsPerSec, To: *k.HighOpsPerSec, FillColor: chart.AmberTint, Label: "knee"})
	}
	if k.KneeOpsPerSec != nil {
		a := *k.KneeOpsPerSec
		out = append(out, chart.Band{From: a, To: a, FillColor: chart.Grid, Edge: &chart.Green, Label: display.Rate(a) + " holds"})
	}
	return out
}

func probeTable(k *result.Knee) *page.Table {
	t := &page.Table{
		Name:        "probes",
		Label:       "Every rate tried",
		Head:        []string{"Probe", "phase", "offered", "achieved", "p50", "p99", "beyond the SLO", "verdict", "why", "folder"},
		TextColumns: map[int]bool{1: true, 7: true, 8: true, 9: true},
	}
	for _, x := range k.Probes {
		var beyond, samples int64
		for i, l := range x.Tests { // both counts come from the limit that the most operations exceeded
			if i == 0 || l.OverLimit > beyond {
				beyond, samples = l.OverLimit, l.Samples
			}
		}
		t.Rows = append(t.Rows, []page.Cell{
			{Text: fmt.Sprint(x.N)},
			{Text: x.Phase},
			rateValueCell(x.OfferedOpsPerSec),
			rateValueCell(x.AchievedOpsPerSec),
			latencyCell(x.Response, "p50"),
			latencyCell(x.Response, "p99"),
			{Text: display.Count(beyond), Note: "of " + display.Count(samples), Raw: fmt.Sprint(beyond)},
			{Text: string(x.Outcome), Bad: x.Outcome == result.SLOMissed},
			{Text: x.Reason},
			{Text: x.Dir},
		})
	}

	if k.DuringFault != "" { // the SLO applies to the time until redundancy is restored
		t.Head = append(t.Head, "p99 during the fault")
		for i, x := range k.Probes {
			t.Rows[i] = append(t.Rows[i], latencyCell(*cmp.Or(x.MigrationResponse, &result.Percentiles{}), "p99"))
		}
	}
	return t.OrNil()
}

func latencyCell(p result.Percentiles, name string) page.Cell {
	v := p.Value(name)
	switch {
	case math.IsInf(v, 1):
		return page.Cell{Text: "∞", Note: "failed operations", Bad: true}
	case math.IsNaN(v):
		return page.Cell{Text: "not enough samples", Faint: true}
	}
	c := page.Cell{Text: display.Micros(v), Raw: formatCSVNumber(v)}
	if lo, hi, of := confidenceInterval(p, name); of != "" && !math.IsInf(hi, 1) {
		c.Note = display.Interval(lo, hi, display.Micros)
	}
	return c
}

func bottleneckText(k *result.Knee) string {
	if k.Bottleneck.Text == "" {
		return "The bottleneck is unknown: no measured resource was busy at the knee."
	}
	return display.Capitalize(k.Bottleneck.Text) + "."
}

// limitingProbe returns the probe that best shows the bottleneck: the one at the lowest failing rate, or at the highest
// rate if none failed. It returns nil if no utilization was recorded.
func limitingProbe(k *result.Knee) (best *result.Probe) {
	better := func(x, than *result.Probe) bool {
		if (x.Outcome == result.SLOMissed) != (than.Outcome == result.SLOMissed) {
			return x.Outcome == result.SLOMissed
		}

		// Of two probes that missed the SLO, the lower rate is better. Of two others, the higher rate is better.
		return (x.OfferedOpsPerSec < than.OfferedOpsPerSec) == (x.Outcome == result.SLOMissed)
	}

	for i := range k.Probes {
		x := &k.Probes[i]
		isUsable := len(x.ResourceUse) > 0 && x.Outcome != result.GeneratorLimited && !x.RepeatedByNext
		if isUsable && (best == nil || better(x, best)) {
			best = x
		}
	}
	return best
}

// utilizationChart shows the utilization of each resource in the limitingProbe, or returns nil without one.
func utilizationChart(k *result.Knee) *page.Figure {
	best := limitingProbe(k)
	if best == nil {
		return nil
	}

	const maxRows = 20
	r := chart.RowChart{Unit: "utilization at " + formatRate(best.OfferedOpsPerSec), X: chart.UnitFraction}
	for _, u := range best.ResourceUse[:min(len(best.ResourceUse), maxRows)] {
		ink := chart.BlueTint
		if u.Resource == k.Bottleneck.Resource && u.Node == k.Bottleneck.Node {
			ink = chart.Amber
		}
		label := u.Resource
		if u.Node != "" {
			label += " " + u.Node
		}
		r.Rows = append(r.Rows, chart.Row{
			Label: label,
			Text:  display.MeasuredPercent(math.Round(u.Utilisation*1000) / 1000),
			Bars:  []chart.Bar{{To: max(u.Utilisation, 0), Color: ink}},
		})
	}

	r.Alt = fmt.Sprintf("At %s the busiest resource is %s.", formatRate(best.OfferedOpsPerSec), best.ResourceUse[0].Resource)
	return page.Draw("resources", r.Alt, r, chart.WideWidth)
}

func hysteresisText(h *result.Hysteresis) string {
	if h.Recovered {
		return fmt.Sprintf("After an overload of %s the SLO was met again at %s: the cluster recovers by itself.",
			formatRate(h.OverloadOpsPerSec), formatRate(h.RecoveryOpsPerSec))
	}
	return fmt.Sprintf("After an overload of %s the SLO was still missed at %s, a rate that passed before (metastable failure). Plan for load shedding.",
		formatRate(h.OverloadOpsPerSec), formatRate(h.RecoveryOpsPerSec))
}

func auditBlock(a result.Audit) page.Block {
	if !a.Enabled {
		return page.Text("Lost writes were not looked for (no audit: " + cmp.Or(a.Why, "reason not recorded") + ").")
	}

	t := &page.Table{Name: "audit", Label: "Audit results over all probes", Head: []string{"Checked in all probes", "count"}}
	for _, x := range []struct {
		name string
		n    int64
		bad  bool
	}{
		{"Acknowledged writes", a.AcknowledgedWrites, false},
		{"Lost", a.Lost, true},
		{"Stale reads", a.StaleReads, a.StaleReads > a.StaleReplicaReads},
		{"Corrupt values", a.Corrupt, true},
		{"False not-found responses", a.FalseNotFound, true},
	} {
		count := tabular.CountCell(x.n)
		count.Bad = x.bad && x.n > 0
		t.Rows = append(t.Rows, []page.Cell{{Text: x.name}, count})
	}

	lost := &t.Rows[1][1]
	lost.Note = "of " + display.Count(max(a.WritesChecked(), a.Lost)) + " checked"
	if !a.LossChecked() {
		*lost = page.Cell{Text: "not measured", Faint: true}
	}
	return t
}
