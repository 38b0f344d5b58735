package store_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/aerospike"
	"headroom/planner/store/headroom"
	"headroom/planner/store/valkey"
)

func requirementsWith(t *testing.T, sets ...string) *requirements.Requirements {
	t.Helper()
	r, err := requirements.Parse("r.yaml", []byte("version: 1\nnamespaces: [{name: a, records: 1M, key-bytes: 20}]\n"))
	if err == nil {
		err = r.Set(sets...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRelease(t *testing.T) {
	for version, want := range map[string]int{"": 901, "9": 901, "8": 800, "9.0": 900, "7.2.4": 702, "10.12": 1012} {
		if got := store.ReleaseNumber(version, "9.1"); got != want {
			t.Errorf("Release(%q) = %d, want %d", version, got, want)
		}
		if got := store.IsMemoryFormulaChecked(valkey.New(version)); got != (want == 901) {
			t.Errorf("Checked(%q) = %v", version, got)
		}
	}
}

func TestMemoryOfKeysIncludesTheirIndex(t *testing.T) {
	f := func(what string, got, want float64) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %g bytes, want %g", what, got, want)
		}
	}
	// Redis 7 needs 32 + 32 + 16 + 1,024 bytes for the key, 32 for a TTL and 8 for each table slot.
	redis, r := valkey.NewRedis("7.0").(store.Sharder), model.RecordShape{KeyBytes: 20, ValueBytes: 980}
	const key = 1104 + 32/4
	f("one shard", store.ProcessMemory(redis, r, 0.25, 1000, 1), 1000*key+8*(1024+256))
	f("one of two shards", store.ProcessMemory(redis, r, 0.25, 1000, 2), 1000*(key+16)+8*(1024+256))
	f("tables for each of 4,096 slots", store.ProcessMemory(valkey.NewRedis("7.4").(store.Sharder), r, 0.25, 4096*1500, 4),
		4096*(1500*key+96+8*2048+96+8*512))
	f("index of Redis", store.IndexBytesPerKey(redis, 640), 8*1024.0/640)
	f("index without keys", store.IndexBytesPerKey(redis, 0), 32)
	f("index of Aerospike", store.IndexBytesPerKey(aerospike.New(""), 640), 64)
	f("a key of Redis", store.KeyMemory(redis, r, 0.25, 12), key+12+12/4)
	f("a record of Aerospike", store.KeyMemory(aerospike.New(""), r, 0.25, 64), 1056+64)
}

func TestAdaptKeepsFlashDataDurable(t *testing.T) {
	type result struct {
		flash, sync, snapshots bool
		aof                    string
		warnings               int
	}
	f := func(s store.Store, want result, sets ...string) {
		t.Helper()
		before := requirementsWith(t, sets...)
		flash := before.OnFlash()
		r := store.AdaptRequirements(s, before)
		if got := (result{r.OnFlash(), r.Namespaces[0].SyncWrite, r.Store.Snapshots, r.Store.AOF,
			len(r.Warnings)}); got != want || before.OnFlash() != flash {
			t.Errorf("%s, %v: %+v, want %+v in a copy", s.ID(), sets, got, want)
		}
	}
	const flash, sync, aof = "storage=flash", "commit-to-device=true", "store.aof=everysec"
	f(headroom.New(""), result{flash: true, sync: true, aof: "everysec"}, flash, sync, aof, "key-bytes=0")
	f(valkey.New(""), result{})
	f(valkey.New(""), result{snapshots: true, warnings: 1}, flash, sync)
	f(valkey.New(""), result{aof: "everysec"}, flash, aof)
	f(valkey.New(""), result{aof: "always"}, flash, sync, aof)
}

func TestAnUnsuitableStoreHasAReason(t *testing.T) {
	f := func(s store.Store, want string, sets ...string) {
		t.Helper()
		if err := store.CheckSuitability(s, store.AdaptRequirements(s, requirementsWith(t, sets...))); (err == nil) != (want == "") ||
			!strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s, %v: %v, want %q", s.ID(), sets, err, want)
		}
	}
	own, sharded := headroom.New(""), valkey.New("")
	f(own, "", "redundancy.mode=sc")
	f(sharded, "asynchronously", "redundancy.mode=sc")
	f(own, "", "xdr.targets=1")
	f(own, "XDR cannot ship", "redundancy.mode=sc", "xdr.targets=1")
	f(aerospike.New(""), "", "redundancy.mode=sc", "xdr.targets=1")
	f(own, "depends on lists", "application.features=[hashes, lists]")
	f(sharded, "depends on modules", "application.features=[modules, lists]", "today.store=redis")
	f(sharded, "", "application.features=[modules, lists]", "today.store=valkey")
	f(sharded, "store.shards is 3", "application.cross-slot=databases", "store.shards=3")
	f(sharded, "", "application.cross-slot=databases", "store.shards=1")
	f(own, "", "application.cross-slot=databases", "store.shards=3")
	f(own, "", "application.cross-slot=[MGET, mset, DEL]")
	f(own, "multi-key-commands", "application.cross-slot=[MGET, RENAME]")
	f(aerospike.New(""), "application.cross-slot", "application.cross-slot=msetnx")
	f(sharded, "", "application.cross-slot=[MSETNX, RENAME]")
	f(own, "does not evict", "targets.hit-ratio=0.9")
	f(own, "exceeds a limit", "value-size=9MiB")
	if got := requirementsWith(t, "store.shards=5").FixedShards(); got != 5 {
		t.Errorf("Shards = %d, want 5", got)
	}
	if got := requirementsWith(t, "application.cross-slot=databases").FixedShards(); got != 1 {
		t.Errorf("Shards with numbered databases = %d, want 1", got)
	}
}

