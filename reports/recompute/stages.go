package recompute

import (
	"fmt"

	"headroom/loadgen/result"
)

// checkStages recomputes the latency breakdown of the sampled operations.
func (c *checker) checkStages() {
	const from = "stages.csv"
	recorded := c.run.Summary.Stages
	if recorded == nil {
		return
	}

	samples, err := c.run.Stages()
	if err != nil {
		c.addFinding("stages", "", err.Error(), from, StateNoRawFile)
		c.reportReadError(err)
		return
	}

	for op, want := range recorded.Operations {
		got := result.SummarizeStages(samples[op])
		field := "stages.operations." + op + "."
		c.compareInt(field+"samples", want.Samples, got.Samples, from)
		if want.Samples > want.OpsWithStages {
			c.addFinding(field+"samples", fmt.Sprint(want.Samples), fmt.Sprintf("at most %d", want.OpsWithStages), field+"answered", StateDiffers)
		}
		c.checkSampleCounts(field, op, want)

		c.compareInt(field+"rows", int64(len(want.Rows)), int64(len(got.Rows)), from)
		for i := range want.Rows[:min(len(want.Rows), len(got.Rows))] {
			c.compareStageRow(fmt.Sprintf("%srows[%d].", field, i), &want.Rows[i], &got.Rows[i])
		}
		for _, name := range result.StageNames {
			a, b := want.StagesUS[name], got.StagesUS[name]
			c.compareNullable(field+"stages_us."+name+".p50", a.P50, b.P50, from)
			c.compareNullable(field+"stages_us."+name+".p99", a.P99, b.P99, from)
		}
	}
}

// checkSampleCounts recomputes how many operations were sampled.
func (c *checker) checkSampleCounts(field, op string, want result.StageSummary) {
	o := c.ops[op]
	if o == nil {
		return
	}
	c.compareInt(field+"asked", want.SampledOps, o.seriesTotals.StagesAsked, "series.csv")
	c.compareInt(field+"answered", want.OpsWithStages, o.seriesTotals.StagesAnswered, "series.csv")
}

func (c *checker) compareStageRow(field string, want, got *result.StageRow) {
	const from = "stages.csv"
	c.compareInt(field+"samples", int64(want.Samples), int64(got.Samples), from)
	c.compareFloat(field+"from_us", want.FromUS, got.FromUS, from)
	c.compareFloat(field+"to_us", want.ToUS, got.ToUS, from)
	c.compareFloat(field+"response_us", want.ResponseUS, got.ResponseUS, from)
	sum := got.UnaccountedUS
	for _, name := range result.StageNames {
		c.compareFloat(field+"stages_us."+name, want.StagesUS[name], got.StagesUS[name], from)
		sum += want.StagesUS[name]
	}
	c.compareFloat(field+"rest_us", want.UnaccountedUS, got.UnaccountedUS, from)
	c.compareFloat(field+"sum of stages", want.ResponseUS, sum, "the row itself")
}
