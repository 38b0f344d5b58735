package sim

import (
	"errors"
	"math/rand/v2"
)

// compressedScenarios repeat other scenarios with compression. Crashes then hit nodes that are writing dictionaries,
// rewriting records and deleting dictionaries.
var compressedScenarios = []scenario{
	{"compressed-disks", onData(withCompression(disks))},
	{"compressed-power-cuts", onData(withCompression(runPowerCuts))},
	{"compressed-operations", onData(withCompression(operations))},
	{"compressed-broken-disks", onData(withCompression(brokenDisks))},
	{"compressed-strong", onData(withCompression(strongFaults))},
}

// compressedSeed marks a seed for which dataWorldOn configures compression.
const compressedSeed = 1 << 53

// loseDictionaries restarts a node without one or both of its dictionary files.
func (d *DataPlane) loseDictionaries(n *Node, r *rand.Rand) {
	n.Crash(r.IntN(2) == 0)
	d.unplug(n)
	lost := []string{".dictionaries", ".dictionaries-copy"}[r.IntN(2):]
	if len(lost) == 2 {
		d.cfg.AllowDeviceFaults = true
	}
	for i := range d.cfg.Namespaces {
		for _, suffix := range lost {
			_ = d.mediaOf(n.ID, i).dir.Remove(namespaceName(i) + suffix) // it is missing before the first dictionary
		}
	}
	n.Start()
}

func withCompression(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) {
		d, faults, err := run(seed|compressedSeed, log)
		if err == nil && d.Stats.CompressedRounds == 0 {
			err = errors.New("proves nothing: no node held a compressed record")
		}
		return d, faults, err
	}
}
