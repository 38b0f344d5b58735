package recompute

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// configFieldPatterns matches the numbers of run.json that are configuration, or are derived from
// it before the run starts. A * stands for any name or index. All other numbers are measurements
// and must be recomputed.
var configFieldPatterns = compilePatterns(
	"generator.lanes", // checked if the run has lanes.hlog
	"generator.seed",
	"generator.in_flight_max",
	"generator.warmup_s",
	"generator.deadline_ms",
	"generator.think_ms",
	"generator.burst",
	"generator.local_nodes",
	"generator.gomaxprocs",
	"clients.pipeline",
	"clients.reconnect_interval",
	"device.dilation",
	"device.read_p50_us", // a probe before the run
	"periods[*].from_s",
	"periods[*].to_s",
	"servers[*].cores",
	"slo[*].limit.p",
	"slo[*].limit.latency_us",
	"stages.operations.*.every",
	"replay.speed",
	"replay.trace.*", // properties of the input file
	"replay.trace.*[*].count",
	"replay.trace.deviations.*",
	"shard.index",
	"shard.of",
)

func compilePatterns(patterns ...string) (list []*regexp.Regexp) {
	for _, p := range patterns {
		expr := strings.ReplaceAll(regexp.QuoteMeta(p), `\*`, `[^.\]]+`)
		list = append(list, regexp.MustCompile("^"+expr+"$"))
	}
	return list
}

func isConfigField(field string) bool {
	for _, p := range configFieldPatterns {
		if p.MatchString(field) {
			return true
		}
	}
	return false
}

// listUnchecked adds a finding for each number of run.json that no check examined, and counts all
// numbers by state. It reads the file itself, so it also finds fields that Summary lacks.
func (c *checker) listUnchecked() error {
	text, err := os.ReadFile(filepath.Join(c.dir, "run.json"))
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return fmt.Errorf("run.json: %w", err)
	}

	c.report.Numbers = map[State]int{}
	walkNumbers("", v, func(field, number string) {
		_, seen := c.findingIndex[field]
		switch {
		case seen:
		case isConfigField(field):
			c.addFinding(field, number, "", "configuration", StateConfigured)
		default:
			c.addFinding(field, number, "", "", StateNoRawFile)
		}
		c.report.Numbers[c.report.Findings[c.findingIndex[field]].State]++
	})
	return nil
}

// walkNumbers calls f for each number of a JSON value, with its path.
func walkNumbers(path string, v any, f func(field, number string)) {
	switch v := v.(type) {
	case json.Number:
		f(path, v.String())
	case []any:
		for i, x := range v {
			walkNumbers(fmt.Sprintf("%s[%d]", path, i), x, f)
		}
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			field := k
			if path != "" {
				field = path + "." + k
			}
			walkNumbers(field, v[k], f)
		}
	}
}
