package capacity

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"headroom/planner/requirements"
	"headroom/reports/page"
	"headroom/workloads/display"
)

func formatCluster(nodes int, machine string) string { return fmt.Sprintf("%d × %s", nodes, machine) }

func formatDuration(sec *float64) string { return display.Optional(sec, display.Seconds, page.Missing) }

// formatYears formats a mean time to data loss.
func formatYears(v *float64) string { return display.Optional(v, display.Years, page.Missing) }

func formatMillis(v *float64) string { return display.Optional(v, display.Millis, page.Missing) }

// formatSignificant formats a small number with three significant digits and a large one in full.
func formatSignificant(v float64) string {
	if v < 100 {
		return fmt.Sprintf("%.3g", v)
	}
	return display.Thousands(math.Round(v))
}

// formatCSVNumber formats a number for CSV. Fourteen digits hide the rounding errors of floating-point arithmetic.
func formatCSVNumber(v *float64) string { return display.Optionalf(v, "%.14g", "") }

// scaleOptional converts a value that may be missing to another unit.
func scaleOptional(v *float64, factor float64) *float64 {
	if v == nil {
		return nil
	}
	return new(*v * factor)
}

// inputName returns the key of an uncertain input with spaces instead of underscores.
func inputName(key string) string {
	return strings.ReplaceAll(requirements.DisplayedKey(key), "_", " ")
}

// joinNonEmpty joins the parts that are not empty.
func joinNonEmpty(separator string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), separator)
}

func textCell(text string) page.Cell { return page.Cell{Text: text} }

// keyCell returns a cell with requirement keys, spelled as in the example files. CSV output keeps the spelling of the
// plan file.
func keyCell(keys string) page.Cell {
	return page.Cell{Text: requirements.DisplayedKey(keys), Raw: keys}
}

// releasedNames maps the headers and row names of a page to their spelling in CSV, by which scripts select them.
var releasedNames = map[string]string{
	"Action":                            "Option",
	"Server type":                       "Machine type",
	"Server cost":                       "Machines",
	"Server cost per month":             "Machines per month",
	"Zones":                             "Racks",
	"server failure":                    "node failure",
	"zone failure":                      "zone or rack failure",
	"Throughput per core (ops/s)":       "Throughput per node (ops/s)",
	"Mean downtime per record and year": "Downtime per year",
}

func countCell(n int) page.Cell { return textCell(strconv.Itoa(n)) }

func probabilityCell(probability float64) page.Cell {
	return page.Cell{Text: display.Probability(probability), Raw: fmt.Sprint(probability)}
}

func shareCell(v *float64) page.Cell {
	if v == nil {
		return page.Cell{Text: "not evaluated", Faint: true}
	}
	return page.Cell{Text: display.Percent(*v), Raw: formatCSVNumber(v), Bad: *v > 1}
}
