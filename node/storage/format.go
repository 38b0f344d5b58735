package storage

import (
	"encoding/binary"
	"hash/crc32"
	"strings"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/sizing"
)

// A device begins with two copies of its superblock, volumeHeaderSize/2 apart, of which odd epochs use
// the second. Write blocks follow. A write block is a header, records at multiples of recordAlignment,
// and a trailer in its last bytes once it is closed:
//
//	0          64                                          size-64     size
//	| header   | record | record | 0... | record | ... 0... | trailer  |
//
// After a flush the next record begins at the next device block, so that no device block
// is written twice. Zeros fill the rest of the flushed device block. Zeros also precede a record that
// volume.recordOffset has aligned with a device block.
const (
	recordAlignment  = sizing.DeviceAlignment
	volumeHeaderSize = 128 << 10 // two superblocks, each in a device block of at most 64 KiB
	blockHeaderSize  = 64        // bytes of a block's header, and of its trailer
	recordHeaderSize = sizing.DeviceHeaderBytes

	recordMagic  = 0x5248 // "HR"
	blockMagic   = 0x42575248
	trailerMagic = 0x45575248

	formatVersion = 1
	epochShift    = 40 // a block's seq is epoch << epochShift | count; each Open starts a new epoch
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// blockHeader is the header of a write block and, with another magic number, its trailer.
//
//	magic u32 | crc32c of the next 56 bytes u32 | format u16 | slot u16 | block u32 | seq u64 | setID u64 |
//	syncedBelowSeq u64 | prevSeq u64 | prevBlock u32 | 12 zero bytes
type blockHeader struct {
	slot  uint16 // position of the device in its set
	block uint32
	seq   uint64 // epoch << 40 | count; unique to each use of a block
	setID uint64
	// In a header, all blocks with a seq below syncedBelowSeq were completely durable when this block was started.
	// In a trailer, the field holds the offset at which the records end.
	syncedBelowSeq uint64
	prevSeq        uint64 // seq of the block started before this one; 0 if none since the device was opened
	prevBlock      uint32 // number of the block with prevSeq; finding a lower seq there shows that the device lost a write
}

func (h *blockHeader) encode(b []byte, magic uint32) {
	clear(b[:blockHeaderSize])
	binary.LittleEndian.PutUint32(b[0:], magic)
	binary.LittleEndian.PutUint16(b[8:], formatVersion)
	binary.LittleEndian.PutUint16(b[10:], h.slot)
	binary.LittleEndian.PutUint32(b[12:], h.block)
	binary.LittleEndian.PutUint64(b[16:], h.seq)
	binary.LittleEndian.PutUint64(b[24:], h.setID)
	binary.LittleEndian.PutUint64(b[32:], h.syncedBelowSeq)
	binary.LittleEndian.PutUint64(b[40:], h.prevSeq)
	binary.LittleEndian.PutUint32(b[48:], h.prevBlock)
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[8:blockHeaderSize], castagnoli))
}

func (h *blockHeader) parse(b []byte, magic uint32) bool {
	if binary.LittleEndian.Uint32(b) != magic || binary.LittleEndian.Uint32(b[4:]) != crc32.Checksum(b[8:blockHeaderSize], castagnoli) {
		return false
	}
	*h = blockHeader{
		slot:           binary.LittleEndian.Uint16(b[10:]),
		block:          binary.LittleEndian.Uint32(b[12:]),
		seq:            binary.LittleEndian.Uint64(b[16:]),
		setID:          binary.LittleEndian.Uint64(b[24:]),
		syncedBelowSeq: binary.LittleEndian.Uint64(b[32:]),
		prevSeq:        binary.LittleEndian.Uint64(b[40:]),
		prevBlock:      binary.LittleEndian.Uint32(b[48:]),
	}
	return binary.LittleEndian.Uint16(b[8:]) == formatVersion
}

