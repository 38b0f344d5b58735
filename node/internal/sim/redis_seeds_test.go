package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/node/record"
)

// redisScenarios repeat other scenarios while the clients also use Redis counters and locks. Where the other scenario
// promises linearizability, the history of each Redis key must be linearizable too. In an AP namespace, a network
// partition may lose increments and grant a lock on each side, but still no command may take effect twice or after a rejection.
var redisScenarios = []scenario{
	{"redis-strong", onData(withRedis(strongFaults, checkRedisLinearizable))},
	{"redis-operations", onData(withRedis(operations, checkRedisLinearizable))},
	{"redis-splits", onData(withRedis(splits, checkRedisAtMostOnce))},
	{"redis-pauses", onData(withRedis(pauses, checkRedisLinearizable))},
}

// redisSeed marks a seed for which dataWorldOn calls startRedisLoad. Other seeds draw no random number for it.
const redisSeed = 1 << 44

const (
	numRedisKeys    = 24
	numRedisWorkers = 8
	// redisThinkTime is the mean pause of a worker. It is short, so that most faults hit a command in flight.
	redisThinkTime = 30 * time.Millisecond
)

func withRedis(run dataScenario, check func(*redisKey) error) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) {
		d, faults, err := run(seed|redisSeed, log)
		if err == nil {
			err = d.readRedisKeys()
		}

		var increments, grants int
		for _, k := range d.redisKeys {
			if err == nil {
				err = check(k)
			}
			for _, c := range k.commands {
				if c.outcome == outcomeDone && c.delta() != 0 {
					increments++
				} else if c.reply == redisOK && c.has("nx") {
					grants++
				}
			}
		}

		if err == nil && min(increments, grants) < minOps {
			err = fmt.Errorf("proves nothing: only %d increments and %d granted locks", increments, grants)
		}
		if err == nil && d.Stats.PartialReads+d.Stats.ZoneReads == 0 {
			err = fmt.Errorf("proves nothing: no partial read was forwarded: %+v", d.Stats)
		}
		return d, faults, err
	}
}

// startRedisLoad adds Redis keys to the partitions of the other keys, and workers that run while the clients have a workload.
func (d *DataPlane) startRedisLoad(r *rand.Rand) {
	for i := range numRedisKeys {
		k := &redisKey{name: fmt.Sprint([]string{"counter", "lock"}[i%2], i), namespaceIndex: r.IntN(len(d.cfg.Namespaces))}
		k.digest = record.RedisDigest(0, []byte(k.name))
		copy(k.digest[:2], d.keys[r.IntN(len(d.keys))].digest[:])
		d.redisKeys = append(d.redisKeys, k)
	}

	for worker := range numRedisWorkers {
		var step func()
		pause := func() { d.World.After(time.Duration(r.Int64N(int64(2*redisThinkTime))), step) }
		step = func() {
			// isolateFor keeps histories linearizable by cutting the clients off from the isolated node. Other nodes would
			// still forward Redis writes to it, and the merge would then discard later writes, as after any partition.
			isolating := d.AllowSplitBrain && d.ledger == nil
			if isolating || len(d.Clients) < 2 || d.Clients[worker%2].Workload.ThinkTime == 0 {
				pause()
				return
			}
			k := d.redisKeys[r.IntN(len(d.redisKeys))]
			d.Clients[worker%2].runRedis(k, d.randomRedisCommand(r, k), pause)
		}
		pause()
	}
}

func (k *redisKey) isCounter() bool { return strings.HasPrefix(k.name, "counter") }

func redisCommandOf(words ...string) *redisCommand {
	return &redisCommand{name: words[0], args: words[1:]}
}

func (d *DataPlane) randomRedisCommand(r *rand.Rand, k *redisKey) *redisCommand {
	if k.numInDoubt >= maxInDoubtWritesPerKey || r.IntN(4) == 0 {
		if len(k.commands)%2 == 0 {
			return redisCommandOf("getrange", "0", "-1") // a partial read
		}
		return redisCommandOf("get")
	}

	// The number is unique in practice, so that a value shows which commands have produced it.
	number := strconv.FormatInt(1+r.Int64N(1<<40), 10)
	var choices [][]string
	if k.isCounter() {
		choices = [][]string{{"incr"}, {"decr"}, {"incrby", number}, {"incrby", number}, {"decrby", number}}
	} else {
		owner := k.lastOwner()
		choices = [][]string{
			{"set", number, "nx"}, {"set", number, "nx"}, {"set", number, "nx", "get"}, {"delifeq", owner}, {"delifeq", owner},
			{"set", number, "ifeq", owner}, {"set", number, "xx"}, {"del"},
		}
	}

	// In an AP namespace, expiry is only as consistent as the clocks.
	if !k.isCounter() && !d.cfg.Namespaces[k.namespaceIndex].Available {
		choices = append(choices, []string{"set", number, "nx", "px", strconv.Itoa(1 + r.IntN(500))})
	}
	return redisCommandOf(choices[r.IntN(len(choices))]...)
}

// lastOwner returns the value of the last SET that is known to have succeeded.
func (k *redisKey) lastOwner() string {
	for _, c := range slices.Backward(k.commands) {
		if c.reply == redisOK || c.reply == redisNull && c.has("get") {
			return c.args[0]
		}
	}
	return "nobody"
}

// readRedisKeys ends each history with a read, which reveals the loss of its last writes.
func (d *DataPlane) readRedisKeys() error {
	left := len(d.redisKeys)
	var read func(k *redisKey)
	read = func(k *redisKey) {
		get := redisCommandOf("get")
		d.Clients[0].runRedis(k, get, func() {
			if get.outcome == outcomeDone {
				left--
			} else {
				read(k)
			}
		})
	}

	for _, k := range d.redisKeys {
		read(k)
	}
	return d.Await("all Redis keys are read", 10*opTimeout, func() bool { return left == 0 })
}
