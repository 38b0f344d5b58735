package redis

import (
	"context"
	"math"
	"slices"

	"headroom/planner/internal/observe"
)

// mayBeBiased reports whether the measured keys are those of an unfinished scan in a cluster. There, recent servers scan
// one slot after another, so a scan has either all keys of a hash tag or none.
func (db *database) mayBeBiased() bool {
	return !db.scanEnded && !db.drawsRandomKeys && db.server.Info.Sum("cluster_enabled") > 0
}

// replaceBiasedScans compares each scan that may be biased with random keys, and uses those if their hash tags differ.
// Otherwise it keeps the scan, which has more keys and can be repeated to measure growth.
func (k *keyspace) replaceBiasedScans(ctx context.Context, ns *observe.Namespace) error {
	scans := slices.DeleteFunc(slices.Clone(k.databases), func(db *database) bool { return !db.mayBeBiased() })
	var random keyspace
	for _, db := range scans {
		random.databases = append(random.databases, &database{server: db.server, number: db.number, numKeys: db.numKeys,
			overheadBytes: db.overheadBytes, sampledValueKeys: db.sampledValueKeys, drawsRandomKeys: true})
	}
	if err := random.measureKeys(ctx, observe.MaxSamplingTime/4); err != nil {
		return err
	}

	for i, db := range scans {
		drawn := random.databases[i]
		if len(drawn.measuredKeys) == 0 {
			ns.Warn("%s rejects RANDOMKEY, so the sample has only its first slots and may miss whole hash tags.", db.server.Addr)
		} else if hashTagsDiffer(db.measuredKeys, drawn.measuredKeys) {
			drawn.largestKeyBytes = max(drawn.largestKeyBytes, db.largestKeyBytes)
			*db = *drawn
		}
	}
	return nil
}

// hashTagsDiffer reports whether the share of any hash tag differs between two samples by more than chance explains.
func hashTagsDiffer(a, b []measuredKey) bool {
	const maxDeviations = 5
	shares := map[string][2]float64{}
	for i, keys := range [][]measuredKey{a, b} {
		for _, key := range keys {
			tag := hashTag(key.name)
			share := shares[tag]
			share[i] += 1 / float64(len(keys))
			shares[tag] = share
		}
	}

	// The standard error of a share p in a sample of n keys is at most sqrt(p/n).
	size := float64(min(len(a), len(b)))
	for _, share := range shares {
		if math.Abs(share[0]-share[1]) > maxDeviations*math.Sqrt(max(share[0], share[1])/size) {
			return true
		}
	}
	return false
}
