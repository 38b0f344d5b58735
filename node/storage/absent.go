package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
)

// An empty device in place of a known one may be its replacement, or may hide a volume that is not mounted yet. The
// engine cannot tell. Refusing to start would block a replacement, and forgetting the old device could lose the last
// copy of its records. So the engine uses the empty device, and remembers the other one in NAME.absent.
//
// A device that returns must be told from an outdated copy, such as a snapshot, which lacks writes and has deleted
// records. Every Open writes a new epoch to the superblocks. Each epoch is written to at most one device per slot, so
// the epoch identifies a device. A device that has the epoch of neither the last run nor an absent device is an
// outdated copy. For example:
//
//	epoch 7  Device A is in slot 0, and holds the partitions p and q.
//	epoch 8  A is not mounted, and an empty B takes slot 0. NAME.absent lists A with epoch 7, p and q.
//	         Both partitions are Absent: they read as empty, and reject writes.
//	         Another node serves p, so the caller drops p and refills it on B. No other node has q.
//	epoch 9  A is back in place of B. Its epoch matches the entry, so a scan recovers q.
//	         The records of p on A are ignored. NAME.absent lists B with epoch 8 and p.
//	         A copy of A from epoch 6 would have been rejected.
//
// Validity is thus decided for each partition. An entry has the values that stateFile.Homes had for the device's
// partitions, and a drop changes that value (log.holds). The engine never decides to drop an Absent partition;
// migrate/offline.go has the rule for that.
//
// A crash during Open can leave a device with either the old or the new epoch. If devices are absent or have
// returned, log.beginEpoch therefore first lists the present ones too, with both epochs. It removes those entries
// when all superblocks are written. uptime.go detects a copy that was made within one epoch.

// knownDevice describes a device that the engine has used. NAME.absent is a sequence of them, each stored
// little-endian, with the fields in this order.
type knownDevice struct {
	Magic [8]byte // absentMagic
	Sum   uint32  // CRC-32C of the following fields
	Set   uint64
	Slot  uint32
	// Epoch is the epoch of the device's superblock. It may be NextEpoch instead, if an Open was interrupted.
	Epoch, NextEpoch uint64
	Uptime           time.Duration // the device's uptime in Epoch
	// Homes is indexed by partition. For a partition on this device, it holds the value of stateFile.Homes with
	// homeAbsent set. It is zero for all other partitions. A partition stays on the device for as long as its value
	// in the state file is unchanged.
	Homes [cluster.Partitions]uint64
}

const (
	absentMagic     = "HDRMABS1"
	knownDeviceSize = 48 + 8*cluster.Partitions
	// maxEmptyAbsentDevices limits the remembered devices that hold no valid records. Such a device is remembered only
	// so that it is accepted when it returns. The others are limited by the number of partitions.
	maxEmptyAbsentDevices = 32
)

func (l *log) absentFileName() string { return l.cfg.Name + ".absent" }

// holds reports whether the valid records of partition p are on d.
func (l *log) holds(d *knownDevice, p int) bool {
	return d.Homes[p] == l.partitionHomes[p].Load()|homeAbsent
}

// partitionsHeldBy returns the partitions whose valid records are on d.
func (l *log) partitionsHeldBy(d *knownDevice) []int {
	return slices.DeleteFunc(l.partitionsOnDevice(int(d.Slot)), func(p int) bool { return !l.holds(d, p) })
}

// deviceCensus is the result of comparing the configured devices with the known ones.
type deviceCensus struct {
	absent, present []*knownDevice
	hasReturned     bool   // a present device has missed the last epoch
	file            []byte // the contents of NAME.absent
}

// takeCensus determines which known devices are present. supers has the superblock in each slot, or nil.
func (l *log) takeCensus(st *stateFile, supers []*superblock) (*deviceCensus, error) {
	if st == nil {
		return &deviceCensus{}, nil
	}
	c, err := l.loadKnownDevices(st)
	if err != nil {
		return nil, err
	}

	for _, s := range supers {
		if s == nil {
			continue
		}
		if err := l.recognizeDevice(c, s); err != nil {
			return nil, err
		}
	}

	l.markAbsentPartitions(c)
	return c, nil
}

