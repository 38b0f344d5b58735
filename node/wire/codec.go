// Package wire defines the layout, encoding and limits of every message between processes. It is
// stateless and does no I/O. Integers are little-endian and have a fixed width, unless a comment
// says uvarint.
//
// Invariant: decoding never panics, checks each length against the input before it allocates,
// and rejects trailing bytes. A decoded message therefore encodes to the same bytes, except for
// one unused byte in record versions.
//
// The comment of each message gives its layout, and protocol.go has the notation and the rules that span several
// messages. Start reading at Header, then pulse.go, view.go (membership), data.go (replication) and request.go
// (clients).
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"headroom/node/record"
)

// Frame layout on a connection:
//
//	0        4     5      6        8            16
//	| length | kind| flags| zero   | id         | payload (length bytes) |
//	  u32      u8    u8     u16      u64
const (
	HeaderSize = 16
	// MaxPayload bounds one frame: the largest record with its headers. Readers reject a longer length before
	// allocating.
	MaxPayload = record.MaxSize + 64<<10
	// MaxFrameOverhead bounds the bytes by which a frame with one record exceeds the record's body.
	MaxFrameOverhead = 128
	// MaxSharedPayload bounds a frame with several records or reports. It is also the MaxPayload of release 0.10.
	MaxSharedPayload = record.MaxSizeOfRelease10 + 64<<10
	// MaxBodyOfRelease10 bounds the Body of a request, and the Bins of a reply, that go to release 0.10.
	MaxBodyOfRelease10 = record.MaxSizeOfRelease10 + 32<<10
)

// MaxPart is the largest payload that always follows its header in one piece. If the protocol name has the option ;parts,
// the header of a larger frame is followed by its first MaxPart bytes, and frames of KindPart carry the rest. Only frames
// that are not large may come between them.
const MaxPart = 64<<10 - HeaderSize

// Header precedes every frame on a stream.
type Header struct {
	Length uint32 // payload bytes that follow
	Kind   Kind
	Flags  uint8
	ID     uint64 // chosen by the sender, to pair a reply with its request
}

// Kind identifies the type of a frame's payload.
type Kind uint8

// ErrFrame is wrapped by every error of a frame or message that does not
// parse. The connection it came from cannot be trusted further.
var ErrFrame = errors.New("wire: malformed frame")

// AppendHeader appends h to b.
func AppendHeader(b []byte, h Header) []byte {
	b = binary.LittleEndian.AppendUint32(b, h.Length)
	b = append(b, byte(h.Kind), h.Flags, 0, 0)
	return binary.LittleEndian.AppendUint64(b, h.ID)
}

// PutLength fills in the length of the frame that starts at b[at], once its
// payload has been appended.
func PutLength(b []byte, at int) {
	binary.LittleEndian.PutUint32(b[at:], uint32(len(b)-at-HeaderSize))
}

// ParseHeader reads the header at the front of b, which must hold HeaderSize
// bytes.
func ParseHeader(b []byte) (Header, error) {
	h := Header{
		Length: binary.LittleEndian.Uint32(b),
		Kind:   Kind(b[4]),
		Flags:  b[5],
		ID:     binary.LittleEndian.Uint64(b[8:]),
	}
	if h.Length > MaxPayload {
		return h, fmt.Errorf("%w: payload of %d bytes, limit %d", ErrFrame, h.Length, MaxPayload)
	}
	if b[6] != 0 || b[7] != 0 {
		return h, fmt.Errorf("%w: reserved bytes are not zero", ErrFrame)
	}
	return h, nil
}

// Reader decodes values from the front of a payload. After the first error, all further calls return
// zero values, so the caller needs to check only Done at the end.
type Reader struct {
	unread []byte
	err    error
}

// NewReader returns a Reader for b. It does not copy b, so the byte slices that the Reader returns alias b.
func NewReader(b []byte) Reader { return Reader{unread: b} }

func (r *Reader) fail(what string) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", ErrFrame, what)
	}
	r.unread = nil
}

// Fail marks the payload as malformed, for rules the caller checks itself.
func (r *Reader) Fail(what string) { r.fail(what) }

// Err returns the first error so far.
func (r *Reader) Err() error { return r.err }

// Len returns how many bytes are left.
func (r *Reader) Len() int { return len(r.unread) }

func (r *Reader) take(n int) []byte {
	if n < 0 || len(r.unread) < n {
		r.fail("truncated")
		return nil
	}
	v := r.unread[:n:n]
	r.unread = r.unread[n:]
	return v
}

