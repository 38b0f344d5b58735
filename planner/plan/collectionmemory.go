package plan

import (
	"headroom/planner/model"
	"headroom/planner/requirements"
)

// MedianKeyMemory returns the mean memory of a key whose value has the given bytes, with every uncertain input at its
// median. plain is the memory of the same key as a string or, if it has several bins, as a hash.
func (m *CommandMix) MedianKeyMemory(n *requirements.Namespace, bytes, plain float64) float64 {
	return m.keyMemory(n, bytes, plain, func(t *model.Estimate) float64 { return t.P50 })
}
