package redis

import (
	"bufio"
	"errors"
	"fmt"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/redisinfo"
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

func (protocol) Inspect(conn *stream.Conn, keyLen int, share float64) (in target.Inspection, err error) {
	replies, err := NewConsole(conn).Do([]string{"INFO", "memory"}, []string{"INFO", "keyspace"})
	if err != nil {
		return in, err
	}
	if err := FirstError(replies); err != nil {
		return in, fmt.Errorf("INFO: %w", err)
	}

	info := redisinfo.Parse(replies[0].Text + "\n" + replies[1].Text)
	for _, db := range info.Databases() {
		in.Records += db.IntOrZero("keys")
	}

	if info["used_memory"] == "" {
		return in, errors.New("INFO does not report used_memory")
	}
	if info["headroom_data_on_devices"] == "1" { // maxmemory describes either the index or one device
		in.UnknownLimit = "a Headroom node reports the space on its devices only over its own protocol"
		return in, nil
	}

	limit := target.Limit{Server: conn.Addr, Name: "maxmemory with policy " + info["maxmemory_policy"], Effect: target.Evicts,
		Used: info.IntOrZero("used_memory") - info.IntOrZero("mem_not_counted_for_evict"), Max: info.IntOrZero("maxmemory")}
	if limit.Max == 0 {
		limit.Name = "machine memory"
		limit.Max = info.IntOrZero("total_system_memory")
		limit.Effect = target.ExhaustsMemory
	} else if info["maxmemory_policy"] == "noeviction" {
		limit.Effect = target.StopsWrites
	}
	if limit.Max == 0 {
		in.UnknownLimit = "the server reports no memory limit"
		return in, nil
	}

	// On a very small server, the cap of an eighth takes precedence over minReserveBytes.
	limit.Reserve = min(max(limit.Max/20, minReserveBytes), maxReserveBytes, limit.Max/8)
	limit.Max -= limit.Reserve
	limit.BytesNeeded = func(d target.DataToAdd) int64 {
		keyBytes := entryOverheadBytes + target.SizeClass(keyLen+len(target.CounterSuffix)+2, 4)
		counterBytes := d.Counters * float64(keyBytes)
		if d.Records > 0 {
			// Each server buffers this many values. The division cancels the factor share below.
			d.Records += bufferedValues / share
		}
		if d.Expires {
			keyBytes += expiryOverheadBytes
		}
		parts := max(1, d.Fields)
		return int64(share * (counterBytes + d.Bytes(func(value int) int {
			return keyBytes + d.Fields*fieldOverheadBytes + parts*target.SizeClass(value/parts+stringOverheadBytes, 4)
		})))
	}
	in.Limits = []target.Limit{limit}
	return in, nil
}

// EvictionCount reads how many keys were evicted since the server's start.
func (protocol) EvictionCount(rw *bufio.ReadWriter) (int64, error) {
	r, err := query(rw, "INFO", "stats")
	if err = errors.Join(err, r.err); err != nil {
		return 0, err
	}
	if n, ok := redisinfo.Parse(r.text).Int("evicted_keys"); ok {
		return n, nil
	}
	return 0, errors.New("redis: INFO does not report evicted_keys")
}
