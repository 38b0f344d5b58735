package runs

import (
	"fmt"
	"math"

	"headroom/reports/internal/chart"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// binLabel formats the period that a bin covers.
func binLabel(f *stats.RunStats, b stats.Bin) string {
	if f.BinSeconds == 1 {
		return fmt.Sprintf("second %d", b.T)
	}
	return fmt.Sprintf("%d to %d s", b.T, b.T+f.BinSeconds)
}

func newHover(f *stats.RunStats, names []string, value func(b stats.Bin) []string) *page.Hover {
	h := &page.Hover{Names: names, Values: make([][]string, len(names))}
	for _, b := range f.Bins {
		h.X = append(h.X, binCenter(f, b))
		h.Labels = append(h.Labels, binLabel(f, b))
		for i, v := range value(b) {
			h.Values[i] = append(h.Values[i], v)
		}
	}
	return h
}

func throughputHover(f *stats.RunStats) *page.Hover {
	names := []string{"completed", "offered"}
	if f.Run.Summary.Loop == "closed" {
		names = names[:1]
	}
	return newHover(f, names, func(b stats.Bin) []string {
		ok := display.Rate(b.OK)
		if f.BinSeconds > 1 {
			ok += " (" + display.Interval(b.OKLow, b.OKHigh, display.Rate) + ")"
		}
		return []string{ok, display.Rate(b.Offered)}[:len(names)]
	})
}

func latencyHover(f *stats.RunStats) *page.Hover {
	return newHover(f, []string{"max", "p99", "p50"}, func(b stats.Bin) []string {
		return []string{latencyText(b.Max), latencyText(b.P99), latencyText(b.P50)}
	})
}

func latencyText(us float64) string {
	switch {
	case math.IsInf(us, 1):
		return "∞ (failed operations)"
	case math.IsNaN(us):
		return "nothing completed"
	}
	return display.Micros(us)
}

// maxSampleAgeSec is the maximum age in seconds of a sample in a tooltip. Nodes are sampled every second,
// but less often on a busy machine.
const maxSampleAgeSec = 3.0

// curvesHover returns tooltips with the last sample of each curve before the end of each bin, or nil
// if there are no bins. The points must be sorted by time.
func curvesHover(f *stats.RunStats, names []string, curves [][]chart.Point, print func(float64) string) *page.Hover {
	if len(f.Bins) == 0 {
		return nil
	}
	next := make([]int, len(curves)) // for each curve, the index of the first point after the current bin
	return newHover(f, names, func(b stats.Bin) []string {
		end := float64(b.T + f.BinSeconds)
		out := make([]string, len(curves))
		for i, c := range curves {
			for next[i] < len(c) && c[next[i]].X < end {
				next[i]++
			}
			out[i] = "not sampled"
			if k := next[i] - 1; k >= 0 && c[k].X >= float64(b.T)-maxSampleAgeSec && !math.IsNaN(c[k].Y) {
				out[i] = print(c[k].Y)
			}
		}
		return out
	})
}
