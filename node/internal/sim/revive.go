package sim

// Revive runs the admin command revive in all namespaces. n must be the principal.
func (d *DataPlane) Revive(n *Node) {
	if !n.Up {
		return
	}
	d.World.addToTrace("revive", uint64(n.ID))
	d.World.logf("node%d receives the command revive", n.ID)
	for _, s := range n.proc.namespaces {
		if _, err := n.proc.core.Revive(s.Name()); err != nil {
			d.World.logf("node%d: %v", n.ID, err)
		}
	}
	n.runControlTurn()
	n.scheduleTick()
}

// UnavailablePartitions returns the number of unavailable partitions according to node n.
func (d *DataPlane) UnavailablePartitions(n *Node) int {
	return int(n.proc.core.OwnProgress().Unavailable)
}

// KeysServed counts the keys that the masters of their partitions hold.
func (d *DataPlane) KeysServed() (count int) {
	for _, k := range d.keys {
		if m, ok := d.masterMeta(k); ok && !m.Tombstone {
			count++
		}
	}
	return count
}