func TestGuaranteesOfAPartitionedStore(t *testing.T) {
	f := func(describe func(*requirements.Requirements) []string, want []string, sets ...string) {
		t.Helper()
		if got := describe(requirementsWith(t, sets...)); !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%v: %q, want %q", sets, got, want)
		}
	}
	guarantees := func(r *requirements.Requirements) []string { return fact.Texts(store.PartitionedGuarantees(r)) }
	f(guarantees, []string{"a network partition can", "restore", "in memory are lost"},
		"redundancy.mode=ap", "memory-only=true")
	f(guarantees, []string{"strongly consistent", "restore", "synced"})
	f(guarantees, []string{"is asynchronous", "restore", "latest writes"}, "commit=master", "commit-to-device=false")

	changes := func(r *requirements.Requirements) []string {
		return fact.Texts(store.PartitionedGuaranteeGaps(r, requirements.TTLPolicy))
	}
	f(changes, nil)
	f(changes, nil, "store.aof=always", "today.shards=1")
	f(changes, []string{"only in memory"}, "store.aof=always", "today.shards=1", "memory-only=true")
	f(changes, []string{"set commit-to-device"}, "store.aof=always", "today.shards=1", "commit-to-device=false")
	f(changes, nil, "store.aof=always", "today.shards=1", "storage=flash", "commit-to-device=true")
	f(changes, nil, "store.aof=always", "storage=flash")
	f(changes, nil, "store.aof=everysec", "today.shards=1", "storage=flash", "store.maxmemory-policy=volatile-ttl")
	f(changes, []string{"allkeys-lru", "mode: sc"}, "store.maxmemory-policy=allkeys-lru", "store.min-replicas-to-write=1")
	f(changes, nil, "store.min-replicas-to-write=1", "redundancy.mode=sc")
}

func TestForkShareIsThatOfTheTouchedPages(t *testing.T) {
	f := func(memory, value, want float64) {
		t.Helper()
		if got := store.CopyOnWriteShare(memory, 250, value); !(math.Abs(got-want) < 1e-12) {
			t.Errorf("ForkShare(%g, 250, %g) = %g, want %g", memory, value, got, want)
		}
	}
	f(1000*4096, 100, 1-math.Exp(-2*0.25))
	f(1000*4096, 5*4096, 1-math.Exp(-6*0.25))
	f(0, 100, 0)
}
