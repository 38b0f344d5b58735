package target

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"strconv"
)

// Configured is a Target that reports the client settings that affect a measurement. They
// are recorded in the run folder, so they include no credentials.
type Configured interface {
	Settings() map[string]string
}

// putReplaces describes the put semantics that all drivers share.
const putReplaces = "replaces the record"

// Settings implements Configured.
func (h *Headroom) Settings() map[string]string {
	s := map[string]string{
		"client":        "headroom/node/client",
		"connections":   strconv.Itoa(len(h.clients)) + " per node, multiplexed",
		"transport":     cmp.Or(string(h.transport), "auto"),
		"read_retries":  "until the deadline",
		"write_retries": "until the deadline, if the write was certainly not applied",
		"put":           putReplaces,
		"batch":         "one request per node, concurrently",
	}
	if h.cfg.ReadFrom != (ReadFrom{}) {
		s["read_from"] = h.cfg.ReadFrom.String()
	}
	return s
}

// Settings implements Configured.
func (s *Stream) Settings() map[string]string {
	protocol, batch := "", "single commands in one write"
	switch c := s.codec().(type) {
	case *redis:
		if protocol = "RESP2"; !c.singly {
			batch = "MGET and MSET; pipelined SETs with a TTL"
		}
	case memcached:
		protocol = "memcached meta commands"
	case memcachedClassic:
		protocol = "memcached text commands"
	case *memcachedBinary:
		protocol = "memcached binary protocol"
	}
	if s.proxy {
		protocol += ", through a proxy"
	}
	return map[string]string{
		"client":            "built in, " + protocol,
		"connections":       strconv.Itoa(s.cfg.Connections) + " per lane and server, pipelined",
		"connect_timeout":   openTimeout.String(),
		"reconnect_backoff": fmt.Sprintf("%v to %v", redialMin, redialMax),
		"read_retries":      "until the deadline while unsent; none once sent",
		"write_retries":     "until the deadline while unsent; none once sent",
		"put":               putReplaces,
		"batch":             batch,
		"tls":               onOff(s.cfg.TLS != nil),
	}
}

// Settings implements Configured.
func (c *redisCluster) Settings() map[string]string {
	settings := c.node(c.cfg.Addrs[0]).Settings()
	if c.shards != nil {
		settings["sharding"] = fmt.Sprintf("by the client, CRC16 of the key over %d independent servers", len(c.shards))
		return settings
	}
	if c.cfg.Sentinel != "" {
		settings["failover"] = fmt.Sprintf("polls each Sentinel every %v; a write rejected with READONLY waits for the new primary", sentinelEvery)
		return settings
	}
	settings["redirects"] = fmt.Sprintf("MOVED and ASK, at most %d", hopsMax)
	settings["slot_refresh"] = fmt.Sprintf("after a redirect, an error or a stall, at most every %v", slotsEvery)
	settings["read_from"] = "masters"
	return settings
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// moduleVersion returns the version of a dependency of this program.
func moduleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == path {
				return m.Version
			}
		}
	}
	return "(unknown version)"
}
