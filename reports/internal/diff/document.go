package diff

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// Document returns the comparison as a report; gate adds the result of the regression gate.
func Document(r *Result, gate bool) *page.Document {
	d := &page.Document{
		Kind:  "Headroom comparison",
		Title: "Run comparison",
		Lead:  comparisonTitle(r) + ".",
		Meta:  fmt.Sprintf("%s against %s", candidateNames(r), r.Runs[0].Name),
	}
	if r.Options.Pairs {
		d.Meta = fmt.Sprintf("%s, interleaved", display.Plural(int64(len(r.Runs)/2), "pair"))
	}
	d.Meta += datesSuffix(r.Runs[0].Folder.Summary.Started, r.Runs[len(r.Runs)-1].Folder.Summary.Started)

	var verdicts page.Verdicts
	if r.Forced != "" {
		d.Stamp = "Different workloads"
		verdicts = append(verdicts, newVerdict("fail", result.RuleSameWorkload, r.Forced+": compared because of --force"))
	}
	if gate {
		decision, list := r.Gate()
		if decision != Pass && d.Stamp == "" {
			d.Stamp = "Gate: " + string(decision)
		}
		verdicts = appendGateVerdicts(verdicts, r, list)
	}
	verdicts = append(verdicts, comparisonVerdicts(r, gate)...)
	for _, x := range r.Runs {
		verdicts = append(verdicts, runWarnings(x)...)
	}
	env := environmentDiff(r.Runs, r.Options.Pairs)
	if env.table != nil {
		verdicts = append(verdicts, newVerdict("warn", result.RuleEnvironment, "the runs differ in: "+differingProperties(env.table)))
	}

	d.AddWithLayout(page.NoCard, "alerts", "Failed checks", verdicts.Failures())
	if len(r.Shifts) == 1 {
		d.AddWithLayout(page.NoCard, "figures", "Key numbers", append(keyChanges(r.Shifts[0]), failoverValues(r.Shifts[0])...))
	}
	if t := failoverTable(r.Runs); t != nil {
		d.Add("failovers", "Failover times", t)
	}
	for i, s := range r.Shifts {
		id, head := "shift", "Difference at every percentile"
		if len(r.Shifts) > 1 {
			id, head = fmt.Sprintf("shift%d", i+1), "Difference of "+s.B
		}
		d.Add(id, head, comparisonChart(r, s, id), comparisonTable(s, id), page.Note(comparisonCaption(s)))
	}
	d.Add("verdicts", "Checks", sortedBySeverity(verdicts))
	d.Add("environment", "Differences in the environment", page.Text(environmentSentence(env)), env.table)
	d.Add("curves", "Percentiles", percentileChart(r))
	d.Add("operations", "By operation", operationTable(r))
	d.Add("commands", "Commands", commandBlocks(r)...)
	return d
}

// AddGate adds the gate's decision on the result of CompareStudies to the report of those studies.
func AddGate(d *page.Document, r *Result) {
	decision, list := r.Gate()
	d.Lead = "No result is worse than the baseline's by more than " + display.MeasuredPercent(r.Options.Threshold) + "."

	v := sortedBySeverity(appendGateVerdicts(nil, r, list))
	if decision != Pass {
		d.Stamp = "Gate: " + string(decision)
		d.Lead = v[0].Text + "."
	}
	if r.Forced != "" {
		v = append(v, newVerdict("warn", result.RuleSameWorkload, r.Forced+": compared because of --force"))
	}
	d.Add("verdicts", "Checks", v)
}

