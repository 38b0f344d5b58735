package verify

import (
	"fmt"
	"math"

	"headroom/loadgen/drive"
	"headroom/planner/internal/rig"
	"headroom/planner/store"
	"headroom/workloads"
	"headroom/workloads/units"
)

// plannedCompressionRatio returns the compression ratio of all planned records, or zero if the plan has no compression.
func (v *verifier) plannedCompressionRatio() float64 {
	if !v.Plan.Requirements.UsesDictionary() {
		return 0
	}
	return max(math.Round(100*v.evaluator.Demand.CompressionRatio)/100, 1)
}

// testCompressionRatio returns the compression ratio that the records of a test are expected to reach. It is the planned ratio or,
// if the load generator cannot produce that for values of this size, the ratio that it does produce.
func (v *verifier) testCompressionRatio(d dataset) float64 {
	planned := v.plannedCompressionRatio()
	if planned == 0 {
		return 1
	}
	w := workloads.Workload{Records: d.records, ValueSize: workloads.FixedSize(units.Bytes(d.valueBytes)), DictionaryRatio: planned}
	if reached := drive.DictionaryRatio(&w); math.Abs(reached/planned-1) > (bytesTolerance-1)/2 {
		return reached
	}
	return planned
}

// storedFootprint returns the space that the plan predicts for a record of a test.
func (v *verifier) storedFootprint(d dataset) store.Footprint {
	return v.store.Footprint(int(math.Ceil(float64(d.bodyBytes) / v.testCompressionRatio(d))))
}

// evaluateStoredSize is like evaluateCost, but for the stored size of a record. It also compares the nodes' compression ratio
// with the plan's. A lower ratio needs no verdict of its own, because it increases the stored size.
func (v *verifier) evaluateStoredSize(c measuredCost, m *rig.Run, d dataset) finding {
	planned := v.plannedCompressionRatio()
	if planned == 0 {
		return v.evaluateCost(c)
	}
	measured := max(m.CompressionRatio(), 1)
	c.conditions += fmt.Sprintf(" with generated values, which compress %.2f times for the planned %.2f", measured, planned)
	if ratio := v.testCompressionRatio(d); ratio != planned {
		c.whyUnconfirmed = fmt.Sprintf("generated values of %d bytes compress %.2f times instead of the planned %.2f", d.valueBytes, ratio, planned)
	}
	f := v.evaluateCost(c)
	f.comparedRows = append(f.comparedRows, newComparedRow("compression ratio", "", planned, measured))
	return f
}
