package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
)

func TestRedisFaultsInAStrongNamespace(t *testing.T) {
	checkRedisFaults(t, redisMode{consistency: "strong"})
}

func TestRedisFaultsInAnAPNamespace(t *testing.T) {
	testmark.Exhaustive(t)
	checkRedisFaults(t, redisMode{consistency: "available"})
}

func TestRedisClusterFaultsInAStrongNamespace(t *testing.T) {
	testmark.Exhaustive(t)
	checkRedisFaults(t, redisMode{consistency: "strong", cluster: true})
}

func TestRedisClusterFaultsInAnAPNamespace(t *testing.T) {
	testmark.Exhaustive(t)
	checkRedisFaults(t, redisMode{consistency: "available", cluster: true})
}

type redisMode struct {
	consistency string
	cluster     bool
}

// checkRedisFaults audits a load through redis:// during a kill, a rolling restart and a join.
func checkRedisFaults(t *testing.T, mode redisMode) {
	addrs := []string{freeAddr(t), freeAddr(t), freeAddr(t), freeAddr(t)} // the last node joins later
	flags := map[string]string{
		"consistency": mode.consistency, "redis-cluster": strconv.FormatBool(mode.cluster),
		"device-size": "96MiB", "heartbeat-interval": slowHeartbeats,
	}
	r := startUnderLoad(t, rig.Config{
		Binary: program("node"), Nodes: 3, Device: new(string), Flags: flags, RedisAddrs: addrs[:3],
		Rate: 500, Seed: 1, Deadline: generousDeadline,
		WorkloadOverrides: []string{"records", "500", "value-size", "200B"}, // few keys, so that their histories are dense
	})
	counters := startRedisCounters(t, addrs)

	// The pause ensures that writes are in flight when the node dies.
	if _, err := r.Cluster.Inject(t.Context(), testbed.Fault{Action: testbed.Stop, Node: "node2"}, nil); err != nil {
		t.Fatal(err)
	}
	wait(t, 200*time.Millisecond)
	u := &upgradeTest{Rig: r, new: program("node")}
	u.faults = append(u.faults, injectFault(t, r, testbed.Kill, "node2"))
	wait(t, 2*time.Second)
	injectFault(t, r, testbed.Restart, "node2")
	awaitRedundancy(t, r)

	for _, node := range r.Cluster.Names() {
		u.awaitSafeToStop(t, node)
		u.faults = append(u.faults, injectFault(t, r, testbed.Term, node))
		injectFault(t, r, testbed.Restart, node)
		awaitRedundancy(t, r)
	}

	u.joinRedisNode(t, addrs[3], flags)
	counters.stopAndCheck(t, r)
	report, _, _ := finishLoadWithReport(t, r, u.faults)

	var s result.Summary
	r.Driver.Summarize(report, &s)
	l := s.Audit.Linear
	t.Logf("linearizability: %+v", l)

	strong := mode.consistency == "strong"
	if l == nil || l.Promised != strong {
		t.Fatalf("want a check in which linearizability is promised: %v", strong)
	}
	if strong && (l.Undecided == l.Windows || l.Violations > 0) {
		t.Error("want decided histories, all of them linearizable")
	}
}

// joinRedisNode adds an empty fourth node, and waits until it has received its partitions.
func (u *upgradeTest) joinRedisNode(t *testing.T, redisAddr string, flags map[string]string) {
	dir := scratchDir(t)
	seed := u.Cluster.Addrs()[0]
	credentials := u.Cluster.CredentialsDir()
	node := exec.CommandContext(t.Context(), u.new, "run", "--node-id", "4", "--cluster-name", "local", "--seed", seed,
		"--listen", freeAddr(t), "--http", "off", "--redis-protocol", redisAddr, "--credentials", credentials,
		"--data-dir", filepath.Join(dir, "data"), "--device", filepath.Join(dir, "device"))
	for name, value := range flags {
		node.Args = append(node.Args, "--"+name+"="+value)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Wait() })
	u.awaitOneView(t, 4)

	if flags["consistency"] == "strong" {
		pollUntil(t, u.Rig, "the new node is on the roster", func() bool {
			_, code := runCommand(t, time.Minute, u.new, "roster", "set", "--nodes", "all", "--addr", seed, "--credentials", credentials)
			return code == 0
		})
	}

	c := dialRedisWithoutRetries(t, redisAddr)
	pollUntil(t, u.Rig, "the new node is the master of some keys", func() bool {
		return c.InfoMap(t.Context(), "keyspace").Item("Keyspace", "db0") != ""
	})
	u.awaitOneView(t, 4)
}

