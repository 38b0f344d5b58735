package redis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/target/redis"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
)

// realRedis is a Redis or Valkey server, with a connection that may do everything.
type realRedis struct {
	*testing.T
	program, addr string
	admin         *redis.Console
}

func startRedis(t *testing.T, program string, args ...string) *realRedis {
	t.Helper()
	r := connectTo(t, observetest.StartServer(t, program, append([]string{"--bind", "127.0.0.1", "--port", "PORT", "--save", "", "--maxmemory", "1gb"}, args...)...))
	r.program = program
	return r
}

func connectTo(t *testing.T, addr string) *realRedis {
	t.Helper()
	spec := observetest.SpecOf(t, "redis://"+addr)
	var c *redis.Console
	observetest.Await(t, "the server responds", func() bool {
		var err error
		c, err = redis.Connect(t.Context(), &spec, addr)
		return err == nil
	})
	t.Cleanup(func() { c.Close() })
	return &realRedis{T: t, addr: addr, admin: c}
}

func onRedisAndValkey(t *testing.T, test func(r *realRedis)) {
	for _, program := range []string{"redis-server", "valkey-server"} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			test(startRedis(t, program))
		})
	}
}

func (r *realRedis) do(words ...string) {
	r.Helper()
	if replies, err := r.admin.Do(words); err != nil || replies[0].Err != nil {
		r.Fatalf("%.100q: %v %v", words, err, replies)
	}
}

// server reads the server over the connection admin.
func (r *realRedis) server() *redisServer {
	r.Helper()
	conn := probe.NewRedisConn(r.addr, func(context.Context, string) (*redis.Console, error) { return r.admin, nil })
	s := conn.ReadServer(r.Context(), probeOptions)
	if s.Err != nil {
		r.Fatal(s.Err)
	}
	return &redisServer{RedisServer: s, RedisConn: conn}
}

func (r *realRedis) counts(s *redisServer, known map[string]CommandClass) observe.Counts {
	r.Helper()
	got, err := s.snapshot(r.Context(), known)
	if err != nil {
		r.Fatal(err)
	}
	return got.Counts
}

// fill calls a command for i from 1 to n. v is a string of the given size.
func (r *realRedis) fill(n, size int, command string) {
	r.Helper()
	r.do("EVAL", fmt.Sprintf("local v=string.rep('x',%d) for i=1,%d do redis.call(%s) end", size, n, command), "0")
}

// urlWithout returns the URL of a user who may not write, nor use the given commands.
func (r *realRedis) urlWithout(commands string) string {
	r.Helper()
	rules := []string{"ACL", "SETUSER", "observer", "reset", "on", ">secret", "~*", "+@all", "-@write"}
	for _, name := range strings.Fields(commands) {
		rules = append(rules, "-"+name)
	}
	r.do(rules...)
	return "redis://observer:secret@" + r.addr
}

func TestRedisWithAFewHugeKeys(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(40_000, 100, "'set','k'..i,v")
		r.fill(20_000, 1000, "'rpush','q'..(i%2),v")
		for _, denied := range []string{"", "memory"} {
			n, text := observeServer(r.T, r.urlWithout(denied))
			observetest.WantNear(r.T, "bytes without "+denied, observetest.TotalBytes(n), 24e6, 0.02)
			observetest.WantNear(r.T, "the typical size", n.ValueSizes[0].Bytes, 100, 0)
			observetest.WantText(r.T, text, "larger than Headroom's record limit")
		}
		n, text := observeServer(r.T, r.urlWithout("scan")) // random keys may miss the lists, but the total has them
		observetest.WantNear(r.T, "bytes without SCAN", observetest.TotalBytes(n), 24e6, 0.2)
		observetest.WantText(r.T, text, "rejects SCAN", "The sample explains")
	})
}

