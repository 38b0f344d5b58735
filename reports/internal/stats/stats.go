// Package stats prepares the charts of a run: its latencies over time and as curves, and the periods in which nodes
// were down or replicas were missing. The figures and the verdicts of the run come from package summary.
//
// A value that was not measured is absent: nil, an empty list or NaN. It never becomes a zero that could be mistaken
// for a measurement.
package stats

import (
	"maps"
	"slices"

	"headroom/loadgen/result"
)

// RunStats holds a summarized run and the data of its charts.
type RunStats struct {
	Run     *result.Run
	Nodes   int // nodes under test, zero when unknown
	Curves  []Curve
	Seconds []Second
	// LatencyOp is empty if the latencies in Seconds cover all operations. Otherwise it names the one operation that
	// they cover.
	LatencyOp string
	// Bins groups the seconds into bins of BinSeconds seconds, few enough for a chart.
	BinSeconds       int
	Bins             []Bin
	HeatMap          *HeatMap // nil without interval logs
	Windows          *Windows // nil without interval logs
	MigrationBacklog []MigrationBacklog
	Migrations       []Span
	NodeDownSpans    []Span
	StopWrites       []Span  // periods in which a node rejected writes because it was full
	Phases           []Phase // phases of a study; set by the caller
	ExtraColumns     []ExtraColumn
	NodeRows         []NodeRow
	Hosts            []Host // empty unless the run was on hosts or pods
}

// Second summarizes all operations in one second of the measured phase. Latencies are in
// microseconds: NaN if nothing completed, and +Inf if the percentile falls among failed operations.
type Second struct {
	T                   int
	Offered, OK, Failed int64 // Failed includes operations in doubt
	P50, P99, Max       float64
}

// Curve is the latency distribution of one kind over all operations.
type Curve struct {
	Kind   result.Kind
	Points []Quantile
	// MaxSupportedQuantile is the highest quantile for which there are enough samples.
	MaxSupportedQuantile float64
	// CompletedShare is the share of operations that completed, 1 without failures.
	CompletedShare float64
}

// Quantile is a point of a percentile curve: the latency in microseconds at quantile P, which is
// +Inf if P falls among failed operations.
type Quantile struct{ P, US float64 }

// Span is a period in seconds since the start of the measured phase. To is +Inf if the end of the
// period was not observed.
type Span struct {
	From, To float64
	Node     string
}

// Phase is a named period of a run.
type Phase struct {
	Span
	Name string
}

// MigrationBacklog is the amount of data that remains to be migrated at time T.
type MigrationBacklog struct {
	T          float64
	Partitions int64 // left to migrate, over all nodes
	Bytes      int64
}

// SamplesNeeded returns the number of samples needed to bound quantile p with 99 % confidence.
func SamplesNeeded(p float64) int64 { return result.Limit{P: p}.MinSamples() }

// Operations returns the names of the run's operations in alphabetical order.
func Operations(run *result.Run) []string { return slices.Sorted(maps.Keys(run.Summary.Operations)) }
