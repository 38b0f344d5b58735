package store

import (
	"fmt"
	"slices"

	"headroom/planner/requirements"
)

// UnsupportedFeaturesError reports that a store lacks features that the application depends on.
type UnsupportedFeaturesError struct {
	Title    string // the name of the store
	Features []requirements.Feature
}

// Error implements error.
func (e *UnsupportedFeaturesError) Error() string {
	return fmt.Sprintf("%s cannot serve the application, which depends on %s (application.features)",
		e.Title, requirements.JoinList(e.Features))
}

// UnsupportedFeatures returns the features that the application depends on and the store lacks.
func UnsupportedFeatures(s Store, r *requirements.Requirements) []requirements.Feature {
	if len(r.Application.Features) == 0 {
		return nil
	}
	f := &s.Traits().API
	if r.CurrentCluster.Store.Name == s.ID().Name {
		return r.Application.FeaturesExcept(slices.Concat(f.Features, f.FeaturesIfCurrentStore)...)
	}
	return r.Application.FeaturesExcept(f.Features...)
}

// checkApplicationFeatures returns the reason why the store cannot serve the application, or nil.
func checkApplicationFeatures(s Store, r *requirements.Requirements) error {
	if missing := UnsupportedFeatures(s, r); len(missing) > 0 {
		return &UnsupportedFeaturesError{s.ID().Title(), missing}
	}
	return nil
}

// PartitionedGuaranteeGaps names the guarantees in the store section of the requirements that a
// partitioned store does not keep.
func PartitionedGuaranteeGaps(r *requirements.Requirements) (list []string) {
	if r.Store.Forks() && !r.OnFlash() {
		list = append(list, "today's servers write their data to disk, but the planned records are only in memory; "+
			"set storage: flash to keep them when all servers restart")
	}
	buffered := slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return n.Flash && !n.SyncWrite })
	if r.Store.AOF == "always" && buffered && r.CurrentCluster.Shards > 0 {
		list = append(list, "today a write waits for the disk, but a planned write does not; set commit-to-device: true")
	}
	if p := r.Store.EvictionPolicy; p != "" && p != "volatile-ttl" {
		list = append(list, fmt.Sprintf("today's eviction policy is %s, "+
			"but the planned cluster evicts only records with a TTL, those that expire first", p))
	}
	if r.Store.MinReplicas > 0 && !r.Redundancy.StrongConsistency {
		list = append(list, "today a primary without replicas rejects writes, but an isolated planned server accepts them; "+
			"set redundancy.mode: sc to prevent that")
	}
	return list
}
