package redis

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

func (r *realRedis) statistic(name string) float64 {
	r.Helper()
	replies, err := r.admin.Do([]string{"INFO", "all"})
	if err != nil {
		r.Fatal(err)
	}
	return serverinfo.ParseRedis(replies[0].Text).Number(name)
}

func (r *realRedis) seen() *observe.Observation {
	r.Helper()
	seen, err := Observe(r.Context(), &observe.Config{Target: observetest.SpecOf(r.T, "redis://"+r.addr), WatchDuration: 100 * time.Millisecond})
	if err != nil {
		r.Fatal(err)
	}
	return seen
}

// The truth is the increase of used_memory while each pattern is written.
func TestFivePatternsAreWithinATenthOfTheirMemory(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		var want []requirements.KeyPattern
		var expiring, persistent float64
		add := func(name, kind string, keys, ttlShare float64, calls, size int, command string) {
			before := r.statistic("used_memory")
			r.fill(calls, size, command)
			bytes := r.statistic("used_memory") - before
			want = append(want, requirements.KeyPattern{Name: name, Type: kind, Keys: keys, Bytes: bytes,
				ExpiringShare: requirements.KnownReading(ttlShare)})
			expiring += ttlShare * bytes
			persistent += (1 - ttlShare) * bytes
		}
		add("session:*", "string", 6000, 1, 6000, 900, "'set','session:'..redis.sha1hex(i),v:sub(i%800),'ex',3600")
		add("user:*:cart", "hash", 3000, 0, 18000, 50, "'hset','user:'..(i%3000)..':cart','item'..i,v")
		add("user:*:profile", "string", 3000, 0, 3000, 700, "'set','user:'..i..':profile',v")
		add("queue:default", "list", 1, 0, 10000, 300, "'rpush','queue:default',v")
		add("leaderboard:*", "zset", 20, 0, 20000, 20, "'zadd','leaderboard:'..(i%20),i,v..i")
		seen := r.seen()
		if len(seen.Patterns) != len(want) {
			r.Fatalf("patterns %v", seen.Patterns)
		}
		for _, w := range want {
			i := slices.IndexFunc(seen.Patterns, func(p requirements.KeyPattern) bool { return p.Name == w.Name })
			if i < 0 || seen.Patterns[i].Type != w.Type || seen.Patterns[i].Keys != w.Keys {
				r.Fatalf("no pattern like %v in %v", w, seen.Patterns)
			}
			observetest.WantNear(r.T, w.Name, seen.Patterns[i].Bytes, w.Bytes, 0.1)
			observetest.WantNear(r.T, "TTLs of "+w.Name, seen.Patterns[i].ExpiringShare.Value, w.ExpiringShare.Value, 0.001)
		}
		today := observetest.ParsedRequirements(r.T, seen).CurrentCluster
		a := today.MemoryBreakdown
		observetest.WantNear(r.T, "keys with a TTL", a.ExpiringKeyBytes, expiring, 0.1)
		observetest.WantNear(r.T, "keys without", a.PersistentKeyBytes, persistent, 0.1)
		observetest.WantNear(r.T, "the sum of the parts", a.ExpiringKeyBytes+a.PersistentKeyBytes+a.Buffers+a.Overhead, today.DataUsed, 0)
		if text := string(seen.Requirements(time.Now())); strings.Contains(text, "cart") {
			r.Errorf("the file names a pattern:\n%s", text)
		}
		saved, err := Observe(r.Context(), &observe.Config{Target: observetest.SpecOf(r.T, "redis://"+r.addr),
			WatchDuration: 100 * time.Millisecond, SavePatterns: true})
		if err != nil {
			r.Fatal(err)
		}
		got := fmt.Sprint(observetest.ParsedRequirements(r.T, saved).CurrentCluster.Patterns)
		observetest.WantText(r.T, got, "session:* string 6000", "user:*:cart hash 3000")
		if strings.Contains(got, "default") {
			r.Errorf("the saved patterns have a whole key: %s", got)
		}
	})
}

// Small keys with a TTL are added, but nearly all growth is in a set that is never trimmed.
func TestTheSecondScanFindsTheGrowingPattern(t *testing.T) {
	r := startRedis(t, "redis-server")
	write := func(round string) {
		r.fill(500, 1000, "'zadd','index',i,'"+round+"'..i..v")
		r.fill(500, 1, "'set','job:"+round+"'..i,v,'ex',3600")
	}
	write("1")
	for _, word := range strings.Fields("a b c d e f g h i j k l m n o p q r s t") {
		r.fill(minPatternSupport, 40_000, "'set','xy"+word+":'..i,v")
	}
	system := &redisSystem{cfg: &observe.Config{Target: observetest.SpecOf(t, "redis://"+r.addr)},
		observation: &observe.Observation{Namespaces: []observe.Namespace{{}}, CurrentCluster: requirements.CurrentCluster{Shards: 1}}}
	if err := system.addPrimary(connectTo(t, r.addr).server()); err != nil {
		t.Fatal(err)
	}
	if err := system.sampleKeys(t.Context()); err != nil {
		t.Fatal(err)
	}
	write("2")
	if err := system.rescan(t.Context()); err != nil {
		t.Fatal(err)
	}
	system.secondsBetweenScans = 3600
	patterns, samples := system.groupKeysByPattern(false, false)
	if len(patterns) != requirements.MaxPatterns || patterns[len(patterns)-1].Name != requirements.OtherPatterns {
		t.Fatalf("22 patterns are listed as %v", patterns)
	}
	growth := map[string]float64{}
	for _, p := range patterns {
		growth[p.Name] = p.Growth.Value
	}
	observetest.WantNear(t, "growth of the index", growth["index"], 550_000, 0.1)
	observetest.WantNear(t, "growth of the others, which include the jobs", growth[requirements.OtherPatterns], 500*100, 0.3)
	observetest.WantNear(t, "growth with a TTL", 3600*samples[r.addr].ExpiringGrowth, growth[requirements.OtherPatterns], 0.001)
	observetest.WantNear(t, "growth without a TTL", 3600*samples[r.addr].PersistentGrowth, growth["index"], 0.001)
}

