package stream

import "headroom/loadgen/target"

// Primaries implements target.Sharded.
func (r *Router) Primaries() []string { return r.Servers() }

// PrimaryOf implements target.Sharded.
func (r *Router) PrimaryOf(key uint64) string {
	return r.Slots.Load().Node(SlotOf(r.Spec.KeySpace, target.Write, key))
}
