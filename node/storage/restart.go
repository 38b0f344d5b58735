package storage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"headroom/node/disk"
	"headroom/node/record"
)

// Recovery describes the state in which Open found the devices.
type Recovery struct {
	Fresh          bool  // the devices were empty
	Clean          bool  // the last process closed them properly
	WarmStart      bool  // the index was loaded from NAME.index, without a scan
	IndexErr       error // why NAME.index could not be loaded after a clean shutdown, or nil
	Records        int64 // record versions read by the scan
	TornRegions    int   // regions that the last crash left half written
	CorruptRegions int   // corrupt regions
	// MaybeTornRegions counts the corrupt regions in blocks without a live record, after a crash. The crash may have
	// interrupted the reuse of such a block, which is indistinguishable from corruption.
	MaybeTornRegions int
	// UnreadableSectors counts the sectors that could not be read. They count as CorruptRegions, too.
	UnreadableSectors int
	// LostSlots are devices that are gone or were replaced by empty ones. LostPartitions lists the Absent partitions,
	// including those of devices that have been gone since an earlier start.
	LostSlots      []int
	LostPartitions []int
	// SuspectPartitions lists the partitions of devices with corruption that cannot be traced to particular records. Older
	// versions of some of their records may have reappeared.
	SuspectPartitions []int
	// PartitionsToRepair lists the partitions with records that are known to be unreadable.
	PartitionsToRepair []int
	// DictionaryErr is why a dictionary file could not be used, or nil. RecordsWithoutDictionary counts the records that are
	// unavailable because neither file has their dictionary.
	DictionaryErr            error
	RecordsWithoutDictionary int64
}

// Recovery describes the recovery that Open performed.
func (e *Engine) Recovery() Recovery {
	if e.log == nil {
		return Recovery{Fresh: true}
	}
	return e.log.recovery
}

// Check runs the part of Open that decides whether the devices and the directory belong together. It only reads them.
func Check(cfg LogConfig) error {
	_, err := new(Engine).identifyDevices(cfg)
	return err
}

// identifiedDevices is the result of identifyDevices. Its slices have an element for each slot.
type identifiedDevices struct {
	state  *stateFile    // nil at the first start
	supers []*superblock // nil for a missing or empty device
	fresh  []bool        // true where supers is nil, so that there is nothing to scan
	census *deviceCensus
}

// identifyDevices creates e.log. It rejects a foreign or outdated device, which would be served as if it were current.
func (e *Engine) identifyDevices(cfg LogConfig) (*identifiedDevices, error) {
	cfg = cfg.withDefaults()
	l := &log{cfg: cfg, volumes: make([]*volume, len(cfg.Devices)), buffers: new(sync.Pool), blockBuffers: new(sync.Pool)}
	e.log = l
	l.reapState.cutoffs = e.Cutoffs
	if err := l.checkConfig(); err != nil {
		return nil, err
	}
	e.blockPositionBits = cfg.blockPositionBits()

	st, err := l.loadState()
	if err != nil {
		return nil, err
	}
	supers, err := l.loadSuperblocks(st)
	if err != nil {
		return nil, err
	}
	fresh, err := l.matchDevices(st, supers)
	if err != nil {
		return nil, err
	}
	census, err := l.takeCensus(st, supers)
	if err != nil {
		return nil, err
	}

	return &identifiedDevices{st, supers, fresh, census}, e.loadDeadFile()
}

