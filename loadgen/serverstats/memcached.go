package serverstats

import (
	"maps"

	"headroom/loadgen/probe"
	"headroom/loadgen/result"
)

// memcachedReading interprets the snapshot of the server at addr.
func memcachedReading(addr string, server *probe.Memcached, limits Limits) *Reading {
	stats := server.Stats
	r := newReading(result.ProductMemcached, stats)
	r.Server.Version = stats["version"]
	r.Server.Cores = max(0, stats.Number("threads"))
	if limits.Cores > 0 {
		r.Server.Cores = min(r.Server.Cores, limits.Cores)
	}
	r.Server.Settings = stats.Select("threads", "limit_maxbytes")
	maps.Copy(r.Server.Settings, server.Settings.Select("evictions", "item_size_max", "maxconns"))
	r.Server.Settings["replication"] = "none"
	r.Instance = shortHash(addr, server.Instance)

	r.CPUSec = stats.Number("rusage_user", "rusage_system")
	r.BusySec = r.CPUSec
	r.NetInBytes, r.NetOutBytes = stats.Number("bytes_read"), stats.Number("bytes_written")

	g := &r.Gauges
	g.UsedBytes = int64(stats.Number("bytes"))
	g.Evicted = int64(stats.Number("evictions"))
	g.Members = 1
	g.ViewKey = r.Instance
	r.markNotMeasured(true, "resident memory: memcached reports only the bytes of its items")
	return r.markMissingStats(limits)
}
