package daemon

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"headroom/node/sizing"
	"headroom/workloads/units"
)

const (
	// The default inflight-limit is a quarter of the memory limits, within these bounds. The lower bound is enough for
	// two of the largest requests of the Aerospike protocol.
	minInFlightBytes     = 32 << 20
	defaultInFlightBytes = 256 << 20
	// A derived memory limit leaves a quarter of the usable memory to everything else. In a small container it leaves
	// more: half of the usable memory, but at most smallMemoryReserve.
	smallMemoryReserve = 512 << 20
)

// memoryForRecords returns how much of the usable memory all namespaces together may take.
func memoryForRecords(usable int64) int64 {
	return usable - max(usable/4, min(usable/2, smallMemoryReserve))
}

// The bounds of a read-cache-size other than zero.
const (
	minReadCacheSize = 1 << 20
	maxReadCacheSize = 512 << 30
)

func (c *NamespaceConfig) validateReadCache() error {
	switch size := c.ReadCacheSize; {
	case size == nil || *size == 0:
		return nil
	case !c.readsFromDevices():
		return fmt.Errorf("namespace %q: read-cache-size has no effect on records in memory: remove it", c.Name)
	case *size < minReadCacheSize || *size > maxReadCacheSize:
		return fmt.Errorf("namespace %q: read-cache-size %v: must be 0, or %v to %v", c.Name, units.Bytes(*size),
			units.Bytes(minReadCacheSize), units.Bytes(maxReadCacheSize))
	}
	return nil
}

func (c *NamespaceConfig) readsFromDevices() bool { return len(c.Devices) > 0 && !c.InMemory }

// readCacheBytes returns the size of the namespace's read cache on a node with the given usable memory.
func (c *NamespaceConfig) readCacheBytes(usable int64) int64 {
	switch {
	case !c.readsFromDevices():
		return 0
	case c.ReadCacheSize != nil:
		return *c.ReadCacheSize
	}
	return sizing.ReadCacheBytes(usable)
}

// inFlightLimit returns the configured limit, or else the default for the given usable memory.
func (c *Config) inFlightLimit(usable int64) int64 {
	var recordMemory int64
	for i := range c.Namespaces {
		recordMemory += c.Namespaces[i].MemoryLimit
	}
	if slices.ContainsFunc(c.Namespaces, func(ns NamespaceConfig) bool { return ns.MemoryLimit == 0 }) {
		// A namespace has no explicit limit, so the default becomes a sixteenth of the usable memory, within the
		// bounds.
		recordMemory = usable / 4
	}
	return cmp.Or(c.InFlightLimit, min(max(recordMemory/4, minInFlightBytes), defaultInFlightBytes))
}

// memoryLimits sets the memory limits of the namespaces, and logs when their usage comes close to a limit.
type memoryLimits struct {
	*environment
	mu sync.Mutex // held while the limits change
}

// apply gives each namespace the memory-limit, evict-used and compression of its entry in next.
func (m *memoryLimits) apply(next map[string]*NamespaceConfig) {
	m.mu.Lock()
	for _, ns := range m.namespaces {
		c := ns.cfg
		to := next[ns.cfg.Name]
		c.MemoryLimit = to.MemoryLimit
		c.EvictUsed = to.EvictUsed
		c.Compression = to.Compression

		ns.store.SetCompression(c.Compression)
		ns.store.SetMemoryLimit(c.MemoryLimit)
		ns.Eviction.SetThreshold(c.EvictUsed)
		ns.memoryLimit.Store(c.MemoryLimit)
		ns.changedCfg.Store(&c)
	}
	m.mu.Unlock()
	m.deriveMemoryLimits()
}

// deriveMemoryLimits sets the limit of each namespace without a memory-limit. These namespaces share
// the memory that remains after the explicit limits, and each may use whatever the others have
// not used. The limits are set after the devices are read, so they never prevent stored data from being loaded.
func (m *memoryLimits) deriveMemoryLimits() {
	m.mu.Lock()
	defer m.mu.Unlock()
	usable := m.usableResources.Memory
	if usable == 0 { // the system does not report its memory
		return
	}

	total := memoryForRecords(usable)
	free := total
	held := make([]int64, len(m.namespaces)) // by namespace: its explicit limit, or else its current usage
	for i, ns := range m.namespaces {
		held[i] = ns.memoryLimit.Load()
		if held[i] == 0 {
			held[i] = ns.store.Stats().AllocatedBytes
		}
		free -= held[i]

		// The memory that records may not use covers a read cache of the default size, but not a larger one.
		free -= max(ns.cfg.readCacheBytes(usable)-sizing.ReadCacheBytes(usable), 0)
	}

	// Even if the others have taken everything, a namespace keeps an eighth of an equal share.
	for i, ns := range m.namespaces {
		if ns.memoryLimit.Load() != 0 {
			continue
		}
		c := *ns.currentConfig()
		c.MemoryLimit = max(held[i]+free, total/int64(8*len(m.namespaces)), minMemoryLimit)
		ns.store.SetMemoryLimit(c.MemoryLimit)
		ns.changedCfg.Store(&c)
	}
}

// warnIfMemoryShort warns if the process could run out of memory before its namespaces stop writes.
func (m *memoryLimits) warnIfMemoryShort() {
	sum := int64(0)
	for _, ns := range m.namespaces {
		sum += ns.cfg.MemoryLimit + ns.cfg.readCacheBytes(m.usableResources.Memory)
		if ns.cfg.MemoryLimit == 0 {
			m.log.Info("memory-limit is derived from the usable memory", "namespace", ns.cfg.Name,
				"memory_limit", units.Bytes(ns.currentConfig().MemoryLimit).Human(), "usable", units.Bytes(m.usableResources.Memory).Human())
		}
	}
	if has := m.usableResources.Memory; has > 0 && sum > has {
		m.log.Warn("the namespaces' memory limits exceed the memory available to this process, so it may be killed before writes stop; "+
			"lower memory-limit or read-cache-size",
			"memory_limit", units.Bytes(sum).Human(), "usable", units.Bytes(has).Human())
	}
}
