package studies

import (
	"cmp"
	"fmt"
	"path/filepath"

	"headroom/loadgen/result"
	"headroom/reports/internal/runs"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads"
	"headroom/workloads/display"
)

// rigLimits describes the bottlenecks that are not the server.
var rigLimits = map[string]string{
	"generator-cpu": "the load generator",
	"host-cpu":      "the generator's machine",
	"host-network":  "the generator's network",
	"host-buffers":  "the generator's socket buffers",
	"in-flight":     "the number of requests in flight",
	"clients":       "the number of --connections",
}

// surveyStudy converts a target's maximum throughput and its latency at lighter loads.
func surveyStudy(dir string, v *result.Survey) *Study {
	s := &Study{
		Kind: Kind{Title: "Load test", table: "loads", label: "Throughput and response times at each load", names: []string{"Load"},
			percentiles: []string{"p50", "p99", "p99_9"}, details: []string{"share", "errors", "generator's lag p99"}},
		Study: v.Study,
		Lead:  "No load was measured",
	}
	if len(v.Rows) == 0 {
		return s
	}

	maximum := page.KeyNumber{Label: "Maximum throughput", Text: formatRate(v.Rows[0].OpsPerSec)}
	s.Lead = fmt.Sprintf("%s serves up to %s", v.Target, maximum.Text)
	if limit := cmp.Or(v.LimitedBy.Cause(), rigLimits[v.Bottleneck.Resource]); limit != "" {
		maximum.Text = "at least " + maximum.Text
		s.Lead = fmt.Sprintf("%s serves %s; %s was the limit", v.Target, maximum.Text, limit)
	}
	s.KeyNumbers = page.KeyNumbers{maximum}

	for i, row := range v.Rows {
		step := Step{Names: page.TextCells(row.Dir), Achieved: rateCell(row.OpsPerSec),
			Details: []page.Cell{tabular.NumberCell(row.Share, display.MeasuredPercent), tabular.ProblemCountCell(row.All.Count - row.All.OK)}}
		if i > 0 { // the first row is a closed loop, whose latency hides queueing
			step.Latency = &row.All.Response
			step.Details = append(step.Details, runs.PercentileCell(row.All.SchedulingLag, "p99"))
		}
		s.Steps = append(s.Steps, step)

		if p99 := runs.PercentileCell(row.All.Response, "p99"); i > 0 && !p99.Faint {
			s.KeyNumbers = append(s.KeyNumbers, page.KeyNumber{Label: "p99 under " + row.Dir + " load", Text: p99.Text, Bad: p99.Bad,
				Note: fmt.Sprintf("at %s, %s of the maximum", formatRate(row.OpsPerSec), display.MeasuredPercent(row.Share))})
		}
	}

	s.facts.AddFact("Utilization", v.Bottleneck.Text)
	if w, err := workloads.Load(filepath.Join(runFolder(dir, v.Rows[0].Dir), "workload.yaml")); err == nil {
		s.facts.AddFact("Workload", fmt.Sprintf("%s, %d records of %v", w.MixText(), w.Records, w.ValueSize))
	}
	s.footnote = "The maximum comes from a closed loop, whose latency hides queueing and is not shown. " +
		"The other latencies include the generator's scheduling lag."
	return s
}
