package route

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// Zone is a client's location: a rack, a rack at a site, or a whole site. The zero Zone contains no node.
type Zone struct {
	Site cluster.SiteID
	Rack cluster.RackID // the number that the nodes are configured with
}

// IsZero reports whether z is the zero Zone.
func (z Zone) IsZero() bool { return z == Zone{} }

// Contains reports whether a member with that rack is in z.
func (z Zone) Contains(r cluster.RackID) bool {
	return !z.IsZero() && r.Site() == z.Site && (z.Rack == 0 || r.Number() == uint32(z.Rack))
}

// ZoneReplicas names the replicas that a client can read in its own zone. It is indexed by namespace.
//
// A ZoneReplicas is valid for one map, and is immutable. A nil ZoneReplicas lists no replicas.
type ZoneReplicas []*namespaceReplicas

type namespaceReplicas struct {
	// members has, for each partition, the index of a member in the zone with a complete replica. The entry is
	// wire.NoMaster if there is no such member, or if the master itself is in the zone.
	members  []uint16
	isStrong bool
}

// IsStrong reports whether the master must confirm a read from a namespace's replicas, which costs a further hop.
func (r ZoneReplicas) IsStrong(namespace int) bool {
	return namespace < len(r) && r[namespace] != nil && r[namespace].isStrong
}

// Replica returns the index in Map.Members of the replica to read a partition from.
func (r ZoneReplicas) Replica(namespace, partition int) (member int, ok bool) {
	if namespace >= len(r) || r[namespace] == nil {
		return 0, false
	}
	i := r[namespace].members[partition]
	return int(i), i != wire.NoMaster
}

// MergeReplicas takes the list of complete replicas that a member pushed.
func (mm *MapMerger) MergeReplicas(from cluster.NodeID, r *wire.Replicas) {
	if mm.replicas == nil {
		mm.replicas = make(map[cluster.NodeID]*wire.Replicas)
	}
	mm.replicas[from] = r
}

// ReplicasInZone returns the replicas in a zone for the present map. Lists of other Views are ignored.
func (mm *MapMerger) ReplicasInZone(z Zone) ZoneReplicas {
	m := mm.current
	if m == nil || z.IsZero() {
		return nil
	}
	near := make(ZoneReplicas, len(m.Namespaces))
	for i, x := range m.Members {
		r := mm.replicas[x.Node]
		if !z.Contains(x.Rack) || r == nil || r.View != m.View {
			continue
		}
		for j := range r.Namespaces {
			near.add(m, z, uint16(i), &r.Namespaces[j])
		}
	}
	return near
}

// add records the replicas of one namespace that one member holds.
func (r ZoneReplicas) add(m *wire.Map, z Zone, member uint16, set *wire.ReplicaSet) {
	at := 0
	for at < len(m.Namespaces) && m.Namespaces[at].Name != set.Name {
		at++
	}
	if at == len(m.Namespaces) {
		return
	}
	if r[at] == nil {
		r[at] = &namespaceReplicas{slices.Repeat([]uint16{wire.NoMaster}, cluster.Partitions), set.IsStrong}
	}
	for pid, master := range &m.Namespaces[at].Masters {
		if set.Has(pid) && master != wire.NoMaster && !z.Contains(m.Members[master].Rack) {
			r[at].members[pid] = member
		}
	}
}
