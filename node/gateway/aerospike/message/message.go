// Package message encodes and decodes the messages of the Aerospike wire protocol. It is
// stateless; package aerospike interprets the messages.
//
// Invariant: Parse validates a message completely, so the iterators need no further checks. No
// length field causes an allocation larger than the input.
//
// The layouts and constants are facts of the protocol, taken from the official Go client,
// github.com/aerospike/aerospike-client-go/v8 v8.5.0; each group names its source file. Integers
// are big-endian unless a comment says otherwise.
//
// Start reading at FrameHeader, then Request, then Batch.
package message

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Types of frames (types/message.go, admin_command.go, command.go).
const (
	TypeInfo       = 1
	TypeLogin      = 2
	TypeRecord     = 3
	TypeCompressed = 4
)

const (
	protocolVersion = 2 // the protocol version (command.go)
	FrameHeaderSize = 8 // before each frame: version u8, type u8, size u48
	HeadSize        = 22
	fieldHeaderSize = 5 // length u32, type u8
	opHeaderSize    = 8 // length u32, op u8, particle u8, version u8, length of the name u8
)

// MaxFrame limits the size of a request. It is far above the size of a record, so that a value that is too large gets an
// error without losing its connection.
const MaxFrame = 32 << 20

// ErrFormat is wrapped by every error of a message that does not parse.
var ErrFormat = errors.New("malformed message")

func malformedError(what string) error { return fmt.Errorf("%w: %s", ErrFormat, what) }

// FrameHeader is the header that precedes each message.
type FrameHeader struct {
	Type byte
	Size int // bytes that follow
}

// ParseFrameHeader reads the FrameHeaderSize bytes at the front of b.
func ParseFrameHeader(b []byte) (FrameHeader, error) {
	v := binary.BigEndian.Uint64(b)
	f := FrameHeader{Type: byte(v >> 48), Size: int(v & (1<<48 - 1))}
	switch {
	case v>>56 != protocolVersion:
		return f, malformedError(fmt.Sprintf("version %d", v>>56))
	case f.Type < TypeInfo || f.Type > TypeCompressed:
		return f, malformedError(fmt.Sprintf("type %d", f.Type))
	case f.Size > MaxFrame:
		return f, fmt.Errorf("%w: %d bytes, limit %d", ErrFormat, f.Size, MaxFrame)
	}
	return f, nil
}

// BeginFrame appends space for a frame header, which EndFrame fills in after the message has been appended.
func BeginFrame(b []byte) []byte { return append(b, 0, 0, 0, 0, 0, 0, 0, 0) }

// EndFrame completes the frame that began at b[at].
func EndFrame(b []byte, at int, frameType byte) {
	binary.BigEndian.PutUint64(b[at:], protocolVersion<<56|uint64(frameType)<<48|uint64(len(b)-at-FrameHeaderSize))
}

// Flags of a record message (command.go).
const (
	Read      = 1 << 0 // Info1
	AllBins   = 1 << 1
	FlagBatch = 1 << 3
	NoBins    = 1 << 5

	Write             = 1 << 0 // Info2
	Delete            = 1 << 1
	GenerationEqual   = 1 << 2
	GenerationGreater = 1 << 3
	CreateOnly        = 1 << 5
	RespondToAllOps   = 1 << 7

	LastMessage     = 1 << 0 // Info3
	PartitionDone   = 1 << 2
	UpdateOnly      = 1 << 3
	CreateOrReplace = 1 << 4
	ReplaceOnly     = 1 << 5
)

// Head begins every record message, in both directions.
type Head struct {
	Info1, Info2, Info3, Info4 byte
	Result                     Result
	Generation                 uint32 // in the end marker of a partition: the partition's ID
	TTL                        uint32 // in a response: when the record expires, see ExpiryFromUnix
	Timeout                    uint32 // milliseconds; in a response to a batch: the item's index
	Fields, Ops                uint16
}

