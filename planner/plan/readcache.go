package plan

import "headroom/planner/requirements"

// A plan pays for the memory of read caches, but assumes no hit ratio: the skew of a load can change, and a cache is
// empty after a restart or a failover. The only exception is a stated hot key, which is cached after two reads.

func (d *Demand) hasReadCache(n *requirements.Namespace) bool {
	return n.Flash && d.traits.Storage.ReadCacheBytes != nil
}

// fixedMemory returns the bytes of a node's memory that do not depend on its records or clients.
func (d *Demand) fixedMemory(k *Machine) float64 {
	if d.readCaches == 0 {
		return k.BaseMemoryBytes
	}
	return k.BaseMemoryBytes + d.readCaches*float64(d.traits.Storage.ReadCacheBytes(int64(k.RAM)))
}

// deviceReadShare returns the share of FlashReads that reaches the devices of the busiest node, given its share of
// all operations. A cached hot key adds no reads to that node. The other keys still count with the whole load, so that
// an overstated hot key does not make the plan too small.
func (d *Demand) deviceReadShare(opShare float64) float64 {
	hot := d.hottestKeyShare
	switch {
	case !d.cachesHottestKey:
		return opShare
	case hot >= 1: // there are no other keys
		return 0
	}
	return max(opShare-hot, 0) / (1 - hot) // the inverse of BusiestNodeShares
}