func TestAScanGoesOnWhileOneKeyDominatesTheEstimate(t *testing.T) {
	db := &database{numKeys: 1000, measuredKeys: make([]measuredKey, 500), totalStoredBytes: 100_000, largestKeyBytes: 200}
	k := keyspace{databases: []*database{db}, memory: observe.ServerTotal{Bytes: 200_000, SlackBytes: 1000}}
	f := func(want bool, why string) {
		t.Helper()
		if k.hasConverged() != want {
			t.Errorf("hasConverged() = %v when %s", !want, why)
		}
	}
	f(true, "similar keys explain the memory")
	db.largestKeyBytes = 50_000
	f(false, "one key is half of the estimate")
	db.largestKeyBytes, k.memory.Bytes = 200, 215_000
	f(false, "7 % of the memory is not explained")
}

func TestRedisDatabasesAreWeightedByTheirSize(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(30_000, 100, "'set',string.format('session:%012d',i),v,'ex',3600")
		r.do("SELECT", "1")
		r.fill(10, 100_000, "'set','k'..i,v")
		n, _ := observeServer(r.T, r.urlWithout("")+"/1")
		observetest.WantNear(r.T, "records", n.Records.P50, 30_010, 0)
		observetest.WantNear(r.T, "bytes", observetest.TotalBytes(n), 4e6, 0.02)
		observetest.WantNear(r.T, "key bytes", n.StoredKeyBytes.P50, 20, 0)
		observetest.WantNear(r.T, "ttl", n.TTL.P50, 3600, 0.05)
	})
}

func TestRedisCommandsThatAreDeniedAreNotMissingKeys(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(1000, 20, "'set','s'..i,v")
		r.fill(8000, 1000, "'hset','h'..(i%1000),'field'..math.floor((i-1)/1000),v")
		r.fill(20_000, 46, "'sadd','t'..(i%100),v..(10000+i)")
		r.fill(20_000, 46, "'zadd','z'..(i%100),i,v..(10000+i)")
		const want = 20e3 + 8e6 + 20e3*51 + 20e3*59
		f := func(denied string, off float64, says ...string) {
			r.Helper()
			n, text := observeServer(r.T, r.urlWithout(denied))
			observetest.WantNear(r.T, "records without "+denied, n.Records.P50, 2200, 0)
			observetest.WantNear(r.T, "bytes without "+denied, observetest.TotalBytes(n), want, off)
			observetest.WantText(r.T, text, says...)
		}
		f("", 0.02, "bins: 4 ", "features: [hashes, sets, sorted-sets]", "hash 45.5 %")
		f("memory", 0.02, "rejects MEMORY")
		f("type pttl hrandfield srandmember client command cluster config", 0.02, "HRANDFIELD, PTTL, SRANDMEMBER, TYPE")
		f("scan", 0.1, "rejects SCAN")
		f("info", 0.02, "rejects INFO", "not checked")
		// The memory of the server is all that is left, and it includes overhead.
		f("hlen scard zcard", 0.5, "sized by MEMORY USAGE")
		f("memory hlen scard zcard", 0.5, "could not be measured")
		f("scan randomkey", 0.5, "cannot be listed", "could not be measured")
	})
}

func TestRedisOperationsOfEachKind(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		s := r.server()
		known := map[string]CommandClass{}
		f := func(want observe.Counts, commands ...string) {
			r.Helper()
			before := r.counts(s, known)
			for _, line := range commands {
				r.do(strings.Fields(line)...)
				want[observe.ClassCommand.NamedCounter("redis", strings.ToLower(strings.Fields(line)[0]))]++
			}
			got := r.counts(s, known)
			got.Add(before, -1)
			got.Add(want, -1)
			for k, v := range got {
				if v != 0 && k.Class != observe.ClassCost && k.Class != observe.ClassCrossSlot && k.Class != observe.ClassTime {
					r.Errorf("after %q: %v is off by %v", commands, k, v)
				}
			}
		}
		f(observe.Counts{observe.ClassRead.Counter("redis"): 4, observe.ClassWrite.Counter("redis"): 4}, "SET a 1", "MSET b 1 c 1 d 1", "GET a", "MGET a b nothing")
		f(observe.Counts{observe.ClassRemove.Counter("redis"): 3}, "DEL b c d")
		f(observe.Counts{
			observe.ClassUpdate.Counter("redis"): 3, observe.ClassFeature.NamedCounter("redis", "sorted-sets"): 1,
			observe.ClassFeature.NamedCounter("redis", "hashes"): 1, observe.ClassUnmodelled.NamedCounter("redis", "KEYS"): 1,
		}, "INCR a", "HSET h f 1 g 2", "ZADD z 1 m", "KEYS *")
		f(observe.Counts{observe.ClassWrite.Counter("redis"): 1, observe.ClassFeature.NamedCounter("redis", "scripts"): 1,
			observe.ClassCommand.NamedCounter("redis", "set"): 1}, "EVAL redis.call('set','a',1) 0")
	})
}

