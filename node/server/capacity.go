package server

import (
	"cmp"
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
	// memoryStopShare is the share of a memory limit at which package storage stops writes.
	memoryStopShare = 0.9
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

// fullnessOf returns the fullness of a namespace, from its memory and devices.
func fullnessOf(cfg *NamespaceConfig, st storage.Stats, devices []storage.DeviceStats) fullness {
	switch {
	case st.StopWrites:
		return writesStopped
	case stopWritesShare(cfg, st, devices) > capacityWarnShare:
		return nearlyFull
	}
	return hasFreeSpace
}

// stopWritesShare returns the usage as a share of the stop-writes threshold, for the memory limit or the
// fullest device.
func stopWritesShare(cfg *NamespaceConfig, st storage.Stats, devices []storage.DeviceStats) float64 {
	return highestUsageRatio(cfg, st, devices, memoryStopShare, float64(cmp.Or(cfg.StopWritesUsed, storage.DefaultStopWritesPct))/100)
}

// highestUsageRatio returns the highest ratio of usage to threshold among a namespace's memory and its working devices.
// The memory threshold is ofMemory times the memory limit, and a device's threshold is ofDevice times its size.
func highestUsageRatio(cfg *NamespaceConfig, st storage.Stats, devices []storage.DeviceStats, ofMemory, ofDevice float64) (share float64) {
	if cfg.MemoryLimit > 0 {
		share = float64(st.IndexBytes+st.DataBytes) / (ofMemory * float64(cfg.MemoryLimit))
	}
	for _, d := range devices {
		if d.Err == nil && d.SizeBytes > 0 {
			share = max(share, float64(d.UsedBytes)/(ofDevice*float64(d.SizeBytes)))
		}
	}
	return share
}

// watchCapacity logs when a namespace becomes nearly full, stops writes or resumes them. It runs
// until ctx ends.
func (n *Node) watchCapacity(ctx context.Context) {
	runEvery(ctx, capacityCheckInterval, func() {
		n.deriveMemoryLimits()
		for _, ns := range n.namespaces {
			was := fullness(ns.loggedFullness.Load())
			is := fullnessOf(ns.currentConfig(), ns.store.Stats(), ns.store.Devices())
			cause := n.tombstoneSpaceMessage(ns, is)
			if was != is || cause != "" && !ns.loggedTombstones {
				ns.loggedFullness.Store(uint32(is))
				ns.loggedTombstones = cause != ""
				n.logFullness(ns, was, is, cause)
			}
		}
	})
}

func (n *Node) logFullness(ns *namespace, was, is fullness, cause string) {
	log := n.log.With("namespace", ns.cfg.Name)
	advice := "delete records, raise the limit, or add nodes"
	if cause != "" {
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
