package storage

import (
	"encoding/binary"
	"unsafe"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/slab"
	"headroom/node/record"
)

// entry is one record of the primary index, unpacked. It is a copy: saveEntryLocked stores changes.
// The index file holds the first fileEntrySize bytes of each entry, so the fields must not move.
type entry struct {
	digest     record.Digest
	regime     uint32
	stamp      uint64
	node       uint64
	loc        uint64 // location of the body in memory (if size > 0) or of the record on a device
	expiry     uint32
	size       uint32 // bytes of the body as it is stored
	handle     uint32 // identifies the packed entry in the entryArena; in the index file, the dictionary's ID
	generation uint16
	flags      uint8
	encoding
}

const (
	fileEntrySize = 64

	flagTombstone       = 1
	flagHasOlderVersion = 2  // older versions of the record may exist on a device
	flagRemovePending   = 4  // the entry is to be removed once no older version exists on a device
	flagNoOlderFound    = 8  // the running device pass (Engine.CleanIndex) has found no older version so far
	flagShortensTTL     = 32 // record.Meta.Shortens; bit 16 occurs in index files of older releases and is ignored
	flagHadTTL          = 64 // record.Meta.AlwaysHadTTL
)

var _ [fileEntrySize]byte = [unsafe.Offsetof(entry{}.dictionary)]byte{}

func (en *entry) version() record.Version {
	return record.Version{Regime: en.regime, Stamp: hlc.Stamp(en.stamp), Node: cluster.NodeID(en.node)}
}

func (en *entry) meta() (m record.Meta) {
	en.copyMetaTo(&m)
	return m
}

// copyMetaTo copies the entry's metadata to m. It assigns field by field, because copying a whole Meta whose fields
// were just written stalls the processor.
func (en *entry) copyMetaTo(m *record.Meta) {
	m.Version = en.version()
	m.Generation = en.generation
	m.Expiry = en.expiry
	m.Unreadable = en.isUnreadable()
	m.Tombstone = en.flags&flagTombstone != 0
	m.Shortens = en.flags&flagShortensTTL != 0
	m.AlwaysHadTTL = en.flags&flagHadTTL != 0
}

// isCorrupt reports whether the record is unreadable, on this node or on the node that sent it.
func (en *entry) isCorrupt() bool { return en.version().IsDamaged() && en.flags&flagTombstone == 0 }

// isUnreadable reports whether the record is corrupt or its dictionary is lost.
func (en *entry) isUnreadable() bool { return en.isCorrupt() || en.dictionary == lostDictionary }

func (en *entry) setMeta(m *record.Meta) {
	en.setVersion(m.Version)
	en.generation = m.Generation
	en.expiry = m.Expiry
	en.flags = 0
	if m.Tombstone {
		en.flags = flagTombstone
	} else if m.Shortens {
		en.flags = flagShortensTTL
	}
	if m.AlwaysHadTTL {
		en.flags |= flagHadTTL
	}
}

func (en *entry) setVersion(v record.Version) {
	en.regime, en.stamp, en.node = v.Regime, uint64(v.Stamp), uint64(v.Node)
}

// packedEntry is an entry as the index stores it, without loss and without pointers. The fields that
// many records have in common are in one of the partition's shared rows.
type packedEntry struct {
	key          record.Digest // the digest, with the number of the shared row in place of the partition bits
	next         uint32        // handle of the next entry in the bucket's chain
	expiry       uint32
	stampAndGen  [8]byte // low 48 bits of the stamp | generation 16
	locSizeFlags [8]byte // low 37 bits of the location | size 21 | flags 6
}

const (
	entrySize = 44

	stampBits = 48 // the stamp's upper 16 bits change only every 49 days
	locBits   = 37 // covers all slots in memory, or 2 TiB of a device
	sizeBits  = 21
	// The size field of a compressed record holds the low bits of its size, and then encoding.sizeFraction in 8 bits.
	compressedSizeBits = sizeBits - 8
	flagBits           = 6
	rowMask            = cluster.Partitions - 1
)

var _ [entrySize]byte = [unsafe.Sizeof(packedEntry{})]byte{}

// hasDigest reports whether the entry belongs to d, which must be in the same partition. It compares words because Go
// compares 20-byte arrays with a function call.
func (pk *packedEntry) hasDigest(d *record.Digest) bool {
	le, k := binary.LittleEndian, &pk.key
	return (le.Uint64(k[:8])^le.Uint64(d[:8]))&^rowMask == 0 &&
		le.Uint64(k[8:16]) == le.Uint64(d[8:16]) &&
		le.Uint32(k[16:]) == le.Uint32(d[16:])
}

func (pk *packedEntry) row() int { return pk.key.Partition() }

// setPartition replaces the bits of a digest that select its partition.
func setPartition(d *record.Digest, n int) {
	binary.LittleEndian.PutUint16(d[:], binary.LittleEndian.Uint16(d[:])&^rowMask|uint16(n))
}

