package sim

import "errors"

// compressedScenarios repeat other scenarios with compression. Crashes then hit nodes that are writing dictionaries,
// rewriting records and deleting dictionaries.
var compressedScenarios = []scenario{
	{"compressed-disks", onData(withCompression(disks))},
	{"compressed-power-cuts", onData(withCompression(runPowerCuts))},
	{"compressed-operations", onData(withCompression(operations))},
	{"compressed-strong", onData(withCompression(strongFaults))},
}

// compressedSeed marks a seed for which dataWorldOn configures compression.
const compressedSeed = 1 << 53

func withCompression(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*Data, int, error) {
		d, faults, err := run(seed|compressedSeed, log)
		if err == nil && d.Stats.CompressedRounds == 0 {
			err = errors.New("proves nothing: no node held a compressed record")
		}
		return d, faults, err
	}
}
