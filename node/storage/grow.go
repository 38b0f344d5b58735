package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"time"

	"headroom/node/disk"
	"headroom/node/sizing"
)

// A log with LogConfig.Grows is one file that starts at MinDeviceSize and grows with the live records, so that it
// stays half full. Defragmentation works as on any device. The file does not shrink; later writes reuse its blocks.
//
// A step of growth allocates the space, syncs the file, stores the number of blocks in NAME.blocks, and only then uses
// the blocks. A crash within a step leaves unwritten blocks at the end, which the next Open adopts. A file with fewer
// blocks than NAME.blocks says has been truncated.
//
// While the file system has no space, the log is a device of fixed size: writes stop at StopWritesPct, and the
// reserved blocks keep deletes working. Growth is retried every flushInterval.

const (
	// GrowingWriteBlock is the write block size of a log that grows. It holds a value of 1 MiB in one piece.
	GrowingWriteBlock = 1<<20 + 64<<10
	// maxBurstBlocks limits the blocks that are added because writes had to wait for free ones.
	maxBurstBlocks = 64
	// growthStepDivisor makes a step 1/32 of the file, so that a large file takes few syncs and extents.
	growthStepDivisor = 32
)

// canGrowLocked reports whether the device is expected to grow before it is full.
func (v *volume) canGrowLocked() bool { return v.log.cfg.Grows && !v.growthFailed }

// runGrowth grows the device as needed, until ctx ends.
func (v *volume) runGrowth(ctx context.Context) {
	t := time.NewTicker(flushInterval)
	defer t.Stop()
	for {
		v.grow()
		select {
		case <-ctx.Done():
			return
		case <-v.growDue:
		case <-t.C:
		}
	}
}

// grow adds the blocks that the live records call for, or as many as fit into the file system.
func (v *volume) grow() {
	v.mu.Lock()
	have := len(v.blocks)
	forRecords := int((v.liveBytes + v.tailBytes) * sizing.LogGrowthFactor / int64(v.blockCapacity()))
	want := minBlocks + forRecords + v.maxFragments + int(min(v.stats.Overloads, maxBurstBlocks))
	v.mu.Unlock()

	step := max(want-have, have/growthStepDivisor)
	for have < want && step > 0 && !v.isFailed() {
		if v.growTo(have+step) == nil {
			have += step
		} else {
			step /= 2
		}
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	v.growthFailed = have < want
}

// growTo extends the device to the given number of blocks.
func (v *volume) growTo(blocks int) error {
	if err := disk.Grow(v.dev, v.blockOffset(uint32(blocks))); err != nil {
		return err
	}

	v.mu.Lock()
	v.appendSeq++ // makes the flush sync
	v.needsFullSync = true
	v.mu.Unlock()
	if err := v.flush(allAndSync); err != nil {
		return err
	}
	if err := v.log.saveBlockCount(blocks); err != nil {
		return err
	}

	// The slices may move. Only reads from the device use them without the lock, and this log serves none.
	v.mu.Lock()
	defer v.mu.Unlock()
	for n := len(v.blocks); n < blocks; n++ {
		v.blocks = append(v.blocks, block{})
		v.freeBlocks = append(v.freeBlocks, uint32(n))
	}
	v.inMemoryBits = append(v.inMemoryBits, make([]atomic.Uint64, blocks/64+1-len(v.inMemoryBits))...)
	return nil
}

func (l *log) blockCountFileName() string { return l.cfg.Name + ".blocks" }

// saveBlockCount writes NAME.blocks, which holds one u32.
func (l *log) saveBlockCount(blocks int) error {
	return disk.RewriteFile(l.cfg.Dir, l.blockCountFileName(), binary.LittleEndian.AppendUint32(nil, uint32(blocks)))
}

// loadBlockCount updates a superblock with the blocks that were added since it was written.
func (l *log) loadBlockCount(s *superblock) error {
	b, err := disk.ReadFile(l.cfg.Dir, l.blockCountFileName(), 4)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w", l.blockCountFileName(), err)
	}
	if len(b) == 4 {
		s.Blocks = max(s.Blocks, uint64(binary.LittleEndian.Uint32(b)))
	}
	return nil
}
