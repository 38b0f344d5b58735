package recompute

import (
	"cmp"
	"fmt"
	"strconv"

	"headroom/loadgen/result"
)

// checkShards recomputes the numbers that a merged run derives from the summaries of its shards.
func (c *checker) checkShards() {
	if !c.isMerged() {
		return
	}

	s := &c.run.Summary
	var sum result.Summary
	var audits []result.Audit
	var clients []*result.Clients
	stalled := map[result.Limit]float64{}
	for i, m := range s.MergedShards {
		shard, err := c.run.Shard(m.Index)
		if err != nil {
			c.addFinding(fmt.Sprintf("merged[%d].index", i), strconv.Itoa(m.Index), err.Error(),
				fmt.Sprintf("shards/%d.json", m.Index), StateDiffers)
			return
		}
		c.compareShard(i, m, shard)

		sum.OfferedOpsPerSec += shard.OfferedOpsPerSec
		sum.AchievedOpsPerSec += shard.AchievedOpsPerSec
		sum.GoodputOpsPerSec += shard.GoodputOpsPerSec
		sum.DurationSec = max(sum.DurationSec, shard.DurationSec)
		audits = append(audits, shard.Audit)
		clients = append(clients, shard.Clients)
		sum.Generator.AddShard(&shard.Generator)
		for _, l := range shard.SLO {
			stalled[l.Limit] = max(stalled[l.Limit], l.StalledShare)
		}
		if i == 0 {
			sum.Faults = shard.Faults
			sum.Conflicts = shard.Conflicts
		}
	}

	const from = "shards/*.json"
	c.compareFields("", s, sum, from, "offered_ops_per_s", "achieved_ops_per_s", "goodput_ops_per_s", "duration_s")

	sum.Audit = result.SumAudits(audits)
	c.compareAudits(s.Audit, sum.Audit, from)
	if hasMergedLinearizability(s) {
		c.compareLinearizability(s.Audit.Linear, cmp.Or(sum.Audit.Linear, &result.LinearizabilityCheck{}), from)
	}
	c.compareFields("audit.", s.Audit, result.Audit{}, "each shard's own", "cost_read_ns", "cost_write_ns", "cost_cpu_pct")

	c.compareClients(s.Clients, result.SumClients(clients), from)
	c.compareGenerators(&s.Generator, &sum.Generator, from)
	for i, l := range s.SLO {
		c.compareFloat(fmt.Sprintf("slo[%d].stalled_share", i), l.StalledShare, stalled[l.Limit], from)
	}

	for i := range min(len(s.Conflicts), len(sum.Conflicts)) {
		c.compareInt(fmt.Sprintf("conflicts_discarded[%d].discarded", i), s.Conflicts[i].Discarded, sum.Conflicts[i].Discarded, from)
	}
	for i := range min(len(s.Faults), len(sum.Faults)) {
		c.compareFields(fmt.Sprintf("faults[%d].", i), s.Faults[i], sum.Faults[i], from,
			"at_s", "duration_s", "failed", "in_doubt", "gap_ms", "one_view_ms", "redundancy_restored_s")
	}
}

// compareShard compares an entry of Summary.MergedShards with the shard's own summary.
func (c *checker) compareShard(i int, m result.Shard, t *result.Summary) {
	name := fmt.Sprintf("merged[%d].", i)
	from := fmt.Sprintf("shards/%d.json", m.Index)
	c.compareFields(name, m, cmp.Or(t.Shard, &result.Shard{}), from, "index", "of", "clock_offset_ms", "clock_error_ms")
}

func (c *checker) compareGenerators(want, got *result.Generator, from string) {
	c.compareFields("generator.", want, got, from, "lanes", "gomaxprocs", "in_flight_max", "in_flight_peak", "in_flight_mean",
		"in_flight_samples", "queued", "shed", "loaded_records", "load_s", "could_ops_per_s", "calibrated_ops_per_s", "cpu_pct",
		"steal_pct", "spin_cpu_pct", "gc_cpu_pct", "gc_pause_max_us", "sched_p99_us", "wall_step_ms", "worst_lane_lateness_p99_us")
	if want.Health != nil {
		c.compareHealth(*want.Health, cmp.Or(got.Health, &result.Health{}).Meters(), from)
	}
	if want.MaxSendRateRatio != nil {
		c.compareFloat("generator.could_over_offered",
			*want.MaxSendRateRatio, got.MaxSendOpsPerSec/max(c.run.Summary.OfferedOpsPerSec, 1e-9), from)
	}
}