// checksumSeed returns the initial value for the record checksums in this use of this block. Records
// left from an earlier use, or from another block, therefore fail verification.
func (h *blockHeader) checksumSeed() uint32 {
	var b [32]byte
	binary.LittleEndian.PutUint64(b[0:], h.setID)
	binary.LittleEndian.PutUint64(b[8:], h.seq)
	binary.LittleEndian.PutUint32(b[16:], h.block)
	binary.LittleEndian.PutUint16(b[20:], h.slot)
	return crc32.Checksum(b[:], castagnoli)
}

// storedRecordSize returns the bytes that a record with a body of n bytes occupies in a block.
func storedRecordSize(n int) int {
	return (recordHeaderSize + n + recordAlignment - 1) / recordAlignment * recordAlignment
}

// storedRecord is a record as it is stored in a block. Its checksum starts with the block's seed, covers all other fields,
// and is mixed with the record's offset in the block.
//
//	magic u16 | flags u8 | unused u8 | checksum u32 | size u32 | regime u32 | stamp u64 | node u64 |
//	digest 20 | expiry u32 | dropCount u32 | generation u16 | AlwaysHadTTL u8 | 0 u8 | body of size bytes
//
// The unused byte is written as zero and ignored, because release 0.1 set it.
type storedRecord struct {
	digest     record.Digest
	meta       record.Meta
	dropCount  uint32 // how often the partition had been dropped; a record with an outdated count is ignored
	body       []byte
	compressed bool // body is in the format of package compression

	// These fields serve bodies that are stored in pieces; see pieces.go.
	piece     uint8    // storedFragment, storedHead or zero
	link      []byte   // bytes that encode puts in front of body; parse leaves them in body
	fragments []uint32 // the blocks of the fragments, once the scan has replaced a head's body with the whole body
}

// Flags of a stored record, in addition to flagTombstone. Releases without compression reject a record with
// storedCompressed.
const (
	storedShortensTTL = 2
	storedCompressed  = 4
	storedFragment    = 8
	storedHead        = 16
)

// recordChecksum returns the checksum of an encoded record. It mixes in at, the record's offset in its block, so that a
// record copied to another offset fails verification.
func recordChecksum(seed uint32, b []byte, size, at int) uint32 {
	s := crc32.Update(seed, castagnoli, b[:4])
	s = crc32.Update(s, castagnoli, b[8:recordHeaderSize+size])
	return s ^ uint32(at/recordAlignment)*0x9e3779b1 // about 2^32 over the golden ratio; spreads the offset over all bits
}

// encode writes the record into block at offset at. The caller ensures that it fits.
func (r *storedRecord) encode(block []byte, at int, seed uint32) {
	size := len(r.link) + len(r.body)
	b := block[at : at+storedRecordSize(size)]
	binary.LittleEndian.PutUint16(b[0:], recordMagic)
	b[2], b[3] = r.piece, 0
	if r.meta.Tombstone {
		b[2] |= flagTombstone
	} else if r.meta.Shortens {
		b[2] |= storedShortensTTL
	}
	if r.compressed {
		b[2] |= storedCompressed
	}

	binary.LittleEndian.PutUint32(b[8:], uint32(size))
	binary.LittleEndian.PutUint32(b[12:], r.meta.Version.Regime)
	binary.LittleEndian.PutUint64(b[16:], uint64(r.meta.Version.Stamp))
	binary.LittleEndian.PutUint64(b[24:], uint64(r.meta.Version.Node))
	copy(b[32:52], r.digest[:])
	binary.LittleEndian.PutUint32(b[52:], r.meta.Expiry)
	binary.LittleEndian.PutUint32(b[56:], r.dropCount)
	binary.LittleEndian.PutUint16(b[60:], r.meta.Generation)
	b[62], b[63] = 0, 0
	if r.meta.AlwaysHadTTL {
		b[62] = 1
	}

	copy(b[recordHeaderSize:], r.link)
	copy(b[recordHeaderSize+len(r.link):], r.body)
	clear(b[recordHeaderSize+size:])
	binary.LittleEndian.PutUint32(b[4:], recordChecksum(seed, b, size, at))
}

