package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/sizing"
)

// Errors that only an engine with devices returns.
var (
	ErrOverload   error = overloadError{}
	ErrDeviceFull       = errors.New("storage: stop writes: the device is full; delete records, add nodes, use larger devices, or free space in data-dir")
	errCorrupt          = errors.New("storage: record is corrupt")
	errStateFile        = errors.New("storage: state file")
)

// LogConfig describes the devices of an engine, and the log that it keeps on them.
type LogConfig struct {
	Name    string // name of the namespace; at most 31 bytes
	Node    uint64
	Devices []disk.Device // nil for a device that could not be opened, whose partitions are Absent
	Dir     disk.Dir      // keeps NAME.volume, NAME.index, NAME.dead, NAME.uptime and the dictionaries

	WriteBlock    int  // bytes; a multiple of every device's block size up to 8 MiB; zero: 1 MiB
	StopWritesPct int  // percent of live bytes above which writes stop; zero: 70
	InMemory      bool // bodies are also kept in memory, and clients' reads never use the devices
	Grows         bool // the only device is a disk.Grower, and grows with the records; requires InMemory
	SerialIO      bool // device requests are issued one at a time, for simulations
	EagerDefrag   bool // half-empty blocks are defragmented without need, so that short simulations move records
	// Replicated means that other nodes can repair records, so a scan may skip unreadable sectors.
	Replicated bool
	// WatermarkAt returns a ReapWatermark that was certainly reached when the version with the given
	// stamp was written. A scan uses it only if the records would otherwise not fit in memory. It may be nil.
	WatermarkAt func(newest hlc.Stamp) ReapWatermark
	// OnScanProgress, if not nil, reports the progress of the scan at Open. bytes is the additional amount that has been
	// scanned, and total is the size of the whole scan. Calls are concurrent.
	OnScanProgress func(bytes, total int64)
	// OnIndexProgress is like OnScanProgress, for loading NAME.index at Open and for saving it at Shutdown.
	OnIndexProgress func(bytes, total int64)
	// Now returns the monotonic time, by which the age of unflushed writes is measured. If it is nil, no time passes.
	Now             func() cluster.Instant
	NewID           func() uint64             // returns the ID for a new set of devices
	OnDeviceFailed  func(slot int, err error) // called when a device stalls or fails; must not block
	OnRecordCorrupt func(d record.Digest)     // called when a record is found corrupt; must not block
	OnSynced        func()                    // called after each successful sync; must not block
}

// overloadError is the error of a write that may succeed a moment later.
type overloadError struct{}

func (overloadError) Error() string {
	return "storage: device overload: the write queue is full; reduce the write rate, or add devices"
}

// Retryable signals to callers that do not import this package that the write had no effect and may be retried.
func (overloadError) Retryable() bool { return true }

// IsOverload signals to the same callers that the device is making space for the write.
func (overloadError) IsOverload() bool { return true }

// DefaultStopWritesPct is the percentage of a device's capacity above which writes stop.
// At a higher usage, defragmentation moves more bytes than it frees.
const DefaultStopWritesPct = sizing.DefaultStopWritesPct

const (
	// DefaultWriteBlock is the default for LogConfig.WriteBlock, in bytes.
	DefaultWriteBlock = sizing.DefaultWriteBlock
	maxWriteBlock     = 8 << 20
	maxDeviceSlots    = 128
	noSlot            = 0xff    // in log.partitionHomes: the partition has no device
	homeDropsShift    = 8       // see log.partitionHomes
	homeTakenShift    = 40      // see log.partitionHomes
	homeAbsent        = 1 << 63 // marks an Absent partition in log.partitionHomes; not stored in the state file
)

func (c LogConfig) withDefaults() LogConfig {
	c.WriteBlock = cmp.Or(c.WriteBlock, DefaultWriteBlock)
	c.StopWritesPct = cmp.Or(c.StopWritesPct, DefaultStopWritesPct)
	if c.Now == nil {
		c.Now = func() cluster.Instant { return 0 }
	}
	return c
}