// loadKnownDevices lists as absent the devices in NAME.absent, followed by the device that each slot had in the last run.
func (l *log) loadKnownDevices(st *stateFile) (*deviceCensus, error) {
	file, err := disk.ReadFile(l.cfg.Dir, l.absentFileName(), 2*cluster.Partitions*knownDeviceSize)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	uptimes, err := l.loadUptimes()
	if err != nil {
		return nil, err
	}

	c := &deviceCensus{file: file}
	for b := range slices.Chunk(file, knownDeviceSize) {
		d := new(knownDevice)
		_, err := binary.Decode(b, binary.LittleEndian, d)
		if err != nil || string(d.Magic[:]) != absentMagic || !hasValidChecksum(b) {
			return nil, fmt.Errorf("%s is corrupt: restore the file, or %s", l.absentFileName(), SetDataAsideAdvice)
		}
		if d.NextEpoch > st.Epoch { // that epoch never began, and another device may get it
			d.NextEpoch = d.Epoch
		}
		if d.Set == st.Set {
			c.absent = append(c.absent, d)
		}
	}

	// The last run's device holds the partitions of its slot, except those that are still on an absent device.
	for slot := range st.Slots {
		d := &knownDevice{Magic: [8]byte([]byte(absentMagic)), Set: st.Set, Slot: slot,
			Epoch: st.Epoch, NextEpoch: st.Epoch, Uptime: uptimes[slot]}
		for _, p := range l.partitionsOnDevice(int(slot)) {
			if !slices.ContainsFunc(c.absent, func(other *knownDevice) bool { return l.holds(other, p) }) {
				d.Homes[p] = st.Homes[p] | homeAbsent
			}
		}

		// An interrupted Open may not have written the new epoch to the device, so the previous epoch is valid too.
		// The exception is an Open that has already listed the devices in NAME.absent. Those entries have both epochs
		// and all the partitions, so d can only stand for a new device.
		isUnlisted := len(file) == 0 || len(l.partitionsHeldBy(d)) > 0
		if st.Phase == phaseOpening && isUnlisted {
			d.Epoch--
		}
		c.absent = append(c.absent, d)
	}
	return c, nil
}

// recognizeDevice moves the device with the superblock s from c.absent to c.present. It returns an error if the device
// is an outdated copy.
func (l *log) recognizeDevice(c *deviceCensus, s *superblock) error {
	device := l.cfg.Devices[s.Slot]
	matches := func(d *knownDevice) bool {
		// The records in a failed slot have been invalidated, so a device of any age is harmless there.
		epochFits := s.Epoch == d.Epoch || s.Epoch == d.NextEpoch || l.failedSlots[s.Slot]
		return d.Slot == uint32(s.Slot) && epochFits
	}

	// An interrupted Open can leave several entries for a device. At most one of them has partitions.
	var d *knownDevice
	for _, known := range c.absent {
		if matches(known) && (d == nil || len(l.partitionsHeldBy(known)) > 0) {
			d = known
		}
	}
	if d == nil {
		return fmt.Errorf("device %s is an older copy (epoch %d, expected %d): restore the newest copy, or %s",
			device.Info().Path, s.Epoch, l.epoch, SetDeviceAsideAdvice)
	}

	c.absent = slices.DeleteFunc(c.absent, matches)
	c.present = append(c.present, d)
	c.hasReturned = c.hasReturned || s.Epoch != l.epoch

	// The known uptime applies only to d.Epoch, and only to valid records. Zero skips the check.
	if s.Epoch != d.Epoch || l.failedSlots[s.Slot] {
		d.Uptime = 0
	}
	d.Epoch = s.Epoch
	d.NextEpoch = l.epoch + 1 // beginEpoch is about to write it
	return checkUptime(device, d)
}

// markAbsentPartitions makes the partitions of the absent devices Absent. Of the absent devices without partitions,
// it keeps only the newest maxEmptyAbsentDevices.
func (l *log) markAbsentPartitions(c *deviceCensus) {
	numEmpty := 0
	for i, d := range slices.Backward(c.absent) {
		partitions := l.partitionsHeldBy(d)
		for _, p := range partitions {
			l.partitionHomes[p].Or(homeAbsent)
		}
		l.recovery.LostPartitions = append(l.recovery.LostPartitions, partitions...)

		if len(partitions) > 0 {
			continue
		}
		if numEmpty++; numEmpty > maxEmptyAbsentDevices {
			c.absent = slices.Delete(c.absent, i, i+1)
		}
	}
}

// saveKnownDevices writes the devices to NAME.absent, unless it has them already.
func (l *log) saveKnownDevices(c *deviceCensus, devices []*knownDevice) error {
	var file []byte
	for _, d := range devices {
		file = append(file, encodeWithChecksum(d)...)
	}
	if bytes.Equal(file, c.file) {
		return nil
	}

	if err := disk.RewriteFile(l.cfg.Dir, l.absentFileName(), file); err != nil {
		return fmt.Errorf("store %s: %w", l.absentFileName(), err)
	}
	c.file = file
	return nil
}
