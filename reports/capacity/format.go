package capacity

import (
	"fmt"
	"math"
	"strings"

	"headroom/planner/plan"
	"headroom/reports/page"
)

// The report quotes sentences from the plan file beside its own tables. Utilization, probability
// and years are therefore rounded as package plan rounds them, so that each has one value.

// names maps the resources and states of a plan file to the terms shown to users.
var names = map[string]string{
	"cpu": "CPU", "device_iops": "device IOPS", "device_bytes": "device space", "read_p99": "read p99", "write_p99": "write p99",
	"nodes_lost": "node failure", "nodes_lost_migrating": "during rebuild", "re_replicated": "after rebuild", "rack_lost": "zone or rack failure",
}

// words returns the term for an identifier in a plan file.
func words(s string) string {
	if name, ok := names[s]; ok {
		return name
	}
	return strings.ReplaceAll(s, "_", " ")
}

// capitalize converts the first letter of an ASCII word to upper case.
func capitalize(s string) string {
	if s == "" || s[0] < 'a' || s[0] > 'z' {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func servers(n int) string { return plural(n, "server") }

func cluster(nodes int, machine string) string { return fmt.Sprintf("%d × %s", nodes, machine) }

func thousands(v float64) string {
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// amount formats a count, in millions or billions if it is that large.
func amount(v float64) string {
	switch {
	case v >= 1e12 || v < 1e6:
		return thousands(v)
	case v >= 999.5e6:
		return fmt.Sprintf("%.3g billion", v/1e9)
	}
	return fmt.Sprintf("%.3g million", v/1e6)
}

// chance formats a probability from Monte Carlo samples. It rounds down and never claims certainty.
func chance(p float64) string { return plan.Odds(p) }

func percent(v float64) string { return plan.Percent(v) }

func duration(sec *float64) string {
	if sec == nil {
		return page.Missing
	}
	return plan.Duration(*sec)
}

// years formats a mean time to data loss.
func years(v *float64) string {
	if v == nil {
		return page.Missing
	}
	return strings.TrimPrefix(plan.Years(*v), "once in ")
}

func millis(v *float64) string {
	if v == nil {
		return page.Missing
	}
	return plan.Millis(*v)
}

func size(v float64) string {
	for i, name := range []string{"TiB", "GiB", "MiB", "KiB"} {
		if unit := float64(int64(1) << (40 - 10*i)); v >= unit {
			return digits(v/unit) + " " + name
		}
	}
	return fmt.Sprintf("%.0f B", v)
}

// digits formats a small number with three significant digits and a large one in full.
func digits(v float64) string {
	if v < 100 {
		return fmt.Sprintf("%.3g", v)
	}
	return thousands(math.Round(v))
}

// raw formats a number for CSV.
func raw(v *float64) string {
	if v == nil {
		return ""
	}
	return fmt.Sprintf("%g", *v)
}