// appendGateVerdicts appends the gate's evaluations to v, without duplicates, and the stalls that it has left out.
func appendGateVerdicts(v page.Verdicts, r *Result, list []Evaluation) page.Verdicts {
	levels := map[Decision]string{Pass: "info", Fail: "fail", Undecided: "warn"}
	for _, e := range list {
		// Only the widest interval among a run's undecided metrics is reported.
		isWider := func(other Evaluation) bool { return other.Run == e.Run && other.Width > e.Width }
		if e.Width > 0 && slices.ContainsFunc(list, isWider) {
			continue
		}

		text := e.Text
		if len(r.Shifts) > 1 {
			text = e.Run + ": " + text
		}
		if verdict := newVerdict(levels[e.Decision], result.RuleGate, text); !slices.Contains(v, verdict) {
			v = append(v, verdict)
		}
	}

	for _, s := range r.Shifts {
		for _, x := range cmp.Or(s.forGate, &s).runs {
			if o := x.omittedStall; o != nil {
				text := fmt.Sprintf("%s stalled once, for %.2f s at %.0f s; the gate leaves out those seconds",
					x.Name, o.DurationSec, o.StartSec)
				v = append(v, newVerdict("warn", result.RuleOutage, text))
			}
		}
	}
	return v
}

// comparisonVerdicts returns a verdict for each comparison with the baseline, and warnings about its validity. The gate
// has its own verdicts.
func comparisonVerdicts(r *Result, gate bool) (v page.Verdicts) {
	warn := func(rule result.Rule, text string) {
		v = append(v, newVerdict("warn", rule, text))
	}
	for _, s := range r.Shifts {
		v = append(v, newVerdict("info", result.RuleVerdict, verdictSentence(s)))
		if s.Confounded != "" && !gate {
			warn(result.RuleSameWorkload, s.Confounded)
		}
		if s.Pairs == 0 {
			warn(result.RuleRepetitions,
				fmt.Sprintf("%s and %s are single runs: the interval omits run-to-run variation; use --pairs to include it", s.A, s.B))
		}
	}
	if r.Repeated > 0 {
		warn(result.RuleRepetitions, fmt.Sprintf("left out %s in which a run is repeated: each pair needs two runs of its own",
			display.Plural(r.Repeated, "pair")))
	}
	return v
}

// differingProperties lists the properties in a table of differences.
func differingProperties(t *page.Table) string {
	var names []string
	for _, row := range t.Rows {
		names = append(names, row[0].Text)
	}
	return strings.Join(names, ", ")
}

// keyChanges returns the changes in throughput, p50 and p99. A change is colored only if its
// confidence interval excludes zero.
func keyChanges(s Comparison) page.KeyNumbers {
	r := s.Rate
	values := page.KeyNumbers{{
		Label: "Throughput",
		Text:  display.Change(r.Change),
		Note:  display.Rate(r.A) + " to " + display.Rate(r.B) + " ops/s",
		Bad:   r.fellSignificantly(),
		Good:  r.roseSignificantly(),
	}}

	for _, d := range s.Points {
		if d.Supported && (d.P == 0.5 || d.P == 0.99) {
			values = append(values, page.KeyNumber{
				Label: "Latency " + display.PercentileName(d.P),
				Text:  display.Change(d.Change),
				Note:  formatLatency(d.A) + " to " + formatLatency(d.B),
				Bad:   d.roseSignificantly(),
				Good:  d.fellSignificantly(),
			})
		}
	}

	// Between runs that are not comparable, a change is neither good nor bad.
	if s.Confounded != "" {
		for i := range values {
			values[i].Bad, values[i].Good = false, false
		}
	}
	return values
}

func candidateNames(r *Result) string {
	var out []string
	for _, x := range r.Runs[1:] {
		out = append(out, x.Name)
	}
	return strings.Join(out, ", ")
}

func sortedBySeverity(v page.Verdicts) (out page.Verdicts) {
	for _, level := range []string{"fail", "warn", "info"} {
		for _, x := range v {
			if x.Level == level {
				out = append(out, x)
			}
		}
	}
	return out
}

