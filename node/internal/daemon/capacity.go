package daemon

import (
	"context"
	"time"

	"headroom/node/storage"
)

const (
	// capacityCheckInterval is the interval at which a node checks its usage. Even a device that is written at 1 GB/s
	// takes longer than this interval to go from the warning level to the limit.
	capacityCheckInterval = time.Second
	// A namespace warns at capacityWarnShare of the stop-writes threshold, which leaves an operator a tenth
	// of the capacity in which to act.
	capacityWarnShare = 0.9
)

// fullness is how close a namespace is to stopping writes.
type fullness uint8

const (
	hasFreeSpace fullness = iota
	nearlyFull
	writesStopped
)

// String returns the name that appears in logs and metrics.
func (f fullness) String() string { return [...]string{"roomy", "nearly full", "stopped"}[f] }

// fullness returns how close the namespace is to stopping writes.
func (ns *namespace) fullness() fullness {
	st := ns.store.Stats()
	return ns.fullnessAt(st, fullestResource(st, ns.store.Usages()))
}

func (ns *namespace) fullnessAt(st storage.Stats, fullest storage.Usage) fullness {
	// An LRU cache is meant to be full, and writes wait for its eviction.
	if ns.evictionPolicy() == policyLRU && !ns.Eviction.Stalled() && !ns.Eviction.IsSuspended() {
		return hasFreeSpace
	}
	return fullnessOf(st, fullest)
}

func fullnessOf(st storage.Stats, fullest storage.Usage) fullness {
	switch {
	case st.StopWrites:
		return writesStopped
	case fullest.Share() > capacityWarnShare:
		return nearlyFull
	}
	return hasFreeSpace
}

// fullestResource returns the one of usages that stops writes first. Without any limit, it returns the memory.
func fullestResource(st storage.Stats, usages []storage.Usage) storage.Usage {
	fullest := storage.Usage{Used: st.IndexBytes + st.DataBytes}
	for _, u := range usages {
		if u.Share() >= fullest.Share() {
			fullest = u
		}
	}
	return fullest
}

// resourceName returns the name of a resource in metrics and INFO.
func resourceName(u storage.Usage) string {
	if u.IsDevice {
		return "device"
	}
	return "memory"
}

// watchCapacity logs when a namespace becomes nearly full, stops writes or resumes them. It runs
// until ctx ends.
func (m *memoryLimits) watchCapacity(ctx context.Context) {
	runEvery(ctx, capacityCheckInterval, func() {
		m.deriveMemoryLimits()
		for _, ns := range m.namespaces {
			was := fullness(ns.loggedFullness.Load())
			is := ns.fullness()
			cause := ns.tombstoneSpaceMessage(is)
			causeIsNew := cause != "" && !ns.loggedTombstones
			if was != is || causeIsNew {
				ns.loggedFullness.Store(uint32(is))
				ns.loggedTombstones = cause != ""
				ns.logFullness(was, is, cause)
			}
		}
	})
}

func (ns *namespace) logFullness(was, is fullness, cause string) {
	log := ns.log.With("namespace", ns.cfg.Name)
	advice := "delete records, raise the limit, or add nodes"
	if ns.cfg.hasLog && fullestResource(ns.store.Stats(), ns.store.Usages()).IsDevice {
		advice, log = "the log cannot grow: free space in data-dir, or delete records", log.With("path", ns.paths[0])
	} else if cause != "" {
		advice, log = "wait, raise the limit, or add nodes", log.With("cause", cause)
	}
	switch {
	case is == writesStopped:
		log.Error("out of space: writes are rejected, reads and deletes continue; " + advice)
	case is == nearlyFull && was != writesStopped:
		log.Warn("nearly full: usage is above nine tenths of the stop-writes threshold; " + advice)
	default:
		log.Info("space is available again", "level", is.String())
	}
}