func dialRedisWithoutRetries(t *testing.T, addr string) *goredis.Client {
	c := goredis.NewClient(&goredis.Options{Addr: addr, MaxRetries: -1, ReadTimeout: generousDeadline, PoolSize: redisCounterWorkers})
	t.Cleanup(func() { c.Close() })
	return c
}

const redisCounterWorkers = 16

// redisCounters detects an INCR or a script that is applied twice, or applied despite a rejection. The generator's audit checks only
// the lower bound of a counter.
type redisCounters struct {
	nodes    []*goredis.Client
	stop     func()
	byWorker [redisCounterWorkers][]redisCounter
}

// redisCounter is a key with one writer, which abandons the key after an increment in doubt.
type redisCounter struct {
	key            string
	acked, inDoubt int64
}

func startRedisCounters(t *testing.T, addrs []string) *redisCounters {
	logging.Disable() // go-redis logs every refused connection
	c := &redisCounters{}
	for _, addr := range addrs {
		c.nodes = append(c.nodes, dialRedisWithoutRetries(t, addr))
	}

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for w := range c.byWorker {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				c.byWorker[w] = append(c.byWorker[w], c.increment(ctx, t, fmt.Sprintf("counter:%d:%d", w, i)))
			}
		})
	}

	c.stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(c.stop)
	return c
}

var incrementScript = goredis.NewScript("local n = (redis.call('get', KEYS[1]) or 0) + 1 redis.call('set', KEYS[1], n) return n")

// incrementOnce uses either INCR or a script.
func incrementOnce(ctx context.Context, node *goredis.Client, key string) (int64, error) {
	if rand.IntN(2) == 0 {
		return node.Incr(ctx, key).Result()
	}
	return incrementScript.Run(ctx, node, []string{key}).Int64()
}

// increment increments a new key until ctx ends or an increment is in doubt. It changes nodes after each rejection.
func (c *redisCounters) increment(ctx context.Context, t *testing.T, key string) redisCounter {
	counter := redisCounter{key: key}
	node := rand.IntN(len(c.nodes))
	for counter.inDoubt == 0 && ctx.Err() == nil {
		got, err := incrementOnce(t.Context(), c.nodes[node], key)
		switch {
		case err == nil:
			if got != counter.acked+1 {
				t.Errorf("INCR %s = %d after %d", key, got, counter.acked)
			}
			counter.acked = got
		case mayBeApplied(err):
			counter.inDoubt++
		default:
			node = (node + 1) % len(c.nodes)
		}
		_ = sleep(ctx, 20*time.Millisecond)
	}
	return counter
}

// mayBeApplied reports whether a Redis command that failed with err may take effect.
func mayBeApplied(err error) bool {
	if _, isReply := errors.AsType[goredis.Error](err); isReply {
		return goredis.HasErrorPrefix(err, "INDOUBT")
	}
	op, ok := errors.AsType[*net.OpError](err)
	return !ok || op.Op != "dial"
}

func (c *redisCounters) stopAndCheck(t *testing.T, r *rig.Rig) {
	c.stop()

	var acked, inDoubt int64
	for _, counter := range slices.Concat(c.byWorker[:]...) {
		var got int64
		read := func(node *goredis.Client) bool {
			var err error
			got, err = node.Get(t.Context(), counter.key).Int64()
			return err == nil || err == goredis.Nil
		}
		pollUntil(t, r, "a node serves "+counter.key, func() bool { return slices.ContainsFunc(c.nodes, read) })

		if got < counter.acked || got > counter.acked+counter.inDoubt {
			t.Errorf("the value of %+v is %d", counter, got)
		}
		acked += counter.acked
		inDoubt += counter.inDoubt
	}

	t.Logf("%d increments acknowledged, %d in doubt", acked, inDoubt)
	if acked == 0 {
		t.Error("no increment was acknowledged")
	}
}
