package recompute

import (
	"fmt"
	"regexp"
)

// configuration is the source of the numbers that are settings, or are derived from them before the run starts.
const configuration = "configuration"

// lastDecimal is the rounding error of a value that a raw file holds with three decimals.
const lastDecimal = 0.00051

// sources names the raw files of each field. The first pattern that matches the start of a field applies. A merged
// run takes the fields with ofShards from the summaries of its shards.
var sources = []struct {
	pattern   *regexp.Regexp
	files     string
	ofShards  bool
	tolerance float64 // the rounding error of the files, which earlier releases did not apply to run.json
}{
	{pattern: starts(`generator.(seed|in_flight_max|warmup_s|deadline_ms|think_ms|burst|local_nodes|gomaxprocs)$`), files: configuration},
	{pattern: starts(`clients.(pipeline|reconnect_interval)|device\.|servers|slo.*limit\.|periods.*(from|to)_s|stages.*every$`), files: configuration},
	{pattern: starts(`replay.(speed|trace)|shard.(index|of)`), files: configuration},
	{pattern: starts(`sites.json: (cuts.*cost|latency.*response_us)`), files: "sites.csv, sites.hlog"},
	{pattern: starts(`sites.json`), files: configuration}, // and the statistics of the relay, which have no other file

	{pattern: starts(`merged`), files: "shards/*.json"},
	{pattern: starts(`workload`), files: "workload.yaml"},
	{pattern: starts(`generator.(lateness_us|could_over_offered)|operations|all|periods|steady|slo.*(samples|beyond)`), files: "series.csv, *.hlog"},
	{pattern: starts(`(offered|achieved|goodput)_ops_per_s|replay.hit_ratio|nothing_from_s`), files: "series.csv"},
	{pattern: starts(`generator.(lanes|worst_lane)`), files: "lanes.hlog", ofShards: true},
	{pattern: starts(`generator.(in_flight|queued|shed)`), files: "generator.csv", ofShards: true, tolerance: 1e-3},
	{pattern: starts(`generator.(gc_pause|wall_step|little)`), files: "generator.csv", ofShards: true, tolerance: lastDecimal},
	{pattern: starts(`delivered`), files: "meters.csv", tolerance: 1e-3},
	{pattern: starts(`duration_s|generator|audit.cost|clients|slo|shard`), files: "meters.csv", ofShards: true, tolerance: 1e-9},
	{pattern: starts(`audit.linearizability`), files: "histories.csv", ofShards: true},
	{pattern: starts(`audit`), files: "audit.csv", ofShards: true, tolerance: lastDecimal},
	{pattern: starts(`faults.*one_view_ms`), files: "waits.csv, events.csv", ofShards: true, tolerance: 0.0021},
	{pattern: starts(`faults`), files: "waits.csv, events.csv", ofShards: true, tolerance: 2.1e-6},
	{pattern: starts(`conflicts_discarded`), files: "events.csv"},
	{pattern: starts(`outages`), files: "timeline.csv, series.csv, nodes/*.csv"},
	{pattern: starts(`stages`), files: "stages.csv, series.csv", tolerance: 1e-9},
	{pattern: starts(`use`), files: "series.csv, nodes/*.csv, generator.csv", tolerance: lastDecimal},
	{pattern: starts(`device_reads_per_get`), files: "devices/*.csv", tolerance: 2e-3},
}

var (
	// comparedTexts matches the fields other than numbers that follow from the raw files.
	comparedTexts = regexp.MustCompile(`\.(sha256|unsupported|infinite|wide|reached|ongoing)$`)
	// mustBeRecorded matches the fields that every release has written if they apply.
	mustBeRecorded = regexp.MustCompile(`^(operations\.[^.]+|nothing_from_s|conflicts_discarded|outages)$`)
)

func starts(pattern string) *regexp.Regexp { return regexp.MustCompile(`^(` + pattern + `)`) }

// sourceOf returns the files from which a field is computed, or "" for an unknown field, and the tolerance of a number.
func (c *checker) sourceOf(field string) (files string, tolerance float64) {
	var i int
	if _, err := fmt.Sscanf(field, "files[%d]", &i); err == nil && i < len(c.recorded.Files) {
		return c.recorded.Files[i].Name, 0
	}

	if field == "generator.lanes" && !c.hasFile("lanes.hlog") && len(c.recorded.MergedShards) == 0 {
		return configuration, 0 // a device test
	}

	for _, s := range sources {
		switch {
		case !s.pattern.MatchString(field):
		case s.ofShards && len(c.recorded.MergedShards) > 0 && !c.hasFile(s.files):
			return "shards/*.json", s.tolerance
		default:
			return s.files, s.tolerance
		}
	}
	return "", 0
}
