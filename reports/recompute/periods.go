package recompute

import "fmt"

// checkPeriods checks the results of each stage or step.
func (c *checker) checkPeriods() {
	const from = "response logs, series.csv"
	list, err := c.run.MeasurePeriods(c.run.Summary.Periods)
	c.reportReadError(err)
	for i, got := range list {
		field, want := fmt.Sprintf("periods[%d].", i), c.run.Summary.Periods[i]
		c.compareFields(field, want, got, from, "offered_ops_per_s", "achieved_ops_per_s", "ok", "failed", "in_doubt")
		c.comparePercentiles(field+"response_us", want.Response, got.Response, nil, from)
	}
}
