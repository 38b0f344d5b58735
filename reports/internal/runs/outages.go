package runs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// These texts replace a value.
const (
	notMeasured = "not measured"
	noNodeLost  = "no node lost"
)

// detectedOutages returns the outages in run.json, or nil if there are none or detection did not run.
func detectedOutages(f *stats.RunStats) []result.Outage {
	return cmp.Or(f.Run.Summary.Outages, &result.Outages{}).List
}

// unplannedOutages returns the detected outages, with two exceptions: pauses of the load generator itself, and outages
// of an isolated site, whose clients are expected to fail.
func unplannedOutages(f *stats.RunStats) []result.Outage {
	return slices.DeleteFunc(slices.Clone(detectedOutages(f)), func(o result.Outage) bool {
		x := f.Run.Summary.FaultOf(o)
		isOfIsolatedSite := x != nil && affectsSite(*x)
		return isOfIsolatedSite || o.IsGeneratorPause()
	})
}

// headlineOutages returns the unplanned outages that the report's title mentions: those that never ended, or that
// lasted longer than the failover time of every fault.
func headlineOutages(f *stats.RunStats) []result.Outage {
	list := unplannedOutages(f)
	if len(disruptiveFaults(f)) == 0 {
		return list
	}
	const roundingMS = 0.001
	worst := longestFailover(faultsWithFailoverTime(f)).MaxResponseMS
	return slices.DeleteFunc(list, func(o result.Outage) bool {
		return !o.Ongoing && worst != nil && 1e3*o.DurationSec <= *worst+roundingMS
	})
}

// describeLongestOutage returns the duration and a description of the longest outage, for the key numbers. bad is true
// if any of its operations failed or are in doubt.
func describeLongestOutage(list []result.Outage) (text, note string, bad bool) {
	o := outage.Longest(list)
	text, note = display.MeasuredSeconds(o.DurationSec), "outage from "+formatTime(o.StartSec)
	if o.Ongoing {
		text, note = "at least "+text, note+" to the end of the run"
	}
	if len(list) > 1 {
		note += fmt.Sprintf(", the longest of %d", len(list))
	}
	return text, note + ": " + outage.DescribeEffect(o), o.Failed+o.InDoubt > 0
}

// describeNoOutage returns the text that replaces the failover time if a run had neither an outage nor a disruptive
// fault.
func describeNoOutage(f *stats.RunStats) (text, note string) {
	found, failed := f.Run.Summary.Outages, f.Run.Summary.All.Failed+f.Run.Summary.All.InDoubt
	switch {
	case found == nil && failed > 0:
		return notMeasured, "the run has no timeline; " + display.Plural(failed, "operation") + " failed or are in doubt"
	case found == nil:
		return notMeasured, "the run has no timeline"
	case slices.ContainsFunc(found.List, result.Outage.IsGeneratorPause):
		return "none detected", "operations failed while the generator itself was paused"
	case found.FailedOutsideOutages > 0:
		return "none detected", display.Plural(found.FailedOutsideOutages, "operation") + " failed or are in doubt, but less than 1% in any second"
	}
	return "none detected", "no operation failed, and the target did not stall for " + display.MeasuredMillis(found.StallThresholdMS)
}

// outageClause describes the outages in the title; it is empty without any.
func outageClause(f *stats.RunStats) string {
	list := headlineOutages(f)
	if len(list) == 0 {
		return ""
	}
	text, _, _ := describeLongestOutage(list)
	if len(list) == 1 {
		return "an outage lasted " + text
	}
	return fmt.Sprintf("the longest of %d outages lasted %s", len(list), text)
}

// redundancyWithoutFault describes the time to full redundancy when the load generator did not stop any node. It
// derives the time from the detected outages and the sampled migrations.
func redundancyWithoutFault(f *stats.RunStats) (text, note string) {
	outages := detectedOutages(f)
	firstLoss := slices.IndexFunc(outages, func(o result.Outage) bool { return len(o.TopologyChanges) > 0 })
	switch n := len(f.Migrations); {
	case len(f.MigrationBacklog) == 0:
		return notMeasured, "no server reported its migrations"
	case n > 0 && f.Migrations[n-1].To > f.EndSec():
		return whyNotRestored(f), "migrations had not ended at the last sample"
	case n > 0 && firstLoss >= 0 && f.Migrations[n-1].To > outages[firstLoss].StartSec:
		start := outages[firstLoss].StartSec
		return display.MeasuredSeconds(f.Migrations[n-1].To - start),
			"from the outage at " + formatTime(start) + " until the last migration ended"
	case firstLoss >= 0:
		return notMeasured, "the topology changed, but no sample shows a migration"
	case n > 0:
		return noNodeLost, "replicas were migrated nevertheless: see redundancy over time"
	}
	return noNodeLost, "no sample shows a partition to migrate"
}

func outageBands(f *stats.RunStats) (out []chart.Band) {
	list, labelled := detectedOutages(f), unplannedOutages(f)
	for _, o := range list[:min(len(list), maxBands)] {
		b := chart.Band{From: o.StartSec, To: min(o.EndSec(), f.EndSec()), FillColor: chart.RedTint}
		if slices.ContainsFunc(labelled, func(x result.Outage) bool { return x.StartSec == o.StartSec }) {
			b.Edge = &chart.Red
			b.Label = "outage " + display.MeasuredSeconds(o.DurationSec) + ", " + display.Count(o.Failed+o.InDoubt) + " failed"
		}
		out = append(out, b)
	}
	return out
}

// outageBlocks returns the table of detected outages, or a sentence on why there is none.
func outageBlocks(f *stats.RunStats) []page.Block {
	t := outageTable(f)
	if t == nil {
		text, note := describeNoOutage(f)
		return []page.Block{page.Text("Outages: " + text + " (" + note + ").")}
	}
	return []page.Block{
		page.Text("An outage is a period in which operations failed or stalled for at least " +
			display.MeasuredMillis(f.Run.Summary.Outages.StallThresholdMS) +
			", or in which the cluster lost a server. It may affect only some of the keys."),
		t,
	}
}

// serverTables returns tables of a remote target's servers and of the load generator's client settings.
func serverTables(f *stats.RunStats) (out []page.Block) {
	s := &f.Run.Summary
	if len(s.Servers) > 0 {
		t := &page.Table{
			Name:        "servers",
			Label:       "Servers",
			Head:        []string{"Server", "version", "settings", "not measured"},
			TextColumns: map[int]bool{1: true, 2: true, 3: true},
		}
		for _, x := range s.Servers {
			var settings []string
			for _, key := range slices.Sorted(maps.Keys(x.Settings)) {
				settings = append(settings, key+"="+x.Settings[key])
			}
			t.Rows = append(t.Rows,
				page.TextCells(x.Addr, x.Product+" "+x.Version, strings.Join(settings, ", "), strings.Join(x.NotMeasured, "; ")))
		}
		out = append(out, t)
	}

	if len(s.DriverSettings) > 0 {
		t := &page.Table{Name: "driver", Label: "Client settings", Head: []string{"Client setting", "value"}, TextColumns: map[int]bool{1: true}}
		for _, key := range slices.Sorted(maps.Keys(s.DriverSettings)) {
			t.Rows = append(t.Rows, page.TextCells(strings.ReplaceAll(key, "_", " "), s.DriverSettings[key]))
		}
		out = append(out, t)
	}
	return out
}
