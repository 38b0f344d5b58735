package studies

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/runs"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// deviceResult is the content of device.json.
type deviceResult devicefile.Document

// inapplicableSections lists the sections of a run's report that do not apply to a device.
var inapplicableSections = []string{"alerts", "figures", "audit", "redundancy", "nodes", "availability", "stages", "generator", "workload"}

// deviceDocument returns the report of a device or of a set of devices. It ends with the report of the final run, if
// there is one.
func deviceDocument(dir string, v *deviceResult) (*page.Document, error) {
	verdict, err := verdictValues(dir, v)
	if err != nil {
		return nil, err
	}

	d := &page.Document{Kind: "Headroom device report", Title: "Device qualification", Lead: deviceTitle(v) + "."}
	status := map[devicefile.Outcome]runs.Status{devicefile.Passed: runs.Passed, devicefile.Inconclusive: runs.Undecided}[v.Outcome]
	if v.Cause == devicefile.Interrupted {
		status = runs.Interrupted
	}
	runs.Conclude(d, cmp.Or(status, runs.Failed), v.Verdicts)
	addDeviceFacts(d.Digest, v, verdict[1:])

	d.AddWithLayout(page.NoCard, "class", "Key numbers", append(verdict, deviceValues(v)...))
	var runStats *stats.RunStats
	if _, err := os.Stat(filepath.Join(dir, "run.json")); err == nil {
		run, problems, err := stats.Load(dir)
		if err != nil {
			return nil, err
		}
		runStats = stats.Derive(run, problems)
		d.Add("streams", "Streams over time", streamCharts(run.Series)...)
	}

	if t := ratingTable(v); t != nil {
		d.Add("rating", "ACT rating", t, page.Text(ratingText(v)))
	}
	d.Add("device", "Latency against the limits", timeSliceChart(v), page.Text(deviceText(v)), sliceTable(v), searchTable(v))
	if runStats == nil {
		d.Add("verdicts", "Checks", page.VerdictBlocks(runs.Checks(v.Verdicts))...)
		d.Add("commands", "Commands", commandBlock(v.Command))
		return d, nil
	}

	run := runs.Document(runStats)
	d.Digest.Table = run.Digest.Table
	d.Meta = run.Meta
	d.Footer = run.Footer
	d.Exports = run.Exports
	d.Windows = run.Windows
	d.Sections = append(d.Sections, slices.DeleteFunc(run.Sections, func(s page.Section) bool {
		return slices.Contains(inapplicableSections, s.ID)
	})...)
	return d, nil
}

// addDeviceFacts adds the verdicts on the members of a set, the load, and the margin to the limits.
func addDeviceFacts(g *page.Digest, v *deviceResult, members page.KeyNumbers) {
	for _, x := range slices.Concat(members, deviceValues(v)) {
		if x.Note != "" {
			g.AddFact(x.Label, x.Text+" ("+x.Note+")")
		}
	}
	if v.WorstSlice < 0 || v.WorstSlice >= len(v.Slices) {
		return
	}

	var shares []string
	for i, share := range v.Slices[v.WorstSlice].OverLimitShares {
		if i < len(v.Limits) {
			shares = append(shares, display.MeasuredPercent(share)+" (limit "+v.Limits[i]+")")
		}
	}
	g.AddFact("Slow requests in the worst slice", strings.Join(shares, ", "))
}

// verdictValues returns the overall verdict of a device test. For a set of devices, each device's verdict follows.
func verdictValues(dir string, v *deviceResult) (page.KeyNumbers, error) {
	out := page.KeyNumbers{v.verdict("Verdict")}
	for _, folder := range v.Devices {
		var member deviceResult
		if err := result.ReadStudy(filepath.Join(dir, filepath.Base(folder)), devicefile.FileName, devicefile.Format, (*devicefile.Document)(&member)); err != nil {
			return nil, fmt.Errorf("a device of the set: %v", err) // not wrapped: fs.ErrNotExist would mean no device test
		}
		value := member.verdict(folder)
		value.Note = strings.TrimSuffix(member.Path+"; "+value.Note, "; ")
		out = append(out, value)
	}
	return out, nil
}

