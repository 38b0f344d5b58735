package plan

import "headroom/planner/planfile"

// ReplicasRelievePrimaries reports whether clients send reads to processes that would otherwise serve none. A store with
// one process per node gains nothing from reads on replicas, because each node is the master of some partitions.
func (d *Demand) ReplicasRelievePrimaries() bool {
	return d.sharder != nil && (d.ZoneReads || d.Req.Traffic.SpreadReads && !d.Req.Redundancy.StrongConsistency)
}

// primaryReadShare returns the share of a shard's reads that the primary serves, for the shard with the fewest
// replicas left. No replica serves more reads than the primary. A replica serves no reads while it synchronizes.
func (d *Demand) primaryReadShare(s *Shape, sp *Spread) float64 {
	if !d.ReplicasRelievePrimaries() {
		return 1
	}

	// In the worst case, each failed node holds a replica of the shard, and is in another zone.
	zones := max(s.Racks, 1)
	lostReplicas := s.Nodes - sp.LiveNodes
	lostZones := lostReplicas
	if *sp == s.States[planfile.RackLost] && lostReplicas > s.FailNodes {
		lostZones = s.FailRacks
		lostReplicas = lostZones * ((s.Copies + zones - 1) / zones) // the replicas per zone, rounded up
	}
	if d.ZoneReads { // clients without a replica in their zone read from the primary
		replicaZones := max(min(s.Copies, zones)-lostZones-1, 0) // not counting the primary's zone
		return 1 - float64(replicaZones)/float64(zones)
	}
	return 1 / float64(max(s.Copies-lostReplicas, 1))
}

// OnBusiestMachine returns the demand without the reads that replicas take off the busiest machine in a state. A machine
// with a balanced mix of primaries and replicas gains nothing. The result may be d itself.
func (d *Demand) OnBusiestMachine(s *Shape, sp *Spread) *Demand {
	if !d.ReplicasRelievePrimaries() {
		return d
	}
	return d.withReadShare(d.primaryReadShare(s, sp) * sp.WriteShare / sp.MasterShare)
}

// withReadShare returns a copy of d with its reads multiplied by share. It returns d itself if share is at least 1 or
// NaN.
func (d *Demand) withReadShare(share float64) *Demand {
	if !(share < 1) {
		return d
	}
	part := *d
	reads := d.trafficOf(Operations{Reads: d.Reads, ReadBytes: shareOfTarget(d.ReadBytes, d.Reads)})
	part.peakTraffic.add(reads, share-1)
	part.Reads *= share
	part.ReadBytes *= share
	part.commandReadCores *= share
	part.extraReads *= share
	return &part
}

// stateCPU returns the CPU use of the busiest shard in a state, and PrimaryCPU as it applies to the busiest machine.
func (l *shardLoad) stateCPU(sp *Spread, d *Demand, k *Machine) (busiest shardCPU, primaries float64) {
	s := l.shape
	share := d.primaryReadShare(s, sp)
	if share == 1 {
		return l.busiestCPU, l.PrimaryCPU
	}
	busiest = d.withReadShare(share).shardCPU(s.Copies, l.HottestShardShare, k)
	return busiest, d.OnBusiestMachine(s, sp).shardCPU(s.Copies, s.ShardShare, k).primary / s.ShardShare
}
