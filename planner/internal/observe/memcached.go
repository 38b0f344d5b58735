package observe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/loadgen/serverstats"
	"headroom/loadgen/target/memcached"
	"headroom/planner/requirements"
)

const (
	// itemsPerSlabClass is how many items of each slab class are listed. The server holds a lock while it lists them, for about
	// 0.1 ms.
	itemsPerSlabClass = 200
	// itemHeaderBytes is the bytes that memcached stores in addition to key and value: a header of 48 bytes, 8 for CAS, and
	// both terminators. An item with client flags takes 4 more.
	itemHeaderBytes = 48 + 8 + 1 + 2
	// maxChunkValueBytes is the largest value that fits memcached's largest chunk with any key.
	maxChunkValueBytes = 512<<10 - itemHeaderBytes - 250
)

// observeMemcached observes one server.
func observeMemcached(ctx context.Context, cfg *Config) (*Seen, error) {
	list, err := connect(ctx, cfg, memcached.Consoles)
	if err != nil {
		return nil, err
	}
	for _, c := range list {
		defer c.Close()
	}
	if len(list) > 1 {
		return nil, errors.New("memcached servers are independent of each other: observe one at a time")
	}
	c := list[0]
	stats, err := c.Stats("")
	if err != nil {
		return nil, err
	}
	space := Space{Name: "memcached", Records: Number{sumStatistics(stats, "curr_items"), "curr_items of its stats"}, chunkBytes: maxChunkValueBytes}
	if _, ok := stats["curr_items"]; !ok {
		return nil, errors.New("its stats have no curr_items: if this is a proxy, observe the servers behind it")
	} else if space.Records.Value == 0 {
		return nil, errors.New("there are no items: nothing to plan for")
	}
	s := sampleMemcached(c, stats, &space)
	s.scaleTo(space.Records.Value)
	reported := serverTotal{bytes: sumStatistics(stats, "bytes"), name: "bytes of its stats"}
	s.reconcile(reported, true, &space.Remarks).setSizesAndTTL(&space, "the items and bytes of each slab class")
	seen := &Seen{
		Name:    "memcached " + cfg.Target.Addrs[0],
		Spaces:  []Space{space},
		Servers: Number{1, "the server that was observed"},
		Copies:  Number{1, "memcached does not replicate"},

		cannotReplicate: true,
	}
	seen.Clients.Connections = Number{max(sumStatistics(stats, "curr_connections")-1, 0), "curr_connections of its stats"}
	seen.note("memcached servers are independent. If there are several, multiply records, rates and servers by their number.")
	seen.recordMemcachedSettings(c, stats)
	lost := false
	w := watcher{listServers: func() []string { return []string{c.Addr} }, readServer: func(string) (snapshot, error) {
		if lost {
			again, err := connect(ctx, cfg, memcached.Consoles)
			if err != nil {
				return snapshot{}, err
			}
			c.Close()
			c = again[0]
		}
		t, err := c.Stats("")
		lost = err != nil
		if lost {
			return snapshot{}, err
		}
		slabs, _ := c.Stats("slabs") // optional
		return snapshot{memcachedCounts(t), memcachedGauges(t, slabs)}, nil
	}}
	defer func() { c.Close() }()
	if err := w.watch(ctx, cfg.Watch, seen); err != nil {
		return nil, err
	}
	seen.recordProcesses(w.processes(), &seen.Spaces[0])
	return seen, nil
}

// recordMemcachedSettings records the version, the threads, the item limit and whether the server evicts.
func (s *Seen) recordMemcachedSettings(c *memcached.Console, stats serverstats.Table) {
	s.Today.System, s.Today.VCPU = "memcached", sumStatistics(stats, "threads")
	if requirements.IsName(stats["version"]) {
		s.Today.System += " " + stats["version"]
	}
	settings, _ := c.Stats("settings") // optional
	s.Today.MaxItemSize = sumStatistics(settings, "item_size_max")
	if settings["evictions"] != "off" { // on by default
		s.Settings.Policy = memcachedEvictionPolicy
	}
}

// memcachedEvictionPolicy is the maxmemory-policy that evicts as memcached does.
const memcachedEvictionPolicy = "allkeys-lru"

func memcachedCounts(t serverstats.Table) counts {
	const space = "memcached"
	c := counts{
		{space, classRead, ""}:                sumStatistics(t, "cmd_get"),
		{space, classWrite, ""}:               sumStatistics(t, "cmd_set", "store_no_memory"), // cmd_set includes add, replace, append, prepend and cas
		{space, classUpdate, ""}:              sumStatistics(t, "incr_hits", "incr_misses", "decr_hits", "decr_misses", "cmd_touch"),
		{space, classRemove, ""}:              sumStatistics(t, "delete_hits", "delete_misses"),
		{space, classUnmodelled, "flush_all"}: sumStatistics(t, "cmd_flush"),
		refusedConns:                          sumStatistics(t, "rejected_connections", "listen_disabled_num"),
	}
	for k, key := range map[counter]string{hits: "get_hits", misses: "get_misses", evictions: "evictions", rejections: "store_no_memory",
		bytesReceived: "bytes_read", bytesSent: "bytes_written"} {
		c.set(k, t, key)
	}
	c.set(cpuTime, t, "rusage_user", "rusage_system")
	return c
}

