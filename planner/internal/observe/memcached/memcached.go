// Package memcached observes one memcached server through its statistics and slab classes.
//
// Start reading at Observe.
package memcached

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/memcached"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
)

const (
	// itemsPerSlabClass is how many items of each slab class are listed. The server holds a lock while it lists them, for about
	// 0.1 ms.
	itemsPerSlabClass = 200
	// ItemHeaderBytes is the bytes that memcached stores in addition to key and value: a header of 48 bytes, 8 for CAS, and
	// both terminators. An item with client flags takes 4 more.
	ItemHeaderBytes = 48 + 8 + 1 + 2
	// maxChunkValueBytes is the largest value that fits memcached's largest chunk with any key. A key has at most 250
	// bytes.
	maxChunkValueBytes = 512<<10 - ItemHeaderBytes - 250
)

// Observe observes one server.
func Observe(ctx context.Context, cfg *observe.Config) (*observe.Observation, error) {
	consoles, err := observe.Connect(ctx, cfg, memcached.OpenConsoles)
	if err != nil {
		return nil, err
	}
	for _, console := range consoles {
		defer console.Close()
	}
	if len(consoles) > 1 {
		return nil, errors.New("memcached servers are independent of each other: observe one at a time")
	}

	console := consoles[0]
	server, err := probe.ReadMemcached(console)
	if err != nil {
		return nil, err
	}
	stats := server.Stats
	ns := observe.Namespace{Name: "memcached", Records: observe.SourcedValue{Value: float64(server.Items.Value), Source: "curr_items of its stats"}, ChunkBytes: maxChunkValueBytes}
	if !server.Items.Known {
		return nil, errors.New("its stats have no curr_items: if this is a proxy, observe the servers behind it")
	} else if ns.Records.Value == 0 {
		return nil, errors.New("there are no items: nothing to plan for")
	}

	sample := sampleMemcached(console, server, &ns)
	sample.ScaleTo(ns.Records.Value)
	reported := observe.ServerTotal{Bytes: stats.Sum("bytes"), Name: "bytes of its stats"}
	sample.Reconcile(reported, true, &ns.Remarks).SetSizesAndTTL(&ns, "the items and bytes of each slab class")

	seen := &observe.Observation{
		Name:       "memcached " + cfg.Target.Addrs[0],
		Namespaces: []observe.Namespace{ns},
		Servers:    observe.SourcedValue{Value: 1, Source: "the server that was observed"},
		Copies:     observe.SourcedValue{Value: 1, Source: "memcached does not replicate"},

		CannotReplicate: true,
	}

	// One of the connections is this program's own.
	seen.Clients.Connections = observe.SourcedValue{Value: max(stats.Sum("curr_connections")-1, 0), Source: "curr_connections of its stats"}
	seen.Note("memcached servers are independent. If there are several, multiply records, rates and servers by their number.")
	recordMemcachedSettings(seen, server)

	console.Close() // the watch has a connection of its own, which it can reopen
	conn := probe.NewMemcachedConn(func(ctx context.Context) (probe.MemcachedConsole, error) {
		consoles, err := memcached.OpenConsoles(ctx, &cfg.Target)
		if err != nil {
			return nil, err
		}
		return consoles[0], nil
	})
	defer conn.Close()

	w := observe.Watcher{ListServers: func() []string { return []string{console.Addr} }, ReadServer: func(string) (observe.Snapshot, error) {
		ctx, cancel := context.WithTimeout(ctx, observe.ConnectTimeout)
		defer cancel()
		now, err := conn.Read(ctx)
		if err != nil {
			return observe.Snapshot{}, err
		}
		return observe.Snapshot{Counts: memcachedCounts(now.Stats), Gauges: memcachedGauges(now.Stats, now.Slabs)}, nil
	}}
	if err := w.Watch(ctx, cfg.WatchDuration, seen); err != nil {
		return nil, err
	}
	seen.RecordProcesses(w.Processes(), &seen.Namespaces[0])
	return seen, nil
}

// recordMemcachedSettings records the version, the threads, the item limit and whether the server evicts.
func recordMemcachedSettings(s *observe.Observation, server *probe.Memcached) {
	stats, settings := server.Stats, server.Settings
	s.CurrentCluster.System, s.CurrentCluster.VCPU = "memcached", stats.Sum("threads")
	if requirements.IsCommandOrModuleName(stats["version"]) {
		s.CurrentCluster.System += " " + stats["version"]
	}
	s.CurrentCluster.MaxItemSize = settings.Sum("item_size_max")
	if settings["evictions"] != "off" { // on by default
		s.Settings.EvictionPolicy = EvictionPolicy
	}
}

// EvictionPolicy is the maxmemory-policy that evicts as memcached does.
const EvictionPolicy = "allkeys-lru"

func memcachedCounts(t serverinfo.Table) observe.Counts {
	const ns = "memcached"
	c := observe.Counts{
		observe.ClassRead.Counter(ns):                         t.Sum("cmd_get"),
		observe.ClassWrite.Counter(ns):                        t.Sum("cmd_set", "store_no_memory"), // cmd_set includes add, replace, append, prepend and cas
		observe.ClassUpdate.Counter(ns):                       t.Sum("incr_hits", "incr_misses", "decr_hits", "decr_misses", "cmd_touch"),
		observe.ClassRemove.Counter(ns):                       t.Sum("delete_hits", "delete_misses"),
		observe.ClassUnmodelled.NamedCounter(ns, "flush_all"): t.Sum("cmd_flush"),
		observe.RefusedConns:                                  t.Sum("rejected_connections", "listen_disabled_num"),
	}
	for k, key := range map[observe.Counter]string{observe.Hits: "get_hits", observe.Misses: "get_misses", observe.Evictions: "evictions",
		observe.BytesReceived: "bytes_read", observe.BytesSent: "bytes_written"} {
		c.Set(k, t, key)
	}
	c.Set(observe.Rejections, t, "store_no_memory")
	c.Set(observe.InvalidWrites, t, "store_too_large")
	c.Set(observe.CPUTime, t, "rusage_user", "rusage_system")
	return c
}

