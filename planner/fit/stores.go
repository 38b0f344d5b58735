package fit

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/planner/store"
	"headroom/workloads"
)

// NotFittedForOtherStores lists the fields of a model that only runs of Headroom measure.
var NotFittedForOtherStores = []string{"request_bytes", "migrate_bytes_per_s", "migrate_records_per_s", "failover_s"}

var leadingVersion = regexp.MustCompile(`^\d{1,3}(\.\d{1,4}){0,3}`)

func storeOf(s *result.Server) store.Store {
	return store.Store{Name: s.Product, Version: leadingVersion.FindString(s.Version)}
}

// selectStore returns the store to fit and its runs. It lists the other runs as skipped.
func selectStore(name string, seen []*observation, r *Report) (s store.Store, own []*observation) {
	s.Name = name
	i := slices.IndexFunc(seen, func(o *observation) bool { return o.store.WithDefaults().Name == s.WithDefaults().Name })
	if i >= 0 || name == "" && len(seen) > 0 {
		s = seen[max(i, 0)].store
	}
	for _, o := range seen {
		if o.store == s {
			own = append(own, o)
		} else {
			r.Skipped = append(r.Skipped, fmt.Sprintf("%s: a run of %s, but the model describes %s (see --store)", o.id, o.store.Title(), s.Title()))
		}
	}
	return s, own
}

// redisCopies returns the number of sampled servers for each primary.
func redisCopies(servers []result.Server) int {
	primaries := 0
	for _, s := range servers {
		if s.Settings["role"] == "master" {
			primaries++
		}
	}
	return int(math.Round(float64(len(servers)) / float64(max(primaries, 1))))
}

// otherStore is bytes and faults for a run of Valkey, Redis or Aerospike.
func (o *observation) otherStore(r *result.Run, w *workloads.Workload) {
	o.requestBytes, o.recordBytes = math.NaN(), math.NaN()
	if !o.store.Sharded() {
		if r.NodeSetting("storage-engine") != "memory" {
			o.dist = [opKinds]model.Dist{} // the latency includes a device
		}
		return
	}
	if o.copies > 1 || r.Summary.Generator.LocalNodes == 0 || w.ValueSize.Min != w.ValueSize.Max || w.TTL > 0 && w.TTL < time.Hour ||
		w.Issues(workloads.Insert) || w.Issues(workloads.Delete) || w.Issues(workloads.Operate) || w.Fields > 0 {
		return // buffers, other keys or the fields of hashes would count as data
	}
	const prefix = len("headroom:")
	key := store.Key{Name: prefix + len(strconv.FormatInt(w.Records-1, 10)), Value: int(o.value), TTL: w.TTL > 0}
	o.records = float64(w.Records)
	o.recordBytes, o.modelBytes = KeyMemory(r, o.store, key)
}

// KeyMemory returns the memory per key of the Valkey or Redis servers that a run started, and the
// store's formula for keys of the given shape. Both are NaN if the run has no such servers.
func KeyMemory(r *result.Run, s store.Store, k store.Key) (measured, predicted float64) {
	var keys float64
	for name := range r.Nodes {
		var node result.RedisNode
		text, err := os.ReadFile(filepath.Join(r.Dir, "nodes", name+".json"))
		if err != nil || json.Unmarshal(text, &node) != nil {
			return math.NaN(), math.NaN()
		}
		for _, info := range node.Servers {
			number := func(key string) float64 {
				v, _ := strconv.ParseFloat(info[key], 64) // zero for a version without it
				return v
			}
			var own float64
			_, _ = fmt.Sscanf(info["db0"], "keys=%g,", &own) // an empty server has no such line
			slots := 0
			if shards, _ := strconv.Atoi(r.NodeSetting("shards")); shards > 1 {
				slots = store.ShardSlots(shards)
			}
			keys, predicted = keys+own, predicted+s.Memory(k, own, slots)
			measured += number("used_memory") - number("used_memory_startup") - number("mem_clients_normal") - number("mem_cluster_links") -
				number("mem_total_replication_buffers")
		}
	}
	return measured / keys, predicted / keys
}

// otherStore is network and migration for Valkey, Redis and Aerospike.
func (f *fitter) otherStore(s store.Store) {
	why := "network overhead, rebuild rate and failover time are the defaults of " + s.Title()
	if s.Sharded() {
		why += "; the failover time follows store.node-timeout, and verify measures it"
	}
	f.unmeasured(why, NotFittedForOtherStores...)
}