// openLog recovers the engine from its devices. It changes neither them nor the state file before beginEpoch, so a
// start that is rejected or interrupted until then can be repeated. loadDictionaries may already have
// removed or renamed unusable dictionary files.
func (e *Engine) openLog(cfg LogConfig) error {
	found, err := e.identifyDevices(cfg)
	if err != nil {
		return err
	}
	l := e.log
	st := found.state

	// The entries of the index refer to dictionaries.
	if err := e.loadDictionaries(st); err != nil {
		return err
	}

	// A clean shutdown says nothing about a device that missed the last run, or whose epoch cannot be read.
	sameDevices := len(l.badSuperblockSlots) == 0 && !found.census.hasReturned
	l.recovery.Fresh = st == nil
	l.recovery.Clean = st != nil && st.Phase == phaseClean && sameDevices

	l.createVolumes(found.supers)
	if err := e.recoverIndex(found.fresh); err != nil {
		return err
	}
	e.classifyBlocks()

	// Blocks are numbered from the new epoch, so no seq repeats, not even one of a block that the crash lost.
	l.seq.Store((l.epoch + 1) << epochShift)
	if cfg.Grows { // an empty file may have replaced a larger one
		if err := l.saveBlockCount(len(l.volumes[0].blocks)); err != nil {
			return err
		}
	}
	if err := l.beginEpoch(found.census); err != nil {
		return err
	}
	l.removeIndexFile()
	if err := l.reserveDeadFile(); err != nil {
		return err
	}

	// These steps come last because they may append records.
	e.resolveLostDictionaries()
	l.recovery.PartitionsToRepair = e.partitionsWithCorruptRecords()
	return e.rebalanceAtOpen()
}

// createVolumes creates a volume for each device that is present.
func (l *log) createVolumes(supers []*superblock) {
	for slot, d := range l.cfg.Devices {
		if d == nil {
			continue
		}

		v := newVolume(l, slot, d, l.cfg.WriteBlock)
		if s := supers[slot]; s != nil {
			v.previousEpoch, v.crashes = s.Epoch, s.Crashes

			// The stored records are padded to the original block size. With a smaller one, that padding would look corrupt.
			v.deviceBlockSize = max(v.deviceBlockSize, int(s.DeviceBlock))
		}
		l.volumes[slot] = v
		l.presentVolumes = append(l.presentVolumes, v)
	}

	for _, slot := range l.badSuperblockSlots {
		l.volumes[slot].unreadableSectors.Add(1)
	}
}

// recoverIndex loads the saved index if it describes the devices, and scans them otherwise. The saved index only
// saves time, so a failure to load it does not fail the start.
func (e *Engine) recoverIndex(fresh []bool) error {
	l := e.log
	needsBodies := l.cfg.InMemory // the index file has none
	lostRecords := slices.ContainsFunc(l.recovery.LostSlots, l.holdsPartitions)
	if l.recovery.Clean && !needsBodies && !lostRecords {
		l.recovery.IndexErr = e.loadIndex()
		l.recovery.WarmStart = l.recovery.IndexErr == nil
	}

	if l.recovery.WarmStart {
		return nil
	}
	return e.scanDevices(fresh)
}

// holdsPartitions reports whether the device in slot is the home of any partition. If it is lost, the stored index
// may list records that no device has.
func (l *log) holdsPartitions(slot int) bool { return len(l.partitionsOnDevice(slot)) > 0 }

func (e *Engine) partitionsWithCorruptRecords() (list []int) {
	for p := range e.shards {
		if e.shards[p].numCorrupt > 0 {
			list = append(list, p)
		}
	}
	return list
}

func (l *log) checkConfig() error {
	c := &l.cfg
	switch {
	case len(c.Devices) == 0 || len(c.Devices) > maxDeviceSlots:
		return fmt.Errorf("storage: %d devices: must be 1 to %d", len(c.Devices), maxDeviceSlots)
	case c.Dir == nil || c.NewID == nil || c.Name == "" || len(c.Name) > record.MaxNamespace:
		return errors.New("storage: a log needs a name, a directory and a source of ids")
	case c.Grows && (!c.InMemory || len(c.Devices) > 1):
		return errors.New("storage: a log that grows needs one device, and its bodies in memory")
	case c.StopWritesPct < 0 || c.StopWritesPct > 100:
		return errors.New("storage: the stop-writes mark must be 1 to 100 percent")
	}

	present := 0
	for _, d := range c.Devices {
		if d == nil {
			continue
		}
		present++

		if c.WriteBlock%d.BlockSize() != 0 || c.WriteBlock < 2*d.BlockSize() || c.WriteBlock > maxWriteBlock {
			return fmt.Errorf("device %s: the write block size %d must be a multiple of the device's block size %d, and at most %d",
				d.Info().Path, c.WriteBlock, d.BlockSize(), maxWriteBlock)
		}
		if minSize := MinDeviceSize(c.WriteBlock); d.Size() < minSize {
			return fmt.Errorf("device %s: %d bytes is too small; the minimum is %d (%d write blocks of %d); "+
				"set a larger device-size or a smaller write-block-size",
				d.Info().Path, d.Size(), minSize, minBlocks, c.WriteBlock)
		}
	}
	if present == 0 {
		return fmt.Errorf("namespace %s: none of its devices can be opened", c.Name)
	}
	return nil
}

