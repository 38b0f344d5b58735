package target

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"
)

// Inspector is a Target that can report how much data it holds and how much more fits.
type Inspector interface {
	// Inspect queries the servers' statistics. It must not be called concurrently.
	Inspect(ctx context.Context) (Inspection, error)
}

// Inspection is the state of a target's storage.
type Inspection struct {
	// Records counts the records that compete with the generator's for space, including the
	// generator's own: those of the namespace, or all keys of a Redis or memcached server.
	Records int64
	Limits  []Limit
	// Unknown names a limit that the servers do not report; empty if there is none.
	Unknown string
}

// Limit is a level of usage at which one server starts to evict records or rejects writes.
type Limit struct {
	Server    string
	Name      string // the setting, in the server's own terms
	Used, Max int64  // bytes
	// Reserve is the part of the configured limit that is left for connection buffers. Max excludes it.
	Reserve int64
	Effect  string // of exceeding Max: Evicts, StopsWrites or ExhaustsMemory
	// Neighbors counts the records of other namespaces that are subject to the limit.
	Neighbors int64
	// Need estimates by how many bytes Used grows when the cluster receives d.
	Need func(d Demand) int64
}

// The effects of exceeding a Limit.
const (
	Evicts         = "evict records"
	StopsWrites    = "stop accepting writes"
	ExhaustsMemory = "run out of memory"
)

// Demand is data that is added to a target.
type Demand struct {
	Records  float64
	Sizes    []int // equally likely sizes of their values
	Fields   int   // of each record, which share its value; zero for a plain value
	Counters float64
	Expires  bool // the records have a TTL
}

// fieldOverhead bounds the name and the framing of a bin. redisField bounds what a field costs in
// the hash table of a Redis hash, beside the allocation of its value.
const fieldOverhead, redisField = 16, 80

// bytes sums the cost of each record, given the cost of a record by the size of its value.
func (d Demand) bytes(cost func(value int) int) float64 {
	sum := 0.0
	for _, size := range d.Sizes {
		sum += float64(cost(size + d.Fields*fieldOverhead))
	}
	return d.Records * sum / float64(max(1, len(d.Sizes)))
}

// sizeClass rounds n up as an allocator does that has the given number of size classes per
// doubling, a power of two, and at least 16 bytes between classes.
func sizeClass(n, perDoubling int) int {
	step := max(16, 1<<bits.Len(uint(n-1))/2/perDoubling)
	return (n + step - 1) / step * step
}

// statistics are a server's counters by name.
type statistics map[string]string

// number returns the first of the named counters that exists, or zero.
func (s statistics) number(names ...string) int64 {
	for _, name := range names {
		if n, err := strconv.ParseInt(s[name], 10, 64); err == nil {
			return n
		}
	}
	return 0
}

// Inspect implements Inspector.
func (s *Stream) Inspect(ctx context.Context) (Inspection, error) { return s.inspect(ctx, 1) }

