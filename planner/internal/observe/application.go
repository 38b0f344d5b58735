package observe

import (
	"maps"
	"slices"
	"strings"

	"headroom/planner/requirements"
)

// MinCommandCalls is the minimum total number of calls that makes a command a dependency of the application, even if it
// is not called while rates are measured. A command with fewer calls was more likely run by an operator.
const MinCommandCalls = 10

// AddDependency records that the application needs a feature.
func (s *Observation) AddDependency(f requirements.Feature) {
	s.Application.Features = AddToSortedSet(s.Application.Features, f)
}

// MarkUnknown records an aspect that could not be observed.
func (s *Observation) MarkUnknown(u requirements.UnknownAspect) {
	s.CurrentCluster.UnknownAspects = AddToSortedSet(s.CurrentCluster.UnknownAspects, u)
}

// AddToSortedSet adds a word to a sorted set, unless the word is invalid in a requirements file or the set is full.
func AddToSortedSet[T ~string](set []T, word T) []T {
	i, found := slices.BinarySearch(set, word)
	if found || len(set) == requirements.MaxCommandNames || !requirements.IsCommandOrModuleName(string(word)) {
		return set
	}
	return slices.Insert(set, i, word)
}

// CountersInUse returns the counters that increased while rates were measured, or whose total is at least
// MinCommandCalls. It adds a note about the features that are omitted as too rare.
func (s *Observation) CountersInUse(rates, totals Counts) Counts {
	used, rare := Counts{}, map[string]bool{}
	for k, v := range rates {
		if v > 0 {
			used[k] = v
		}
	}
	for k, v := range totals {
		switch {
		case used[k] > 0 || v <= 0:
		case v >= MinCommandCalls:
			used[k] = v
		case k.Class == ClassFeature && !s.Application.Uses(requirements.Feature(k.Name)) || k.Class == ClassCrossSlot:
			rare[k.Name] = true
		}
	}
	if len(rare) > 0 {
		s.Note("Called fewer than %d times and not during the watch, so not taken as a dependency: %s.", MinCommandCalls,
			strings.Join(slices.Sorted(maps.Keys(rare)), ", "))
	}
	return used
}

// AddDependencies records the features and modules among the counters that are in use.
func (s *Observation) AddDependencies(used Counts) {
	for k := range used {
		switch k.Class {
		case ClassFeature:
			s.AddDependency(requirements.Feature(k.Name))
		case ClassModule:
			s.Application.Modules = AddToSortedSet(s.Application.Modules, k.Name)
		}
	}
}

// SetDurable records that today's writes are persisted, synchronously if sync is set. A store that keeps its data in
// memory needs an append-only file for that.
func (s *Observation) SetDurable(sync bool) {
	if s.Settings.AOF != "always" {
		s.Settings.AOF = "everysec"
	}
	if sync {
		s.Settings.AOF = "always"
	}
}

// AddRecordDependencies records the dependencies that follow from the records, whatever the source.
func (s *Observation) AddRecordDependencies() {
	for i := range s.Namespaces {
		space := &s.Namespaces[i]
		if space.HasLargeValues {
			s.AddDependency(requirements.LargeValues)
		}
		switch {
		case s.Settings.EvictionPolicy == "" || space.ExpiringShare >= allExpireShare:
		case s.Settings.EvictsAnyKey() && (s.CurrentCluster.DataLimit > 0 || s.CurrentCluster.Evicting || s.hasEvicted):
			s.AddDependency(requirements.Eviction)
		case s.CurrentCluster.MemoryBreakdown.Known(): // the memory check forecasts when keys without a TTL fill the memory
		case !s.Settings.EvictsAnyKey() && s.CurrentCluster.DataLimit > 0 && s.CurrentCluster.DataUsed > s.CurrentCluster.DataLimit/2:
			space.Warn("Only keys with a TTL can be evicted, and %.3g %% have one. When the others fill the memory, writes are rejected.",
				100*space.ExpiringShare)
		}
	}
	if s.hasEvicted {
		s.Note("The servers have evicted keys to free memory. Without eviction there would be more records.")
	}
}
