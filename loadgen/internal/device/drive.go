package device

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"headroom/node/cgroup"
	"headroom/node/disk"
	"headroom/node/disk/class"
	"headroom/node/disk/profile"
	"headroom/node/linux"
	"headroom/workloads/units"
)

// Drive describes the drive below a device. That of an emulated device has only a class.
type Drive struct {
	Class class.Class

	bytes  float64 // the capacity, or zero if it is unknown
	limits cgroup.IOLimits
	// counters returns the bytes that the drive has read or written. It is nil if the kernel does not count them.
	counters func(profile.Op) float64
	// hasFilesystem reports that the device is a file. A file system may accept O_DIRECT, and still use a cache.
	hasFilesystem bool
	// looksCached reports that the class or the latency of the device is that of memory.
	looksCached bool
}

// InspectDrive returns the drive of class c that the facts describe.
func InspectDrive(f *class.Facts, c class.Class) Drive {
	d := Drive{Class: c, hasFilesystem: f.Filesystem != "", looksCached: c == class.Tmpfs || f.Probe != nil && f.Probe.IndicatesCache()}
	if f.SysPath == "" {
		return d
	}

	read := func(name string) string { return linux.ReadAttribute(filepath.Join(f.SysPath, name)) }
	sectorsToBytes := func(name string, field int) float64 {
		fields := strings.Fields(read(name))
		if field >= len(fields) {
			return 0
		}
		sectors, _ := strconv.ParseFloat(fields[field], 64) // zero after an error
		return sectors * sectorBytes
	}
	d.bytes = sectorsToBytes("size", 0)
	d.limits = cgroup.LimitsOfDrive(read("dev"))

	// The kernel splits and merges requests, so only their bytes can be compared. Counters that are still zero do not
	// work, as those of multipath NVMe drives on older kernels.
	statFields := [...]int{profile.Read: 2, profile.Write: 6}
	counters := func(op profile.Op) float64 { return sectorsToBytes("stat", statFields[op]) }
	if read("queue/iostats") != "0" && counters(profile.Read)+counters(profile.Write) > 0 {
		d.counters = counters
	}
	return d
}

func (d *Drive) countedBytes(op profile.Op) float64 {
	if d.counters == nil {
		return 0
	}
	return d.counters(op)
}

// whyCached returns why requests may not have reached the drive, or "" if they did. isCertain distinguishes evidence of a
// cache from a lack of evidence.
func (d *Drive) whyCached(op profile.Op, sent, counted float64) (why string, isCertain bool) {
	switch why = profile.WhyCached(op, sent, counted); {
	case d.counters != nil && why != "":
		return why, true
	case d.counters == nil && d.hasFilesystem && d.looksCached:
		return "the file system served the requests from memory or a cache", true
	case d.counters == nil && d.hasFilesystem:
		return profile.NoCounters, false
	case d.Class == class.Loop: // its counters include the requests that the page cache served
		return "the page cache may serve the file behind a loop device", false
	case d.looksCached:
		return profile.TooFast, false
	}
	return "", false
}

// isThrottled reports whether requests at the given rate came close to a limit of a cgroup.
func (d *Drive) isThrottled(r requests, rate float64) bool {
	iops, bandwidth := d.limits.Reads, d.limits.ReadBytes
	if r.op == profile.Write {
		iops, bandwidth = d.limits.Writes, d.limits.WriteBytes
	}
	isNear := func(v, limit float64) bool { return limit > 0 && v > limit/2 }
	return isNear(rate, iops) || isNear(rate*float64(r.size), bandwidth)
}

// hasSpareArea reports whether the drive may be flash that slows down once it has been overwritten.
func (d *Drive) hasSpareArea() bool { return d.Class != class.HDD && d.Class != class.Network }

// whyFresh is like profile.WhyFresh for a device of the given size on this drive.
func (d *Drive) whyFresh(written float64, size int64) string {
	// Flash uses the blocks that a test leaves free as a further spare area. SNIA's specification tests at least this share.
	const minTestedShare = 0.75

	switch {
	case !d.hasSpareArea():
		return ""
	case float64(size) < minTestedShare*d.bytes:
		return fmt.Sprintf("the test covered %s of a drive of %s, too little to precondition it", units.Bytes(size).Human(), units.Bytes(d.bytes).Human())
	}
	return profile.WhyFresh(written, float64(size))
}

// A CountingDevice compares the requests to a device with the kernel's counters for its drive.
type CountingDevice struct {
	disk.Device
	drive  *Drive
	sent   [profile.Sync]atomic.Int64 // the bytes of reads and writes
	before [profile.Sync]float64      // the drive's counters at the start
}

// Count starts to count the requests to dev, which is on this drive.
func (d *Drive) Count(dev disk.Device) *CountingDevice {
	return &CountingDevice{Device: dev, drive: d, before: [...]float64{d.countedBytes(profile.Read), d.countedBytes(profile.Write)}}
}

// ReadAt implements disk.Device.
func (c *CountingDevice) ReadAt(p []byte, off int64) error {
	defer c.sent[profile.Read].Add(int64(len(p)))
	return c.Device.ReadAt(p, off)
}

// WriteAt implements disk.Device.
func (c *CountingDevice) WriteAt(p []byte, off int64) error {
	defer c.sent[profile.Write].Add(int64(len(p)))
	return c.Device.WriteAt(p, off)
}

// WhyCached returns why the requests so far may not have reached the drive, or "" if they did. isCertain distinguishes
// evidence of a cache from a lack of evidence.
func (c *CountingDevice) WhyCached() (why string, isCertain bool) {
	for _, op := range []profile.Op{profile.Read, profile.Write} {
		if why, isCertain = c.drive.whyCached(op, float64(c.sent[op].Load()), c.drive.countedBytes(op)-c.before[op]); why != "" {
			break
		}
	}
	return why, isCertain
}