func TestTheShareOfHashesIsRecorded(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(500, 50, `'hset','user:'..i,'a',v,'b',v,'c',v`)
		if n, text := observeServer(r.T, "redis://"+r.addr); n.Observed.HashShare != 1 || n.Observed.CollectionShare != 1 || n.Bins.P50 != 3 {
			r.Errorf("want only hashes with 3 fields:\n%s", text)
		}
	})
}

func TestRedisStoreAndLimitsAreRecorded(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(30_000, 700, `'set','key:'..(100000+i),v`)
		n, text := observeServer(r.T, "redis://"+r.addr)
		observetest.WantText(r.T, text, "shards: 1 ", "single-point-of-failure: true", "data-limit: 1073741824B", "snapshots: false", "key-bytes: 10 ")
		if n.Observed.MemoryPerKey != 0 && strings.Contains(text, "redis@7.0") {
			r.Errorf("the formula describes these strings, but the requirements replace it: %+v", n.Observed)
		}

		r.do("CONFIG", "SET", "save", "3600 1")
		r.fill(10_000, 100, `'zadd','set:'..i,1,v,2,v..'b',3,v..'c'`)
		n, text = observeServer(r.T, "redis://"+r.addr)
		observetest.WantText(r.T, text, "snapshots: true")
		observetest.WantNear(r.T, "share of collections", n.Observed.CollectionShare, 0.25, 0.05)
		needs, err := requirements.Parse("observed", []byte(text))
		if err != nil || !slices.Contains([]string{"redis", "valkey"}, needs.CurrentCluster.Store.Name) || needs.CurrentCluster.Store.Version == "" {
			r.Fatalf("today's store: %+v, %v", needs, err)
		}
		observetest.WantNear(r.T, "memory of all keys", n.Observed.MemoryPerKey*40_000, needs.CurrentCluster.DataUsed, 0.08)
	})
}

// The test applies the load between two readings itself, so no measured time enters the result.
func TestRedisConnectionsAndPipelineAreMeasured(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		spec, known := observetest.SpecOf(r.T, "redis://"+r.addr), map[string]CommandClass{}
		var clients []*redis.Console
		for range 5 {
			list, err := redis.OpenConsoles(r.Context(), &spec)
			if err != nil {
				r.Fatal(err)
			}
			defer list[0].Close()
			clients = append(clients, list[0])
		}
		for _, depth := range []int{1, 8} {
			s := r.server()
			before := r.counts(s, known)
			for i := range 500 {
				if _, err := clients[i%len(clients)].Do(slices.Repeat([][]string{{"GET", "key"}}, depth)...); err != nil {
					r.Fatal(err)
				}
			}
			rates := r.counts(s, known)
			rates.Add(before, -1)
			s.RedisServer = s.readCounters(r.Context())
			seen := &observe.Observation{Name: "test",
				Namespaces: []observe.Namespace{{Name: "redis", Records: observe.SourcedValue{Value: 1, Source: "the test"}}}}
			setRedisClients(seen, []*redisServer{s}, rates)
			got := observetest.ParsedRequirements(r.T, seen)
			observetest.WantNear(r.T, "pipeline", got.PipelineDepth.P50, float64(depth), 0.05)
			observetest.WantNear(r.T, "connections", got.Connections.P50, 5, 0.4) // the probe for the server's start may still be open
		}
	})
}

