package stats

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// NodeRow summarizes the samples of one node. A negative number means unknown.
type NodeRow struct {
	Node            string
	Up              bool    // the node was running at the last sample
	Masters, Copies int64   // partition counts at the last sample in which the node was up
	MemoryEnd       int64   // resident bytes
	MemoryPeak      int64   // resident bytes
	CPUPct          float64 // median, in percent of one core
}

// Open reads a run folder for a report.
func Open(dir string) (*RunStats, error) {
	run, err := summary.Open(dir)
	if err != nil {
		return nil, err
	}
	return Derive(run), nil
}

// Derive computes the RunStats of a summarized run.
func Derive(run *result.Run) *RunStats {
	f := &RunStats{Run: run}
	f.Seconds = SecondsOf(run)
	f.MigrationBacklog = pendingMigrations(run)
	f.Migrations = migrationPeriods(f.MigrationBacklog)
	f.NodeDownSpans = downPeriods(run)
	f.NodeRows = nodeRows(run)
	f.ExtraColumns = readExtraColumns(run)
	f.StopWrites = stopWritesPeriods(f.ExtraColumns)
	f.Nodes = max(run.Summary.Generator.LocalNodes, len(run.Nodes))
	f.readHosts()
	f.readLatencies()
	return f
}

// measuredEndSec returns the end of the measured phase in seconds.
func (rs *RunStats) measuredEndSec() float64 {
	end := rs.Run.Summary.DurationSec
	if n := len(rs.Seconds); n > 0 {
		end = max(end, float64(rs.Seconds[n-1].T+1))
	}
	return end
}

// EndSec returns the end of the time axis in seconds. The axis covers the measured phase and any
// later migrations and faults.
func (rs *RunStats) EndSec() float64 {
	end := rs.measuredEndSec()
	for i, m := range rs.MigrationBacklog {
		wasMigrating := i > 0 && rs.MigrationBacklog[i-1].Partitions > 0
		if m.Partitions > 0 || wasMigrating {
			end = max(end, m.T) // later samples show only idle nodes during the final audit
		}
	}
	for _, x := range rs.Run.Summary.Faults {
		end = max(end, x.AtSec)
	}
	return max(end, 1)
}

// SecondsOf returns the operation counts of each second of the measured phase, summed over all kinds of operation.
func SecondsOf(run *result.Run) (list []Second) {
	for _, r := range run.Series {
		if r.TSec < 0 {
			continue
		}
		if len(list) == 0 || list[len(list)-1].T != r.TSec {
			list = append(list, Second{T: r.TSec, P50: math.NaN(), P99: math.NaN(), Max: math.NaN()})
		}
		s := &list[len(list)-1]
		s.Offered += r.Offered
		s.OK += r.OK
		s.Failed += r.Failed + r.InDoubt
	}
	return list
}

// useSeriesLatencies takes the per-second latencies of the busiest operation from series.csv. It is used when
// no interval log can be read, because the percentiles of several operations cannot be merged.
func (rs *RunStats) useSeriesLatencies() {
	var most int64
	for _, op := range Operations(rs.Run) {
		if n := rs.Run.Summary.Operations[op].Count; n > most {
			most, rs.LatencyOp = n, op
		}
	}

	index := map[int]int{}
	for i, s := range rs.Seconds {
		index[s.T] = i
	}
	for _, r := range rs.Run.Series {
		if i, ok := index[r.TSec]; ok && r.Op == rs.LatencyOp {
			s := &rs.Seconds[i]
			s.P50 = r.ResponseP50US
			s.P99 = r.ResponseP99US
			s.Max = r.ResponseMaxUS
		}
	}
}

