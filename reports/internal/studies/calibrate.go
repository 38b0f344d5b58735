package studies

import (
	"fmt"

	"headroom/loadgen/result"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

func calibrationStudy(c *result.Calibration) *Study {
	workers := display.Plural(c.Lanes, "worker")
	s := &Study{
		Kind: Kind{Title: "Generator calibration", table: "lateness", label: "Scheduling lag by rate",
			names: []string{"Waiting"}, percentiles: []string{"p50", "p99", "max"}, details: []string{"CPU"}},
		Study: c.Study,
		Lead:  fmt.Sprintf("This generator offers up to %s at %.0f ns per operation", formatRate(c.NullOpsPerSec), c.NSPerOp),
		KeyNumbers: page.KeyNumbers{
			{Label: "Highest rate into a null target", Text: formatRate(c.NullOpsPerSec), Note: workers},
			{Label: "Cost of an operation", Text: fmt.Sprintf("%.0f ns", c.NSPerOp), Note: fmt.Sprintf("%.2f allocations", c.AllocsPerOp)},
			{Label: "One reading of the clock", Text: fmt.Sprintf("%.0f ns", c.ClockNS)},
		},
	}
	for _, x := range c.Rows {
		s.Steps = append(s.Steps, Step{Names: page.TextCells(x.WaitMethod), Offered: rateCell(x.RateOpsPerSec),
			Achieved: rateCell(x.AchievedOpsPerSec), Latency: &x.SchedulingLag, Details: []page.Cell{tabular.NumberCell(x.CPUPct, formatCPU)}})
	}

	s.facts.AddFact("Percentiles", "the scheduling lag against a null target, with "+workers)
	if c.CoresAwake {
		s.facts.AddFact("CPU idle states", "disabled, as in a run against a remote target")
	}
	for _, v := range c.Verdicts {
		if v.Rule == result.RuleInterference { // the state of this machine is the subject of the test
			s.facts.AddFact("Warning", v.Text)
		}
	}
	return s
}
