package runs

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// AuditTable lists the counts of an audit, and the versions that conflicts discarded. It returns nil without an audit.
func AuditTable(a result.Audit, conflicts ...result.Conflict) *page.Table {
	if !a.Enabled {
		return nil
	}

	t := &page.Table{Name: "audit", Label: "Audit results", Head: []string{"Audit check", "count"}}
	const neutral, problem = false, true
	add := func(label string, n int64, isProblem bool, note string) {
		count := tabular.CountCell(n)
		count.Bad = isProblem && n > 0
		t.Rows = append(t.Rows, []page.Cell{{Text: label, Note: note}, count})
	}

	add("Acknowledged writes", a.AcknowledgedWrites, neutral, "")
	add("Lost", a.Lost, problem, "missing at the final read-back")
	if !a.LossChecked() {
		t.Rows[len(t.Rows)-1][1] = page.Cell{Text: notMeasured, Faint: true}
	}
	if a.LostIncrements > 0 {
		add("Lost increments", a.LostIncrements, problem, "included in the lost writes")
	}

	add("Stale reads", a.StaleReads, a.StaleReads > a.StaleReplicaReads, staleReadsNote(a))
	if a.StaleReplicaReads > 0 {
		add("Stale reads from replicas", a.StaleReplicaReads, neutral, "included in the stale reads; replication is asynchronous")
	}
	add("Corrupt values", a.Corrupt, problem, "checksum, key or length wrong")
	add("False not-found responses", a.FalseNotFound, problem, "for a key with an acknowledged write")
	if a.Evicted+a.EvictedReads > 0 {
		add("Evicted", a.Evicted, neutral, "removed by the target to free memory; not counted as lost")
		add("Reads of evicted records", a.EvictedReads, neutral, "found none")
	}

	add("Writes in doubt", a.InDoubtWrites, neutral, "neither acknowledged nor rejected; not counted as lost")
	add("Keys written", a.KeysWritten, neutral, "")
	add("Keys read back at the end", a.ReadBack, neutral, "")
	add("Keys that could not be read back", a.ReadBackFailed, problem, "not checked")
	if len(conflicts) > 0 {
		add("Versions discarded", countDiscarded(conflicts), problem, "acknowledged, then discarded by last-write-wins after a network partition")
	}

	if l := a.Linear; l != nil {
		note := fmt.Sprintf("of %d history segments from %d sampled keys", l.Windows, l.Keys)
		if !l.Promised {
			note += "; the target does not promise it"
		}
		add("Not linearizable", int64(l.Violations), l.Promised, note)
		add("Linearizability undecided", int64(l.Undecided), neutral, "")
	}
	return t
}

// sloTable shows whether each latency target of the SLO was met.
func sloTable(f *stats.RunStats) *page.Table {
	list := f.Run.Summary.SLO
	if len(list) == 0 {
		return nil
	}
	t := &page.Table{
		Name:        "slo",
		Label:       "Result for each latency target over " + measuredPhaseName(f) + f.Run.Summary.LimitScope(),
		Head:        []string{"Target", "slower", "allowed", "verdict"},
		TextColumns: map[int]bool{3: true},
	}
	for _, x := range list {
		t.Rows = append(t.Rows, []page.Cell{
			{Text: DescribeTarget(x.Limit)},
			{Text: display.Count(x.OverLimit), Note: "of " + display.Count(x.Samples), Raw: fmt.Sprint(x.OverLimit)},
			{Text: display.Count(x.Limit.AllowedOverLimit(x.Samples))},
			{Text: string(x.Outcome), Bad: x.Outcome == result.SLOMissed},
		})
	}
	return t
}

// countDiscarded counts the acknowledged versions that were discarded after a network partition.
func countDiscarded(conflicts []result.Conflict) (n int64) {
	for _, x := range conflicts {
		n += x.Discarded
	}
	return n
}

