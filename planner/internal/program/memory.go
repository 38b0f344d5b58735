package program

import (
	"context"
	"slices"

	"headroom/planner/internal/hitratio"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
)

// loadHitRatioCurve computes the hit ratio curve of r, if r names a trace. Keys are sized with the memory formula
// of today's store, or else of a store to be planned.
func (o *options) loadHitRatioCurve(ctx context.Context, r *requirements.Requirements) error {
	var stores []store.Store
	for _, name := range slices.Concat([]string{r.CurrentCluster.Store.String()}, o.stores, registry.Names()) {
		if id, err := registry.Parse(name); err == nil { // the error of an invalid name is reported later, by planning
			s, _ := registry.Open(id)
			stores = append(stores, s)
		}
	}
	return inputError(ctx, hitratio.Load(ctx, r, stores...))
}