func (r *deviceResult) verdict(label string) page.KeyNumber {
	value := page.KeyNumber{Label: label, Text: string(r.Outcome), Note: r.Reason,
		Good: r.Outcome == devicefile.Passed, Caution: r.Outcome == devicefile.Inconclusive}
	value.Bad = !value.Good && !value.Caution

	switch {
	case r.Incomplete && r.Reason == "":
		value.Note = "the test is still running, or was killed"
		if len(r.Slices) > 0 && !slices.ContainsFunc(r.Slices, func(s devicefile.Slice) bool { return !s.Passed }) {
			value.Note += "; the first " + display.MeasuredSeconds(float64(r.MeasuredSec)) + " passed"
		}
	case r.Outcome == devicefile.Passed && r.MeasuredSec > 0:
		value.Note = "every stream kept up for " + display.MeasuredSeconds(float64(r.MeasuredSec))
	}

	for _, x := range r.Verdicts {
		if x.Rule == result.RuleLowerBound || x.Rule == result.RuleIncomplete {
			value.Note += "; " + x.Text
		}
	}
	return value
}

func (r *deviceResult) name() string {
	if len(r.Devices) > 0 {
		return "The set of " + display.Plural(len(r.Devices), "device")
	}
	if e := r.Emulation; e != nil {
		return "The emulated device " + e.Profile
	}
	return "The device " + r.Path
}

func deviceTitle(v *deviceResult) string {
	verb := map[devicefile.Outcome]string{"passed": "passes", "failed": "does not pass"}[v.Outcome]
	title := fmt.Sprintf("%s %s at %s", v.name(), cmp.Or(verb, "has no verdict"), formatRate(v.Rate))
	if len(v.Devices) > 0 {
		title += " each"
	}
	if v.ACTMultiple != nil {
		title += fmt.Sprintf(" (%.3gx of ACT)", *v.ACTMultiple)
		if len(v.Limits) > 0 && !slices.Equal(v.Limits, actLimits) {
			title += ", with other limits than ACT's (" + strings.Join(v.Limits, ", ") + ")"
		}
	}

	if v.Load.Pattern == "engine" {
		title += ", in the pattern of a Headroom node"
	}
	if v.Load.CommitToDevice {
		title += ", with commit-to-device"
	}
	if v.Emulation != nil && v.Emulation.Dilation != 1 {
		title += fmt.Sprintf(", time-dilated %g times", v.Emulation.Dilation)
	}
	return title
}

func deviceValues(v *deviceResult) page.KeyNumbers {
	out := page.KeyNumbers{
		{Label: "Class", Text: string(v.Class), Note: v.ClassEvidence},
		{
			Label: "Load",
			Text:  formatRate(v.Rate),
			Note: fmt.Sprintf("%s reads and %s blocks of %s a second", display.Rate(v.Load.ReadsPerS),
				display.Rate(v.Load.BlocksPerS), display.MeasuredBytes(float64(v.Load.BlockBytes))),
		},
		{Label: "Size", Text: display.MeasuredBytes(float64(v.SizeBytes))}}
	if len(v.Devices) > 0 { // each device has its own class
		out = out[1:]
	}
	if e := v.Emulation; e != nil && e.Dilation > 0 && e.Dilation != 1 {
		out = append(out, page.KeyNumber{
			Label: "Dilation",
			Text:  fmt.Sprintf("%g", e.Dilation),
			Bad:   true,
			Note: fmt.Sprintf("driven at %s: latencies and limits here are %g times those of the device itself",
				formatRate(v.Rate/e.Dilation), e.Dilation),
		})
	}
	return out
}

func deviceText(v *deviceResult) string {
	text := "Limits: " + strings.Join(v.Limits, "; ") + "."
	if len(v.Limits) == 0 {
		text = "No limit was set."
	}
	if v.Reason != "" {
		text += " " + display.Capitalize(v.Reason) + "."
	}
	return text
}