// runWarnings returns warnings for the run's own failed checks, for doubts about the test rig, and for its missing or corrupt files.
func runWarnings(r *Run) (out page.Verdicts) {
	for _, v := range r.Folder.Summary.Verdicts {
		if v.Level == result.Fail || blamesRig(v) || (v.Rule == result.RuleData && v.Level == result.Warn) {
			out = append(out, newVerdict("warn", v.Rule, r.Name+": "+v.Text))
		}
	}
	return out
}

func environmentSentence(x environmentChanges) string {
	paired := ""
	if n := len(x.pairedProperties); n > 0 {
		subject := "these differ"
		if n == 1 {
			subject = "this differs"
		}
		paired = fmt.Sprintf(" From pair to pair, but not within one, %s: %s.", subject, strings.Join(x.pairedProperties, ", "))
	}

	if x.table == nil {
		word := "all"
		if paired != "" {
			word = "all other"
		}
		return fmt.Sprintf("None: %s %d recorded properties are equal.", word, x.numEqualProperties) + paired
	}
	return fmt.Sprintf("%s; %d are equal. Any of these differences may affect the results.",
		display.Plural(len(x.table.Rows), "recorded difference"), x.numEqualProperties) + paired
}

func comparisonCaption(s Comparison) string {
	if s.Why != "" {
		return fmt.Sprintf("Change from %s to %s at each percentile, without an interval: %s.", s.A, s.B, s.Why)
	}
	if s.Pairs > 0 {
		return fmt.Sprintf("Change from %s to %s at each percentile, the mean of %s; the 95%% confidence intervals are simultaneous over all percentiles and the throughput (sign-flip permutation). The latencies pool all runs of each side. The change is the geometric mean over the pairs, so it can differ from the ratio of the pooled latencies.",
			s.A, s.B, display.Plural(s.Pairs, "pair"))
	}
	return fmt.Sprintf("Change from %s to %s at each percentile; the 95%% confidence intervals are simultaneous over all percentiles and the throughput (block bootstrap over the seconds of each run).", s.A, s.B)
}

func comparisonTitle(r *Result) string {
	for _, x := range r.allRuns {
		if v := x.Folder.Summary.Damage(); v != nil {
			return fmt.Sprintf("Do not use this comparison: in %s, %s", x.Name, v.Text)
		}
		if v := x.Folder.Summary.InvalidatingVerdict(); v != nil {
			return fmt.Sprintf("Do not use this comparison: %s is an invalid run (%s)", x.Name, result.RuleName(v.Rule))
		}
	}
	if i := slices.IndexFunc(r.Shifts, func(s Comparison) bool { return s.Confounded != "" }); i >= 0 {
		return "Not comparable: " + r.Shifts[i].Confounded
	}
	if len(r.Shifts) == 1 {
		return headline(r.Shifts[0]) + failoverClause(r.Shifts[0])
	}

	differing := 0
	for _, s := range r.Shifts {
		slower, faster := significantChanges(s)
		if len(slower)+len(faster) > 0 || firstInfinitePercentile(s) != nil || hiddenRegressionsText(s) != "" {
			differing++
		}
	}

	switch {
	case differing == 1:
		return fmt.Sprintf("1 of %s differs significantly from %s", display.Plural(len(r.Shifts), "run"), r.Runs[0].Name)
	case differing == 0:
		return fmt.Sprintf("No significant difference from %s in any of %s", r.Runs[0].Name, display.Plural(len(r.Shifts), "run"))
	}
	return fmt.Sprintf("%d of %s differ significantly from %s", differing, display.Plural(len(r.Shifts), "run"), r.Runs[0].Name)
}

// headline returns the verdict, shortened for a title.
func headline(s Comparison) string {
	slower, faster := significantChanges(s)
	if len(slower) == 0 || len(faster) == 0 {
		return strings.TrimSuffix(verdictSentence(s), ".")
	}

	brief := func(list []Difference) string {
		d := changeToQuote(list)
		if len(list) == 1 {
			return fmt.Sprintf("%s (%s)", namePercentiles(list), display.Change(d.Change))
		}
		return fmt.Sprintf("%s (%s %s)", namePercentiles(list), display.PercentileName(d.P), display.Change(d.Change))
	}
	return fmt.Sprintf("%s is slower than %s at %s, and faster at %s", s.B, s.A, brief(slower), brief(faster)) + hiddenRegressionsText(s)
}