// pendingMigrations sums the pending migrations of all nodes over time. Each sample of a node counts
// until its next one.
func pendingMigrations(run *result.Run) []MigrationBacklog {
	type sample struct {
		node string
		result.NodeSample
	}
	var all []sample
	for node, list := range run.Nodes {
		if !slices.ContainsFunc(list, func(s result.NodeSample) bool { return s.Up && s.PartitionsLeft >= 0 }) {
			continue // the server does not report migrations
		}
		for _, s := range list {
			s.PartitionsLeft = max(0, s.PartitionsLeft)
			s.BytesLeft = max(0, s.BytesLeft)
			if numeric.IsFinite(s.TSec) && s.TSec >= 0 {
				all = append(all, sample{node, s})
			}
		}
	}
	slices.SortFunc(all, func(a, b sample) int { return cmp.Or(cmp.Compare(a.TSec, b.TSec), cmp.Compare(a.node, b.node)) })

	// Each sample replaces its node's previous contribution to the sum. A node that is down contributes nothing.
	var out []MigrationBacklog
	last := map[string]result.NodeSample{}
	sum := MigrationBacklog{}
	for _, x := range all {
		was := last[x.node]
		if !x.Up {
			x.PartitionsLeft, x.BytesLeft = 0, 0
		}
		sum.Partitions += x.PartitionsLeft - was.PartitionsLeft
		sum.Bytes += x.BytesLeft - was.BytesLeft
		sum.T = x.TSec
		last[x.node] = x.NodeSample

		// Samples with the same time become one point.
		if n := len(out); n > 0 && out[n-1].T == sum.T {
			out[n-1] = sum
			continue
		}
		out = append(out, sum)
	}
	return out
}

// migrationPeriods returns the spans in which partitions were left to migrate.
func migrationPeriods(list []MigrationBacklog) []Span {
	return spansWhere(list, "", func(m MigrationBacklog) (float64, bool) { return m.T, m.Partitions > 0 })
}

// spansWhere returns the spans in which a condition holds. at returns a sample's time, and whether the condition holds then.
func spansWhere[T any](samples []T, node string, at func(T) (float64, bool)) (out []Span) {
	open := false
	for _, s := range samples {
		t, holds := at(s)
		if holds && !open {
			out = append(out, Span{From: t, To: math.Inf(1), Node: node})
		} else if open && !holds {
			out[len(out)-1].To = t
		}
		open = holds
	}
	return out
}

// downPeriods returns the periods in which nodes were down: from a fault that stops a node to the fault
// that brings it back. A remote server counts as down while it does not respond.
func downPeriods(run *result.Run) []Span {
	if len(run.Summary.Servers) > 0 {
		return unresponsivePeriods(run)
	}

	var out []Span
	open := map[string]int{} // for each node that is down, the index of its span in out
	for _, x := range run.Summary.Faults {
		i, isOpen := open[x.Node]
		switch x.Action {
		case "kill", "term", "stop":
			if !isOpen {
				open[x.Node] = len(out)
				out = append(out, Span{From: x.AtSec, To: math.Inf(1), Node: x.Node})
			}
		case "start", "cont":
			if isOpen {
				out[i].To = max(x.AtSec, out[i].From)
				delete(open, x.Node)
			}
		}
	}
	return out
}

func unresponsivePeriods(run *result.Run) (out []Span) {
	for _, node := range slices.Sorted(maps.Keys(run.Nodes)) {
		out = append(out, spansWhere(run.Nodes[node], node, func(s result.NodeSample) (float64, bool) { return max(0, s.TSec), !s.Up })...)
	}
	return slices.DeleteFunc(out, func(s Span) bool { return s.To <= 0 || s.From >= run.Summary.DurationSec })
}

func nodeRows(run *result.Run) []NodeRow {
	var out []NodeRow
	for node, list := range run.Nodes {
		if len(list) == 0 {
			continue
		}

		const unknown = -1
		r := NodeRow{Node: node, Masters: unknown, Copies: unknown, MemoryEnd: unknown, MemoryPeak: unknown, CPUPct: unknown}
		var cpu []float64
		for _, s := range list {
			r.Up = s.Up
			if !s.Up {
				continue
			}
			r.Masters = s.Masters
			r.Copies = s.Copies
			if s.RSSBytes >= 0 {
				r.MemoryEnd = s.RSSBytes
				r.MemoryPeak = max(r.MemoryPeak, s.RSSBytes)
			}
			if s.CPUPct >= 0 && s.TSec >= 0 {
				cpu = append(cpu, s.CPUPct)
			}
		}

		if len(cpu) > 0 {
			r.CPUPct = numeric.Median(cpu)
		}
		out = append(out, r)
	}

	slices.SortFunc(out, func(a, b NodeRow) int { return display.CompareNames(a.Node, b.Node) })
	return out
}