// parse decodes the record at offset at of a write block. The slice block holds the write block's bytes from offset
// base onward. The record's body aliases the slice.
func (r *storedRecord) parse(block []byte, base, at int, seed uint32) bool {
	b := block[at-base:]

	// Apart from bodyFlags, the flags in b[2] must be zero, flagTombstone or storedShortensTTL.
	const bodyFlags = storedCompressed | storedFragment | storedHead
	if len(b) < recordHeaderSize || binary.LittleEndian.Uint16(b) != recordMagic || b[2]&^bodyFlags > storedShortensTTL {
		return false
	}
	size := int(binary.LittleEndian.Uint32(b[8:]))
	r.piece = b[2] & (storedFragment | storedHead)
	lacksLink := r.piece != 0 && size < pieceLinkSize
	if size > record.MaxSize || recordHeaderSize+size > len(b) || lacksLink {
		return false
	}
	if binary.LittleEndian.Uint32(b[4:]) != recordChecksum(seed, b, size, at) {
		return false
	}

	r.meta = record.Meta{
		Version: record.Version{
			Regime: binary.LittleEndian.Uint32(b[12:]),
			Stamp:  hlc.Stamp(binary.LittleEndian.Uint64(b[16:])),
			Node:   cluster.NodeID(binary.LittleEndian.Uint64(b[24:])),
		},
		Expiry:       binary.LittleEndian.Uint32(b[52:]),
		Generation:   binary.LittleEndian.Uint16(b[60:]),
		Tombstone:    b[2] == flagTombstone,
		Shortens:     b[2]&storedShortensTTL != 0,
		AlwaysHadTTL: b[62] == 1,
	}
	r.compressed = b[2]&storedCompressed != 0
	r.digest = record.Digest(b[32:52])
	r.dropCount = binary.LittleEndian.Uint32(b[56:])
	r.body = b[recordHeaderSize : recordHeaderSize+size]
	return true
}

// walkResult describes the state in which walkBlock found a write block.
type walkResult struct {
	head           blockHeader
	used           bool   // the block was written by this device set
	closed         bool   // the block has its trailer
	corruptRegions int    // the number of corrupt regions where a record was expected
	laterSeq       uint64 // the seq of a later use of the block whose trailer is present without its header, or zero
}

// walkBlock calls fn for each record of a block, in order, but not for a fragment. After a corrupt region it searches for
// the next record at every multiple of recordAlignment.
func walkBlock(block []byte, set uint64, slot uint16, number uint32, deviceBlock int, fn func(r *storedRecord, at int)) walkResult {
	var header, trailer blockHeader
	trailerAt := len(block) - blockHeaderSize
	belongsHere := func(h *blockHeader) bool { return h.setID == set && h.slot == slot && h.block == number }
	hasTrailer := trailer.parse(block[trailerAt:], trailerMagic) && belongsHere(&trailer)
	hasHeader := header.parse(block, blockMagic) && belongsHere(&header)
	recordsEnd := int(trailer.syncedBelowSeq) // valid only if the block is closed

	result := walkResult{used: true}
	switch {
	case hasHeader:
		// Blocks are not erased, and sectors become durable in any order, so the trailer may be of another use.
		result.head = header
		result.closed = hasTrailer && trailer.seq == header.seq
		if hasTrailer && trailer.seq > header.seq {
			result.laterSeq = trailer.seq
		}
	case hasTrailer:
		// The trailer repeats the seq, so the records can be verified without the header.
		result.head = trailer
		result.closed = true
		result.corruptRegions++
	default:
		return walkResult{}
	}

	seed := result.head.checksumSeed()
	var r storedRecord
	inGap := false // bytes other than padding have been skipped since the last record
	at := blockHeaderSize
	for at+recordHeaderSize <= trailerAt {
		if r.parse(block[:trailerAt], 0, at, seed) {
			if inGap {
				result.corruptRegions++
				inGap = false
			}
			span := storedRecordSize(len(r.body)) // fn may change r
			if r.piece != storedFragment {
				fn(&r, at)
			}
			at += span
			continue
		}
		if !inGap && result.closed && at == recordsEnd {
			return result
		}

		// Padding only completes a device block. A whole device block of zeros may be a lost write.
		nextDeviceBlock := (at + deviceBlock) / deviceBlock * deviceBlock
		isPadding := at%deviceBlock != 0 && !inGap && isZero(block[at:min(nextDeviceBlock, trailerAt)])
		if isPadding {
			at = nextDeviceBlock
			continue
		}

		// The size in a corrupt record cannot be trusted, so the next record may begin at any aligned offset.
		inGap = true
		at += recordAlignment
	}

	// A gap at the end of a block without a trailer is normal: it is the part that was not written yet.
	if result.closed && (inGap || at != recordsEnd) {
		result.corruptRegions++
	}
	return result
}

