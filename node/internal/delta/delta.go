// Package delta encodes a byte string as its differences from another one, the base. It knows nothing about records.
//
//	length of the result uvarint | crc32c of the result u32 | steps, to the end
//	step: length of a literal uvarint | the literal | offset in the base uvarint | number of bytes to copy from there uvarint
//
// Invariant: Apply checks its result against the checksum, so a wrong base causes an error and not wrong bytes.
//
// Start reading at Append.
package delta

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
)

const (
	// An anchor is a piece of the result that is searched for in the base. It is 1/anchorDivisor of the result, within these
	// limits. A long anchor does not match at the wrong one of many similar fields, and a short one finds more matches.
	anchorDivisor  = 64
	minAnchorBytes = 16
	maxAnchorBytes = 512

	// firstRadius is the distance from a difference at which the search for its end begins.
	firstRadius  = 16
	checksumSize = 4
)

// compareStrides are the lengths in which equal bytes are skipped. The long ones use the CPU's vector instructions.
var compareStrides = [...]int{4096, 64, 1}

// ErrMismatch is the error of Apply.
var ErrMismatch = errors.New("delta: the delta is corrupt or belongs to another base")

// Checksum returns the CRC-32C of b.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// match is a part of the result that the base has too.
type match struct{ inResult, inBase, length int }

// Append appends the delta from base to result. If that would take more than maxBytes, it returns dst and false. It finds
// any number of replacements, insertions and deletions, but no moves, in a time that is linear in the length of result.
func Append(dst, base, result []byte, maxBytes int) (out []byte, ok bool) {
	out = binary.AppendUvarint(dst, uint64(len(result)))
	checksumAt := len(out)
	out = append(out, make([]byte, checksumSize)...)

	m := match{length: commonPrefix(base, result)}
	for done := 0; ; m = nextMatch(base, result, done, m.inBase+m.length) {
		literal := result[done:m.inResult]
		if len(out)-len(dst)+len(literal) > maxBytes {
			return dst, false
		}
		out = append(binary.AppendUvarint(out, uint64(len(literal))), literal...)
		out = binary.AppendUvarint(out, uint64(m.inBase))
		out = binary.AppendUvarint(out, uint64(m.length))

		done = m.inResult + m.length
		if done == len(result) {
			break
		}
	}

	if len(out)-len(dst) > maxBytes {
		return dst, false
	}
	binary.LittleEndian.PutUint32(out[checksumAt:], Checksum(result))
	return out, true
}

// nextMatch returns a match in result[done:], given that the previous match has ended at baseDone in base. It doubles the
// radius of its search, so that the cost follows the size of the difference. Its last resort is the common suffix, which may be
// empty.
func nextMatch(base, result []byte, done, baseDone int) match {
	anchorBytes := min(max(len(result)/anchorDivisor, minAnchorBytes), maxAnchorBytes)
	inResult, inBase := len(result), len(base)

	for radius := firstRadius; done+radius+anchorBytes <= len(result); radius *= 2 {
		anchor := result[done+radius:][:anchorBytes]
		if found := findAnchor(base, anchor, baseDone+radius, radius); found >= 0 {
			inResult, inBase = done+radius, found
			break
		}
	}

	before := commonSuffix(base[:inBase], result[done:inResult])
	after := commonPrefix(base[inBase:], result[inResult:])
	return match{inResult: inResult - before, inBase: inBase - before, length: before + after}
}

// findAnchor returns a position of anchor in base, or -1. It prefers the expected position, and searches within radius of it.
func findAnchor(base, anchor []byte, expected, radius int) int {
	if bytes.HasPrefix(base[min(expected, len(base)):], anchor) {
		return expected
	}

	from := expected - radius
	found := bytes.Index(base[from:min(expected+radius+len(anchor), len(base))], anchor)
	if found < 0 {
		return -1
	}
	return from + found
}

func commonPrefix(a, b []byte) (n int) {
	limit := min(len(a), len(b))
	for _, stride := range compareStrides {
		for n+stride <= limit && bytes.Equal(a[n:n+stride], b[n:n+stride]) {
			n += stride
		}
	}
	return n
}

func commonSuffix(a, b []byte) (n int) {
	limit := min(len(a), len(b))
	for _, stride := range compareStrides {
		for n+stride <= limit && bytes.Equal(a[len(a)-n-stride:len(a)-n], b[len(b)-n-stride:len(b)-n]) {
			n += stride
		}
	}
	return n
}

// Apply appends the result of a delta to dst, which must not overlap base. It returns dst and ErrMismatch if the delta is
// malformed, if the result would exceed maxBytes, or if base is not the base of the delta.
func Apply(dst, base, delta []byte, maxBytes int) ([]byte, error) {
	size, delta, ok := cutNumber(delta, maxBytes)
	if !ok || len(delta) < checksumSize {
		return dst, ErrMismatch
	}
	checksum, steps := binary.LittleEndian.Uint32(delta), delta[checksumSize:]

	out := slices.Grow(dst, size)
	for len(steps) > 0 {
		var literal, copied []byte
		literal, copied, steps, ok = cutStep(steps, base)
		if !ok || len(out)-len(dst)+len(literal)+len(copied) > size {
			return dst, ErrMismatch
		}
		out = append(append(out, literal...), copied...)
	}

	if result := out[len(dst):]; len(result) != size || Checksum(result) != checksum {
		return dst, ErrMismatch
	}
	return out, nil
}

// cutStep decodes the first of the steps. copied is a part of base.
func cutStep(steps, base []byte) (literal, copied, rest []byte, ok bool) {
	n, rest, ok := cutNumber(steps, len(steps))
	if !ok || n > len(rest) {
		return nil, nil, nil, false
	}
	literal = rest[:n]

	offset, rest, hasOffset := cutNumber(rest[n:], len(base))
	length, rest, hasLength := cutNumber(rest, len(base)-offset)
	return literal, base[offset : offset+length], rest, hasOffset && hasLength
}

// cutNumber decodes the uvarint at the start of b. If there is none, or it exceeds limit, all results are zero.
func cutNumber(b []byte, limit int) (n int, rest []byte, ok bool) {
	v, width := binary.Uvarint(b)
	if width <= 0 || v > uint64(limit) {
		return 0, nil, false
	}
	return int(v), b[width:], true
}