// firstInfinitePercentile returns the lowest percentile that is infinite only in the second run, or nil.
func firstInfinitePercentile(s Comparison) *Difference {
	for i := range s.Points {
		if d := &s.Points[i]; math.IsInf(d.B, 1) && !math.IsInf(d.A, 1) && d.Supported {
			return d
		}
	}
	return nil
}

func (d Difference) roseSignificantly() bool { return d.HasInterval() && d.ChangeLo > 0 }
func (d Difference) fellSignificantly() bool { return d.HasInterval() && d.ChangeHi < 0 }

// significantChanges returns the percentiles whose confidence interval excludes zero.
func significantChanges(s Comparison) (slower, faster []Difference) {
	for _, d := range s.Points {
		switch {
		case d.roseSignificantly():
			slower = append(slower, d)
		case d.fellSignificantly():
			faster = append(faster, d)
		}
	}
	return slower, faster
}

// largestChange returns the difference with the largest relative change.
func largestChange(list []Difference) Difference {
	best := list[0]
	for _, d := range list {
		if math.Abs(math.Log1p(d.Change)) > math.Abs(math.Log1p(best.Change)) {
			best = d
		}
	}
	return best
}

// changeToQuote picks the difference to quote: the p99, where most targets are set, or else the largest.
func changeToQuote(list []Difference) Difference {
	for _, d := range list {
		if d.P == 0.99 {
			return d
		}
	}
	return largestChange(list)
}

func changeClause(d Difference) string {
	return fmt.Sprintf("%s %s (%s to %s), interval %s to %s",
		display.PercentileName(d.P), display.Change(d.Change), formatLatency(d.A), formatLatency(d.B),
		display.Change(d.ChangeLo), display.Change(d.ChangeHi))
}

func formatLatency(us float64) string {
	if math.IsInf(us, 1) {
		return "∞"
	}
	return display.Micros(us)
}

// verdictSentence states the result of a comparison. It includes regressions that the overall latency does not show;
// see hiddenRegressionsText.
func verdictSentence(s Comparison) string {
	hidden := hiddenRegressionsText(s)
	slower, faster := significantChanges(s)
	if hidden != "" && len(slower)+len(faster) == 0 && firstInfinitePercentile(s) == nil {
		return fmt.Sprintf("%s is worse than %s, although the overall latency shows no significant change%s.", s.B, s.A, hidden)
	}
	return strings.TrimSuffix(latencySentence(s), ".") + hidden + "."
}

// hiddenRegressionsText describes the regressions that the overall latency does not show, or returns "". One is a lower
// throughput. The other is an operation that slowed down more than the overall median and tail. Of several such
// operations, the text names the one that slowed down most.
func hiddenRegressionsText(s Comparison) (text string) {
	var worst float64
	for _, d := range s.Points {
		if d.P >= 0.5 && d.roseSignificantly() {
			worst = max(worst, d.ChangeHi)
		}
	}

	// An operation stands out only if its whole interval lies above those of the overall slowdown.
	for _, op := range s.Ops {
		for _, d := range op.Points {
			if result.GatedPercentiles[d.P] != "" && d.HasInterval() && d.ChangeLo > worst {
				worst = d.ChangeLo
				text = fmt.Sprintf("; %s is slower: %s", op.Op, changeClause(d))
			}
		}
	}

	if s.Rate.fellSignificantly() {
		text += "; the throughput changed by " + display.Change(s.Rate.Change)
	}
	return text
}

