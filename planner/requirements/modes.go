package requirements

import "slices"

// The keys that select the modes of a cluster. The last two belong to a namespace.
const KeyMode, KeyCommitToDevice, KeyMemoryOnly = "redundancy.mode", "commit-to-device", "memory-only"

// KeyReadFrom is the key of Traffic.ZoneLocalReads and Traffic.SpreadReads.
const KeyReadFrom = "traffic.read-from"

// ApplyDefaultModes sets the modes that are not stated. A store that is safe by default has strong consistency and
// commits every write to a device, unless another requirement rules that out. Any other store has its weakest modes.
func (r *Requirements) ApplyDefaultModes(safeByDefault bool) {
	evicts := r.Store.EvictionPolicy != "" || r.Targets.HitRatio > 0 || r.Application.Uses(Eviction)
	keepsWrites := safeByDefault && !evicts

	if r.IsAssumed(nil, KeyMode) {
		commitsOnMaster := slices.ContainsFunc(r.Namespaces, func(n Namespace) bool { return !n.CommitAll })
		r.Redundancy.StrongConsistency = keepsWrites && !r.UsesXDR() && !commitsOnMaster
	}
	if r.IsAssumed(nil, KeyReadFrom) { // in AP mode, reads in the zone weaken the guarantees
		r.Traffic.ZoneLocalReads = safeByDefault && r.Redundancy.StrongConsistency && slices.Max(r.Redundancy.Racks) > 1
	}

	for i := range r.Namespaces {
		n := &r.Namespaces[i]
		if r.IsAssumed(n, KeyMemoryOnly) || evicts { // a cache cannot have a log
			n.MemoryOnly = !keepsWrites
		}
		if r.IsAssumed(n, KeyCommitToDevice) {
			n.SyncWrite = keepsWrites && (n.IsPersistent() || r.PlannerChoices.Flash)
		}
	}
}

// keepModes marks the modes that differ from the defaults as stated, so that ApplyDefaultModes changes none.
func (r *Requirements) keepModes(safeByDefault bool) {
	defaults := r.Clone()
	defaults.ApplyDefaultModes(safeByDefault)

	if r.Redundancy.StrongConsistency != defaults.Redundancy.StrongConsistency {
		r.MarkStated(KeyMode)
	}
	if r.Redundancy.StrongConsistency && r.Traffic.ZoneLocalReads != defaults.Traffic.ZoneLocalReads {
		r.MarkStated(KeyReadFrom)
	}
	for i, n := range r.Namespaces {
		if n.MemoryOnly != defaults.Namespaces[i].MemoryOnly {
			r.MarkStated(n.Name + "." + KeyMemoryOnly)
		}
		if n.SyncWrite != defaults.Namespaces[i].SyncWrite {
			r.MarkStated(n.Name + "." + KeyCommitToDevice)
		}
	}
}

// IsPersistent reports whether the records are on devices, or in memory with a log.
func (n *Namespace) IsPersistent() bool { return n.Flash || !n.MemoryOnly }

// HasLog reports whether the records are in memory, and also in a log.
func (n *Namespace) HasLog() bool { return !n.Flash && !n.MemoryOnly }

// HasLog reports whether any namespace has a log.
func (r *Requirements) HasLog() bool {
	return slices.ContainsFunc(r.Namespaces, func(n Namespace) bool { return n.HasLog() })
}
