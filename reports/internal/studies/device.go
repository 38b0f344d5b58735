package studies

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/internal/runs"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// omittedRunSections lists the sections of a run's report that do not apply to a device, or that a study has itself.
var omittedRunSections = []string{"alerts", "figures", "audit", "redundancy", "nodes", "availability", "stages", "generator", "workload",
	"verdicts", "environment", "commands"}

// deviceStudy converts the test of a device or of a set of devices. Its page includes the report of the final run, if
// there is one.
func deviceStudy(dir string, v *devicefile.Document) (*Study, error) {
	s := &Study{
		Kind:       Kind{Title: "Device qualification", table: "searched", label: "Rates that were tried", names: []string{"Step"}},
		Study:      v.Study(),
		Lead:       deviceTitle(v),
		MeetsLimit: true,
	}
	for i, x := range v.SearchSteps {
		s.Steps = append(s.Steps, Step{Names: page.TextCells(fmt.Sprint(i + 1)), Offered: rateCell(x.Rate),
			Outcome: page.Cell{Text: string(x.Outcome), Bad: x.Outcome == devicefile.Failed}, Reason: x.Reason})
	}

	for _, folder := range v.Devices {
		var member devicefile.Document
		if err := result.ReadStudy(filepath.Join(dir, filepath.Base(folder)), devicefile.FileName, devicefile.Format, &member); err != nil {
			return nil, fmt.Errorf("a device of the set: %v", err) // not wrapped: fs.ErrNotExist would mean no device test
		}
		s.KeyNumbers = append(s.KeyNumbers, memberVerdict(folder, &member))
	}
	s.KeyNumbers = append(s.KeyNumbers, deviceValues(v)...)
	for _, x := range s.KeyNumbers {
		if x.Note != "" {
			s.facts.AddFact(x.Label, x.Text+" ("+x.Note+")")
		}
	}
	s.facts.AddFact("Slow requests in the worst slice", describeWorstSlice(v))

	final, err := s.openRun(dir)
	if err != nil && !errors.Is(err, result.ErrNoRun) {
		return nil, err
	}
	s.addSections = func(d *page.Document, steps *page.Table) error {
		run := &page.Document{Digest: d.Digest}
		if final != nil {
			run, s.Machine = runs.Document(final), final.Run.Environment
			d.Add("streams", "Streams over time", streamCharts(final.Run.Series)...)
		}
		if t := ratingTable(v); t != nil {
			d.Add("rating", "ACT rating", t, page.Text(ratingText(v)))
		}
		limits := page.Text("Limits: " + cmp.Or(strings.Join(v.Limits, "; "), "none") + ".")
		d.Add("device", "Latency against the limits", limits, sliceTable(v), steps)

		d.Digest.Table, d.Exports, d.Windows = run.Digest.Table, run.Exports, run.Windows
		d.Meta, d.Footer = cmp.Or(run.Meta, d.Meta), cmp.Or(run.Footer, d.Footer)
		isOmitted := func(section page.Section) bool { return slices.Contains(omittedRunSections, section.ID) }
		d.Sections = append(d.Sections, slices.DeleteFunc(run.Sections, isOmitted)...)
		return nil
	}
	return s, nil
}

// describeWorstSlice states the margin to each limit, or returns "" without slices.
func describeWorstSlice(v *devicefile.Document) string {
	if v.WorstSlice < 0 || v.WorstSlice >= len(v.Slices) {
		return ""
	}
	var shares []string
	for i, share := range v.Slices[v.WorstSlice].OverLimitShares {
		if i < len(v.Limits) {
			shares = append(shares, display.MeasuredPercent(share)+" (limit "+v.Limits[i]+")")
		}
	}
	return strings.Join(shares, ", ")
}

// memberVerdict returns the outcome of one device of a set, with its reason.
func memberVerdict(folder string, v *devicefile.Document) page.KeyNumber {
	study := v.Study()
	decision, reason := study.Conclude()
	notes := []string{v.Path}
	if reason != nil {
		notes = append(notes, reason.Text)
	}
	for _, x := range v.Verdicts {
		if x.Rule == result.RuleLowerBound || x.Rule == result.RuleIncomplete {
			notes = append(notes, x.Text)
		}
	}
	return page.KeyNumber{Label: folder, Text: string(v.Outcome), Note: strings.Join(notes, "; "),
		Good: decision == result.GatePass, Caution: decision == result.GateUndecided, Bad: decision == result.GateFail}
}

func deviceName(v *devicefile.Document) string {
	if len(v.Devices) > 0 {
		return "The set of " + display.Plural(len(v.Devices), "device")
	}
	if e := v.Emulation; e != nil {
		return "The emulated device " + e.Profile
	}
	return "The device " + v.Path
}

func deviceTitle(v *devicefile.Document) string {
	verb := map[devicefile.Outcome]string{"passed": "passes", "failed": "does not pass"}[v.Outcome]
	title := fmt.Sprintf("%s %s at %s", deviceName(v), cmp.Or(verb, "has no verdict"), formatRate(v.Rate))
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

func deviceValues(v *devicefile.Document) page.KeyNumbers {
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

// maxSliceRows limits the rows in the table of time slices. The worst slice is shown even if it lies beyond the limit.
const maxSliceRows = 100

func sliceTable(v *devicefile.Document) *page.Table {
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
		worstShare := "no limit"
		if len(s.OverLimitShares) > 0 {
			worstShare = display.MeasuredPercent(math.Round(slices.Max(s.OverLimitShares)*1e4) / 1e4)
		}
		row := []page.Cell{{Text: fmt.Sprintf("%d to %d s", s.TSec, s.TSec+s.Seconds)}, verdict, {Text: worstShare}}
		if i == v.WorstSlice {
			row[0].Note = "the worst"
		}

		for _, k := range s.Streams {
			head := k.Kind + " p99"
			cell := runs.PercentileCell(k.Response, "p99")
			if k.Kind != "read" && k.MaxRequestAgeUS != nil { // the other streams have too few requests for a p99
				head = k.Kind + " max"
				cell = tabular.OptionalCell(k.MaxRequestAgeUS, display.Micros)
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
