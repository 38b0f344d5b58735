package check

import "strings"

// storeTerms holds the parts of remedies that name a store's own settings and commands.
type storeTerms struct {
	dataLimit       string // the setting that limits the data
	enableEviction  string // a clause that says how to enable eviction
	connectionLimit string // the setting that limits the connections
	closeLeaks      string // the remedy for leaked connections
	otherRejections string // the remedy for writes that are rejected although memory is available
}

// terms returns the terms of the observed store.
func (cl *Cluster) terms() storeTerms {
	t := &cl.CurrentCluster
	system, _, _ := strings.Cut(t.System, " ")
	switch {
	case cl.IsRedis:
		return storeTerms{
			dataLimit:       "maxmemory",
			enableEviction:  "set maxmemory-policy",
			connectionLimit: "maxclients",
			closeLeaks:      "Find the client that leaks them (CLIENT LIST), or close idle ones with timeout.",
			otherRejections: "INFO errorstats has the cause: OOM (maxmemory), MISCONF (the disk), NOREPLICAS (min-replicas-to-write) " +
				"or READONLY (a client writes to a replica).",
		}
	case system == "memcached" || t.Store.Name == "memcached":
		return storeTerms{
			dataLimit:       "-m",
			enableEviction:  "remove -M",
			connectionLimit: "-c",
			closeLeaks:      "Find the client that leaks them (stats conns), or close idle ones with -o idle_timeout.",
			otherRejections: "If stats shows store_too_large, raise -I or store smaller values. For store_no_memory, raise -m or remove -M.",
		}
	case t.Store.Name == "aerospike":
		return storeTerms{
			dataLimit:       "data-size, or the devices",
			enableEviction:  "set evict-used-pct",
			connectionLimit: "proto-fd-max",
			closeLeaks:      "Find the client that leaks them.",
			otherRejections: "The namespace's statistics have the cause: stop_writes, clock_skew_stop_writes, " +
				"fail_record_too_big (max-record-size) or fail_key_busy (a hot key).",
		}
	}
	return storeTerms{ // Headroom
		dataLimit:       "memory-limit or device-size",
		enableEviction:  "set evict-used",
		connectionLimit: "see its configuration",
		closeLeaks:      "Find the client that leaks them.",
		otherRejections: "Find the cause of the rejected writes in the server's log: its disk, its replicas or its clock.",
	}
}
