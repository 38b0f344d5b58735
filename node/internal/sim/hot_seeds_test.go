package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"headroom/node/internal/protocol/txn"
)

// hotScenarios repeat other scenarios with bursts of concurrent operations on one key, so that the masters group writes
// while the faults occur.
var hotScenarios = []scenario{
	{"hot-strong", onData(withBursts(withRedis(strongFaults, checkRedisLinearizable)))},
	{"hot-operations", onData(withBursts(withRedis(operations, checkRedisLinearizable)))},
	{"hot-splits", onData(withBursts(withRedis(splits, checkRedisAtMostOnce)))},
}

// hotSeed marks a seed for which dataWorldOn calls startBursts.
const hotSeed = 1 << 45

const (
	// The cost of the linearizability check grows exponentially with the concurrent operations on a key.
	burstWorkers      = 4
	burstOpsPerWorker = 3
	burstPause        = 40 * time.Millisecond // the mean time between two bursts

	// minGroupedWrites is low, because a burst on an unavailable key can last for most of a run.
	minGroupedWrites = 10
)

func withBursts(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) {
		d, faults, err := run(seed|hotSeed, log)
		if err == nil && d.Stats.GroupedWrites < minGroupedWrites && d.replicatesWrites() {
			err = fmt.Errorf("proves nothing: only %d writes were grouped", d.Stats.GroupedWrites)
		}
		return d, faults, err
	}
}

// replicatesWrites reports whether the writes of some namespace wait for a replica.
func (d *DataPlane) replicatesWrites() bool {
	for _, ns := range d.cfg.Namespaces {
		if ns.RF > 1 {
			return true
		}
	}
	return false
}

// startBursts runs one burst at a time while the clients have a workload.
func (d *DataPlane) startBursts(r *rand.Rand) {
	counted := map[*namespace]txn.Stats{} // a restart resets a node's counters
	var burst func()
	pause := func() {
		d.countWrites(counted)
		d.World.After(time.Duration(r.Int64N(int64(2*burstPause))), burst)
	}

	burst = func() {
		runOp, workersLeft := d.randomHotKey(r), burstWorkers
		var work func(opsLeft int)
		work = func(opsLeft int) {
			if opsLeft > 0 && runOp(func() { work(opsLeft - 1) }) {
				return
			}
			workersLeft--
			if workersLeft == 0 {
				pause()
			}
		}
		for range burstWorkers {
			work(burstOpsPerWorker)
		}
	}
	pause()
}

// randomHotKey chooses a key, and returns a function that starts a random operation on it, unless the load has stopped.
func (d *DataPlane) randomHotKey(r *rand.Rand) func(done func()) (hasStarted bool) {
	key, redisKey := d.keys[r.IntN(len(d.keys))], d.redisKeys[r.IntN(len(d.redisKeys))]
	usesRedis := r.IntN(2) == 0

	return func(done func()) bool {
		if len(d.Clients) < 2 {
			return false
		}

		c := d.Clients[r.IntN(2)]
		isolating := d.AllowSplitBrain && d.ledger == nil // see startRedisLoad
		switch {
		case c.Workload.ThinkTime == 0 || c.partitionMaps.Map() == nil || isolating:
			return false
		case usesRedis:
			c.runRedis(redisKey, d.randomRedisCommand(r, redisKey), done)
		default:
			c.runOnKey(key, done)
		}
		return true
	}
}

// countWrites adds the grouped writes and the changes of the running nodes since the last call to the statistics.
func (d *DataPlane) countWrites(counted map[*namespace]txn.Stats) {
	for n := range d.World.liveNodes() {
		for _, ns := range n.proc.namespaces {
			var total txn.Stats
			ns.EachShardStats(func(s txn.Stats) {
				total.GroupedWrites += s.GroupedWrites
				total.AppliedChanges += s.AppliedChanges
				total.RejectedChanges += s.RejectedChanges
			})

			d.Stats.GroupedWrites += total.GroupedWrites - counted[ns].GroupedWrites
			d.Stats.AppliedChanges += total.AppliedChanges - counted[ns].AppliedChanges
			d.Stats.RejectedChanges += total.RejectedChanges - counted[ns].RejectedChanges
			counted[ns] = total
		}
	}
}