func TestRedisCostsPerOperation(t *testing.T) {
	f := func(load observe.Load, rates observe.Counts, want observe.Costs) {
		t.Helper()
		ns := observe.Namespace{KeyBytes: observe.SourcedValue{Value: 15}, Load: load}
		SetCosts(&ns, []observe.Process{{Rates: rates}}, 5000)
		if ns.Costs != want {
			t.Errorf("costs %+v, want %+v", ns.Costs, want)
		}
	}
	f(observe.Load{Reads: 1000, Updates: 100}, observe.Counts{
		observe.CPUTime: 0.3, ReadCommandMicros: 20_000, WriteCommandMicros: 500, observe.BytesReceived: 48_000, observe.BytesSent: 520_000,
		ReplicaBytes: 10_000, InfoCalls: 2,
	},
		observe.Costs{ReadCPU: 20, WriteCPU: 5, ReadBytes: 500, WriteBytes: 80})
	// A script that only writes: its time and its responses belong to the writes.
	f(observe.Load{Updates: 100}, observe.Counts{
		observe.CPUTime: 0.3, ReadCommandMicros: 20_000, WriteCommandMicros: 500, observe.BytesReceived: 1000, observe.BytesSent: 9000,
	}, observe.Costs{WriteCPU: 205, WriteBytes: 90})
	// The server waited for the processor during its commands.
	f(observe.Load{Reads: 1000}, observe.Counts{observe.CPUTime: 0.25, ReadCommandMicros: 500_000}, observe.Costs{ReadCPU: 250})
}

func TestAnEvictingCacheIsRecorded(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
		r.fill(10_000, 1000, `'set','key:'..i,v`)
		r.do("CONFIG", "SET", "maxmemory", "8mb")
		r.do("SET", "one", "more")
		_, text := observeServer(r.T, "redis://"+r.addr)
		needs, err := requirements.Parse("observed", []byte(text))
		if err != nil || needs.Store.EvictionPolicy != "allkeys-lru" || !needs.CurrentCluster.Evicting {
			r.Fatalf("%v:\n%s", err, text)
		}
		data, _ := needs.DataSizeAndRate()
		observetest.WantNear(r.T, "measured data", needs.CurrentCluster.MeasuredData, data, 0.001)
	})
}

func TestABufferHasTheLowestOfItsLimits(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		f := func(want float64, hardSoftSeconds, allClients string) {
			r.Helper()
			r.do("CONFIG", "SET", "client-output-buffer-limit", "normal "+hardSoftSeconds+" replica "+hardSoftSeconds+" pubsub "+hardSoftSeconds)
			r.do("CONFIG", "SET", "maxmemory-clients", allClients)
			s := r.server()
			var g observe.Gauges
			if err := s.readSaturation(s.RedisServer, &g); err != nil {
				r.Fatal(err)
			}
			for _, class := range []string{"normal", "pubsub"} {
				buffer := s.clientBuffer(s.Info, "client_recent_max_output_buffer", observe.ReadingOf(outputBufferLimits(s.Config), class))
				observetest.WantNear(r.T, class+" "+hardSoftSeconds, buffer.Limit.Value, want, 0)
			}
			if allClients == "0" { // it does not apply to replicas
				observetest.WantNear(r.T, "replica "+hardSoftSeconds, g.Saturation.ReplicaLag.Limit.Value, want, 0)
			}
		}
		f(8e6, "32m 8m 60", "0")
		f(8e6, "0 8m 60", "0")
		f(32e6, "32m 0 0", "0")
		f(4e6, "4m 8m 60", "0")
		f(0, "0 0 0", "0")
		f(6e6, "32m 8m 60", "6m")
	})
}

// observeServer observes a server, and returns the first namespace and the text of the file.
func observeServer(t *testing.T, url string) (*requirements.Namespace, string) {
	t.Helper()
	seen, err := Observe(t.Context(), &observe.Config{Target: observetest.SpecOf(t, url), WatchDuration: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	return &observetest.ParsedRequirements(t, seen).Namespaces[0], string(seen.Requirements(time.Now()))
}
