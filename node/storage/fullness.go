package storage

import "headroom/node/record"

// Fullness returns how full partition p's storage would be if extra bytes were added, where 1 is the level at which writes stop.
// It returns the higher of the values for the memory limit and for the partition's device, or zero if there is neither.
func (e *Engine) Fullness(p, extra int) (f float64) {
	if limit := e.memory.Limit.Load(); limit > 0 {
		used := e.usedIndexBytes() + e.dataBytes.Load()
		if !e.GetMayBlock() { // bodies are in memory
			used += int64(extra)
		}
		f = float64(used) * 100 / (float64(limit) * stopWritesPct)
	}
	if e.log == nil {
		return f
	}
	v, _ := e.log.homeVolume(p)
	if v == nil {
		return f
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.canGrowLocked() && !v.fileSystemFull {
		return f
	}
	return max(f, float64(v.usedLocked()+int64(extra))/v.capacityLocked())
}

// capacityLocked returns the number of live bytes at which clients' writes stop.
func (v *volume) capacityLocked() float64 {
	if v.fileSystemFull { // the file system has no space
		return float64(max(v.usedLocked(), 1))
	}
	return v.nominalCapacity()
}

// nominalCapacity is like capacityLocked, but assumes that the file system has space. On a small
// device, or with a high StopWritesPct, writes reach the reserved blocks before they reach StopWritesPct.
func (v *volume) nominalCapacity() float64 {
	configuredPct := len(v.blocks) * v.log.cfg.StopWritesPct // in percent of a block, like usablePct
	return float64(min(configuredPct, v.usablePct())) * float64(v.blockCapacity()) / 100
}

// usablePct returns the space that defragmentation can provide for clients' writes, in percent of a block. For
// example, 900 stands for the capacity of nine blocks.
func (v *volume) usablePct() int {
	return max(len(v.blocks)-reservedBlocks, 1) * maxSparsePct
}

// usedLocked returns the usage that is compared with the stop-writes threshold. It is the live bytes plus the
// tails, the unused ends of blocks that defragmentation cannot free. Tails count only as far as they exceed the
// spare space above the threshold.
func (v *volume) usedLocked() int64 {
	spare := int64(v.usablePct())*int64(v.blockCapacity())/100 - int64(v.nominalCapacity())
	return v.liveBytes + max(v.tailBytes-spare, 0)
}

// BodySize returns the length of a record's body in bytes, or zero if there is none. It reads no device. For a
// compressed record it returns an estimate of the original length, within 0.2 % times the record's compression ratio.
func (e *Engine) BodySize(d *record.Digest) int {
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if !exists {
		return 0
	}
	return en.originalSize()
}
