package sim

import (
	"fmt"
	"math/rand/v2"

	"headroom/node/cluster"
)

// replicaScenarios repeat other scenarios with nodes in racks and clients that read from replicas
// in their own rack. No such read may be stale where a read from the master may not be.
var replicaScenarios = []scenario{
	{"replica-single", onData(withReplicaReads(singleFaults))},
	{"replica-pauses", onData(withReplicaReads(pauses))},
	{"replica-disks", onData(withReplicaReads(disks))},
	{"replica-splits", onData(withReplicaReads(splits))},
}

// rackedSeed marks a seed for which dataWorldOn assigns racks.
const rackedSeed = 1 << 62

type dataScenario = func(seed uint64, log func(string)) (*Data, int, error)

func withReplicaReads(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*Data, int, error) {
		d, faults, err := run(seed|rackedSeed, log)
		if err == nil && d.Stats.ReplicaReads == 0 {
			err = fmt.Errorf("proves nothing: no replica served a read: %+v", d.Stats)
		}
		return d, faults, err
	}
}

// drawRacks distributes the nodes round-robin over two or three racks, and the clients over two.
func drawRacks(r *rand.Rand, cfg *Config, dc *DataConfig) {
	racks := 2 + r.IntN(2)
	for i := range cfg.Nodes {
		cfg.Racks = append(cfg.Racks, cluster.RackID(1+i%racks))
	}
	dc.ReadRacks = []cluster.RackID{1, 2}
}