// conflictTable lists discarded acknowledged versions.
func conflictTable(f *stats.RunStats) *page.Table {
	list := f.Run.Summary.Conflicts
	if countDiscarded(f.Run.Summary.Conflicts) == 0 {
		return nil // the audit table already shows the zero
	}
	t := &page.Table{
		Name:        "conflicts",
		Label:       "Acknowledged versions discarded after a network partition",
		Head:        []string{"Namespace", "found", "discarded"},
		TextColumns: map[int]bool{1: true},
	}
	for _, x := range list {
		t.Rows = append(t.Rows, []page.Cell{
			{Text: x.Namespace},
			{Text: "on " + x.Cause},
			tabular.ProblemCountCell(x.Discarded),
		})
	}
	return t
}

func staleReadsNote(a result.Audit) string {
	if a.StaleReads > 0 {
		return "older than a write acknowledged before the read; oldest by " + display.MeasuredMillis(a.StaleAgeMaxMS)
	}
	return "older than a write acknowledged before the read"
}

func nodeTable(f *stats.RunStats) *page.Table {
	if len(f.NodeRows) == 0 {
		return nil
	}
	t := &page.Table{
		Name:        "nodes",
		Label:       "Nodes at their last sample",
		Head:        []string{"Node", "state", "masters", "replicas", "memory at end", "memory peak", "CPU, median of one core"},
		TextColumns: map[int]bool{1: true},
	}
	for _, r := range f.NodeRows {
		state := page.Cell{Text: "up"}
		if !r.Up {
			state = page.Cell{Text: "down", Bad: true}
		}
		t.Rows = append(t.Rows, []page.Cell{
			{Text: r.Node},
			state,
			cellOrMissing(r.Masters, display.Count(r.Masters)),
			cellOrMissing(r.Copies, display.Count(r.Copies)),
			cellOrMissing(r.MemoryEnd, display.MeasuredBytes(float64(r.MemoryEnd))),
			cellOrMissing(r.MemoryPeak, display.MeasuredBytes(float64(r.MemoryPeak))),
			cellOrMissing(int64(r.CPUPct), fmt.Sprintf("%.0f%%", r.CPUPct)),
		})
	}
	return t
}

// cellOrMissing returns a cell with text, or a placeholder if n is negative, which means unknown.
func cellOrMissing(n int64, text string) page.Cell {
	if n < 0 {
		return page.Cell{Text: display.NotRecorded, Faint: true}
	}
	return page.Cell{Text: text}
}

