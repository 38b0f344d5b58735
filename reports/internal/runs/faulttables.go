package runs

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// faultTable lists the impact of each fault, and when its redundancy was restored.
func faultTable(f *stats.RunStats) *tabular.Table {
	s := &f.Run.Summary
	t := &tabular.Table{
		Name:  "faults",
		Label: "Impact of each fault",
		Head:  []string{"Fault", "at", "failover time", "failed", "in doubt", "view agreed after", "redundancy restored after"},
		Units: map[int]string{1: "s", 2: "ms", 5: "ms", 6: "s"},
	}
	for _, x := range s.Faults {
		failover := tabular.OptionalCell(s.FailoverMS(&x), display.MeasuredMillis)
		if failover.Raw == "" && x.MaxResponseMS != nil {
			failover.Text = "not recovered"
		}
		restored := tabular.OptionalCell(x.RedundancyRestoredSec, display.MeasuredSeconds)
		if x.RedundancyRestoredSec != nil {
			until := "until " + formatTime(x.AtSec+*x.RedundancyRestoredSec)
			restored.Note = strings.TrimSuffix(until+", "+recoveryTriggerText(f, &x), ", ")
		}
		t.AddRow(tabular.Cell{Text: x.Name()}, tabular.NumberCell(x.AtSec, formatTime), failover,
			tabular.CountCell(x.Failed), tabular.CountCell(x.InDoubt),
			tabular.OptionalCell(x.ViewAgreedMS, display.MeasuredMillis), restored)
	}
	return t.OrNil()
}

// outageTable lists detected outages.
func outageTable(f *stats.RunStats) *tabular.Table {
	t := &tabular.Table{
		Name:        "outages",
		Label:       "Detected outages",
		Head:        []string{"Outage at", "duration", "failed", "in doubt", "stalled", "slowest operation", "observed"},
		Units:       map[int]string{0: "s", 1: "s", 5: "ms"},
		TextColumns: map[int]bool{6: true},
	}
	for _, o := range detectedOutages(f) {
		duration := tabular.NumberCell(o.DurationSec, display.MeasuredSeconds)
		if o.Ongoing {
			duration.Text = "at least " + duration.Text
		}
		t.Rows = append(t.Rows, []tabular.Cell{
			tabular.NumberCell(o.StartSec, formatTime),
			duration,
			tabular.ProblemCountCell(o.Failed),
			tabular.ProblemCountCell(o.InDoubt),
			tabular.CountCell(o.Stalled),
			tabular.NumberCell(o.LongestWaitMS, display.MeasuredMillis),
			{Text: outage.DescribeCause(o)},
		})
	}
	return t.OrNil()
}

// siteLatencyTable returns the response times for each pair of a client's site and a master's site.
func siteLatencyTable(s *result.Sites) *tabular.Table {
	t := &tabular.Table{
		Name:        "site-latency",
		Label:       "Response times between sites",
		Head:        []string{"Clients at", "master at", "latency each way", "relay added p50", "relay added p99"},
		TextColumns: map[int]bool{1: true},
		Units:       map[int]string{2: "ms", 3: "us", 4: "us"},
	}

	var ops []string
	for _, x := range s.Latency {
		if !slices.Contains(ops, x.Op) {
			ops = append(ops, x.Op)
			for _, p := range []string{" p50", " p90", " p99"} {
				t.Units[len(t.Head)] = "us"
				t.Head = append(t.Head, x.Op+p)
			}
		}
	}

	for _, client := range s.Sites {
		for _, node := range s.Sites {
			row := []tabular.Cell{{Text: siteName(client.Site)}, {Text: siteName(node.Site)}}
			for _, p := range s.Pairs {
				if p.A == min(client.Site, node.Site) && p.B == max(client.Site, node.Site) { // a pair covers both directions
					latency := tabular.NumberCell(p.LatencyMS, display.MeasuredMillis)
					row = append(row, latency,
						tabular.OptionalCell(p.AddedDelayP50US, display.Micros), tabular.OptionalCell(p.AddedDelayP99US, display.Micros))
				}
			}

			for _, op := range ops {
				var r result.Percentiles
				for _, x := range s.Latency {
					if x.ClientSite == client.Site && x.NodeSite == node.Site && x.Op == op {
						r = x.Response
					}
				}
				row = append(row, tabular.OptionalCell(r.P50, display.Micros), tabular.OptionalCell(r.P90, display.Micros),
					tabular.OptionalCell(r.P99, display.Micros))
			}
			t.Rows = append(t.Rows, row)
		}
	}
	return t
}

