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
	for i, m := range s.Merged {
		t, err := c.run.Shard(m.Index)
		if err != nil {
			if c.hasFileList() {
				c.addFinding(fmt.Sprintf("merged[%d].index", i), strconv.Itoa(m.Index), err.Error(),
					fmt.Sprintf("shards/%d.json", m.Index), Differs)
			}
			return
		}
		c.compareShard(i, m, t)
		sum.OfferedOpsPerSec += t.OfferedOpsPerSec
		sum.AchievedOpsPerSec += t.AchievedOpsPerSec
		sum.GoodputOpsPerSec += t.GoodputOpsPerSec
		sum.DurationSec = max(sum.DurationSec, t.DurationSec)
		audits = append(audits, t.Audit)
		clients = append(clients, t.Clients)
		sum.Generator.AddShard(&t.Generator)
		if i == 0 {
			sum.Faults, sum.Conflicts = t.Faults, t.Conflicts
		}
	}
	const from = "shards/*.json"
	c.compareFloat("offered_ops_per_s", s.OfferedOpsPerSec, sum.OfferedOpsPerSec, from)
	c.compareFloat("achieved_ops_per_s", s.AchievedOpsPerSec, sum.AchievedOpsPerSec, from)
	c.compareFloat("goodput_ops_per_s", s.GoodputOpsPerSec, sum.GoodputOpsPerSec, from)
	c.compareFloat("duration_s", s.DurationSec, sum.DurationSec, from)
	sum.Audit = result.SumAudits(audits)
	c.compareAudits(s.Audit, sum.Audit, from)
	if s.Audit.Linear != nil { // releases up to 0.4 did not merge the linearizability results
		c.compareLinearizability(s.Audit.Linear, cmp.Or(sum.Audit.Linear, &result.Linearity{}), from)
	}
	costs := map[string]float64{"cost_read_ns": s.Audit.CostReadNS, "cost_write_ns": s.Audit.CostWriteNS,
		"cost_cpu_pct": s.Audit.CostCPUPct}
	for field, v := range costs {
		c.compareFloat("audit."+field, v, 0, "each shard's own")
	}
	c.compareClients(s.Clients, result.SumClients(clients), from)
	c.compareGenerators(&s.Generator, &sum.Generator, from)
	for i := range min(len(s.Conflicts), len(sum.Conflicts)) {
		c.compareInt(fmt.Sprintf("conflicts_discarded[%d].discarded", i), s.Conflicts[i].Discarded, sum.Conflicts[i].Discarded, from)
	}
	for i := range min(len(s.Faults), len(sum.Faults)) {
		c.compareFaults(fmt.Sprintf("faults[%d].", i), s.Faults[i], sum.Faults[i], from)
	}
}

// compareShard compares an entry of Summary.Merged with the shard's own summary.
func (c *checker) compareShard(i int, m result.Shard, t *result.Summary) {
	name, from := fmt.Sprintf("merged[%d].", i), fmt.Sprintf("shards/%d.json", m.Index)
	own := result.Shard{}
	if t.Shard != nil {
		own = *t.Shard
	}
	c.compareInt(name+"index", int64(m.Index), int64(own.Index), from)
	c.compareInt(name+"of", int64(m.Of), int64(own.Of), from)
	c.compareNullable(name+"clock_offset_ms", m.ClockOffsetMS, own.ClockOffsetMS, from)
	c.compareNullable(name+"clock_error_ms", m.ClockErrorMS, own.ClockErrorMS, from)
}

func (c *checker) compareGenerators(want, got *result.Generator, from string) {
	numbers := func(g *result.Generator) map[string]float64 {
		return map[string]float64{
			"lanes":                float64(g.Lanes),
			"gomaxprocs":           float64(g.GOMAXPROCS),
			"in_flight_max":        float64(g.InFlightMax),
			"in_flight_peak":       float64(g.InFlightPeak),
			"in_flight_mean":       g.InFlightMean,
			"in_flight_samples":    float64(g.InFlightSamples),
			"queued":               float64(g.Queued),
			"shed":                 float64(g.Shed),
			"loaded_records":       float64(g.LoadedRecs),
			"load_s":               g.LoadSec,
			"could_ops_per_s":      g.CouldOpsPerSec,
			"calibrated_ops_per_s": g.CalibratedOpsPerSec,
			"cpu_pct":              g.CPUPct,
			"steal_pct":            g.StealPct,
			"gc_cpu_pct":           g.GCCPUPct,
			"gc_pause_max_us":      g.GCPauseMaxUS,
			"sched_p99_us":         g.SchedP99US,
			"wall_step_ms":         g.WallStepMS,
		}
	}
	b := numbers(got)
	for field, v := range numbers(want) {
		c.compareFloat("generator."+field, v, b[field], from)
	}
	if want.Health != nil {
		c.compareHealth(*want.Health, cmp.Or(got.Health, &result.Health{}).Meters(), from)
	}
	c.compareNullable("generator.worst_lane_lateness_p99_us", want.WorstLaneLatenessUS, got.WorstLaneLatenessUS, from)
	if want.CouldOverOffered != nil {
		c.compareFloat("generator.could_over_offered",
			*want.CouldOverOffered, got.CouldOpsPerSec/max(c.run.Summary.OfferedOpsPerSec, 1e-9), from)
	}
}

func (c *checker) compareFaults(name string, want, got result.Fault, from string) {
	c.compareFloat(name+"at_s", want.AtSec, got.AtSec, from)
	c.compareInt(name+"failed", want.Failed, got.Failed, from)
	c.compareInt(name+"in_doubt", want.InDoubt, got.InDoubt, from)
	c.compareNullable(name+"gap_ms", want.GapMS, got.GapMS, from)
	c.compareNullable(name+"one_view_ms", want.OneViewMS, got.OneViewMS, from)
	c.compareNullable(name+"redundancy_restored_s", want.RedundancyRestoredSec, got.RedundancyRestoredSec, from)
}
