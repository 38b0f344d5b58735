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
func (o *Observation) AddDependency(f requirements.Feature) {
	o.Application.Features = AddToSortedSet(o.Application.Features, f)
}

// MarkUnknown records an aspect that could not be observed.
func (o *Observation) MarkUnknown(u requirements.UnknownAspect) {
	o.CurrentCluster.UnknownAspects = AddToSortedSet(o.CurrentCluster.UnknownAspects, u)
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
func (o *Observation) CountersInUse(rates, totals Counts) Counts {
	used, rare := Counts{}, map[string]bool{}
	for counter, v := range rates {
		if v > 0 {
			used[counter] = v
		}
	}

	for counter, v := range totals {
		switch {
		case used[counter] > 0 || v <= 0: // already in use, or never called
		case v >= MinCommandCalls:
			used[counter] = v
		case counter.Class == ClassCrossSlot,
			counter.Class == ClassFeature && !o.Application.Uses(requirements.Feature(counter.Name)):
			rare[counter.Name] = true
		}
	}

	if len(rare) > 0 {
		o.Note("Called fewer than %d times and not during the watch, so not taken as a dependency: %s.", MinCommandCalls,
			strings.Join(slices.Sorted(maps.Keys(rare)), ", "))
	}
	return used
}

// AddDependencies records the features and modules among the counters that are in use.
func (o *Observation) AddDependencies(used Counts) {
	for k := range used {
		switch k.Class {
		case ClassFeature:
			o.AddDependency(requirements.Feature(k.Name))
		case ClassModule:
			o.Application.Modules = AddToSortedSet(o.Application.Modules, k.Name)
		}
	}
}

// AddMode records the mode of a namespace. The requirements have one mode, which is strong if that of any namespace is.
func (o *Observation) AddMode(isStrong bool) {
	if isStrong {
		o.Mode = "sc"
	} else if o.Mode == "" {
		o.Mode = "ap"
	}
}

// SetDurable records that today's writes are persisted, synchronously if sync is set. A store that keeps its data in
// memory needs an append-only file for that.
func (o *Observation) SetDurable(sync bool) {
	if o.Settings.AOF != "always" {
		o.Settings.AOF = "everysec"
	}
	if sync {
		o.Settings.AOF = "always"
	}
}

// AddRecordDependencies records the dependencies that follow from the records, whatever the source.
func (o *Observation) AddRecordDependencies() {
	today := &o.CurrentCluster
	for i := range o.Namespaces {
		ns := &o.Namespaces[i]
		if ns.HasLargeValues {
			o.AddDependency(requirements.LargeValues)
		}

		// Eviction matters only for keys that do not expire by themselves.
		switch {
		case o.Settings.EvictionPolicy == "" || ns.ExpiringShare >= allExpireShare:
		case o.Settings.EvictsAnyKey() && (today.DataLimit > 0 || today.Evicting || o.hasEvicted):
			o.AddDependency(requirements.Eviction)
		case today.MemoryBreakdown.Known(): // the memory check forecasts when keys without a TTL fill the memory
		case !o.Settings.EvictsAnyKey() && today.DataLimit > 0 && today.DataUsed > today.DataLimit/2:
			ns.Warn("Only keys with a TTL can be evicted, and %.3g %% have one. When the others fill the memory, writes are rejected.",
				100*ns.ExpiringShare)
		}
	}

	if o.hasEvicted {
		o.Note("The servers have evicted keys to free memory. Without eviction there would be more records.")
	}
}