func (h *Head) parse(b []byte) {
	_ = b[HeadSize-1]
	h.Info1 = b[1]
	h.Info2 = b[2]
	h.Info3 = b[3]
	h.Info4 = b[4]
	h.Result = Result(b[5])
	h.Generation = binary.BigEndian.Uint32(b[6:])
	h.TTL = binary.BigEndian.Uint32(b[10:])
	h.Timeout = binary.BigEndian.Uint32(b[14:])
	h.Fields = binary.BigEndian.Uint16(b[18:])
	h.Ops = binary.BigEndian.Uint16(b[20:])
}

// Append appends the head; SetOpCount corrects its count of ops later.
func (h *Head) Append(b []byte) []byte {
	b = append(b, HeadSize, h.Info1, h.Info2, h.Info3, h.Info4, byte(h.Result))
	b = binary.BigEndian.AppendUint32(b, h.Generation)
	b = binary.BigEndian.AppendUint32(b, h.TTL)
	b = binary.BigEndian.AppendUint32(b, h.Timeout)
	b = binary.BigEndian.AppendUint16(b, h.Fields)
	return binary.BigEndian.AppendUint16(b, h.Ops)
}

// SetOpCount sets the number of ops in the head at b[at].
func SetOpCount(b []byte, at, ops int) { binary.BigEndian.PutUint16(b[at+20:], uint16(ops)) }

// expiryEpoch is when the protocol's expiry times begin: 2010-01-01, in seconds since the
// Unix epoch (types/epoc.go).
const expiryEpoch = 1262304000

// ExpiryFromUnix converts seconds since the Unix epoch to the protocol's epoch. Zero means never in both.
func ExpiryFromUnix(unix uint32) uint32 {
	if unix <= expiryEpoch {
		return 0
	}
	return unix - expiryEpoch
}

// Types of fields (field_type.go).
const (
	FieldNamespace   = 0
	FieldSet         = 1
	FieldKey         = 2
	FieldDigest      = 4
	FieldTxn         = 5
	FieldPartitions  = 11 // u16 little-endian each
	FieldDigests     = 12
	FieldMaxRecords  = 13
	FieldIndexRange  = 22
	FieldFunction    = 31
	FieldScanOptions = 8 // sent only by clients that predate partition scans
	FieldBatch       = 41
	FieldBatchOld    = 42
	FieldFilter      = 43
	FieldRate        = 10
)

// AppendField appends one field.
func AppendField[T []byte | string](b []byte, kind byte, v T) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(1+len(v)))
	return append(append(b, kind), v...)
}

// Kinds of ops (operation.go).
const (
	OpRead    = 1
	OpWrite   = 2
	OpAdd     = 5
	OpAppend  = 9
	OpPrepend = 10
	OpTouch   = 11
	OpDelete  = 14
)

// Op is one operation on a bin. Its slices alias the message.
type Op struct {
	Kind, Particle byte
	Name, Value    []byte
}

// nextOp takes an op off the front of b; ok is false if b does not hold one.
func nextOp(b []byte) (op Op, rest []byte, ok bool) {
	if len(b) < opHeaderSize {
		return op, nil, false
	}

	// The size excludes its own four bytes.
	size, nameLen := int(binary.BigEndian.Uint32(b)), int(b[7])
	if size < opHeaderSize-4+nameLen || size > len(b)-4 {
		return op, nil, false
	}
	valueAt, end := opHeaderSize+nameLen, 4+size
	return Op{Kind: b[4], Particle: b[5], Name: b[opHeaderSize:valueAt], Value: b[valueAt:end]}, b[end:], true
}

// AppendOp appends the head of an op and its name; size bytes of value must follow.
func AppendOp[T []byte | string](b []byte, particle byte, name T, size int) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(opHeaderSize-4+len(name)+size))
	return append(append(b, OpRead, particle, 0, byte(len(name))), name...)
}