// unpackEntryLocked copies the entry with handle h in partition p to en.
func (e *Engine) unpackEntryLocked(p int, h uint32, en *entry) {
	pk := e.entries.entryAt(h)
	s := e.sharedFieldsLocked(p, pk.row(), h)
	clock := binary.LittleEndian.Uint64(pk.stampAndGen[:])
	extent := binary.LittleEndian.Uint64(pk.locSizeFlags[:])
	en.digest = pk.key
	en.handle = h
	en.expiry = pk.expiry
	setPartition(&en.digest, p)
	en.regime, en.node = s.regime, s.node
	en.stamp = uint64(uint16(s.packedHighBits))<<stampBits | clock>>(64-stampBits)
	en.generation = uint16(clock)
	en.loc = e.expandLoc(uint64(s.locHigh)<<locBits | extent>>(64-locBits))
	en.size = uint32(extent>>flagBits) & (1<<sizeBits - 1)
	en.flags = uint8(extent&15 | extent&48<<1)
	en.encoding = encoding{}
	if slot := s.dictionary(); slot != noDictionary {
		en.encoding = encoding{sizeFraction: uint8(en.size), dictionary: slot}
		en.size = s.packedHighBits>>24<<compressedSizeBits | en.size>>8
	}
}

// packEntryLocked stores en at its handle, which must not refer to a shared row yet. It leaves the link of the hash
// chain unchanged.
func (e *Engine) packEntryLocked(en *entry) { e.writePacked(en, e.retainRowLocked(en)) }

// saveEntryLocked stores the changes to an entry that is in the index.
func (e *Engine) saveEntryLocked(en *entry) {
	p, row := en.digest.Partition(), e.entries.entryAt(en.handle).row()
	if e.sharedFieldsLocked(p, row, en.handle) != e.sharedFieldsOf(en) {
		e.releaseRowLocked(p, row, en.handle)
		row = e.retainRowLocked(en)
	}
	e.writePacked(en, row)
}

func (e *Engine) writePacked(en *entry, row int) {
	ms := en.version().Written().Millis()
	for old := e.newestStampMS.Load(); ms > old && !e.newestStampMS.CompareAndSwap(old, ms); {
		old = e.newestStampMS.Load()
	}
	pk := e.entries.entryAt(en.handle)
	pk.key = en.digest
	pk.expiry = en.expiry
	setPartition(&pk.key, row)
	flags := en.flags&15 | en.flags&(flagShortensTTL|flagHadTTL)>>1
	size := en.size
	if en.dictionary != noDictionary {
		size = size%(1<<compressedSizeBits)<<8 | uint32(en.sizeFraction)
	}
	binary.LittleEndian.PutUint64(pk.stampAndGen[:], en.stamp<<(64-stampBits)|uint64(en.generation))
	binary.LittleEndian.PutUint64(pk.locSizeFlags[:], e.compactLoc(en.loc)<<(64-locBits)|uint64(size)<<flagBits|uint64(flags))
}

// compactLoc removes the bits of a location that are always the same.
func (e *Engine) compactLoc(loc uint64) uint64 {
	if e.blockPositionBits == 0 {
		return loc / slab.Alignment
	}
	return loc&^locOnDevice>>locUnitBits<<e.blockPositionBits | loc&(1<<locUnitBits-1)
}

// expandLoc is the inverse of compactLoc.
func (e *Engine) expandLoc(compact uint64) uint64 {
	if e.blockPositionBits == 0 {
		return compact * slab.Alignment
	}
	return locOnDevice | compact>>e.blockPositionBits<<locUnitBits | compact&(1<<e.blockPositionBits-1)
}

const (
	entriesPerPage = slab.PageSize / entrySize
	// maxEntryChunks allows 4 billion entries, the most that 32-bit handles can address.
	maxEntryChunks = (1<<32 - 1) / (entriesPerPage * (slab.ChunkSize / slab.PageSize))
)

// entryArena allocates packed entries, from pages of their own. All partitions share it,
// so that a small namespace fills one huge page instead of one per partition.
// A handle is the number of an entry plus one; 0 is none.
type entryArena struct {
	slots slab.Arena
}

// entryAt returns the entry with handle h. The handle must be in use and its shard locked.
func (a *entryArena) entryAt(h uint32) *packedEntry { return (*packedEntry)(a.slots.Addr(entryLoc(h))) }

// alloc returns the handle of a new entry with undefined contents. It fails with ErrNoMemory, or with ErrStopWrites at
// the memory limit. If force is set, it ignores that limit.
func (a *entryArena) alloc(force bool) (uint32, error) {
	loc, err := a.slots.Alloc(force)
	return handleAt(loc), err
}

func (a *entryArena) free(h uint32) { a.slots.Free(entryLoc(h)) }

// handleAt returns the handle of the entry at loc.
func handleAt(loc uint64) uint32 {
	return uint32(loc/slab.PageSize*entriesPerPage+loc%slab.PageSize/entrySize) + 1
}

// entryLoc is the inverse of handleAt.
func entryLoc(h uint32) uint64 {
	return uint64((h-1)/entriesPerPage)*slab.PageSize + uint64((h-1)%entriesPerPage)*entrySize
}
