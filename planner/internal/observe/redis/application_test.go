package redis

import (
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/testbed"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
)

// observe returns the requirements of the server behind url, and the text of their file.
func (r *realRedis) observe(url string) (*requirements.Requirements, string) {
	r.Helper()
	seen, err := Observe(r.Context(), &observe.Config{Target: observetest.SpecOf(r.T, url), WatchDuration: 100 * time.Millisecond})
	if err != nil {
		r.Fatal(err)
	}
	return observetest.ParsedRequirements(r.T, seen), string(seen.Requirements(time.Now()))
}

// repeat sends commands often enough to be a dependency.
func (r *realRedis) repeat(lines ...string) {
	r.Helper()
	for range 2 * observe.MinCommandCalls {
		for _, line := range lines {
			r.do(strings.Fields(line)...)
		}
	}
}

func (r *realRedis) reset() {
	r.Helper()
	r.do("SELECT", "0")
	r.do("FLUSHALL")
	r.do("CONFIG", "RESETSTAT")
}

// observeDuring observes the server while a command is sent repeatedly.
func (r *realRedis) observeDuring(words ...string) *requirements.Requirements {
	r.Helper()
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
				r.admin.Do(words)
			}
		}
	}()
	defer func() { close(stop); <-done }()
	var got *requirements.Requirements
	observetest.Await(r.T, "the load is observed", func() bool {
		got, _ = r.observe("redis://" + r.addr)
		_, rate := got.DataSizeAndRate()
		return rate > 0
	})
	return got
}

func TestTheDependenciesOfApplicationsAreRecorded(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		f := func(name, features, crossSlot string, commands ...string) {
			r.Helper()
			r.reset()
			r.fill(100, 10, "'set','"+name+"'..i,v") // one call of EVAL is not a dependency
			r.repeat(commands...)
			got, text := r.observe("redis://" + r.addr)
			if a := got.Application; requirements.JoinList(a.Features) != features || requirements.JoinList(a.CrossSlot) != crossSlot {
				r.Errorf("%s: want the features [%s] and cross-slot [%s]:\n%s", name, features, crossSlot, text)
			}
		}
		f("cache", "", "", "GET a", "SETEX a 100 v", "INFO", "PING", "CLIENT SETNAME x")
		f("sidekiq", "lists, sets, sorted-sets, transactions", "BRPOP, MULTI", "MULTI", "SADD queues a", "LPUSH a job", "EXEC", "BRPOP a b 1", "ZADD retry 1 job")
		f("bullmq", "hashes, scripts, streams", "EVAL", "EVAL redis.call('hset','j','a',1);redis.call('xadd','e','*','a',1) 0")
		f("limiter", "scripts", "", "EVAL redis.call('incr','n');redis.call('expire','n',60) 0")
		f("chat", "pub-sub", "", "PUBLISH room hello")
		f("pages", "", "MGET", "MGET a b")
		f("{user}", "", "", "MGET {user}1 {user}2")
		f("celery", "", "databases", "SELECT 1", "SET result 1")
	})
}

func TestFieldTTLsAreADependency(t *testing.T) {
	for _, counter := range []string{"subexpiry", "keys_with_volatile_items"} {
		for count, want := range map[string]bool{"0": false, "3": true} {
			server := &redisServer{RedisServer: &probe.RedisServer{Info: map[string]string{"db2": "keys=5,expires=0," + counter + "=" + count}}}
			k, s := keyspace{databases: []*database{{server: server, number: 2}}}, new(observe.Observation)
			k.recordFieldTTLs(s)
			if s.Application.Uses(requirements.FieldTTLs) != want {
				t.Errorf("%s=%s: the features are %v", counter, count, s.Application.Features)
			}
		}
	}
}

func TestASampleNeverExceedsTheServersTotal(t *testing.T) {
	s := observe.Sample{{Weight: 1, ValueBytes: 33e6, StoredBytes: 33e6}}.Reconcile(observe.ServerTotal{Bytes: 5e6,
		SlackBytes: 1e3}, true, new(observe.Remarks))
	if s.StoredBytes() > 5.5e6 && s.ValueBytes() > 5.5e6 {
		t.Errorf("the values take %.0f bytes, want the total of 5 MB", s.ValueBytes())
	}
}