func operationTable(f *stats.RunStats) *page.Table {
	ops := stats.Operations(f.Run)
	if len(ops) == 0 {
		return nil
	}

	t := &page.Table{
		Name:  "operations",
		Label: "Operations and their response times over " + measuredPhaseName(f),
		Head:  []string{"Operation", "count", "failed", "in doubt", "not found", "p50", "p90", "p99", "p99.9", "max"},
		Units: map[int]string{5: "us", 6: "us", 7: "us", 8: "us", 9: "us"},
	}
	hasRates := slices.ContainsFunc(ops, func(op string) bool { return f.Run.Summary.Operations[op].OpsPerSec > 0 })
	if hasRates {
		t.Head = append(t.Head, "ops/s")
	}

	for _, op := range ops {
		o := f.Run.Summary.Operations[op]
		row := []page.Cell{
			{Text: op},
			tabular.CountCell(o.Count),
			tabular.ProblemCountCell(o.Failed),
			tabular.ProblemCountCell(o.InDoubt),
			tabular.CountCell(o.NotFound),
		}
		for _, name := range result.PercentileNames {
			row = append(row, PercentileCell(o.Response, name))
		}
		if hasRates {
			row = append(row, tabular.NumberCell(o.OpsPerSec, display.Rate))
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// periodTable has a row for each stage of the workload, or for each step of a changing rate.
func periodTable(f *stats.RunStats) *page.Table {
	t := &page.Table{
		Name:  "periods",
		Label: "The operations that ended in the whole seconds of each stage or step",
		Head:  []string{"Period", "seconds", "offered", "achieved", "failed", "in doubt", "p50", "p90", "p99", "p99.9", "max"},
		Units: map[int]string{2: "ops/s", 3: "ops/s", 6: "us", 7: "us", 8: "us", 9: "us", 10: "us"},
	}

	for _, p := range f.Run.Summary.Periods {
		if p.OfferedOpsPerSec == nil || p.AchievedOpsPerSec == nil {
			missing := slices.Repeat([]string{page.Missing}, len(t.Head)-2)
			t.Rows = append(t.Rows, append(page.TextCells(p.Name, "too short"), page.TextCells(missing...)...))
			continue
		}

		row := append(page.TextCells(p.Name, fmt.Sprintf("%d to %d", p.FromSec, p.ToSec)),
			tabular.NumberCell(*p.OfferedOpsPerSec, display.Rate), tabular.NumberCell(*p.AchievedOpsPerSec, display.Rate),
			tabular.ProblemCountCell(p.Failed), tabular.ProblemCountCell(p.InDoubt))
		for _, name := range result.PercentileNames {
			row = append(row, PercentileCell(p.Response, name))
		}
		t.Rows = append(t.Rows, row)
	}
	return t.OrNil()
}

// latencyKindTable holds the values behind the percentile curves.
func latencyKindTable(f *stats.RunStats) *page.Table {
	t := &page.Table{
		Name:  "percentiles",
		Label: "Percentiles of all operations over " + measuredPhaseName(f),
		Head:  []string{"All operations", "p50", "p90", "p99", "p99.9", "max"},
		Units: map[int]string{1: "us", 2: "us", 3: "us", 4: "us", 5: "us"},
	}

	all := &f.Run.Summary.All
	for i, p := range [len(result.Kinds)]result.Percentiles{all.Response, all.Service, all.SchedulingLag} {
		if p.Samples == 0 {
			continue
		}
		row := page.TextCells(string(result.Kinds[i]))
		for _, name := range result.PercentileNames {
			row = append(row, PercentileCell(p, name))
		}
		t.Rows = append(t.Rows, row)
	}
	return t.OrNil()
}

// PercentileCell formats a percentile with its confidence interval, or the reason why there is none.
func PercentileCell(p result.Percentiles, name string) page.Cell {
	text, why := percentileParts(p, name)
	c := page.Cell{Text: text}
	if v := p.At(name); v != nil {
		c.Raw = strconv.FormatFloat(*v, 'f', -1, 64)
	}

	if ci, ok := p.CI99[name]; ok && ci[0] != nil && ci[1] != nil {
		c.Note = display.Interval(*ci[0], *ci[1], display.Micros)
		if c.Note == c.Text {
			c.Note = ""
		}
	}

	if why != "" {
		c.Note = why
		c.Bad = math.IsInf(p.Value(name), 1)
		c.Faint = !c.Bad
		if c.Bad {
			c.Raw = "inf"
		}
	}
	c.Faint = c.Faint || c.Text == display.NotRecorded
	return c
}

func generatorTable(f *stats.RunStats) *page.Table {
	s := f.Run.Summary
	g := f.Run.Summary.Generator
	t := &page.Table{
		Name:        "load",
		Label:       "Load generator settings and results",
		Head:        []string{"Load", "value"},
		TextColumns: map[int]bool{1: true},
	}
	add := func(label, text string) { t.Rows = append(t.Rows, page.TextCells(label, text)) }

	add("Workload", strings.TrimSpace(s.Workload.Name+" "+shortHash(s.Workload.SHA256)))
	add("Target", string(s.Target))
	if s.Replay != nil {
		add("Trace", s.Replay.String())
	}
	add("Loop", strings.Trim(s.Loop+", "+g.Arrivals, ", "))
	if s.Loop != "closed" {
		add("Offered", display.Rate(s.OfferedOpsPerSec)+" ops/s")
	}

	add("Achieved over the measured phase", display.Rate(s.AchievedOpsPerSec)+" ops/s")
	if s.Schedule != "" {
		add("Schedule", s.Schedule)
	}
	if s.Clients != nil {
		add("Clients", s.Clients.String())
	}
	if s.GoodputOpsPerSec > 0 {
		add("Goodput", display.Rate(s.GoodputOpsPerSec)+" ops/s that succeeded in time")
	}
	if g.MaxSendRateRatio != nil {
		add("Generator capacity", display.Factor(*g.MaxSendRateRatio)+" this load, against a null target")
	}
	if n := len(s.MergedShards); n > 0 {
		add("Merged from", display.Plural(n, "shard"))
	}

	add("Measured", display.MeasuredSeconds(s.DurationSec)+" after "+display.MeasuredSeconds(g.WarmupSec)+" of warm-up")
	add("Records loaded", display.Count(g.LoadedRecs)+" in "+display.MeasuredSeconds(g.LoadSec))
	add("Deadline", display.MeasuredMillis(g.DeadlineMS))

	add("In flight", fmt.Sprintf("peak %s of at most %s", display.Count(int64(g.InFlightPeak)), display.Count(int64(g.InFlightMax))))
	add("Delayed by the in-flight limit", display.Plural(g.TimesHeldBack, "time"))
	add("Generator CPU", fmt.Sprintf("%.0f%% of one core, %s, seed %d", g.CPUPct, display.Plural(g.Lanes, "worker"), g.Seed))
	if g.SpinCPUPct > 0 {
		add("Busy-waiting", fmt.Sprintf("a further %.0f%% of one core", g.SpinCPUPct))
	}
	return t
}

func shortHash(sha string) string {
	if len(sha) > 12 {
		sha = sha[:12]
	}
	if sha == "" {
		return ""
	}
	return "(sha256 " + sha + ")"
}

// EnvironmentTable returns a table that describes the machine and the build of a run, or nil if they are unknown.
func EnvironmentTable(e result.Environment) *page.Table {
	if e.GOOS == "" && e.Kernel == "" && e.Cores == 0 {
		return nil
	}

	t := &page.Table{Name: "environment", Label: "Environment", Head: []string{"Environment", "value"}, TextColumns: map[int]bool{1: true}}
	add := func(label, text string) {
		if strings.TrimSpace(text) == "" {
			text = display.NotRecorded
		}
		t.Rows = append(t.Rows, page.TextCells(label, text))
	}

	add("CPU", fmt.Sprintf("%s, %s", e.CPUModel, display.Plural(e.Cores, "core")))
	add("Memory", display.MeasuredBytes(float64(e.MemBytes)))
	add("Kernel", e.Kernel)
	add("Frequency governor", e.Governor)
	add("Clock source", e.Clock)
	add("Load average at start", e.LoadAvg)

	add("Go", fmt.Sprintf("%s %s/%s, GOMAXPROCS %d", e.GoVersion, e.GOOS, e.GOARCH, e.GOMAXPROCS))
	sha := e.GitSHA
	if e.GitDirty {
		sha += " with local changes"
	}
	add("Commit", sha)
	for _, k := range slices.Sorted(maps.Keys(e.Flags)) {
		add("node "+k, e.Flags[k])
	}
	return t
}

// maxEventRows bounds the event list of a page; the file has them all.
const maxEventRows = 200

func eventTable(f *stats.RunStats) *page.Table {
	if len(f.Run.Events) == 0 {
		return nil
	}

	t := &page.Table{
		Name:        "events",
		Label:       "Events",
		Head:        []string{"At", "kind", "node", "what"},
		TextColumns: map[int]bool{1: true, 2: true, 3: true},
	}
	for i, e := range f.Run.Events {
		if i == maxEventRows {
			t.Rows = append(t.Rows, page.TextCells("…", "", "", fmt.Sprintf("%d more in events.csv", len(f.Run.Events)-maxEventRows)))
			break
		}

		when := formatTime(e.TSec)
		if math.IsNaN(e.TSec) { // from a corrupt line
			when = display.NotRecorded
		}
		t.Rows = append(t.Rows, []page.Cell{{Text: when}, {Text: string(e.Kind)}, {Text: e.Node}, {Text: e.What}})
	}
	return t
}