// loadSuperblocks reads the newer intact superblock of each device. The element is nil for a missing or empty device.
func (l *log) loadSuperblocks(st *stateFile) ([]*superblock, error) {
	list := make([]*superblock, len(l.cfg.Devices))
	for i, d := range l.cfg.Devices {
		if d == nil {
			continue
		}
		s, unread, err := readSuperblock(d.Info().Path, d.BlockSize(), d.ReadAt)
		if err != nil {
			return nil, err
		}

		if s != nil && l.cfg.Grows {
			if err := l.loadBlockCount(s); err != nil {
				return nil, err
			}
		}

		// If the last epoch's superblock is unreadable, the device cannot be distinguished from an outdated copy of it.
		// It is accepted only if replicas can repair it: the bad sector makes all its partitions suspect.
		epochWasWritten := st != nil && st.Phase != phaseOpening
		if unread != nil && epochWasWritten && s.Epoch+1 == st.Epoch {
			if !l.cfg.Replicated {
				return nil, unread
			}
			s.Epoch, s.Crashes = st.Epoch, newCrashList(st.Epoch) // the older list may lack a crash
			l.badSuperblockSlots = append(l.badSuperblockSlots, i)
		}
		list[i] = s
	}
	return list, nil
}

// These remedies are for stored data that cannot be used. They never delete it, because it may be the last copy.
const (
	SetDeviceAsideAdvice = "start with an empty device, which the other nodes refill, " +
		"and keep this one until headroom-node status shows no unavailable partition"
	SetDataAsideAdvice = "start with an empty data-dir and empty devices, which the other nodes refill, " +
		"and keep the present ones until you have checked the records"
)

// foreignDeviceAdvice returns the remedy for a device that the state file does not list. Replicas can refill
// only a device of this namespace. If the device belongs to another namespace, as after a rename, emptying it
// on every node would destroy its records.
func (l *log) foreignDeviceAdvice(s *superblock, remedy string) string {
	if s.name() == l.cfg.Name {
		return remedy + ", or " + SetDeviceAsideAdvice
	}
	return fmt.Sprintf("if this is the same namespace, keep the name %s; to rename it, copy its records to other devices with backup and restore; "+
		"empty this device only if the records of %[1]s are not needed",
		s.name())
}

// matchDevices compares the devices with the state file. It returns which devices are new or empty, or an error if
// the devices cannot be used.
func (l *log) matchDevices(st *stateFile, supers []*superblock) (fresh []bool, err error) {
	for _, s := range supers {
		fresh = append(fresh, s == nil)
	}
	if st == nil {
		return fresh, l.createDeviceSet(supers)
	}

	if int(st.Slots) > len(supers) {
		return nil, fmt.Errorf("it has %d devices, but the configuration lists %d: list them all, including failed ones, or %s",
			st.Slots, len(supers), SetDataAsideAdvice)
	}

	l.setID = st.Set
	l.epoch = st.Epoch
	l.failedSlots = st.Failed
	l.everLarge.Store(st.Format >= formatLarge)
	for p := range l.partitionHomes {
		l.partitionHomes[p].Store(st.Homes[p])
	}

	for i, s := range supers {
		if i >= int(st.Slots) { // the device is newly added
			if s != nil {
				return nil, fmt.Errorf("device %s cannot be added to namespace %s, because it belongs to namespace %s of node %x: %s",
					l.cfg.Devices[i].Info().Path, l.cfg.Name, s.name(), s.Node, l.foreignDeviceAdvice(s, "choose another path"))
			}
			if l.cfg.Devices[i] == nil {
				return nil, fmt.Errorf("namespace %s: the new device (number %d) cannot be opened: check its path", l.cfg.Name, i+1)
			}
			continue
		}

		if s == nil { // the device is gone, or replaced by an empty one
			l.recovery.LostSlots = append(l.recovery.LostSlots, i)
			continue
		}
		if err := l.checkDevice(st, i, s); err != nil {
			return nil, err
		}
	}
	return fresh, nil
}