func TestTheLargestKeyOrHashTagIsRecorded(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(2000, 1000, "'set','k'..i,v")
		r.fill(3000, 1000, "'rpush','queue',v")
		got, _ := r.observe("redis://" + r.addr)
		observetest.WantNear(r.T, "the list", got.Application.LargestKey, 3e6, 0.15)
		r.fill(5000, 1000, "'set','{tenant}'..i,v")
		got, _ = r.observe("redis://" + r.addr)
		observetest.WantNear(r.T, "the keys of the tenant", got.Application.LargestKey, 5.3e6, 0.15)
	})
}

func TestGuaranteesAreRecordedOrAssumed(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.do("SET", "a", "1")
		r.do("CONFIG", "SET", "appendonly", "yes", "appendfsync", "no", "save", "900 1", "notify-keyspace-events", "Ex")
		got, text := r.observe("redis://" + r.addr)
		if s := got.Store; s.AOF != "no" || s.SnapshotSchedule != "900 1" || !s.Snapshots || len(s.KeyspaceEvents) != 2 ||
			!got.OnFlash() || len(got.CurrentCluster.UnknownAspects) > 1 {
			r.Errorf("want the settings of the server:\n%s", text)
		}
		r.do("CONFIG", "SET", "save", "")
		got, text = r.observe(r.urlWithout("config"))
		if s := got.Store; s.AOF != "always" || !s.Snapshots || !got.CurrentCluster.IsUnknown(requirements.UnknownPersistence) {
			r.Errorf("want the strongest settings, marked as unknown:\n%s", text)
		}
		got, text = r.observe(r.urlWithout("info"))
		if !got.Application.Uses(requirements.OtherCommands) || !got.CurrentCluster.IsUnknown(requirements.UnknownRates) {
			r.Errorf("want unknown commands and rates:\n%s", text)
		}
	})
}

func TestRejectedWritesAreLoadAndNotEviction(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(100, 1000, "'set','page'..i,v,'ex',3600")
		r.fill(6000, 1000, "'set','index'..i,v")
		r.do("CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", "4mb")
		got := r.observeDuring("SET", "new", "value")
		t := got.CurrentCluster

		// Below 100 a second, the file has one rate with three digits, and the other with two decimals.
		allRejected := math.Abs(got.Namespaces[0].Writes.P50-t.RejectedWrites) < 0.06
		if t.Evicting || t.RejectedWrites == 0 || !allRejected || !slices.Contains(t.Faults, requirements.WritesStopped) {
			r.Errorf("%+v with %v writes", t, got.Namespaces[0].Writes)
		}
	})
}

func TestTheHitRatioLeavesOutOurOwnLookups(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(2000, 10, "'set','k'..i,v")
		if ratio, ok := r.observeDuring("GET", "missing").CurrentCluster.HitRatio(); !ok || ratio != 0 {
			r.Errorf("hit ratio %v, %v, want 0", ratio, ok)
		}
	})
}

func TestAnEarlierPeakOfTheMemoryIsPlannedFor(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(4000, 10_000, "'set','k'..i,v")
		r.do("INFO") // updates the peak
		r.do("CONFIG", "SET", "lazyfree-lazy-user-del", "no")
		r.fill(3500, 1, "'del','k'..i")
		got, text := r.observe("redis://" + r.addr)
		observetest.WantNear(r.T, "peak", got.Namespaces[0].Observed.DataPeakFactor, 8, 0.1)
		observetest.WantText(r.T, text, "at its peak", "resident: ")
	})
}