// memcachedGauges counts the chunks that items occupy, because those fill the memory limit.
func memcachedGauges(t, slabs serverstats.Table) gauges {
	g := gauges{instanceID: t["pid"], limitBytes: sumStatistics(t, "limit_maxbytes"), keys: sumStatistics(t, "curr_items"), hasEvicted: sumStatistics(t, "evictions") > 0}
	g.saturation.History = sumStatistics(t, "uptime")
	g.saturation.Connections = requirements.Level{Used: readingOf(t, "curr_connections"), Limit: readingOf(t, "max_connections")}
	for key := range slabs {
		if class, ok := strings.CutSuffix(key, ":used_chunks"); ok {
			g.usedBytes += sumStatistics(slabs, key) * sumStatistics(slabs, class+":chunk_size")
		}
	}
	g.usedBytes = max(g.usedBytes, sumStatistics(t, "bytes"))
	return g
}

// sampleMemcached lists some items of each slab class. The server knows the number and the
// bytes of the items in a class exactly; the lists add key sizes and TTLs.
func sampleMemcached(c *memcached.Console, stats serverstats.Table, space *Space) (s sample) {
	items, rejection := c.Stats("items")
	slabs, _ := c.Stats("slabs") // optional; versions before 1.5 report the bytes here
	var unlisted sample
	var values valueSample
	defer space.setDictionaryRatio(&values)
	for _, key := range slices.Sorted(maps.Keys(items)) { // items:5:number
		class, ok := strings.CutSuffix(strings.TrimPrefix(key, "items:"), ":number")
		n := sumStatistics(items, key)
		if !ok || n == 0 {
			continue
		}
		var lines []string
		if rejection == nil {
			lines, rejection = c.Dump(class, itemsPerSlabClass)
		}
		listed, keys := parseCacheDump(lines, stats)
		bytes := max(sumStatistics(items, "items:"+class+":mem_requested"), sumStatistics(slabs, class+":mem_requested"))
		addMemcachedValues(c, keys, &values)
		values.EndGroup(cmp.Or(bytes, n*sumStatistics(slabs, class+":chunk_size")))
		if len(listed) == 0 { // the server lists only its cold items
			each := cmp.Or(bytes/n, sumStatistics(slabs, class+":chunk_size"))
			unlisted = append(unlisted, item{weight: n, valueBytes: max(each-itemHeaderBytes, 1), storedBytes: each, ttl: unknownTTL})
			continue
		}
		listed.scaleTo(n)
		if bytes > 0 {
			gap := bytes - listed.storedBytes()
			listed.scaleValues(gap, serverTotal{bytes: bytes})
			for i := range listed {
				listed[i].storedBytes += gap / n
			}
		}
		s = append(s, listed...)
	}
	if rejection != nil {
		space.warn("The server does not list its items (%v), so the sizes are means and include the keys.", rejection)
	}
	if len(s) > 0 {
		key := s.weightedSum(func(it *item) float64 { return it.keyBytes }) / s.records()
		for i := range unlisted {
			unlisted[i].valueBytes = max(unlisted[i].valueBytes-key, 1)
		}
	}
	s = append(s, unlisted...)
	if len(s) == 0 {
		return sample{{weight: 1, storedBytes: itemHeaderBytes, ttl: unknownTTL, sizeUnknown: true}}
	}
	return s
}

// parseCacheDump reads lines of the form "ITEM key [300 b; 1790000000 s]". It also returns the keys of the values
// that are small enough to sample.
func parseCacheDump(lines []string, stats serverstats.Table) (s sample, keys []string) {
	now := sumStatistics(stats, "time")
	for _, line := range lines {
		var key string
		var bytes, expires float64
		if n, _ := fmt.Sscanf(line, "ITEM %s [%g b; %g s]", &key, &bytes, &expires); n != 3 {
			continue
		}
		it := item{weight: 1, valueBytes: bytes, storedBytes: itemHeaderBytes + float64(len(key)) + bytes,
			numBins: 1, keyBytes: float64(len(key))}
		if expires > now-sumStatistics(stats, "uptime") { // without a TTL, expires is 0 (before 1.4.33, the server's start time)
			it.ttl = max(expires-now, 1)
		}
		s = append(s, it)
		if bytes <= maxPeekedBytes {
			keys = append(keys, key)
		}
	}
	return s, keys
}