// The default sample of MEMORY USAGE has the same five fields of every job, and misses some names of the payload.
func TestTheLargeFieldOfAHashIsCounted(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		before := r.statistic("used_memory")
		r.fill(500*40, 1, "'hset','job:'..(i%500),'field'..math.floor(i/500),v")
		r.fill(500, 20_000, "'hset','job:'..(i%500),'data',v")
		observetest.WantNear(r.T, "keys without a TTL", r.seen().CurrentCluster.MemoryBreakdown.PersistentKeyBytes, r.statistic("used_memory")-before, 0.1)
	})
}

func TestObservingAFullCacheEvictsNothingOrSaysSo(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.fill(4000, 2000, "'hset','session:'..(i%500),i,v")
		limit := func(free float64) {
			r.do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
			r.do("CONFIG", "SET", "maxmemory", fmt.Sprintf("%.0f", r.statistic("used_memory")+free))
		}
		limit(observerOverheadBytes)
		if text := observetest.Warnings(r.seen()); r.statistic("evicted_keys") > 0 || strings.Contains(text, "evicted") {
			r.Errorf("%v keys were evicted: %s", r.statistic("evicted_keys"), text)
		}
		r.do("CONFIG", "RESETSTAT") // frees the latency histograms, which the next observation allocates again
		limit(60_000)

		// If the server evicts before the watch ends, the evictions look like the application's, and get only a note.
		seen := r.seen()
		text := observetest.Warnings(seen) + strings.Join(seen.Notes, "\n")
		if r.statistic("evicted_keys") == 0 || !strings.Contains(text, "may have evicted") {
			r.Errorf("%v keys were evicted: %s", r.statistic("evicted_keys"), text)
		}
	})
}

// The evictions happen between two readings, so their time cannot vary.
func TestEvictionsBeyondTheApplicationsRateCauseAWarning(t *testing.T) {
	r := startRedis(t, "redis-server", "--maxmemory-policy", "allkeys-lru")
	r.fill(4000, 2000, "'set','key:'..i,v")
	system := &redisSystem{cfg: &observe.Config{Target: observetest.SpecOf(t, "redis://"+r.addr)}, observation: &observe.Observation{}}
	if err := system.addPrimary(connectTo(t, r.addr).server()); err != nil {
		t.Fatal(err)
	}

	r.do("CONFIG", "SET", "maxmemory-eviction-tenacity", "100", "maxmemory", fmt.Sprintf("%.0f", r.statistic("used_memory")-2e6))
	observetest.Await(t, "the server evicts", func() bool { return r.statistic("evicted_keys") > 0 })
	r.do("CONFIG", "SET", "maxmemory", "1gb")
	evicted := r.statistic("evicted_keys")

	f := func(byApplication float64, want string) {
		t.Helper()
		system.observation = &observe.Observation{}
		processes := []observe.Process{{Rates: observe.Counts{observe.Evictions: byApplication / 10}}}
		if err := system.reportOwnEvictions(t.Context(), processes, 10*time.Second); err != nil {
			t.Fatal(err)
		}
		got, _, _ := strings.Cut(observetest.Warnings(system.observation), ",")
		expect.Equal(t, fmt.Sprintf("the warning if the application evicts %g of %g keys", byApplication, evicted), got, want)
	}
	f(0, fmt.Sprintf("Observing may have evicted about %.0f keys", evicted))
	f(100, fmt.Sprintf("Observing may have evicted about %.0f keys", evicted-100))
	f(0.8*evicted, "")
}

func TestAPastReplyIsNotPlannedAsData(t *testing.T) {
	r := startRedis(t, "redis-server")
	r.fill(1000, 1000, "'set','key:'..i,v")
	r.fill(1, 500_000, "'set','big',v")
	if _, err := r.admin.DoSizes(append([]string{"MGET"}, slices.Repeat([]string{"big"}, 80)...)); err != nil {
		t.Fatal(err)
	}
	seen := r.seen()
	if got := observetest.ParsedRequirements(t, seen); got.Namespaces[0].Observed.DataPeakFactor > 0 || got.CurrentCluster.DataPeak > 5e6 {
		t.Errorf("peak factor %v, peak %v", got.Namespaces[0].Observed.DataPeakFactor, got.CurrentCluster.DataPeak)
	}
	observetest.WantText(t, observetest.Warnings(seen), "Buffers once took")
}