func TestReplicasAreObservedAndSentinelIsNoDependency(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		host, port, _ := net.SplitHostPort(r.addr)
		r.do("SET", "a", "1")
		r.do("CONFIG", "SET", "repl-diskless-sync-delay", "0")
		replica := startRedis(r.T, r.program, "--replicaof", host, port)
		observetest.Await(r.T, "the replica is in sync", func() bool {
			replies, _ := r.admin.Do([]string{"INFO", "replication"})
			own, _ := replica.admin.Do([]string{"INFO", "replication"})
			return strings.Contains(replies[0].Text, "state=online") && strings.Contains(own[0].Text, "master_link_status:up")
		})
		replica.repeat("ZCARD z")
		for i := range 3 { // Sentinels
			c := connectTo(r.T, r.addr)
			c.do("CLIENT", "SETNAME", fmt.Sprintf("sentinel-%d-pubsub", i))
			c.do("SUBSCRIBE", sentinelChannel)
			for range 4 {
				r.do("PUBLISH", sentinelChannel, "hello")
			}
		}
		for _, denied := range []string{"", "pubsub"} {
			replica.urlWithout(denied) // users are not replicated
			if got, text := r.observe(r.urlWithout(denied)); requirements.JoinList(got.Application.Features) != "sorted-sets" ||
				got.CurrentCluster.IsUnknown(requirements.UnknownReplicas) {
				r.Errorf("without %q, want only the replica's sorted sets:\n%s", denied, text)
			}
		}
		connectTo(r.T, r.addr).do("SUBSCRIBE", "news")
		if got, text := r.observe("redis://" + r.addr); !got.Application.Uses(requirements.PubSub) {
			r.Errorf("want the application's subscription:\n%s", text)
		}
	})
}

func TestAPartOfAClusterIsNeverTheWhole(t *testing.T) {
	bus, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	_, port, _ := net.SplitHostPort(bus[0])
	r := startRedis(t, "redis-server", "--cluster-enabled", "yes", "--cluster-port", port, "--cluster-require-full-coverage", "no")
	r.do("CLUSTER", "ADDSLOTSRANGE", "0", "16000")
	observetest.Await(t, "the node accepts writes", func() bool {
		replies, _ := r.admin.Do([]string{"SET", "a", "1"})
		return replies[0].Err == nil
	})
	if got, text := r.observe("redis://" + r.addr); !slices.Contains(got.CurrentCluster.Faults, requirements.Unavailable) {
		t.Errorf("want the slots that no node serves:\n%s", text)
	}
	_, err = Observe(t.Context(), &observe.Config{Target: observetest.SpecOf(t, r.urlWithout("cluster")), WatchDuration: time.Second})
	observetest.WantText(t, fmt.Sprint(err), "CLUSTER SLOTS")
}

func TestSentinelNamesTheReplicaThatIsDown(t *testing.T) {
	r := startRedis(t, "redis-server") // it has no keys, which must not hide the fault
	host, port, _ := net.SplitHostPort(r.addr)
	unused, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	defer free()
	config := filepath.Join(t.TempDir(), "sentinel.conf")
	text := fmt.Sprintf("sentinel monitor main %s %s 2\nsentinel down-after-milliseconds main 1000\nsentinel known-replica main %s\n",
		host, port, strings.Replace(unused[0], ":", " ", 1))
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	sentinel := observetest.StartServer(t, "redis-server", config, "--sentinel", "--bind", "127.0.0.1", "--port", "PORT")
	observetest.Await(t, "the replica is named", func() bool {
		got, err := Observe(t.Context(), &observe.Config{Target: observetest.SpecOf(t, "redis://"+sentinel+"?sentinel=main"), WatchDuration: time.Second})
		return err == nil && slices.Equal(got.CurrentCluster.ServersAffectedBy(string(requirements.ReplicaDown)), unused)
	})
}

func TestOnlySlowCommandsOfTheWatchCountTowardItsShare(t *testing.T) {
	r := startRedis(t, "redis-server", "--enable-debug-command", "yes")
	s := connectTo(t, r.addr).server()
	var before, after requirements.Saturation
	r.do("DEBUG", "SLEEP", "0.3")
	newest, _ := s.readStalls(&before, math.Inf(1))
	r.do("DEBUG", "SLEEP", "0.11")
	if _, err := s.readStalls(&after, newest); err != nil {
		t.Fatal(err)
	}
	if before.StallShare != 0 || before.LongestStall < 0.3 || after.StallShare < 0.11 || after.LongestStall > after.StallShare ||
		after.Stalls.Value <= before.Stalls.Value ||
		!after.Stalls.Known || after.StallCommand == "" {
		t.Errorf("before the watch %+v, after it %+v", before, after)
	}
}
