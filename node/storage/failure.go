package storage

import (
	"errors"
	"slices"
	"syscall"

	"headroom/node/cluster"
	"headroom/node/disk"
)

// A device is marked failed when a write or sync fails, when reads fail repeatedly and at several offsets, when a
// request exceeds device-timeout, or when its file is deleted, replaced or truncated. The node then requests a new
// view, and reports that it holds no replica of the device's partitions.
//
// After a timeout, the device resumes once all overdue writes have succeeded. The wait between attempts grows to a
// minute if it keeps stalling. Any other failure needs a restart, because the device may have lost writes. A device
// that hangs repeatedly below the timeout is treated as stalled too. It is probed, and resumes after at least six
// timeouts without a hang, or as soon as a partition is unavailable. A full file system does not fail the device, but
// stops writes until a flush succeeds.
//
// A failure invalidates no record, because the device may hold the last copy and may work again. Its partitions only
// become inaccessible, until the device is back or the caller drops them.

// Access says whether the records of a partition can be used.
type Access uint8

const (
	// Online means that the partition's device is in use.
	Online Access = iota
	// Stalled means that the device has timed out. The index and the write buffers are kept, so that no record is
	// missing after ResumeDevice.
	Stalled
	// Absent means that the device has failed or was missing at startup. The partition reads as empty and rejects
	// writes. A later Open that finds the device recovers the records as after a crash.
	Absent
)

// Access returns the state of partition p. DropPartition makes it Online if any device works.
func (e *Engine) Access(p int) Access {
	if e.log == nil {
		return Online
	}
	switch v, _ := e.log.homeVolume(p); {
	case v == nil:
		return Absent
	case v.isDetached():
		return Stalled
	}
	return Online
}

// NumDevices returns the number of device slots, which exceeds every result of DeviceSlotOf.
func (e *Engine) NumDevices() int {
	if e.log == nil {
		return 1
	}
	return len(e.log.volumes)
}

// NumHealthyDevices counts the devices that work.
func (e *Engine) NumHealthyDevices() int {
	if e.log == nil {
		return 0
	}
	return len(e.log.healthySlots())
}

// MarkDeviceFailed marks a device failed although none of its requests returned an error: it hangs, or its file is gone.
// LogConfig.OnDeviceFailed is called as after a failed write.
func (e *Engine) MarkDeviceFailed(slot int, err error) {
	if v := e.log.volumes[slot]; v != nil {
		v.fail(err)
	}
}

// isStall reports whether a device with the given failure may resume. After any other error, the device may have lost
// writes that it had accepted.
func isStall(failure error) bool { return errors.Is(failure, disk.ErrStuck) }

// fail marks the device failed, and returns its failure. No further write is issued to it or acknowledged.
func (v *volume) fail(err error) error {
	v.mu.Lock()
	changed := v.failure == nil || (isStall(v.failure) && !isStall(err))
	if changed {
		v.failure = &DeviceError{Path: v.dev.Info().Path, Err: err}
		v.hasFailed.Store(true)
	}
	failure := v.failure
	v.flushCond.Broadcast()
	v.mu.Unlock()

	if changed && v.log.cfg.OnDeviceFailed != nil {
		v.log.cfg.OnDeviceFailed(int(v.slot), err)
	}
	return failure
}

func (v *volume) isDetached() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.detached
}

// DetachFailedDevices makes the partitions of all failed devices Stalled or Absent. From then on, Flush and
// DurablePosition ignore those devices, so the caller must have stopped acknowledging writes to them.
func (e *Engine) DetachFailedDevices() {
	for _, v := range e.volumes() {
		v.mu.Lock()
		failure := v.failure
		v.detached = failure != nil
		v.mu.Unlock()
		if failure == nil || isStall(failure) {
			continue
		}

		for _, p := range e.log.partitionsOnDevice(int(v.slot)) {
			e.unloadPartition(p)
		}
	}
}

// ResumeDevice puts a stalled device back into use, and flushes the records that were waiting for it. All writes that
// timed out must have ended; see disk.Guard.Resume. If the error wraps disk.ErrStuck, a later call may succeed.
func (e *Engine) ResumeDevice(slot int) error {
	v := e.log.volumes[slot]

	// The flush may have nothing to write, so a read tests the device.
	if err := v.dev.ReadAt(disk.AlignedBuffer(v.deviceBlockSize), 0); err != nil {
		return v.fail(err)
	}

	v.mu.Lock()
	if isStall(v.failure) {
		v.failure = nil
		v.detached = false
		v.hasFailed.Store(false)
	}
	v.mu.Unlock()

	if err := v.flush(allAndSync); !errors.Is(err, ErrDeviceFull) {
		return err
	}
	return nil
}

// ProbeDevice reads, writes and syncs a device, so that the caller can see whether it is slow or hangs. It does not put a
// stalled device back into use. All writes that timed out must have ended.
func (e *Engine) ProbeDevice(slot int) {
	v := e.log.volumes[slot]
	b := disk.AlignedBuffer(v.deviceBlockSize)
	err := v.dev.ReadAt(b, 0)
	if err == nil && v.deviceBlockSize <= volumeHeaderSize-probeOffset {
		err = v.dev.WriteAt(disk.AlignedBuffer(v.deviceBlockSize), probeOffset)
	}
	if err == nil {
		err = v.dev.Sync()
	}
	if err != nil && !errors.Is(err, syscall.ENOSPC) {
		v.fail(err)
	}
}

// ProbeWorkingDevices reads from each working device, so that the caller can time that. If withWrites is set, it also writes
// and syncs.
func (e *Engine) ProbeWorkingDevices(withWrites bool) {
	for _, d := range e.Devices() {
		switch v := e.log.volumes[d.Slot]; {
		case d.Err != nil:
		case withWrites:
			e.ProbeDevice(d.Slot)
		default:
			_ = v.dev.ReadAt(disk.AlignedBuffer(v.deviceBlockSize), 0) // errors are left to the reads of records
		}
	}
}

// probeOffset is the unused place, after the second superblock, to which ProbeDevice writes zeros.
const probeOffset = volumeHeaderSize * 3 / 4

func (l *log) isAbsent(p int) bool { return l.partitionHomes[p].Load()&homeAbsent != 0 }

func (l *log) hasAbsentPartitions() bool {
	for p := range cluster.Partitions {
		if l.isAbsent(p) {
			return true
		}
	}
	return false
}

// needsRecovery reports whether the device has failed while it holds valid records. The index does not describe them
// exactly, so the next Open must scan the device.
func (v *volume) needsRecovery() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.failure != nil && (v.liveBytes > 0 || slices.ContainsFunc(v.log.partitionsOnDevice(int(v.slot)), v.log.isAbsent))
}
