package redis

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"strconv"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
)

const (
	// entryOverheadBytes is the bytes per key for the object header, the dictionary entry and the hash buckets, while
	// the table is being resized. A key with a TTL needs expiryOverheadBytes more, in a second table.
	entryOverheadBytes, expiryOverheadBytes = 16 + 32 + 24, 32 + 24
	// fieldOverheadBytes is an upper bound on the bytes per hash field, excluding the allocation of its value.
	fieldOverheadBytes = 80
	// stringOverheadBytes bounds the header and terminator of a string.
	stringOverheadBytes = 10
	// Connection buffers count as used memory. Inspect reserves a twentieth of the limit for them, within
	// these bounds, plus space for bufferedValues values in transit.
	minReserveBytes, maxReserveBytes = 512 << 10, 64 << 20
	bufferedValues                   = 64
)

func (p protocol) Inspect(conn *stream.Conn, keyLen int, share float64) (in target.Inspection, err error) {
	replies, err := NewConsole(conn).DoAll([]string{"INFO", "memory"}, []string{"INFO", "keyspace"})
	if err != nil {
		return in, fmt.Errorf("INFO: %w", err)
	}

	info := serverinfo.ParseRedis(replies[0].Text + "\n" + replies[1].Text)
	databases := info.Databases()
	for _, db := range databases {
		in.Records += db.IntOrZero("keys")
	}

	// Outside cluster mode, a Headroom node serves the keys of all nodes. INFO counts only its own, but DBSIZE counts all.
	if isHeadroom := info["headroom_data_on_devices"] != ""; isHeadroom && !p.splitsBatches {
		inOtherDatabases := in.Records - databases[p.Spec.DB].IntOrZero("keys")
		in.CountAll = func(ctx context.Context) (int64, error) {
			n, err := countKeys(ctx, p.Spec, conn.Addr)
			return n + inOtherDatabases, err
		}
	}

	if info["used_memory"] == "" {
		return in, errors.New("INFO does not report used_memory")
	}
	limit, unknown := MemoryLimit(conn.Addr, info)
	if unknown != "" {
		in.UnknownLimit = unknown
		return in, nil
	}

	limit.BytesNeeded = func(d target.DataToAdd) int64 {
		counterBytes := d.Counters * float64(entryOverheadBytes+sizeClass(keyLen+len(target.CounterSuffix)+2))
		if d.Records > 0 {
			// Each server buffers this many values. The division cancels the factor share below.
			d.Records += bufferedValues / share
		}
		return int64(share * (counterBytes + d.Bytes(func(value int) int {
			return KeyBytes(KeyShape{NameBytes: keyLen + len(target.CounterSuffix), ValueBytes: value, Fields: d.Fields, Expires: d.Expires})
		})))
	}
	in.Limits = []target.Limit{limit}
	return in, nil
}

// MemoryLimit returns the limit of the server at addr, without BytesNeeded, or else the reason why INFO does not reveal it.
func MemoryLimit(addr string, info serverinfo.Table) (limit target.Limit, unknown string) {
	if info["headroom_data_on_devices"] == "1" { // maxmemory describes either the index or one device
		return limit, "a Headroom node reports the space on its devices only over its own protocol"
	}

	limit = target.Limit{Server: addr, Name: "maxmemory with policy " + info["maxmemory_policy"], Effect: target.Evicts,
		Used: info.IntOrZero("used_memory") - info.IntOrZero("mem_not_counted_for_evict"), Max: info.IntOrZero("maxmemory")}
	if threshold := info.IntOrZero("headroom_evict_memory"); threshold > 0 { // a node's maxmemory only stops writes
		limit.Name = "evict-used"
		limit.Max = threshold
	} else if limit.Max == 0 {
		limit.Name = "machine memory"
		limit.Max = info.IntOrZero("total_system_memory")
		limit.Effect = target.ExhaustsMemory
	} else if info["maxmemory_policy"] == "noeviction" {
		limit.Effect = target.StopsWrites
	}
	if limit.Max == 0 {
		return limit, "the server reports no memory limit"
	}

	// On a very small server, the cap of an eighth takes precedence over minReserveBytes.
	limit.Reserve = min(max(limit.Max/20, minReserveBytes), maxReserveBytes, limit.Max/8)
	limit.Max -= limit.Reserve
	return limit, ""
}

// KeyShape describes a string or a hash.
type KeyShape struct {
	NameBytes, ValueBytes int
	Fields                int // zero for a string
	Expires               bool
}

// KeyBytes returns an upper bound on the memory that a server uses for a key.
func KeyBytes(k KeyShape) int {
	bytes := entryOverheadBytes + sizeClass(k.NameBytes+2)
	if k.Expires {
		bytes += expiryOverheadBytes
	}
	parts := max(1, k.Fields)
	return bytes + k.Fields*fieldOverheadBytes + parts*sizeClass(k.ValueBytes/parts+stringOverheadBytes)
}

// sizeClass rounds n up to jemalloc's next size class. There are four for each doubling, at least 16 bytes apart.
func sizeClass(n int) int {
	nextPowerOfTwo := 1 << bits.Len(uint(n-1))
	step := max(16, nextPowerOfTwo/8)
	return (n + step - 1) / step * step
}

// countKeys returns the number of keys in the database of s.
func countKeys(ctx context.Context, s *target.Spec, addr string) (int64, error) {
	c, err := Connect(ctx, s, addr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	replies, err := c.DoAll([]string{"DBSIZE"})
	if err != nil {
		return 0, fmt.Errorf("DBSIZE: %w", err)
	}
	return strconv.ParseInt(replies[0].Text, 10, 64)
}

// EvictionCount reads how many keys were evicted since the server's start.
func (protocol) EvictionCount(rw *bufio.ReadWriter) (int64, error) {
	r, err := query(rw, "INFO", "stats")
	if err = errors.Join(err, r.err); err != nil {
		return 0, err
	}
	if n, ok := serverinfo.ParseRedis(r.text).Int("evicted_keys"); ok {
		return n, nil
	}
	return 0, errors.New("redis: INFO does not report evicted_keys")
}