// latencySentence describes the change in the latency of all operations together.
func latencySentence(s Comparison) string {
	if d := firstInfinitePercentile(s); d != nil {
		return fmt.Sprintf("%s fails more operations than %s: its %s is infinite, that of %s %s.",
			s.B, s.A, display.PercentileName(d.P), s.A, formatLatency(d.A))
	}

	slower, faster := significantChanges(s)
	switch {
	case len(slower) > 0 && len(faster) > 0:
		return fmt.Sprintf("%s is slower than %s at %s: %s; and faster at %s: %s.", s.B, s.A,
			namePercentiles(slower), changeClause(changeToQuote(slower)), namePercentiles(faster), changeClause(changeToQuote(faster)))
	case len(slower) > 0:
		return fmt.Sprintf("%s is slower than %s at %s: %s.", s.B, s.A, namePercentiles(slower), changeClause(changeToQuote(slower)))
	case len(faster) > 0:
		return fmt.Sprintf("%s is faster than %s at %s: %s.", s.B, s.A, namePercentiles(faster), changeClause(changeToQuote(faster)))
	case s.Why != "":
		return fmt.Sprintf("Whether %s differs from %s is not known: %s.", s.B, s.A, s.Why)
	}

	for _, d := range s.Points {
		if d.P == 0.99 && d.HasInterval() {
			return fmt.Sprintf("No significant difference between %s and %s: the change in p99 is between %s and %s.",
				s.A, s.B, display.Change(d.ChangeLo), display.Change(d.ChangeHi))
		}
	}
	return fmt.Sprintf("No significant difference between %s and %s.", s.A, s.B)
}

// namePercentiles names the percentiles in list, such as "p90" or "4 percentiles from p50 to p99".
func namePercentiles(list []Difference) string {
	first, last := display.PercentileName(list[0].P), display.PercentileName(list[len(list)-1].P)
	if first == last {
		return first
	}
	if len(list) == 2 {
		return first + " and " + last
	}
	return fmt.Sprintf("%d percentiles from %s to %s", len(list), first, last)
}

// comparisonChart draws the changes with their intervals.
func comparisonChart(r *Result, s Comparison, id string) *page.Figure {
	zero := 0.0
	rows := chart.RowChart{Unit: "change from " + s.A + " to " + s.B, X: chart.UnitPercent, Baseline: &zero, Alt: verdictSentence(s)}
	place := func(change float64) float64 { return change * 100 }
	reading := "Right of zero is slower"
	if needsLogScale(s) {
		place = func(change float64) float64 { return math.Log10(max(1+change, minLogScaleRatio)) }
		reading = "Right of 1× is slower"
		rows.X = chart.UnitLogRatio
		rows.Unit = s.B + " as a multiple of " + s.A + ", log scale"
	}

	add := func(label string, d Difference, up, down chart.ThemeColor, text string) {
		if math.IsNaN(d.Change) {
			return
		}
		ink := chart.Grey
		switch {
		case d.roseSignificantly():
			ink = up
		case d.fellSignificantly():
			ink = down
		}
		row := chart.Row{Label: label, Text: text, Dots: []chart.Dot{{At: place(d.Change), Color: ink}}}
		if d.HasInterval() {
			row.Spans = []chart.Span{{From: place(d.ChangeLo), To: place(d.ChangeHi), Color: ink}}
		}
		rows.Rows = append(rows.Rows, row)
	}

	for _, d := range s.Points {
		if d.Supported {
			add(display.PercentileName(d.P), d, chart.Red, chart.Green, formatLatency(d.A)+" to "+formatLatency(d.B))
		}
	}
	add("throughput", s.Rate, chart.Green, chart.Red, display.Rate(s.Rate.A)+" to "+display.Rate(s.Rate.B)+"/s")
	if len(rows.Rows) == 0 {
		return nil
	}

	caption := reading + " (for throughput, higher). " + rows.Alt
	if r.Forced != "" {
		caption = "DIFFERENT WORKLOADS. " + caption
		rows.Unit = "different workloads: " + rows.Unit
	}
	return page.Draw(id, caption, rows, chart.WideWidth)
}