// U8 reads one byte.
func (r *Reader) U8() uint8 {
	if v := r.take(1); v != nil {
		return v[0]
	}
	return 0
}

// Bool reads a byte that must be 0 or 1.
func (r *Reader) Bool() bool {
	v := r.U8()
	if v > 1 {
		r.fail("boolean is neither 0 nor 1")
	}
	return v == 1
}

// U16 reads two bytes.
func (r *Reader) U16() uint16 {
	if v := r.take(2); v != nil {
		return binary.LittleEndian.Uint16(v)
	}
	return 0
}

// U32 reads four bytes.
func (r *Reader) U32() uint32 {
	if v := r.take(4); v != nil {
		return binary.LittleEndian.Uint32(v)
	}
	return 0
}

// U64 reads eight bytes.
func (r *Reader) U64() uint64 {
	if v := r.take(8); v != nil {
		return binary.LittleEndian.Uint64(v)
	}
	return 0
}

// Uvarint reads a variable-length integer in its shortest form.
func (r *Reader) Uvarint() uint64 {
	if len(r.unread) > 0 && r.unread[0] < 0x80 {
		v := r.unread[0]
		r.unread = r.unread[1:]
		return uint64(v)
	}

	v, n := binary.Uvarint(r.unread)
	isPadded := n > 1 && r.unread[n-1] == 0
	if n <= 0 || isPadded {
		r.fail("bad uvarint")
		return 0
	}
	r.unread = r.unread[n:]
	return v
}

// Count reads a uvarint that says how many items follow, each at least
// minSize bytes; it fails if the rest of the payload cannot hold them or they
// exceed limit.
func (r *Reader) Count(limit, minSize int) int {
	n := r.Uvarint()
	if n > uint64(limit) || n*uint64(max(minSize, 1)) > uint64(len(r.unread)) {
		r.fail("count beyond the limit or the payload")
		return 0
	}
	return int(n)
}

// Bytes reads a uvarint length and that many bytes, at most limit. The slice
// aliases the payload.
func (r *Reader) Bytes(limit int) []byte {
	n := r.Uvarint()
	if n > uint64(limit) {
		r.fail("byte string beyond its limit")
		return nil
	}
	return r.take(int(n))
}

// String reads a uvarint length and that many bytes, at most limit.
func (r *Reader) String(limit int) string { return string(r.Bytes(limit)) }

// Fixed fills dst from the payload.
func (r *Reader) Fixed(dst []byte) { copy(dst, r.take(len(dst))) }

// Rest returns everything left; it aliases the payload.
func (r *Reader) Rest() []byte { return r.take(len(r.unread)) }

// Done returns the first error, or an error if bytes are left over.
func (r *Reader) Done() error {
	if r.err == nil && len(r.unread) > 0 {
		r.fail(fmt.Sprintf("%d bytes left over", len(r.unread)))
	}
	return r.err
}

// readStruct decodes the output of appendStruct. v is a pointer or a slice.
func (r *Reader) readStruct(v any) {
	if p := r.take(binary.Size(v)); p != nil {
		_, _ = binary.Decode(p, binary.LittleEndian, v) // cannot fail, because p has the encoded size of v
	}
}

// The append functions mirror Reader; each returns the extended slice.

// appendStruct appends a fixed-size struct or a slice, field by field. It uses reflection, which is
// too slow for per-request messages.
func appendStruct(b []byte, v any) []byte {
	b, err := binary.Append(b, binary.LittleEndian, v)
	if err != nil {
		panic("wire: invariant: its size is fixed: " + err.Error())
	}
	return b
}

// AppendBool appends 1 or 0.
func AppendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// AppendU16 appends two bytes.
func AppendU16(b []byte, v uint16) []byte { return binary.LittleEndian.AppendUint16(b, v) }

// AppendU32 appends four bytes.
func AppendU32(b []byte, v uint32) []byte { return binary.LittleEndian.AppendUint32(b, v) }

// AppendU64 appends eight bytes.
func AppendU64(b []byte, v uint64) []byte { return binary.LittleEndian.AppendUint64(b, v) }

// AppendUvarint appends v in its shortest form.
func AppendUvarint(b []byte, v uint64) []byte { return binary.AppendUvarint(b, v) }

// AppendBytes appends a uvarint length and v.
func AppendBytes(b, v []byte) []byte { return append(AppendUvarint(b, uint64(len(v))), v...) }

// AppendString appends a uvarint length and v.
func AppendString(b []byte, v string) []byte { return append(AppendUvarint(b, uint64(len(v))), v...) }