// memcachedGauges counts the chunks that items occupy, because those fill the memory limit.
func memcachedGauges(t, slabs serverinfo.Table) observe.Gauges {
	g := observe.Gauges{InstanceID: t["pid"], LimitBytes: t.Sum("limit_maxbytes"), Keys: t.Sum("curr_items"), HasEvicted: t.Sum("evictions") > 0}
	g.Saturation.HistorySeconds = t.Sum("uptime")
	g.Saturation.Connections = requirements.LimitUsage{Used: observe.ReadingOf(t, "curr_connections"), Limit: observe.ReadingOf(t, "max_connections")}
	for key := range slabs {
		if class, ok := strings.CutSuffix(key, ":used_chunks"); ok {
			g.UsedBytes += slabs.Sum(key) * slabs.Sum(class+":chunk_size")
		}
	}
	g.UsedBytes = max(g.UsedBytes, t.Sum("bytes"))
	return g
}

// sampleMemcached lists some items of each slab class. The server knows the number and the
// bytes of the items in a class exactly; the lists add key sizes and TTLs.
func sampleMemcached(c *memcached.Console, server *probe.Memcached, ns *observe.Namespace) (sample observe.Sample) {
	items, rejection := c.Stats("items")
	stats, slabs := server.Stats, server.Slabs // versions before 1.5 report the bytes with the slabs
	var unlisted observe.Sample
	var values observe.ValueSample
	defer ns.SetCompressionRatio(&values)

	for _, key := range slices.Sorted(maps.Keys(items)) { // items:5:number
		class, ok := strings.CutSuffix(strings.TrimPrefix(key, "items:"), ":number")
		count := items.Sum(key)
		if !ok || count == 0 {
			continue
		}

		var lines []string
		if rejection == nil {
			lines, rejection = c.Dump(class, itemsPerSlabClass)
		}
		listed, keys := parseCacheDump(lines, stats)
		bytes := max(items.Sum("items:"+class+":mem_requested"), slabs.Sum(class+":mem_requested"))
		addMemcachedValues(c, keys, &values)
		values.EndGroup(cmp.Or(bytes, count*slabs.Sum(class+":chunk_size")))
		if len(listed) == 0 { // the server lists only its cold items
			itemBytes := cmp.Or(bytes/count, slabs.Sum(class+":chunk_size"))
			unlisted = append(unlisted, observe.SampledRecord{Weight: count, ValueBytes: max(itemBytes-ItemHeaderBytes, 1),
				StoredBytes: itemBytes, TTL: observe.UnknownTTL})
			continue
		}

		// The server's totals for the class are exact, so the listed items are scaled to match them.
		listed.ScaleTo(count)
		if bytes > 0 {
			gap := bytes - listed.StoredBytes()
			listed.ScaleValues(gap, observe.ServerTotal{Bytes: bytes})
			for i := range listed {
				listed[i].StoredBytes += gap / count
			}
		}
		sample = append(sample, listed...)
	}
	if rejection != nil {
		ns.Warn("The server does not list its items (%v), so the sizes are means and include the keys.", rejection)
	}

	// The mean size of the unlisted items includes their keys, which are taken to be like the listed ones.
	if len(sample) > 0 {
		meanKeyBytes := sample.WeightedSum(func(it *observe.SampledRecord) float64 { return it.KeyBytes }) / sample.Records()
		for i := range unlisted {
			unlisted[i].ValueBytes = max(unlisted[i].ValueBytes-meanKeyBytes, 1)
		}
	}

	sample = append(sample, unlisted...)
	if len(sample) == 0 {
		return observe.Sample{{Weight: 1, StoredBytes: ItemHeaderBytes, TTL: observe.UnknownTTL, SizeUnknown: true}}
	}
	return sample
}

// parseCacheDump reads lines of the form "ITEM key [300 b; 1790000000 s]". It also returns the keys of the values
// that are small enough to sample.
func parseCacheDump(lines []string, stats serverinfo.Table) (s observe.Sample, keys []string) {
	now := stats.Sum("time")
	for _, line := range lines {
		var key string
		var bytes, expires float64
		if n, _ := fmt.Sscanf(line, "ITEM %s [%g b; %g s]", &key, &bytes, &expires); n != 3 {
			continue
		}
		it := observe.SampledRecord{Weight: 1, ValueBytes: bytes, StoredBytes: ItemHeaderBytes + float64(len(key)) + bytes,
			NumBins: 1, KeyBytes: float64(len(key))}
		if expires > now-stats.Sum("uptime") { // without a TTL, expires is 0 (before 1.4.33, the server's start time)
			it.TTL = max(expires-now, 1)
		}
		s = append(s, it)
		if bytes <= maxPeekedBytes {
			keys = append(keys, key)
		}
	}
	return s, keys
}

// maxPeekedBytes is the largest value that is read from memcached, which cannot return a part of a value.
const maxPeekedBytes = 2 * observe.MaxSampledValueBytes

func addMemcachedValues(c *memcached.Console, keys []string, into *observe.ValueSample) {
	values, _ := c.Peek(keys, maxPeekedBytes) // the next request reports a lost connection
	for i, v := range values {
		if v != "" {
			into.Add(observe.RecordBody("", keys[i], "v", v), float64(len(keys[i])+len(v)))
		}
	}
}