// inspect queries a server that receives the given share of the keys.
func (s *Stream) inspect(ctx context.Context, share float64) (Inspection, error) {
	c, err := s.console(ctx)
	if err != nil {
		return Inspection{}, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	keyLen := s.cfg.KeySpace.nameLen(1e9, Write)
	if _, ok := s.codec().(*redis); ok {
		return inspectRedis(c, keyLen, share)
	}
	return inspectMemcached(c, keyLen, share)
}

// Inspect implements Inspector.
func (c *redisCluster) Inspect(ctx context.Context) (all Inspection, err error) {
	m := c.slots.Load()
	slots := map[int16]float64{}
	for _, owner := range m.owner {
		slots[owner]++
	}
	for i, addr := range m.nodes {
		one, err := c.node(addr).inspect(ctx, slots[int16(i)]/redisSlots)
		if err != nil {
			return all, fmt.Errorf("%s: %w", addr, err)
		}
		all.Records, all.Limits = all.Records+one.Records, append(all.Limits, one.Limits...)
	}
	return all, nil
}

const (
	// redisEntry is the object header, the dictionary entry and the buckets of one key while
	// the table is being resized. A key with a TTL has redisExpiry more, in a second table.
	redisEntry, redisExpiry = 16 + 32 + 24, 32 + 24
	// redisString bounds the header and terminator of a string.
	redisString = 10
	// The buffers of connections count as used memory. A twentieth of the limit, within these
	// bounds, is left for them, and room for redisBuffered values in transit.
	minRedisReserve, maxRedisReserve = 512 << 10, 64 << 20
	redisBuffered                    = 64
)

func inspectRedis(c *Console, keyLen int, share float64) (in Inspection, err error) {
	replies, err := c.Redis([]string{"INFO", "memory"}, []string{"INFO", "keyspace"})
	if err != nil {
		return in, err
	}
	info := statistics{}
	for _, r := range replies {
		if r.Err != nil {
			return in, fmt.Errorf("INFO: %w", r.Err)
		}
		for line := range strings.Lines(r.Text) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
			info[name] = value
			var db, keys int64
			if n, _ := fmt.Sscanf(line, "db%d:keys=%d", &db, &keys); n == 2 {
				in.Records += keys
			}
		}
	}
	if info["used_memory"] == "" {
		return in, errors.New("INFO does not report used_memory")
	}
	l := Limit{Server: c.Addr, Name: "maxmemory with policy " + info["maxmemory_policy"], Effect: Evicts,
		Used: info.number("used_memory") - info.number("mem_not_counted_for_evict"), Max: info.number("maxmemory")}
	if l.Max == 0 {
		l.Name, l.Max, l.Effect = "machine memory", info.number("total_system_memory"), ExhaustsMemory
	} else if info["maxmemory_policy"] == "noeviction" {
		l.Effect = StopsWrites
	}
	if l.Max == 0 {
		in.Unknown = "the server reports no memory limit"
		return in, nil
	}
	l.Reserve = min(max(l.Max/20, minRedisReserve), maxRedisReserve, l.Max/8)
	l.Max -= l.Reserve
	l.Need = func(d Demand) int64 {
		key := redisEntry + sizeClass(keyLen+len(counterSuffix)+2, 4)
		counters := d.Counters * float64(key)
		if d.Records > 0 {
			d.Records += redisBuffered / share
		}
		if d.Expires {
			key += redisExpiry
		}
		parts := max(1, d.Fields)
		return int64(share * (counters + d.bytes(func(value int) int { return key + d.Fields*redisField + parts*sizeClass(value/parts+redisString, 4) })))
	}
	in.Limits = []Limit{l}
	return in, nil
}

const (
	// memcachedItem is the header of an item, its CAS value and the terminators.
	memcachedItem = 48 + 8 + 3
	// memcachedPage is the unit in which memory is assigned to slab classes.
	memcachedPage = 1 << 20
	// maxSlabClasses is the server's own limit.
	maxSlabClasses = 63
)

func inspectMemcached(c *Console, keyLen int, share float64) (in Inspection, err error) {
	var general, settings, slabs statistics
	for table, to := range map[string]*statistics{"": &general, "settings": &settings, "slabs": &slabs} {
		if *to, err = c.Stats(table); err != nil {
			return in, err
		}
	}
	l := Limit{Server: c.Addr, Name: "memory limit (-m)", Effect: Evicts, Max: general.number("limit_maxbytes"),
		Used: slabs.number("total_malloced") - memcachedPage*general.number("slab_global_page_pool")}
	if l.Max == 0 {
		return in, errors.New("stats does not report limit_maxbytes")
	}
	if settings["evictions"] == "off" {
		l.Effect = StopsWrites
	}
	chunks := slabChunks(settings)
	l.Need = func(d Demand) (need int64) {
		// A slab class evicts when it has no free chunk and no page is left.
		counts := make([]float64, len(chunks))
		add := func(value int, items float64) {
			size, class := memcachedItem+keyLen+value, 0
			for class < len(chunks)-1 && chunks[class] < size {
				class++
			}
			counts[class] += share * items * math.Ceil(float64(size)/float64(chunks[class]))
		}
		add(len(counterSuffix)+4, d.Counters)
		for _, value := range d.Sizes {
			add(value, d.Records/float64(len(d.Sizes)))
		}
		for class, n := range counts {
			n = max(0, n-float64(slabs.number(fmt.Sprintf("%d:free_chunks", class+1))))
			need += memcachedPage * int64(math.Ceil(n/float64(max(1, memcachedPage/chunks[class]))))
		}
		return need
	}
	return Inspection{Records: general.number("curr_items"), Limits: []Limit{l}}, nil
}

