package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
)

// replicaScenarios repeat other scenarios with nodes in racks and clients that read from replicas
// in their own rack. No such read may be stale where a read from the master may not be. In the zone scenarios,
// masters confirm the replicas' versions, so the histories must be linearizable.
var replicaScenarios = []scenario{
	{"replica-single", onData(withReplicaReads(singleFaults))},
	{"replica-pauses", onData(withReplicaReads(pauses))},
	{"replica-disks", onData(withReplicaReads(disks))},
	{"replica-splits", onData(withReplicaReads(splits))},
	{"zone-strong", onData(withZoneReads(strongFaults))},
	{"zone-redis", onData(withZoneReads(withRedis(strongFaults, checkRedisLinearizable)))},
	{"zone-redis-ap", onData(withZoneReads(withRedis(operations, checkRedisLinearizable)))},
}

// rackedSeed marks a seed for which dataWorldOn assigns racks.
const rackedSeed = 1 << 62

type dataScenario = func(seed uint64, log func(string)) (*DataPlane, int, error)

func withReplicaReads(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) {
		d, faults, err := run(seed|rackedSeed, log)
		if err == nil && d.Stats.ReplicaReads == 0 && d.hasReplicaInReadRack() {
			err = fmt.Errorf("proves nothing: no replica served a read: %+v", d.Stats)
		}
		return d, faults, err
	}
}

func withZoneReads(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) {
		d, faults, err := run(seed|rackedSeed, log)
		isExpected := !planted.Is(planted.ZoneReadUnconfirmed) // only a wrong result counts as finding that bug
		if err == nil && d.Stats.ZoneReads == 0 && isExpected && (d.hasReplicaInReadRack() || len(d.redisKeys) > 0) {
			err = fmt.Errorf("proves nothing: no master confirmed a replica's version: %+v", d.Stats)
		}
		return d, faults, err
	}
}

// hasReplicaInReadRack reports whether a client's rack has a replica of some key, but not its master. With two
// partitions, all replicas may be in the third rack.
func (d *DataPlane) hasReplicaInReadRack() bool {
	racks := d.World.cfg.Racks
	for _, k := range d.keys {
		for _, m := range d.World.Nodes {
			isNearby := func(id cluster.NodeID) bool {
				return racks[id-1] != racks[m.ID-1] && slices.Contains(d.cfg.ReadRacks, racks[id-1])
			}
			if m.Up && m.proc.namespaces[k.namespaceIndex].Routes.Serves(k.pid()) && slices.ContainsFunc(d.replicasOf(m, k), isNearby) {
				return true
			}
		}
	}
	return false
}

// drawRacks distributes the nodes round-robin over two or three racks, and the clients over two.
func drawRacks(r *rand.Rand, cfg *Config, dc *DataConfig) {
	racks := 2 + r.IntN(2)
	for i := range cfg.Nodes {
		cfg.Racks = append(cfg.Racks, cluster.RackID(1+i%racks))
	}
	dc.ReadRacks = []cluster.RackID{1, 2}
}