// timeSliceChart draws the p99 of each kind of operation in each time slice of the measured phase. It returns nil if there
// is no p99.
func timeSliceChart(v *deviceResult) *page.Figure {
	byKind := map[string]*chart.Series{}
	var order []string
	end := 1.0
	hasP99 := false
	for _, s := range v.Slices {
		end = max(end, float64(s.TSec+s.Seconds))
		for _, k := range s.Streams {
			if byKind[k.Kind] == nil {
				byKind[k.Kind] = &chart.Series{Name: k.Kind, Color: chart.LineColors[len(order)%len(chart.LineColors)],
					Dots: len(v.Slices) <= 60}
				order = append(order, k.Kind)
			}
			p := k.Response.Value("p99")
			if !math.IsNaN(p) {
				hasP99 = true
			}
			byKind[k.Kind].Points = append(byKind[k.Kind].Points, chart.Point{X: float64(s.TSec) + float64(s.Seconds)/2, Y: p})
		}
	}
	if !hasP99 {
		return nil
	}

	p := chart.Panel{Unit: "p99 of a slice, log scale", LogScale: true, To: end, Height: 200}
	for _, k := range order {
		p.Series = append(p.Series, *byKind[k])
	}
	p.Alt = fmt.Sprintf("The p99 of each kind of operation in %s of the load. %s.", display.Plural(len(v.Slices), "slice"), deviceTitle(v))
	return page.Draw("slices", p.Alt, p, chart.WideWidth)
}

// maxSliceRows limits the rows in the table of time slices. The worst slice is shown even if it lies beyond the limit.
const maxSliceRows = 100

func sliceTable(v *deviceResult) *page.Table {
	t := &page.Table{
		Name:        "slices",
		Label:       "Slices of the load",
		Head:        []string{"Slice", "verdict", "largest share over a limit"},
		TextColumns: map[int]bool{1: true},
	}
	for i, s := range v.Slices {
		if i >= maxSliceRows && i != v.WorstSlice {
			continue
		}

		verdict := page.Cell{Text: "passed"}
		if !s.Passed {
			verdict = page.Cell{Text: "failed", Bad: true}
		}
		row := []page.Cell{{Text: fmt.Sprintf("%d to %d s", s.TSec, s.TSec+s.Seconds)}, verdict, {Text: formatWorstShareOverLimit(s.OverLimitShares)}}
		if i == v.WorstSlice {
			row[0].Note = "the worst"
		}

		for _, k := range s.Streams {
			head := k.Kind + " p99"
			cell := latencyCell(k.Response, "p99")
			if k.Kind != "read" && k.MaxRequestAgeUS != nil { // the other streams have too few requests for a p99
				head = k.Kind + " max"
				cell = page.Cell{Text: display.Micros(*k.MaxRequestAgeUS), Raw: formatCSVNumber(*k.MaxRequestAgeUS)}
			}
			if i == 0 {
				t.Head = append(t.Head, head)
			}
			row = append(row, cell)
		}

		// The first slice sets the columns, so a slice with another number of streams does not fit.
		if len(row) == len(t.Head) {
			t.Rows = append(t.Rows, row)
		}
	}
	return t.OrNil()
}

func formatWorstShareOverLimit(list []float64) string {
	worst := -1.0
	for _, v := range list {
		worst = max(worst, v)
	}
	if worst < 0 {
		return "no limit"
	}
	return display.MeasuredPercent(math.Round(worst*1e4) / 1e4)
}

func searchTable(v *deviceResult) *page.Table {
	t := &page.Table{
		Name:        "searched",
		Label:       "Rates that were tried",
		Head:        []string{"Rate", "verdict", "why"},
		TextColumns: map[int]bool{1: true, 2: true},
	}
	for _, s := range v.SearchSteps {
		verdict := page.Cell{Text: string(s.Outcome), Bad: s.Outcome == devicefile.Failed}
		t.Rows = append(t.Rows, []page.Cell{rateValueCell(s.Rate), verdict, {Text: s.Reason}})
	}
	return t.OrNil()
}