// log manages the devices of an engine. Each partition has a home, the device to which its records are appended.
type log struct {
	cfg            LogConfig
	setID          uint64        // identifies the devices that belong together
	epoch          uint64        // incremented each time the engine is opened
	seq            atomic.Uint64 // the blockHeader.seq of the block that was started last
	numAppended    atomic.Uint64 // records appended to any device
	isMoving       atomic.Bool   // partitions are moving, or their new homes are not stored yet
	volumes        []*volume     // indexed by slot; nil for a missing device
	presentVolumes []*volume     // the elements of volumes that are not nil
	// partitionHomes packs three values for each partition. The low 8 bits are the slot of its device. The next 32
	// are its drop count, which a stored record must match to be valid. The bits from homeTakenShift on say how many
	// further drop counts moves have reserved for their copies, and the top bit is homeAbsent. An element changes
	// under the shard's lock; saveState reads it without that lock.
	partitionHomes [cluster.Partitions]atomic.Uint64
	// moves holds each partition's move, or nil. The shard's lock guards an element.
	moves [cluster.Partitions]*partitionMove
	// maxDropCounts holds the highest storedRecord.dropCount that the scan found for each partition, outdated
	// records included. It is zero after a warm start, when no record has a higher count than partitionHomes.
	maxDropCounts [cluster.Partitions]atomic.Uint32

	saveMu           sync.Mutex           // guards the state file and savedChangeCount; taken before all others
	changeCount      atomic.Uint64        // counts the changes that the state file must record
	savedChangeCount uint64               // changeCount at the last write of the state file
	failedSlots      [maxDeviceSlots]bool // see stateFile.Failed
	everCompressed   bool                 // the devices may hold compressed records; see formatCompressed
	everLarge        atomic.Bool          // the devices may hold large records; see formatLarge
	markLarge        sync.Once            // sets everLarge
	// The pools are pointers because the runtime retains a used Pool until the second garbage collection after its
	// use. A Pool inside this struct would retain the whole engine, which costs the simulator 6 GB over thousands of
	// engines.
	buffers            *sync.Pool // buffers of smallBufferSize bytes
	blockBuffers       *sync.Pool // buffers of WriteBlock bytes
	recovery           Recovery
	reapState          reapState
	badSuperblockSlots []int // slots whose newer superblock is unreadable
}

// volumes returns the devices that are present, or nil for a memory-only engine.
func (e *Engine) volumes() []*volume {
	if e.log == nil {
		return nil
	}
	return e.log.presentVolumes
}

func (l *log) nextSeq() uint64 { return l.seq.Add(1) }

// wakeWorkers wakes the goroutines that write, sync and defragment.
func (v *volume) wakeWorkers() {
	signal(v.writeDue)
	signal(v.syncDue)
	signal(v.defragDue)
}

// signal sends on c, which has capacity 1, unless a signal is already pending.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// smallBufferSize is the buffer size for reading records of a few KiB. Longer records use a buffer of a whole block.
const smallBufferSize = 16 << 10

func (l *log) bufferPool(n int) (pool *sync.Pool, size int) {
	if n <= smallBufferSize {
		return l.buffers, smallBufferSize
	}
	return l.blockBuffers, max(n, l.cfg.WriteBlock)
}

// takeBuffer returns a buffer of at least n bytes that is aligned for any device.
func (l *log) takeBuffer(n int) *[]byte {
	pool, size := l.bufferPool(n)
	if b, ok := pool.Get().(*[]byte); ok {
		return b
	}
	b := disk.AlignedBuffer(size)
	return &b
}

func (l *log) putBuffer(b *[]byte) {
	*b = (*b)[:cap(*b)]
	pool, _ := l.bufferPool(len(*b))
	pool.Put(b)
}

// DeviceSlotOf returns the slot of the device that holds partition p, or zero if the engine has no devices.
func (e *Engine) DeviceSlotOf(p int) int {
	if e.log == nil {
		return 0
	}
	if slot := uint8(e.log.partitionHomes[p].Load()); slot != noSlot {
		return int(slot)
	}
	return 0
}

// homeVolume returns the device and the drop count of a partition. The device is nil if the partition is Absent.
func (l *log) homeVolume(p int) (v *volume, drops uint32) {
	h := l.partitionHomes[p].Load()
	if slot := uint8(h); slot != noSlot && h&homeAbsent == 0 {
		v = l.volumes[slot]
	}
	return v, uint32(h >> homeDropsShift)
}

// append puts a record into the log of its partition's device. The caller holds the partition's lock.
func (l *log) append(d *record.Digest, m *record.Meta, body storedBody) (uint64, error) {
	v, drops := l.homeVolume(d.Partition())
	if v == nil {
		return 0, &DeviceError{Path: "of " + l.cfg.Name, Err: errors.New("it is missing or has failed")}
	}
	l.reapState.lowerWatermarkLocked(d.Partition(), m)
	r := storedRecord{digest: *d, meta: *m, dropCount: drops, body: body.data, compressed: body.dictionary != noDictionary}
	loc, err := v.append(&r, purposeClientWrite)
	if err == nil {
		l.copyWriteLocked(&r)
	}
	return loc, err
}

func (l *log) freeRecord(loc uint64, size uint32) {
	slot, _, _ := splitLoc(loc)
	l.volumes[slot].freeRecord(loc, size)
}

// resetPartition invalidates all stored records of a partition by raising its drop count. It assigns the partition to
// its default device or, if that device is missing or has failed, to a working device.
func (l *log) resetPartition(p int) {
	h := l.partitionHomes[p].Load()
	slot := uint8(h)
	if working := l.healthySlots(); len(working) > 0 {
		want := uint8(p % len(l.volumes))
		if v := l.volumes[want]; v == nil || v.isFailed() {
			want = working[p%len(working)]
		}
		slot = want
	}
	l.partitionHomes[p].Store(uint64(l.nextDropCount(p))<<homeDropsShift | uint64(slot))
	l.changeCount.Add(1)
}

func (l *log) healthySlots() []uint8 {
	var list []uint8
	for _, v := range l.presentVolumes {
		if !v.isFailed() {
			list = append(list, uint8(v.slot))
		}
	}
	return list
}