// slabChunks returns the chunk sizes of a memcached server's slab classes in ascending order.
func slabChunks(settings statistics) (chunks []int) {
	factor, err := strconv.ParseFloat(settings["growth_factor"], 64)
	if err != nil || !(factor > 1) {
		factor = 1.25
	}
	largest := int(max(1024, settings.number("slab_chunk_max", "item_size_max")))
	for size := 48 + int(max(1, settings.number("chunk_size"))); len(chunks) < maxSlabClasses-1 && float64(size) < float64(largest)/factor; {
		size = (size + 7) &^ 7
		chunks = append(chunks, size)
		size = int(float64(size) * factor)
	}
	return append(chunks, largest)
}

const (
	// indexEntry is the size of a record's primary index entry in Headroom and Aerospike.
	indexEntry = 64
	// aerospikeRecord bounds what a stored record takes beside its value and set name.
	aerospikeRecord = 48
	// counterBinSize bounds the bin that the first increment adds to a record.
	counterBinSize = 16
)

// Inspect implements Inspector.
func (a *Aerospike) Inspect(ctx context.Context) (Inspection, error) {
	tables, err := a.tables(ctx)
	if err != nil {
		return Inspection{}, err
	}
	return inspectAerospike(tables, len(a.set.String())), nil
}

// inspectAerospike reads each node's namespace statistics, under the names of server 7 and
// later or those of earlier servers.
func inspectAerospike(tables []map[string]string, setLen int) (in Inspection) {
	for i, table := range tables {
		s, limits := statistics(table), len(in.Limits)
		in.Records += s.number("master_objects")
		share := min(1, float64(max(1, s.number("effective_replication_factor")))/float64(len(tables)))
		index := func(d Demand) int64 { return int64(share * d.Records * indexEntry) }
		data := func(d Demand) int64 {
			return int64(share * (d.Counters*counterBinSize + d.bytes(func(value int) int { return (aerospikeRecord + setLen + value + 15) &^ 15 })))
		}
		add := func(name string, used, total, stopPct, evictPct int64, need func(Demand) int64) {
			if total > 0 {
				l := Limit{Server: fmt.Sprintf("node %d of %d", i+1, len(tables)), Used: used, Need: need}
				in.Limits = append(in.Limits, l.at(name, total, float64(stopPct), float64(evictPct)))
			}
		}
		stop := s.number("storage-engine.stop-writes-used-pct", "storage-engine.max-used-pct")
		if stop == 0 {
			stop = 70 // the server's default
		}
		add("data storage", s.number("data_used_bytes", "device_used_bytes"), s.number("data_total_bytes", "device_total_bytes"), stop,
			s.number("storage-engine.evict-used-pct", "high-water-disk-pct"), data)
		add("indexes-memory-budget", s.number("index_used_bytes")+s.number("set_index_used_bytes")+s.number("sindex_used_bytes"),
			s.number("indexes-memory-budget"), 100, s.number("evict-indexes-memory-pct"), index)
		if stop := s.number("stop-writes-pct"); stop > 0 {
			add("memory-size", s.number("memory_used_bytes"), s.number("memory-size"), stop, s.number("high-water-memory-pct"), func(d Demand) int64 {
				if s["storage-engine"] == "memory" || s["storage-engine.data-in-memory"] == "true" {
					return index(d) + data(d)
				}
				return index(d)
			})
		}
		if len(in.Limits) == limits {
			in.Unknown = "the servers report no limit for the namespace"
		}
	}
	return in
}

// at sets the limit to the lower of two percentages of total. An evictPct of zero means that
// eviction is off.
func (l Limit) at(name string, total int64, stopPct, evictPct float64) Limit {
	pct := stopPct
	if l.Effect = StopsWrites; evictPct > 0 && evictPct < stopPct {
		pct, l.Effect = evictPct, Evicts
	}
	l.Name, l.Max = fmt.Sprintf("%.0f %% of %s", pct, name), int64(float64(total)*pct/100)
	return l
}

// ReplyBuffer is a Target whose pending replies count towards its memory limit, so that a deep
// pipeline of reads can evict records.
type ReplyBuffer interface {
	// MaxReplyBytes is how many bytes of values may be requested at a time outside a run.
	MaxReplyBytes() int
}

// MaxReplyBytes implements ReplyBuffer.
func (s *Stream) MaxReplyBytes() int { return minRedisReserve / 2 }

// MaxReplyBytes implements ReplyBuffer.
func (c *redisCluster) MaxReplyBytes() int { return minRedisReserve / 2 }
