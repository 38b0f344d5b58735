package verify

import (
	"context"
	"math"
	"time"

	"headroom/planner/model"
	"headroom/planner/plan"
)

const (
	// memoryDuration gives the node time to be sampled after its records are loaded.
	memoryDuration = 2 * time.Second

	memoryPerRecord = "memory per record"
)

// memoryTest loads records into a single node. A node of a larger cluster would still hold the
// garbage of the cluster's formation.
func (v *verifier) memoryTest() test {
	return test{"measuring memory per record", []string{memory}, time.Second + memoryDuration, func(ctx context.Context) ([]finding, error) {
		set := setup{nodes: 1, copies: 1, readShare: 1, data: newDataset(v.eval.Demand.RecordBytes, 50_000, 32<<20)}
		spec, err := v.spec(set)
		if err != nil {
			return nil, err
		}
		spec.Warmup, spec.Duration = 0, memoryDuration
		m, err := v.runOnce(ctx, "memory", spec, minRate)
		if err != nil {
			return nil, err
		}
		return v.memoryFindings(m, set), nil
	}}
}

// memoryFindings compare the bytes that the storage engine allocated for index and records, and
// the resident size of a node before it had any.
func (v *verifier) memoryFindings(m *measurement, set setup) []finding {
	records := float64(set.data.records)
	list := []finding{v.evaluate(cost{resource: memory, name: memoryPerRecord, unit: "B", tolerance: bytesTolerance, exact: true, run: m.Dir,
		planned:  compound(v.eval.Model.MemoryFactor, model.ClusterIndexBytes(records)/records+float64(model.SlotBytes(set.data.body))),
		measured: m.usedBytes(m.Summary.DurationSec) / records,
		set:      func(c *plan.Correction, ratio float64) { c.Memory = ratio }})}
	empty := math.Inf(1)
	for _, samples := range m.Nodes {
		if len(samples) > 0 && samples[0].RSSBytes > 0 && samples[0].UsedBytes == 0 {
			empty = min(empty, float64(samples[0].RSSBytes))
		}
	}
	if math.IsInf(empty, 0) {
		return list // the load began before the first sample
	}
	return append(list, v.evaluate(cost{resource: memory, name: "the resident size of an empty node", unit: "MB", tolerance: eventTolerance, exact: true, run: m.Dir,
		planned: v.eval.Costs.EmptyBytes / 1e6, measured: empty / 1e6, set: func(c *plan.Correction, ratio float64) { c.EmptyBytes = ratio }}))
}
