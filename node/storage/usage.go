package storage

import (
	"headroom/node/cluster"
	"headroom/node/internal/slab"
	"headroom/node/record"
	"headroom/node/timer"
)

// Usage describes a resource that records fill: the memory limit, or a device.
type Usage struct {
	IsDevice bool
	Used     int64 // bytes in use
	Capacity int64 // bytes in use at which writes stop
	// StopPct is the configured percentage at which writes stop. Capacity corresponds to it,
	// even on a device so small that its reserved blocks stop writes earlier.
	StopPct int
	// Cost returns the bytes that a record with a body of the given stored size uses. Cost(0) is the
	// cost of a tombstone. The cost includes an equal share of the index.
	Cost func(size int) int64
}

// Share returns the usage as a share of the level at which writes stop. It is zero without a Capacity.
func (u Usage) Share() float64 {
	if u.Capacity == 0 {
		return 0
	}
	return float64(u.Used) / float64(u.Capacity)
}

// Usages returns the usage of the memory limit, if there is one, and of the fullest working device that cannot grow.
func (e *Engine) Usages() (list []Usage) {
	if limit := e.memory.Limit.Load(); limit > 0 {
		index := e.usedIndexBytes()
		perEntry := index / max(e.entryCount.Load(), 1)
		list = append(list, Usage{
			Used:     index + e.dataBytes.Load(),
			Capacity: limit / 100 * stopWritesPct,
			StopPct:  stopWritesPct,
			Cost:     func(size int) int64 { return perEntry + e.bodyMemory(uint32(size)) },
		})
	}

	fullest := Usage{IsDevice: true, Cost: func(size int) int64 { return int64(storedRecordSize(size)) }}
	for _, v := range e.volumes() {
		v.mu.Lock()
		used := v.usedLocked()
		capacity := v.nominalCapacity()
		isLimit := v.failure == nil && !v.canGrowLocked()
		v.mu.Unlock()

		if isLimit && float64(used)/capacity >= float64(fullest.Used)/float64(max(fullest.Capacity, 1)) {
			fullest.Used = used
			fullest.Capacity = int64(capacity)
			fullest.StopPct = e.log.cfg.StopWritesPct
		}
	}
	if fullest.Capacity > 0 {
		list = append(list, fullest)
	}
	return list
}

// A partition takes a whole segment for its first record, so a few thousand records would fill a very small namespace,
// and deleting some would free nothing. Below smallMemoryLimit, the free part of those segments therefore does not count
// as used. Partitions and entries count with fixed sizes. Raising those could stop writes after an upgrade.
const (
	smallMemoryLimit    = 8 * cluster.Partitions * segmentSize
	smallPartitionBytes = 256 + rowSize
	smallEntryBytes     = 44
)

// usedIndexBytes returns the part of the index that counts against the memory limit. The rest is at most one segment
// for each partition.
func (e *Engine) usedIndexBytes() int64 {
	size := e.indexBytes.Load()
	if limit := e.memory.Limit.Load(); limit == 0 || limit >= smallMemoryLimit {
		return size
	}

	partitions := e.usedPartitions.Load()
	filled := partitions*smallPartitionBytes + e.entryCount.Load()*smallEntryBytes
	return min(size, max(filled, size-partitions*segmentSize))
}

// TombstonePressure assumes that at least 1/minFreeDivisor of a resource is free, so that a few entries in a full namespace
// do not trigger expensive work.
const minFreeDivisor = 256

// TombstonePressure returns the space that the given number of tombstones take, divided by the space that is free before
// writes stop. It returns the highest value among the resources of Usages.
func (e *Engine) TombstonePressure(tombstones int64) (ratio float64) {
	for _, u := range e.Usages() {
		tombstoneBytes := tombstones * u.Cost(0)
		freeBytes := max(u.Capacity-u.Used, u.Capacity/minFreeDivisor, 1)
		ratio = max(ratio, float64(tombstoneBytes)/float64(freeBytes))
	}
	return ratio
}

// bodyMemory returns the memory that a body of the given size uses.
func (e *Engine) bodyMemory(size uint32) int64 {
	switch {
	case e.log == nil:
		return int64(slab.SlotSize(size))
	case e.log.cfg.InMemory:
		return int64(slab.SlotSize(size + slotPrefixSize))
	}
	return 0
}

// Sample calls fn for about n entries, tombstones included, or for all if there are no more than
// n. It selects them by digest and equally from all partitions, so the sample is uniform. fn gets
// the metadata as Search does, and the stored size of the body. It must not call the engine.
func (e *Engine) Sample(n int, fn func(m *record.Meta, size int)) {
	e.sampleEntries(n, func(en *entry, m *record.Meta) {
		m.Expiry = en.expiry
		fn(m, int(en.size))
	})
}

// sampleEntries calls fn for the entries that Sample selects, under their partition's lock.
func (e *Engine) sampleEntries(n int, fn func(en *entry, m *record.Meta)) {
	entries := e.entryCount.Load()
	if entries == 0 {
		return
	}

	// Digests are uniform, so a share of the positions holds about the same share of the entries.
	share := min(float64(n)/float64(entries), 1)
	end := Cursor(float64(scanEnd) * share)
	for p := range cluster.Partitions {
		for c := Cursor(0); c < end; {
			timer.Yield()
			c, _ = e.visitRange(p, c, end, entriesPerSearch, fn)
		}
	}
}