// createDeviceSet starts a namespace that has no state file. All devices must be empty: without the file's drop
// counts, valid records cannot be distinguished from dropped ones.
func (l *log) createDeviceSet(supers []*superblock) error {
	for i, s := range supers {
		if s != nil {
			return fmt.Errorf("device %s belongs to namespace %s of node %x, but %s in the data directory does not list it: %s",
				l.cfg.Devices[i].Info().Path, s.name(), s.Node, l.stateFileName(),
				l.foreignDeviceAdvice(s, "check that data-dir is right and is mounted, restore that file"))
		}
		if l.cfg.Devices[i] == nil {
			return fmt.Errorf("namespace %s: all devices are required at the first start, but some cannot be opened: check their paths",
				l.cfg.Name)
		}
	}

	l.setID = l.cfg.NewID()
	l.epoch = 0
	for p := range l.partitionHomes {
		l.partitionHomes[p].Store(uint64(p % len(supers)))
	}
	return nil
}

// checkDevice returns an error if the device in slot i cannot be the one that the state file describes.
func (l *log) checkDevice(st *stateFile, i int, s *superblock) error {
	d := l.cfg.Devices[i]
	path := d.Info().Path
	blocks := uint64(d.Size()-volumeHeaderSize) / s.WriteBlock
	switch {
	case s.Set != st.Set:
		return fmt.Errorf("device %s is foreign: it belongs to namespace %s of node %x: %s",
			path, s.name(), s.Node, l.foreignDeviceAdvice(s, "restore the original device"))
	case int(s.Slot) != i:
		return fmt.Errorf("device %s is number %d of its namespace, but another device has that place: list only the current one of the two",
			path, s.Slot+1)
	case s.WriteBlock != uint64(l.cfg.WriteBlock):
		return fmt.Errorf("device %s was created with write-block-size %d, but the configuration has %d: restore the setting, or %s",
			path, s.WriteBlock, l.cfg.WriteBlock, SetDeviceAsideAdvice)
	case int(s.DeviceBlock) < d.BlockSize():
		return fmt.Errorf("device %s was created with blocks of %d bytes and now has blocks of %d: %s",
			path, s.DeviceBlock, d.BlockSize(), SetDeviceAsideAdvice)
	case blocks < s.Blocks:
		return fmt.Errorf("device %s is truncated: it had %d write blocks and has room for %d: restore it, or %s",
			path, s.Blocks, blocks, SetDeviceAsideAdvice)
	case s.Epoch > st.Epoch:
		return fmt.Errorf("device %s (epoch %d) is newer than %s in the data directory (epoch %d): restore the matching file, or %s",
			path, s.Epoch, l.stateFileName(), st.Epoch, SetDataAsideAdvice)
	}
	return nil
}

