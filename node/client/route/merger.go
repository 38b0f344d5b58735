package route

import (
	"math"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// MapMerger merges the partition maps that the members push into a single map. The map of the newest View wins. Views without
// a common member are the sides of a network partition, and the larger side wins, because the smaller may be one slow node.
//
// Maps of the same View differ only while a partition changes its master. Each member numbers the generations of
// its own maps, so generations are not comparable between members. MapMerger therefore applies the differences between
// consecutive maps of the same member. From a member's first map it takes only which partitions that member
// masters. A wrong guess costs one forwarded request.
//
// A namespace keeps its index in Map().Namespaces for the life of the MapMerger, whatever number the nodes use for it.
// The entry of a removed namespace has no name.
type MapMerger struct {
	names        []string                     // every namespace ever seen, by index; at most NoNamespaceNumber
	current      *wire.Map                    // nil until the first map
	mapsByMember map[cluster.NodeID]*wire.Map // newest map of each connected member in the current map's View
	lostMajority bool                         // the current map has fewer than half as many members as the previous one

	replicas map[cluster.NodeID]*wire.Replicas // newest list of complete replicas from each connected member
}

// Map returns the current map, or nil before the first one.
func (mm *MapMerger) Map() *wire.Map { return mm.current }

// NoNamespaceNumber is the element of NamespaceNumbers for a namespace that a node's map does not list.
const NoNamespaceNumber = math.MaxUint8

// NamespaceNumbers returns, for each index in Map().Namespaces, the number that the namespace has in m, or NoNamespaceNumber. A request
// must use the numbers of the last map that arrived on its own connection: a node that has restarted, or is in another
// View, may have different namespace numbers.
func (mm *MapMerger) NamespaceNumbers(m *wire.Map) []uint8 {
	for i := range m.Namespaces {
		mm.addName(m.Namespaces[i].Name, i)
	}
	numbers := slices.Repeat([]uint8{NoNamespaceNumber}, len(mm.names))
	for i := range m.Namespaces {
		if at := slices.Index(mm.names, m.Namespaces[i].Name); at >= 0 && mm.names[at] != "" {
			numbers[at] = uint8(i)
		}
	}
	return numbers
}

// addName assigns an index to a new namespace name. It uses the preferred index if that is free.
func (mm *MapMerger) addName(name string, preferred int) {
	if name == "" || slices.Contains(mm.names, name) {
		return
	}
	for len(mm.names) <= preferred {
		mm.names = append(mm.names, "")
	}
	if mm.names[preferred] == "" {
		mm.names[preferred] = name
	} else if len(mm.names) < NoNamespaceNumber {
		mm.names = append(mm.names, name)
	}
}

// reorderNamespaces returns m with each namespace at its index in mm.names.
func (mm *MapMerger) reorderNamespaces(m *wire.Map) *wire.Map {
	numbers := mm.NamespaceNumbers(m)
	moved := false
	count := 0
	for at, number := range numbers {
		if number != NoNamespaceNumber {
			moved = moved || int(number) != at
			count = at + 1
		}
	}
	if !moved {
		return m
	}

	arranged := *m
	arranged.Namespaces = make([]wire.MapNamespace, count)
	for at, number := range numbers[:count] {
		x := &arranged.Namespaces[at]
		if number != NoNamespaceNumber {
			*x = m.Namespaces[number]
			continue
		}

		// m does not list this namespace.
		for p := range x.Masters {
			x.Masters[p] = wire.NoMaster
		}
	}
	return &arranged
}

// MergeMap processes a map pushed by the member whose ID is from. It reports whether the merged map changed, and never
// modifies m.
func (mm *MapMerger) MergeMap(from cluster.NodeID, m *wire.Map) bool {
	m = mm.reorderNamespaces(m)
	if mm.mapsByMember == nil {
		mm.mapsByMember = make(map[cluster.NodeID]*wire.Map)
	}

	// If none of the members that pushed mm.current is still connected, accept a map of any View. The cluster may
	// have been recreated, with View counters that start again at one.
	orphaned := mm.current == nil || len(mm.mapsByMember) == 0
	order := 1 // positive if m counts as newer than the current map
	if !orphaned {
		order = compareMaps(m, mm.current)
	}
	switch {
	case order < 0:
		delete(mm.mapsByMember, from) // the member has fallen back to an older View
		return false
	case order > 0 || !mapCovers(mm.current, m):
		clear(mm.mapsByMember)
		mm.mapsByMember[from] = m
		mm.lostMajority = mm.current != nil && 2*len(m.Members) < len(mm.current.Members)
		mm.current = m
		return true
	}

	// Within one View, only the member's changes since its last map count.
	last := mm.mapsByMember[from]
	if last != nil && len(last.Namespaces) != len(m.Namespaces) {
		last = nil
	}
	if last != nil && m.Generation < last.Generation {
		return false
	}
	mm.mapsByMember[from] = m
	return mm.merge(from, m, last)
}

// compareMaps returns a positive number if a takes precedence over b, and zero if they are of the same View.
func compareMaps(a, b *wire.Map) int {
	isInB := func(x wire.MapMember) bool {
		return slices.ContainsFunc(b.Members, func(y wire.MapMember) bool { return x.Node == y.Node })
	}
	if len(a.Members) != len(b.Members) && !slices.ContainsFunc(a.Members, isInB) {
		return len(a.Members) - len(b.Members)
	}
	return a.View.Compare(b.View)
}

// Linger returns how long to keep the connection to a node that the current map has just dropped.
func (mm *MapMerger) Linger() time.Duration {
	if mm.lostMajority {
		return departedMajorityLinger
	}
	return DepartedNodeLinger
}

// Forget drops the map of a member whose connection is lost.
func (mm *MapMerger) Forget(from cluster.NodeID) {
	delete(mm.mapsByMember, from)
	delete(mm.replicas, from)
}

// mapCovers reports whether cur, a map of the same View, lists the same members as m and all
// its namespaces.
func mapCovers(cur, m *wire.Map) bool {
	if !slices.Equal(cur.Members, m.Members) || len(cur.Namespaces) < len(m.Namespaces) {
		return false
	}
	for i := range m.Namespaces {
		if m.Namespaces[i].Name != cur.Namespaces[i].Name {
			return false
		}
	}
	return true
}

// merge applies the differences between last and m, two maps of the same member, to a copy of mm.current. last is nil if m
// is the member's first map.
func (mm *MapMerger) merge(from cluster.NodeID, m, last *wire.Map) bool {
	self := slices.IndexFunc(m.Members, func(x wire.MapMember) bool { return x.Node == from })
	next := *mm.current
	next.Generation = max(next.Generation, m.Generation)
	next.Namespaces = slices.Clone(mm.current.Namespaces)

	changed := false
	for i := range m.Namespaces {
		masters := &next.Namespaces[i].Masters
		for p, reported := range m.Namespaces[i].Masters {
			// An entry counts if it has changed since the member's last map. In a member's first map, an
			// entry counts only if either map names that member as the master. See MapMerger.
			moved := last != nil && last.Namespaces[i].Masters[p] != reported
			own := last == nil && self >= 0 && (int(reported) == self || int(masters[p]) == self)
			if reported != masters[p] && (moved || own) {
				masters[p] = reported
				changed = true
			}
		}
	}

	if changed {
		mm.current = &next
	}
	return changed
}
