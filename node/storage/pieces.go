package storage

import (
	"cmp"
	"encoding/binary"
	"slices"

	"headroom/node/record"
)

// A body that does not fit into a write block is stored in pieces. Each piece but the last is a fragment, which fills a
// block of its own. The last piece is the head: an ordinary record, to which the index points. Every piece begins with a
// link to the one before it. For a body of 2.5 blocks:
//
//	block 7, seq 41   | fragment: offset 0                     | first bytes ...........|
//	block 3, seq 42   | fragment: offset 1 block, in 7 with 41 | .......................|
//	block 5, seq 38   | record | head: offset 2 blocks, in 3 with 42 | last bytes | record |
//
// A fragment's block is either full or empty, so defragmentation moves only the head. The fragments are freed with the
// head, and like any block are reused only after the next version is durable. The scan after a crash ignores a head
// unless all its fragments verify. A partly written record therefore leaves the previous version in place.

// pieceLink is the start of a piece's body. It is stored little-endian, with the fields in this order.
type pieceLink struct {
	offset uint32 // the position of the piece's bytes in the whole body
	block  uint32 // the block of the previous piece, unless offset is zero
	seq    uint64 // the blockHeader.seq of that block
}

const pieceLinkSize = 16

func (l pieceLink) encode() []byte {
	le := binary.LittleEndian
	return le.AppendUint64(le.AppendUint32(le.AppendUint32(nil, l.offset), l.block), l.seq)
}

// cutLink splits the body of a piece into its link and its part of the whole body.
func cutLink(body []byte) (pieceLink, []byte) {
	le := binary.LittleEndian
	return pieceLink{offset: le.Uint32(body), block: le.Uint32(body[4:]), seq: le.Uint64(body[8:])}, body[pieceLinkSize:]
}

// maxWholeBody returns the size of the largest body that is stored in one piece.
func (v *volume) maxWholeBody() int { return v.blockCapacity() - recordHeaderSize }

// isInPieces reports whether a body of the given size is stored in pieces.
func (v *volume) isInPieces(size uint32) bool { return int(size) > v.maxWholeBody() }

// IsInPieces reports whether a record takes several requests to read from its device, so that a Reader would block.
func (e *Engine) IsInPieces(d *record.Digest) bool {
	return e.GetMayBlock() && e.log.everLarge.Load() && e.log.presentVolumes[0].isInPieces(uint32(e.BodySize(d)))
}

// fragmentSize returns the bytes of a body that one fragment holds.
func (v *volume) fragmentSize() int { return v.maxWholeBody() - pieceLinkSize }

// recordSpan returns the bytes that a record occupies at its location, which excludes its fragments.
func (v *volume) recordSpan(size uint32) int {
	if v.isInPieces(size) {
		return storedRecordSize(pieceLinkSize + int(size-1)%v.fragmentSize() + 1)
	}
	return storedRecordSize(int(size))
}

// appendPieces implements append for a body that is stored in pieces. It reserves the space for all of them or for none.
func (v *volume) appendPieces(r *storedRecord, why appendPurpose) (loc uint64, err error) {
	fragments := make([]*buffer, (len(r.body)-1)/v.fragmentSize())
	head, at, err := v.reservePieces(fragments, v.recordSpan(uint32(len(r.body))), why)
	if err != nil {
		return 0, err
	}
	defer v.copiesInFlight.Done()

	var link pieceLink
	for _, b := range fragments {
		fragment := storedRecord{piece: storedFragment, link: link.encode(), body: r.body[link.offset:][:v.fragmentSize()]}
		fragment.encode(b.data, blockHeaderSize, b.checksumSeed)
		link = pieceLink{offset: link.offset + uint32(v.fragmentSize()), block: b.block, seq: b.head.seq}
	}

	last := *r
	last.piece, last.link, last.body = storedHead, link.encode(), r.body[link.offset:]
	last.encode(head.data, at, head.checksumSeed)
	return makeLoc(v.slot, head.block, at), nil
}

// reservePieces is like reserveLocked for a head of need bytes. It also fills fragments with buffers that are queued for writing.
func (v *volume) reservePieces(fragments []*buffer, need int, why appendPurpose) (head *buffer, at int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := cmp.Or(v.failure, v.admitLocked(why, false, len(fragments))); err != nil {
		return nil, 0, err
	}
	if head, at, err = v.reserveLocked(need, why, false); err != nil {
		return nil, 0, err
	}

	blocks := make([]uint32, len(fragments))
	for i := range fragments {
		fragments[i] = v.queueBlockLocked(v.blockCapacity())
		blocks[i] = fragments[i].block
		v.countAppendedLocked(blocks[i], v.blockCapacity(), why)
	}
	v.fragmentsByHead[makeLoc(v.slot, head.block, at)] = blocks
	return head, at, nil
}

// moveFragments assigns the fragments of the head at from to its copy at to.
func (v *volume) moveFragments(from, to uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.fragmentsByHead[to] = v.fragmentsByHead[from]
	delete(v.fragmentsByHead, from)
}

// readPieces implements read for a body that is stored in pieces. Any of them may still be in a write buffer.
func (v *volume) readPieces(l *locatedRecord, dst []byte) (r storedRecord, body []byte, err error) {
	_, n, off := splitLoc(l.loc)
	from, to := v.alignedRange(off, l.size)
	data := (*v.log.takeBuffer(v.writeBlockSize))[:v.writeBlockSize]
	if err := v.readPart(data[:to-from], n, from); err != nil {
		return r, dst, err
	}
	if !r.parse(data[:to-from], from, off, v.checksumSeed(n, l.seq)) || r.piece != storedHead {
		return r, dst, errCorrupt
	}

	prefix := dst
	if l.dictionary != nil {
		prefix = nil
	}
	body, _, err = v.joinPieces(prefix, r.body, data, func(n uint32) error { return v.readPart(data, n, 0) })
	if err != nil {
		return r, dst, err // data is not reused, because a hung device may still write into it
	}
	v.putBlock(data)

	if l.dictionary != nil {
		body, err = l.dictionary.appendOriginal(dst, body)
	}
	return r, body, err
}

// joinPieces appends a whole body to dst, given the body of its head, and returns the blocks of its fragments. read must
// fill data with a block, and may overwrite head. The error is errCorrupt if a fragment is missing.
func (v *volume) joinPieces(dst, head, data []byte, read func(n uint32) error) (out []byte, blocks []uint32, err error) {
	link, part := cutLink(head)
	size := int(link.offset) + len(part)
	if size > record.MaxSize {
		return nil, nil, errCorrupt
	}
	out = slices.Grow(dst, size)[:len(dst)+size]
	body := out[len(dst):]
	copy(body[link.offset:], part)

	for link.offset > 0 {
		if err := read(link.block); err != nil {
			return nil, nil, err
		}
		var r storedRecord
		if !r.parse(data, 0, blockHeaderSize, v.checksumSeed(link.block, link.seq)) || r.piece != storedFragment {
			return nil, nil, errCorrupt
		}
		blocks = append(blocks, link.block)

		end := int(link.offset)
		if link, part = cutLink(r.body); int(link.offset)+len(part) != end || len(part) == 0 {
			return nil, nil, errCorrupt
		}
		copy(body[link.offset:], part)
	}
	return out, blocks, nil
}
