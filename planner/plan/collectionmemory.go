package plan

import (
	"headroom/planner/model"
	"headroom/planner/requirements"
)

// MedianKeyMemory is keyMemory at the medians of the namespace's ranges.
func (m *CommandMix) MedianKeyMemory(n *requirements.Namespace, bytes, plain float64) float64 {
	return m.keyMemory(n, bytes, plain, func(t *model.Triple) float64 { return t.P50 })
}