const (
	// maxLinearRatio is the largest ratio on a linear axis. A larger one would hide the small changes.
	maxLinearRatio = 10
	// minLogScaleRatio is the smallest ratio that is drawn on a log axis.
	minLogScaleRatio = 1e-6
)

// needsLogScale reports whether a change, or an end of its interval, exceeds maxLinearRatio in either direction.
func needsLogScale(s Comparison) bool {
	for _, d := range append([]Difference{s.Rate}, s.Points...) {
		for _, v := range []float64{d.Change, d.ChangeLo, d.ChangeHi} {
			if v > maxLinearRatio-1 || v < 1.0/maxLinearRatio-1 {
				return true
			}
		}
	}
	return false
}

func comparisonTable(s Comparison, id string) *page.Table {
	t := &page.Table{
		Name:  id,
		Label: "Difference at every percentile",
		Head:  []string{"Response time", s.A, s.B, "difference", "change", "interval"},
	}
	if s.Pairs > 0 {
		t.Head = []string{"Response time", s.A + " pooled", s.B + " pooled", "difference, pooled", "change, mean of pairs", "interval"}
	}

	for _, d := range s.Points {
		if !d.Supported {
			tooFew := page.Cell{Text: "not enough samples", Faint: true}
			unknown := page.Cell{Text: "unknown", Faint: true}
			t.Rows = append(t.Rows, []page.Cell{{Text: display.PercentileName(d.P)}, tooFew, tooFew, unknown, unknown, unknown})
			continue
		}
		t.Rows = append(t.Rows, []page.Cell{
			{Text: display.PercentileName(d.P)},
			microsCell(d.A),
			microsCell(d.B),
			differenceCell(d),
			changeCell(d),
			intervalCell(d),
		})
	}

	r := s.Rate
	t.Rows = append(t.Rows, []page.Cell{
		{Text: "Throughput", Note: "mean"},
		{Text: display.Rate(r.A) + "/s", Raw: formatNumber(r.A)},
		{Text: display.Rate(r.B) + "/s", Raw: formatNumber(r.B)},
		{Text: formatWithSign(r.B-r.A, display.Rate) + "/s", Raw: formatNumber(r.B - r.A)},
		changeCell(r),
		intervalCell(r),
	})
	return t
}

func formatNumber(v float64) string {
	if !numeric.IsFinite(v) {
		return ""
	}
	return fmt.Sprintf("%g", math.Round(v*1e4)/1e4)
}

func microsCell(us float64) page.Cell {
	return page.Cell{Text: formatLatency(us), Raw: formatNumber(us), Bad: math.IsInf(us, 1)}
}

func differenceCell(d Difference) page.Cell {
	v := d.B - d.A
	if math.IsInf(d.A, 0) || math.IsInf(d.B, 0) {
		return page.Cell{Text: "unknown", Faint: true}
	}
	return page.Cell{Text: formatWithSign(v, display.Micros), Raw: formatNumber(v)}
}

func formatWithSign(v float64, f func(float64) string) string {
	if v < 0 {
		return "−" + f(-v)
	}
	return "+" + f(v)
}

// changeCell marks a significant rise of a latency as bad. A P of zero denotes the throughput, for which a rise is
// good.
func changeCell(d Difference) page.Cell {
	return page.Cell{Text: display.Change(d.Change), Raw: formatNumber(d.Change), Bad: d.P > 0 && d.roseSignificantly()}
}

func intervalCell(d Difference) page.Cell {
	if !d.HasInterval() {
		return page.Cell{Text: "none", Faint: true}
	}
	return page.Cell{
		Text: display.Change(d.ChangeLo) + " to " + display.Change(d.ChangeHi),
		Raw:  formatNumber(d.ChangeLo) + " " + formatNumber(d.ChangeHi),
	}
}

// maxCurves is the maximum number of runs in one chart. More curves cannot be told apart.
const maxCurves = 6

