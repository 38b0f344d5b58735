package studies

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/planner/catalog"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// These constants come from ACT, the Aerospike Certification Tool: its 1x load in operations per second, and the length
// of a certification run in seconds.
const (
	actUnit    = 3000
	actSeconds = 24 * 3600
)

// actLimits are ACT's latency limits, as device.json states them.
var actLimits = []string{"5%>1ms", "1%>8ms", "0.1%>64ms"}

// ratingTable ranks the measured device among the published ACT ratings in the catalog, the highest first. It returns
// nil unless the device passed ACT's standard test.
func ratingTable(v *devicefile.Document) *page.Table {
	if v.ACTMultiple == nil || v.Load.Pattern == "" || v.Outcome != devicefile.Passed {
		return nil
	}

	type rating struct {
		drive, origin string
		rate          float64
	}
	own := rating{deviceName(v), "measured", v.Rate}
	if v.Emulation != nil {
		own.origin = "emulated"
	}
	if len(v.SearchSteps) == 0 {
		own.origin += "; no higher rate was tried"
	}

	list := []rating{own}
	types, _ := catalog.Load(catalog.DefaultNames()) // the shipped catalogs always load
	for _, t := range types {
		rate := t.RatedOps / t.Devices
		if t.HasDeviceRating() && !slices.ContainsFunc(list[1:], func(r rating) bool { return r.rate == rate }) {
			list = append(list, rating{fmt.Sprintf("%s, a drive of %.0f GB", t.Name, t.DeviceBytes/1e9), "from a published rating", rate})
		}
	}
	slices.SortStableFunc(list, func(a, b rating) int { return cmp.Compare(b.rate, a.rate) })

	t := &page.Table{Name: "ratings", Label: "ACT ratings per drive", Head: []string{"Drive", "rating", "rate", "origin"},
		TextColumns: map[int]bool{3: true}}
	for _, r := range list {
		t.Rows = append(t.Rows, []page.Cell{{Text: r.drive}, {Text: fmt.Sprintf("%.3gx", r.rate/actUnit)},
			rateCell(r.rate), {Text: r.origin}})
	}
	return t
}

// ratingText says how the test differs from those behind the published ratings.
func ratingText(v *devicefile.Document) string {
	text := "The catalog scales the published rating of a family to its smaller drives."
	if !slices.Equal(v.Limits, actLimits) {
		text += " This test had other latency limits than ACT, so its rating is not comparable."
	}
	if v.MeasuredSec < actSeconds {
		text += fmt.Sprintf(" It ran for %s; ACT certifies over 24 hours, because many drives slow down after hours.",
			display.MeasuredSeconds(float64(v.MeasuredSec)))
	}
	return text
}

// maxStreamPoints bounds the points of a stream's curve.
const maxStreamPoints = 600

// streamCharts draws the completed requests of each stream over time, and then the longest latency of all streams.
func streamCharts(series []result.SeriesRow) (blocks []page.Block) {
	seconds := 0
	var names []string
	for _, row := range series {
		seconds = max(seconds, row.TSec+1)
		if !slices.Contains(names, row.Op) {
			names = append(names, row.Op)
		}
	}
	if seconds == 0 {
		return []page.Block{page.Placeholder("Nothing to draw: no second was measured.")}
	}

	step := (seconds + maxStreamPoints - 1) / maxStreamPoints
	latency := chart.Panel{Unit: "longest latency, log scale", LogScale: true, To: float64(seconds), Height: 200,
		Alt: "The longest latency in each stream, from when a request was due. It climbs if a stream falls behind."}
	for i, name := range names {
		rates, longest := streamCurves(series, name, seconds, step)
		ink := chart.LineColors[i%len(chart.LineColors)]
		latency.Series = append(latency.Series, chart.Series{Name: name, Color: ink, Points: longest})

		p := chart.Panel{Unit: name + "s completed per second", To: float64(seconds),
			Height: 90, Series: []chart.Series{{Color: ink, Points: rates}},
			Alt: fmt.Sprintf("The %ss ran at %s a second at the start, and at %s at the end.",
				name, display.Rate(rates[0].Y), display.Rate(rates[len(rates)-1].Y))}
		blocks = append(blocks, page.Draw("stream-"+name, p.Alt, p, chart.WideWidth))
	}
	return append(blocks, page.Draw("stream-latency", latency.Alt, latency, chart.WideWidth))
}

// streamCurves returns the mean rate and the longest latency of a stream, for periods of step seconds.
func streamCurves(series []result.SeriesRow, name string, seconds, step int) (rates, longest []chart.Point) {
	for from := 0; from < seconds; from += step {
		x := float64(from+min(from+step, seconds)) / 2
		rates = append(rates, chart.Point{X: x})
		longest = append(longest, chart.Point{X: x, Y: math.NaN()})
	}
	for _, row := range series {
		if row.Op != name || row.TSec < 0 {
			continue
		}
		i := row.TSec / step
		periodSec := min(step, seconds-i*step) // the last period may be shorter
		rates[i].Y += float64(row.OK) / float64(periodSec)
		if math.IsNaN(longest[i].Y) || row.ResponseMaxUS > longest[i].Y {
			longest[i].Y = row.ResponseMaxUS
		}
	}
	return rates, longest
}
