package redis

import (
	"fmt"
	"strings"
	"testing"

	noderedis "headroom/node/redis"
	"headroom/node/server"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/headroom"
)

func TestOnlyTheApplicationsCommandsAreRecorded(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.reset()
		r.fill(100, 10, "'hset','h'..i,'f',v")
		r.repeat("WATCH a", "UNWATCH", "GET a", "SLOWLOG LEN", "CLIENT LIST", "LATENCY LATEST")
		for range 2 { // the second observation sees the commands of the first
			got, text := r.observe("redis://" + r.addr)
			if a := got.Application; requirements.JoinList(a.Commands) != "GET, HSET, WATCH" || a.Protocol != requirements.RedisProtocol {
				r.Fatal(text)
			}
		}

		got := r.observeDuring("HRANDFIELD", "h1")
		observetest.WantText(r.T, requirements.JoinList(got.Application.Commands), "HRANDFIELD")
	})
}

func TestRareCommandsAreListedApart(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.reset()
		r.repeat("HSET h f 1")
		for _, line := range []string{"HRANDFIELD h", "RENAME h g", "EVAL return(1) 0", "MULTI", "EXEC", "SLOWLOG LEN"} {
			r.do(strings.Fields(line)...)
		}

		// The sample calls HRANDFIELD too, so only the first observation can attribute that call.
		for _, want := range []string{"EVAL, EXEC, HRANDFIELD, RENAME", "EVAL, EXEC, RENAME"} {
			got, text := r.observe("redis://" + r.addr)
			if a := got.Application; requirements.JoinList(a.Commands) != "HSET" || requirements.JoinList(a.RareCommands) != want {
				r.Fatalf("want the rare commands %s:\n%s", want, text)
			}
		}
	})
}

// The lengths and the names of a hash's fields count toward the limit of a record.
func TestKeysBeyondARecordAreADependency(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		f := func(fields, valueBytes int, want bool) {
			r.Helper()
			r.reset()
			r.fill(2000, 10, "'set','k'..i,v")
			r.fill(fields, valueBytes, "'hset','h',string.format('%015d',i),v")
			if got, text := r.observe("redis://" + r.addr); got.Application.Uses(requirements.LargeValues) != want {
				r.Errorf("%d fields of %d bytes: want large-values %v:\n%s", fields, valueBytes, want, text)
			}
		}
		f(20_000, 400, false)
		f(20_000, 406, true)
		f(1000, 8400, false)
		f(1000, 8445, true)
	})
}

func TestACacheDependsOnEvictionBeforeItIsFull(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.do("SET", "page", "text")
		for config, want := range map[string]bool{"1gb allkeys-lru": true, "0 allkeys-lru": false, "1gb volatile-lru": false} {
			limit, policy, _ := strings.Cut(config, " ")
			r.do("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", policy)
			if got, text := r.observe("redis://" + r.addr); got.Application.Uses(requirements.Eviction) != want {
				r.Errorf("%s: want eviction %v:\n%s", config, want, text)
			}
		}
	})
}

func TestAnUnfinishedScanLeavesTheLargestKeyUnknown(t *testing.T) {
	for _, complete := range []bool{false, true} {
		k, s := keyspace{databases: []*database{{allKeysListed: true}, {allKeysListed: complete}}}, new(observe.Observation)
		k.recordSlotUsage(s)
		if s.CurrentCluster.IsUnknown(requirements.UnknownLargestKey) == complete {
			t.Errorf("complete %v: unknown %v", complete, s.CurrentCluster.UnknownAspects)
		}
	}
}

func TestACommonHashTagCausesAWarning(t *testing.T) {
	// Of 10,000 keys of 100 bytes, the first ones get a name and a size.
	f := func(count int, format string, bytes float64, want string) {
		t.Helper()
		db := &database{numKeys: 10_000, allKeysListed: true}
		for i := range 10_000 {
			key := measuredKey{fmt.Sprint("key", i), 100}
			if i < count {
				key = measuredKey{fmt.Sprintf(format, i), bytes}
			}
			db.measuredKeys = append(db.measuredKeys, key)
			db.totalStoredBytes += key.storedBytes
		}

		k, s := keyspace{databases: []*database{db}, numKeys: db.numKeys}, new(observe.Observation)
		k.recordSlotUsage(s)
		got := strings.Join(s.Warnings, "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) || strings.Contains(got, "shop") {
			t.Errorf("%d keys named %s: warning %q, want %q and no tag", count, format, got, want)
		}
	}
	f(10_000, "{shop}:%d", 100, "are 100% of the data")
	f(2000, "page:{shop}:%d", 1, "are 20% of the data")
	f(100, "{shop}:%d", 9900, "are 50% of the data")
	f(400, "{shop}:%d", 100, "")
	f(10_000, "{user%d}:cart", 100, "")
	f(10_000, "{}:%d", 100, "")
	f(2, "{user}:%d", 1e6, "")
}

func TestNoCommandOfTheNodeRulesItOut(t *testing.T) {
	for _, c := range noderedis.Commands {
		r := requirements.Defaults()
		r.Application = requirements.Application{Protocol: requirements.RedisProtocol, Commands: []string{c.Name}}
		if u, _ := Classify(c.Name); u.feature != "" {
			r.Application.Features = []requirements.Feature{u.feature}
		}
		if missing := store.UnsupportedFeatures(headroom.New(""), &r); len(missing) > 0 {
			t.Errorf("%s needs %s", c.Name, missing)
		}
	}
}

func TestANodeIsNotObservedAsRedis(t *testing.T) {
	n, err := server.Start(t.Context(), server.Config{Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, RedisProtocol: "127.0.0.1:0",
		DataDir: t.TempDir(), Namespaces: []server.NamespaceConfig{{Name: "default"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()

	_, err = Observe(t.Context(), &observe.Config{Target: observetest.SpecOf(t, "redis://"+n.Status().RedisProtocol.Addr)})
	observetest.WantText(t, fmt.Sprint(err), "this is the Headroom node", "quic://"+n.Addr())

	for addr, want := range map[string]bool{n.Status().RedisProtocol.Addr: true, startRedis(t, "redis-server").addr: false} {
		if s := connectTo(t, addr).server(); LooksLikeNode(s.Info) != want {
			t.Errorf("LooksLikeNode(%v) = %v", s.Info, !want)
		}
	}
}