func percentileChart(r *Result) *page.Figure {
	plot := chart.PercentileChart{Unit: "response time, log scale, by share of operations"}
	if r.Forced != "" {
		plot.Note = "different workloads"
	}

	list := r.Runs
	if r.Options.Pairs {
		list = []*Run{poolRuns(r, 0), poolRuns(r, 1)}
	}
	for i, x := range list[:min(len(list), maxCurves)] {
		c := stats.CurveOf(result.Response, x.All)
		curve := chart.Curve{Name: x.Name, Color: chart.LineColors[i%len(chart.LineColors)],
			MaxSupportedQuantile: c.MaxSupportedQuantile, Width: 1.8}
		for _, q := range c.Points {
			curve.Points = append(curve.Points, chart.Point{X: q.P, Y: q.US})
		}
		plot.Curves = append(plot.Curves, curve)
	}

	plot.Alt = "Response time of all operations, run by run. Dashed lines have too few samples to be reliable."
	if r.Options.Pairs {
		plot.Alt = "Response time of all operations, all runs of a side pooled. Dashed lines have too few samples to be reliable."
	}
	if len(list) > maxCurves {
		plot.Alt += fmt.Sprintf(" The first %d of %d runs.", maxCurves, len(list))
	}
	return page.Draw("percentiles", plot.Alt, plot, chart.WideWidth)
}

// poolRuns merges the latencies of all baseline runs (side 0) or all candidate runs (side 1) of the pairs.
func poolRuns(r *Result, side int) *Run {
	all := hlog.NewCounts()
	for i := side; i < len(r.Runs); i += 2 {
		all.Merge(r.Runs[i].All)
	}
	return &Run{Name: sideName(r.Runs, side), All: all}
}

// operationTable lists each operation, so that an improvement in one does not hide a regression in another.
func operationTable(r *Result) *page.Table {
	const maxRuns = 6
	if len(r.Runs) > maxRuns {
		return nil
	}

	t := &page.Table{Name: "operations", Label: "p50 and p99 of every operation", Head: []string{"Operation"}}
	for _, x := range r.Runs {
		t.Head = append(t.Head, x.Name+" p50", x.Name+" p99")
	}

	for _, op := range stats.Operations(r.Runs[0].Folder) {
		row := []page.Cell{{Text: op}}
		for _, x := range r.Runs {
			o := x.Folder.Summary.Operations[op]
			row = append(row, percentileCell(o.Response, "p50", o.Response.P50), percentileCell(o.Response, "p99", o.Response.P99))
		}
		t.Rows = append(t.Rows, row)
	}
	return t.OrNil()
}

// percentileCell returns a cell with the percentile v from run.json, or the reason why it is missing.
func percentileCell(p result.Percentiles, name string, v *float64) page.Cell {
	switch {
	case v != nil:
		return microsCell(*v)
	case slices.Contains(p.Infinite, name):
		return page.Cell{Text: "∞", Note: "failed operations", Bad: true}
	}
	return page.Cell{Text: "not enough samples", Faint: true}
}

func commandBlocks(r *Result) (out []page.Block) {
	const maxRuns = 12
	for _, x := range r.Runs[:min(len(r.Runs), maxRuns)] {
		out = append(out, page.Heading(x.Name), page.Code(page.FormatCommand(x.Folder.Summary.Command)))
	}
	return out
}

func newVerdict(level string, rule result.Rule, text string) page.Verdict {
	return page.Verdict{Level: level, Rule: result.RuleName(rule), Text: text}
}

// datesSuffix gives the days on which the first and the last run of a report started, or nothing if one is unknown.
func datesSuffix(first, last time.Time) string {
	if first.IsZero() || last.IsZero() {
		return ""
	}
	const layout = "2 January 2006"
	days := slices.Compact([]string{first.UTC().Format(layout), last.UTC().Format(layout)})
	return " · " + strings.Join(days, " to ")
}
