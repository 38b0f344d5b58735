package sim

// Revive runs the admin command revive in all namespaces. n must be the principal.
func (d *Data) Revive(n *Node) {
	if !n.Up {
		return
	}
	d.W.addToTrace("revive", uint64(n.ID))
	d.W.logf("node%d receives the command revive", n.ID)
	for _, s := range n.proc.spaces {
		if _, err := n.proc.core.Revive(s.Name()); err != nil {
			d.W.logf("node%d: %v", n.ID, err)
		}
	}
	n.runControlTurn()
	n.scheduleTick()
}

// Unavailable returns the number of unavailable partitions according to node n.
func (d *Data) Unavailable(n *Node) int { return int(n.proc.core.OwnProgress().Unavailable) }

// KeysServed counts the keys that the masters of their partitions hold.
func (d *Data) KeysServed() (count int) {
	for _, k := range d.keys {
		if m, ok := d.masterMeta(k); ok && !m.Tombstone {
			count++
		}
	}
	return count
}
