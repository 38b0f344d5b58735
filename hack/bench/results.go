package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// minRounds is the fewest rounds that can distinguish two sides. If the sides are equally fast, the probability
// that the same side wins all five rounds is 1 in 16.
const minRounds = 5

// A series has one value per round.
type series []float64

func (s series) median() float64 { return numeric.Median(s) }

// dividedBy divides s by other, round by round. It returns nil if either is empty.
func (s series) dividedBy(other series) (ratios series) {
	for i := range min(len(s), len(other)) {
		ratios = append(ratios, s[i]/other[i])
	}
	return ratios
}

// String returns the median, and the range if there are several values.
func (s series) String() string {
	switch len(s) {
	case 0:
		return "not measured"
	case 1:
		return display.Number(s[0])
	}
	return fmt.Sprintf("%s (%s to %s)", display.Number(s.median()), display.Number(slices.Min(s)), display.Number(slices.Max(s)))
}

// A targetRelation says how a result relates to its target.
type targetRelation string

const (
	atLeast targetRelation = "at least"
	atMost  targetRelation = "at most"
)

// A result is one row of a case's table.
type result struct {
	name     string // the row's label, which ends with the unit
	values   series
	relation targetRelation // empty if there is no target
	limit    float64
	// checkEveryRound makes the verdict depend on all rounds instead of the median.
	checkEveryRound bool
	// required makes the program fail if the median misses the target.
	required bool
}

// record appends values to the result with the given name. The table lists the results in the order
// in which they were first recorded.
func (b *bench) record(name string, values ...float64) *result {
	i := slices.IndexFunc(b.results, func(r *result) bool { return r.name == name })
	if i < 0 {
		i = len(b.results)
		b.results = append(b.results, &result{name: name})
	}
	r := b.results[i]
	r.values = append(r.values, values...)
	return r
}

// setTarget sets the limit that the result must meet, and returns the result.
func (r *result) setTarget(b targetRelation, limit float64) *result {
	r.relation, r.limit = b, limit
	return r
}

func (r *result) targetText() string {
	if r.relation == "" {
		return ""
	}
	return string(r.relation) + " " + display.Number(r.limit)
}

func (r *result) meetsTarget(v float64) bool {
	if r.relation == atLeast {
		return v >= r.limit
	}
	return v <= r.limit
}

func (r *result) failsRun() bool { return r.required && !r.meetsTarget(r.values.median()) }

func (r *result) verdict() string {
	switch {
	case r.relation == "":
		return ""
	case len(r.values) == 0:
		return "not measured"
	case r.checkEveryRound && len(r.values) < minRounds:
		return "too few rounds"
	case r.checkEveryRound && r.meetsTarget(slices.Min(r.values)) != r.meetsTarget(slices.Max(r.values)):
		return "within the noise"
	case r.meetsTarget(r.values.median()):
		return "met"
	}
	return "not met"
}

func printResults(w io.Writer, results []*result) {
	if len(results) > 0 {
		printHeader(w, "result", "median (range)", "samples", "target", "verdict")
	}
	for _, r := range results {
		printRow(w, r.name, r.values, len(r.values), r.targetText(), r.verdict())
	}
}

// printHeader starts a Markdown table.
func printHeader(w io.Writer, columns ...any) {
	fmt.Fprintln(w)
	printRow(w, columns...)
	fmt.Fprintln(w, strings.Repeat("|---", len(columns))+"|")
}

func printRow(w io.Writer, cells ...any) {
	for _, cell := range cells {
		if v, ok := cell.(float64); ok {
			cell = display.Number(v)
		}
		fmt.Fprintf(w, "| %v ", cell)
	}
	fmt.Fprintln(w, "|")
}
