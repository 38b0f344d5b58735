package runs

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// addHosts adds the Hosts section, which shows each machine's resource usage, if the run used remote hosts or pods.
func addHosts(d *page.Document, f *stats.RunStats) {
	if t := hostTable(f); t != nil {
		d.Add("hosts", "Hosts", page.Text("Usage of each whole machine, including other programs, during the measured phase. "+
			"CPU, network and disk usage are means; CPU is a share of all cores."), t)
	}
}

func hostTable(f *stats.RunStats) *page.Table {
	if len(f.Hosts) == 0 {
		return nil
	}
	t := &page.Table{Name: "hosts", Label: "Hardware and usage of each host", TextColumns: map[int]bool{1: true, 2: true, 3: true},
		Head:    []string{"Host", "role", "zone", "hardware", "CPU", "memory peak", "network in", "network out", "disk read", "disk write"},
		Units:   map[int]string{4: "%", 5: "bytes", 6: "bytes/s", 7: "bytes/s", 8: "bytes/s", 9: "bytes/s"},
		CSVHead: map[string]string{"zone": "rack"}}
	cell := func(v float64, print func(float64) string) page.Cell {
		if math.IsNaN(v) {
			return page.Cell{Text: notMeasured, Faint: true}
		}
		return tabular.NumberCell(v, print)
	}
	for _, h := range f.Hosts {
		details := slices.DeleteFunc([]string{h.Type, h.Hardware.CPUModel, h.Machine}, func(s string) bool { return s == "" })
		hardware := page.Cell{
			Text: display.Plural(h.Hardware.Cores, "core") + ", " + display.MeasuredBytes(float64(h.Hardware.MemBytes)),
			Note: strings.Join(details, ", "),
		}
		t.Rows = append(t.Rows, []page.Cell{{Text: h.Name}, {Text: h.Role}, {Text: cmp.Or(h.Rack, "–")}, hardware,
			cell(*cmp.Or(h.CPUPct, new(math.NaN())), formatWholePercent), cell(h.MemoryPeak, display.MeasuredBytes),
			cell(h.NetReceived, formatBandwidth), cell(h.NetSent, formatBandwidth),
			cell(h.DiskRead, formatBandwidth), cell(h.DiskWritten, formatBandwidth)})
	}
	return t
}