// partitionsOnDevice returns the partitions whose home is the device in slot.
func (l *log) partitionsOnDevice(slot int) (list []int) {
	for p := range l.partitionHomes {
		if int(uint8(l.partitionHomes[p].Load())) == slot {
			list = append(list, p)
		}
	}
	return list
}

func (v *volume) isFailed() bool { return v.hasFailed.Load() }

// stateFile is the contents of NAME.volume. It is stored little-endian, with the fields in this order.
type stateFile struct {
	Magic  [8]byte // stateMagic
	Sum    uint32  // CRC-32C of the following bytes
	Format uint32
	Set    uint64
	Epoch  uint64
	Phase  uint32
	Slots  uint32
	Failed [maxDeviceSlots]bool       // set by releases up to 0.6 for a device whose records they have invalidated
	Homes  [cluster.Partitions]uint64 // counts taken by moves << 40 | drop count << 8 | slot of the partition's device
}

const (
	stateMagic = "HDRMVOL\x00"
	stateSize  = 40 + maxDeviceSlots + 8*cluster.Partitions

	// formatCompressed is the format of the state file from the first dictionary on. Its layout is unchanged; it makes
	// releases without compression reject the devices.
	formatCompressed = 2
	// formatLarge and formatLargeCompressed replace those formats from the first record that exceeds 1 MiB or a write
	// block. Release 0.10 rejects them, whereas it would skip such a record and serve the previous version.
	formatLarge           = 3
	formatLargeCompressed = 4

	phaseOpening = 1 // the superblocks are being written with this epoch
	phaseOpen    = 2 // in use
	phaseClean   = 3 // shut down cleanly; NAME.index is valid if it has this epoch
)

func (s *stateFile) mayBeCompressed() bool {
	return s.Format == formatCompressed || s.Format == formatLargeCompressed
}

// noteBodySize must precede the append of a body with the given original size. The state file then has formatLarge
// before a large record reaches a device, because every flush saves that file first.
func (l *log) noteBodySize(size int) {
	if size > min(record.MaxSizeOfRelease10, l.presentVolumes[0].maxWholeBody()) && size <= record.MaxSize {
		l.markLarge.Do(func() {
			l.everLarge.Store(true)
			l.changeCount.Add(1)
		})
	}
}

func (l *log) encodeState(phase uint32) []byte {
	s := stateFile{
		Magic:  [8]byte([]byte(stateMagic)),
		Format: formatVersion,
		Set:    l.setID,
		Epoch:  l.epoch,
		Phase:  phase,
		Slots:  uint32(len(l.volumes)),
		Failed: l.failedSlots,
	}
	if l.everCompressed {
		s.Format = formatCompressed
	}
	if l.everLarge.Load() {
		s.Format += formatLarge - formatVersion
	}
	for p := range l.partitionHomes {
		s.Homes[p] = l.partitionHomes[p].Load() &^ homeAbsent
	}
	return encodeWithChecksum(&s)
}

func decodeState(b []byte) (*stateFile, error) {
	if len(b) != stateSize || string(b[:8]) != stateMagic {
		return nil, fmt.Errorf("%w is truncated or has an unknown header", errStateFile)
	}
	if !hasValidChecksum(b) {
		return nil, fmt.Errorf("%w is corrupt", errStateFile)
	}

	s := new(stateFile)
	_, err := binary.Decode(b, binary.LittleEndian, s)
	isKnownFormat := s.Format >= formatVersion && s.Format <= formatLargeCompressed
	if err != nil || !isKnownFormat {
		return nil, fmt.Errorf("%w has format %d, this program reads up to %d", errStateFile, s.Format, formatLargeCompressed)
	}
	return s, nil
}

func (l *log) loadState() (*stateFile, error) {
	b, err := disk.ReadFile(l.cfg.Dir, l.stateFileName(), stateSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s, err := decodeState(b)
	if err != nil {
		return nil, fmt.Errorf("%w (%s); restore the file, or %s", err, l.stateFileName(), SetDataAsideAdvice)
	}
	return s, nil
}

func (l *log) stateFileName() string { return StateFileName(l.cfg.Name) }
func (l *log) indexFileName() string { return l.cfg.Name + ".index" }

// saveState writes NAME.dead if a write has been requested. It also writes the state file if that file is out of date,
// because partitions were dropped or moved.
func (l *log) saveState() error {
	if err := l.saveWatermarks(); err != nil {
		return err
	}
	if l.changeCount.Load() == atomic.LoadUint64(&l.savedChangeCount) {
		return nil
	}
	l.saveMu.Lock()
	defer l.saveMu.Unlock()
	return l.putStateLocked(phaseOpen)
}

func (l *log) putStateLocked(phase uint32) error {
	v := l.changeCount.Load()
	if err := disk.RewriteFile(l.cfg.Dir, l.stateFileName(), l.encodeState(phase)); err != nil {
		return fmt.Errorf("store %s: %w", l.stateFileName(), err)
	}
	atomic.StoreUint64(&l.savedChangeCount, v)
	return nil
}