// siteIsolationTable lists the effect of isolating a site on the clients of each site.
func siteIsolationTable(s *result.Sites) *tabular.Table {
	t := &tabular.Table{
		Name:        "site-cuts",
		Label:       "Impact of isolating a site",
		Head:        []string{"Cut off", "from", "to", "clients at", "succeeded", "failed", "in doubt", "slowest response", "including failures"},
		Units:       map[int]string{1: "s", 2: "s", 7: "ms", 8: "ms"},
		TextColumns: map[int]bool{3: true},
	}
	for _, c := range s.Cuts {
		for _, x := range c.Cost {
			failed := tabular.CountCell(x.Failed)
			failed.Bad = x.Failed > 0 && x.ClientSite != c.Site // failures are expected at the isolated site
			t.Rows = append(t.Rows, []tabular.Cell{
				{Text: siteName(c.Site)},
				tabular.NumberCell(c.AtSec, formatTime),
				tabular.NumberCell(c.HealedSec, formatTime),
				{Text: siteName(x.ClientSite)},
				tabular.CountCell(x.OK),
				failed,
				tabular.CountCell(x.InDoubt),
				tabular.NumberCell(x.MaxOKResponseMS, display.MeasuredMillis),
				tabular.NumberCell(x.MaxResponseMS, display.MeasuredMillis),
			})
		}
	}
	return t.OrNil()
}

// replicationLagTable lists the replication lag between two clusters, in each direction.
func replicationLagTable(l *result.Links) *tabular.Table {
	lag := &tabular.Table{
		Name:  "lag",
		Label: "Cross-datacenter replication lag, without the markers that a cut delayed",
		Head:  []string{"From-to", "p50", "p99", "max", "markers", "delayed by a cut", "never arrived"},
		Units: map[int]string{1: "ms", 2: "ms", 3: "ms"},
	}
	for _, x := range l.Lag {
		row := []tabular.Cell{{Text: x.Link}}
		for _, v := range []*float64{x.P50MS, x.P99MS, x.MaxMS} {
			row = append(row, tabular.OptionalCell(v, display.MeasuredMillis))
		}
		lag.AddRow(append(row, tabular.CountCell(x.Markers), tabular.CountCell(x.MarkersDuringCut),
			tabular.ProblemCountCell(x.MarkersMissing))...)
	}
	return lag
}

// linkFaultTable lists the faults of the link and of the second cluster.
func linkFaultTable(l *result.Links) *tabular.Table {
	t := &tabular.Table{
		Name:  "link-faults",
		Label: "Faults of the link and of the second cluster",
		Head:  []string{"Fault", "at", "caught up after"},
		Units: map[int]string{1: "s", 2: "s"},
	}
	for _, x := range l.Faults {
		caught := tabular.Cell{} // the catch-up time applies only to a healed link
		if x.Action == "heal" {
			caught = tabular.OptionalCell(x.CaughtUpSec, display.MeasuredSeconds)
		}
		t.Rows = append(t.Rows, []tabular.Cell{
			{Text: x.Action + " " + x.Node},
			tabular.NumberCell(x.AtSec, formatTime),
			caught,
		})
	}
	return t.OrNil()
}

// siteName returns the name of a site in faults and tables.
func siteName(site int) string { return "site" + strconv.Itoa(site) }

// formatTime formats a time relative to the start of the measured phase. It may be negative.
func formatTime(sec float64) string {
	if math.Abs(sec) < 0.005 {
		sec = 0 // no negative zero
	}
	return strconv.FormatFloat(sec, 'f', 2, 64) + " s"
}