// hasRecordOf reports whether the block holds a record that was written under one of n consecutive seq
// values, starting at first.
func (h blockHeader) hasRecordOf(block []byte, first, n uint64) bool {
	var r storedRecord
	seeds := make([]uint32, n)
	for i := range seeds {
		h.seq = first + uint64(i)
		seeds[i] = h.checksumSeed()
	}
	for at := blockHeaderSize; at+recordHeaderSize <= len(block)-blockHeaderSize; at += recordAlignment {
		if binary.LittleEndian.Uint16(block[at:]) != recordMagic {
			continue
		}
		for _, seed := range seeds {
			if r.parse(block[:len(block)-blockHeaderSize], 0, at, seed) {
				return true
			}
		}
	}
	return false
}

func isZero(b []byte) bool {
	for len(b) >= 8 {
		if binary.LittleEndian.Uint64(b) != 0 {
			return false
		}
		b = b[8:]
	}
	for _, x := range b {
		if x != 0 {
			return false
		}
	}
	return true
}

// superblock identifies a device. It is stored little-endian, with the fields in this order.
type superblock struct {
	Magic       [8]byte // superblockMagic
	Sum         uint32  // CRC-32C of the following bytes, up to Crashes
	Format      uint32
	Set         uint64 // random ID of the devices that belong together
	Node        uint64
	Epoch       uint64 // incremented each time the engine is opened
	Slot, Slots uint16
	DeviceBlock uint32
	WriteBlock  uint64
	Blocks      uint64
	Name        [32]byte // name of the namespace, padded with zeros
	Crashes     crashList
}

const (
	superblockMagic = "HDRMDEV\x00"
	superblockSize  = 96 // without Crashes
)

// A superblock, a crashList, a stateFile, a knownDevice, an uptime and NAME.dead all begin with 8 bytes of magic and 4 bytes of
// checksum. The checksum covers the rest.
const (
	sumOffset     = 8
	payloadOffset = 12
)

func putChecksum(b []byte) {
	binary.LittleEndian.PutUint32(b[sumOffset:], crc32.Checksum(b[payloadOffset:], castagnoli))
}

func hasValidChecksum(b []byte) bool {
	return binary.LittleEndian.Uint32(b[sumOffset:]) == crc32.Checksum(b[payloadOffset:], castagnoli)
}

// encodeWithChecksum encodes one of those structs, and fills in its Sum.
func encodeWithChecksum(v any) []byte {
	b, err := binary.Append(nil, binary.LittleEndian, v)
	if err != nil {
		panic("storage: invariant: its size is fixed: " + err.Error())
	}
	putChecksum(b)
	return b
}

// encode returns s with both of its checksums.
func (s *superblock) encode() []byte {
	b := encodeWithChecksum(s)
	putChecksum(b[:superblockSize])
	putChecksum(b[superblockSize:])
	return b
}

// decode reports whether b holds an intact superblock, and returns its format version. It fills in s only if that
// version equals formatVersion.
func (s *superblock) decode(b []byte) (ok bool, format uint32) {
	if string(b[:8]) != superblockMagic || !hasValidChecksum(b[:superblockSize]) {
		return false, 0
	}
	format = binary.LittleEndian.Uint32(b[12:])
	if format != formatVersion {
		return true, format
	}

	_, _ = binary.Decode(b, binary.LittleEndian, s) // b is long enough
	if !hasValidChecksum(b[superblockSize:][:crashListSize]) || s.Crashes.Count > maxCrashes {
		s.Crashes = newCrashList(s.Epoch)
	}
	return true, format
}

func (s *superblock) name() string { return strings.TrimRight(string(s.Name[:]), "\x00") }