// beginEpoch writes the next epoch to the state file, then to the superblocks, and then confirms it in the state
// file. After a crash between these steps, a device with the old epoch is thus not mistaken for an old copy.
func (l *log) beginEpoch(c *deviceCensus) error {
	l.saveMu.Lock()
	defer l.saveMu.Unlock()

	// The state file alone identifies the devices only if all of them have the previous epoch.
	if len(c.absent) > 0 || c.hasReturned || len(c.file) > 0 {
		if err := l.saveKnownDevices(c, slices.Concat(c.absent, c.present)); err != nil {
			return err
		}
	}

	l.epoch++
	if err := l.putStateLocked(phaseOpening); err != nil {
		return err
	}

	for _, v := range l.presentVolumes {
		// A device without live records is new, or may have failed and kept open blocks through a clean shutdown.
		if v.liveBytes == 0 {
			v.crashes = newCrashList(l.epoch)
		}

		s := superblock{
			Magic:       [8]byte([]byte(superblockMagic)),
			Format:      formatVersion,
			Set:         l.setID,
			Node:        l.cfg.Node,
			Epoch:       l.epoch,
			Slot:        v.slot,
			Slots:       uint16(len(l.volumes)),
			DeviceBlock: uint32(v.deviceBlockSize),
			WriteBlock:  uint64(v.writeBlockSize),
			Blocks:      uint64(len(v.blocks)),
			Crashes:     v.crashes,
		}
		copy(s.Name[:], l.cfg.Name)
		b := disk.AlignedBuffer(v.deviceBlockSize)
		copy(b, s.encode())

		// Epochs alternate between the two superblocks, so a torn write leaves the other one intact. The sync also
		// covers the records that a killed process wrote but never synced, and that the index now relies on.
		err := v.dev.WriteAt(b, int64(l.epoch%2)*volumeHeaderSize/2)
		if err == nil {
			err = v.dev.Sync()
		}
		if err != nil {
			return fmt.Errorf("device %s: %w", v.dev.Info().Path, err)
		}
		l.failedSlots[v.slot] = false
	}

	if err := l.putStateLocked(phaseOpen); err != nil {
		return err
	}
	return l.saveKnownDevices(c, c.absent)
}

// classifyBlocks classifies the blocks as used or free, oldest first. An empty block need not wait
// in pendingFree, because beginEpoch syncs the device before any block is reused.
func (e *Engine) classifyBlocks() {
	l := e.log
	for _, v := range l.presentVolumes {
		order := make([]uint32, len(v.blocks))
		for i := range order {
			order[i] = uint32(i)
		}
		slices.SortStableFunc(order, func(a, b uint32) int { return cmp.Compare(v.blocks[a].seq, v.blocks[b].seq) })

		for _, n := range order {
			if v.blocks[n].liveBytes == 0 {
				v.blocks[n].state = blockFree
				v.freeBlocks = append(v.freeBlocks, n)
				continue
			}
			v.blocks[n].state = blockUsed
		}
	}
}

func (e *Engine) closeDevices() (err error) {
	if e.log == nil {
		return nil
	}
	for _, v := range e.log.presentVolumes {
		v.batchReaders.close()
	}
	for _, d := range e.log.cfg.Devices {
		if d != nil {
			err = errors.Join(err, d.Close())
		}
	}
	return err
}

// Shutdown makes all records durable, stores the index and closes the engine. If it succeeds, the next Open need not
// scan the devices. The caller must have stopped all writes.
func (e *Engine) Shutdown() error {
	e.compressor.stop()
	err := e.shutdown()
	return errors.Join(err, e.Close())
}

func (e *Engine) shutdown() error {
	l := e.log
	if l == nil {
		return nil
	}

	// Bring NAME.dead up to date with this flush, in case the next start has to scan.
	if l.reapState.unsavedBytes.Load() > 0 {
		l.reapState.changeCount.Add(1)
	}
	if err := e.FlushForShutdown(); err != nil {
		return err
	}

	// A failed device may lack records that the index lists. Staying in phaseOpen makes the next start scan it.
	if slices.ContainsFunc(l.presentVolumes, (*volume).needsRecovery) {
		return l.saveState()
	}

	var indexErr error // the shutdown is clean even without the index
	if !l.cfg.InMemory {
		if err := e.storeIndex(); err != nil {
			indexErr = fmt.Errorf("%w: %s: %w", ErrIndexNotSaved, l.indexFileName(), err)
		}
	}

	// The clean mark comes last, so a shutdown that is interrupted earlier counts as a crash.
	l.saveMu.Lock()
	defer l.saveMu.Unlock()
	if err := l.putStateLocked(phaseClean); err != nil {
		l.changeCount.Add(1) // the file may have been stored anyway, so any later flush must replace it
		return err
	}
	return indexErr
}
