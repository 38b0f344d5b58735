package runs

import (
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
)

// outline returns a line for each section, with its figures, tables, code and missing parts.
func outline(d *page.Document) (lines []string) {
	for _, s := range d.Sections {
		words := []string{s.ID + ":"}
		for _, b := range s.Blocks {
			switch b := b.(type) {
			case *page.Figure:
				words = append(words, b.Name)
			case *page.Table:
				words = append(words, "["+b.Name+"]")
			case page.Placeholder:
				words = append(words, "absent")
			case page.Code:
				words = append(words, "code")
			case page.Details:
				words = append(words, "details")
			case page.TimeRangePanel:
				words = append(words, "chooser")
			}
		}
		lines = append(lines, strings.Join(words, " "))
	}
	return lines
}

func sectionIDs(d *page.Document) string {
	var ids []string
	for _, s := range d.Sections {
		ids = append(ids, s.ID)
	}
	return strings.Join(ids, " ")
}

func TestEverySectionOfARunAppearsInOrder(t *testing.T) {
	f := sampleFacts(t, func(s *result.Summary) {
		s.SLO = []result.LimitTest{{Limit: result.Limit{P: 0.99, LatencyUS: 1000}}}
		s.Servers = []result.Server{{Addr: "node1"}}
		s.Verdicts = append(s.Verdicts, result.Verdict{Rule: "SLO", Level: result.Fail})
	}, nil)
	f.Run.Sites, f.Run.Links, f.Hosts = &result.Sites{}, &result.Links{}, make([]stats.Host, 1)
	d := Document(f)
	reporttest.Equal(t, "sections", sectionIDs(d),
		"alerts figures time verdicts slo percentiles stages availability audit sites links "+
			"redundancy nodes hosts servers devices operations environment generator workload commands")
	lines := outline(d)
	for _, want := range []string{"time: throughput latency heat chooser", "slo: [slo]", "availability: [faults]",
		"redundancy: redundancy",
		"nodes: balance node-cpu node-memory absent absent [nodes]", "operations: operations [operations]",
		"environment: [environment]",
		"audit: [audit]", "percentiles: percentiles [percentiles]", "workload: code", "commands: code details"} {
		if !slices.Contains(lines, want) {
			t.Errorf("no section %q in\n%s", want, strings.Join(lines, "\n"))
		}
	}
	reporttest.Equal(t, "groups of histograms", len(d.Windows.Groups), len(f.Windows.Groups))
	reporttest.EqualLines(t, "labels", []string{d.Title, d.Stamp}, "Load test: ycsb-b", "Target missed")
	reporttest.Contains(t, d.Footer, "Run sample-1. To check these results")
}

func TestARunWithoutDataExplainsWhatIsMissing(t *testing.T) {
	f := factsOfSummary(result.Summary{})
	d := Document(f)
	reporttest.EqualLines(t, "outline", outline(d), "time: absent absent", "verdicts:", "percentiles: absent",
		"stages: absent",
		"availability:", "audit:", "redundancy: absent", "nodes: absent", "operations: absent", "environment: absent",
		"generator: [load]",
		"workload: absent", "commands: absent")
	reporttest.EqualLines(t, "labels", []string{d.Title, d.Meta, d.Stamp, d.Footer[:8]}, "Load test", "", "Completed", "To check")

	// A run that was discarded because of its host shows no results.
	f.Run.Events, f.Hosts = []result.Event{{Code: result.PhaseMeasured}}, make([]stats.Host, 1)
	f.Run.Summary = result.Summary{Interrupted: true, Verdicts: []result.Verdict{{Rule: "HOST", Level: result.Fail, Text: "busy"}}}
	reporttest.Equal(t, "sections of a discarded run", sectionIDs(Document(f)), "alerts verdicts hosts commands")
}

func TestTheLineAboveTheTitleHasTheTargetDateAndDuration(t *testing.T) {
	started := time.Date(2026, 3, 4, 7, 8, 0, 0, time.FixedZone("", 2*3600))
	reporttest.Equal(t, "line", Document(factsOfSummary(result.Summary{Target: "3 nodes", Started: started, DurationSec: 0.5})).Meta,
		"3 nodes · 4 March 2026 05:08 UTC · 500 ms measured")
}

func TestTheStampNamesTheGravestFinding(t *testing.T) {
	f := func(want string, audit result.Audit, failed ...string) {
		t.Helper()
		s := result.Summary{Audit: audit, Verdicts: []result.Verdict{{Rule: "SLO", Level: result.Warn}}}
		for _, rule := range failed {
			s.Verdicts = append(s.Verdicts, result.Verdict{Rule: result.Rule(rule), Level: result.Fail})
		}
		reporttest.Equal(t, "stamp", Opening(factsOfSummary(s)).Stamp, want)
	}
	f("Completed", result.Audit{Lost: 1, Corrupt: 1})
	f("Target missed", result.Audit{Enabled: true}, "LIMITS")
	f("Invalid run", result.Audit{}, "SLO", "HOST", "LIMITS")
	f("Corrupt values read", result.Audit{Enabled: true, Corrupt: 1}, "HOST")
	f("Acknowledged writes lost", result.Audit{Enabled: true, Lost: 1, Corrupt: 1}, "HOST")
}
