package aerospike

import (
	"encoding/binary"
	"math"
	"unsafe"

	"headroom/node/gateway/aerospike/message"
	"headroom/node/internal/buffers"
	"headroom/node/record"
)

// packedKinds pairs the kinds of value that are stored as opaque bytes with the protocol's type codes.
var packedKinds = [...]struct {
	kind     record.Kind
	particle byte
}{
	{record.KindList, message.List},
	{record.KindMap, message.Map},
	{record.KindGeoJSON, message.GeoJSON},
	{record.KindSketch, message.HLL},
}

// valueOf decodes a particle, which is the protocol's term for a typed value. Null yields the nil
// value. The result aliases b.
func valueOf(particle byte, b []byte) (v record.Value, ok bool) {
	switch particle {
	case message.Null:
		return v, len(b) == 0
	case message.Integer:
		if len(b) == 8 {
			return record.Int(int64(binary.BigEndian.Uint64(b))), true
		}
		return v, false
	case message.Float:
		if len(b) == 8 {
			return record.Float(math.Float64frombits(binary.BigEndian.Uint64(b))), true
		}
		return v, false
	case message.String:
		return record.String(asString(b)), true
	case message.Blob:
		return record.Bytes(b), true
	case message.Bool:
		return record.Bool(len(b) == 1 && b[0] != 0), len(b) == 1
	}
	for _, k := range packedKinds {
		if k.particle == particle {
			return record.Packed(k.kind, b), true
		}
	}
	return v, false
}

// asString returns b as a string without copying. b must not change while the string is in use.
func asString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// appendBin appends a bin as an op of a response.
func appendBin(out []byte, name string, v record.Value) []byte {
	switch v.Kind() {
	case record.KindNone:
		return message.AppendOp(out, message.Null, name, 0)
	case record.KindInt:
		i, _ := v.Int()
		return binary.BigEndian.AppendUint64(message.AppendOp(out, message.Integer, name, 8), uint64(i))
	case record.KindFloat:
		f, _ := v.Float()
		return binary.BigEndian.AppendUint64(message.AppendOp(out, message.Float, name, 8), math.Float64bits(f))
	case record.KindString:
		s, _ := v.Str()
		return buffers.Append(message.AppendOp(out, message.String, name, len(s)), s)
	case record.KindBytes:
		b, _ := v.Bytes()
		return buffers.Append(message.AppendOp(out, message.Blob, name, len(b)), b)
	case record.KindBool:
		b := byte(0)
		if on, _ := v.Bool(); on {
			b = 1
		}
		return append(message.AppendOp(out, message.Bool, name, 1), b)
	}
	b, _ := v.Packed()
	for _, k := range packedKinds {
		if k.kind == v.Kind() {
			return buffers.Append(message.AppendOp(out, k.particle, name, len(b)), b)
		}
	}
	return message.AppendOp(out, message.Null, name, 0)
}

// keyOf decodes a key field, which holds a particle type followed by the particle.
func keyOf(b []byte) (v record.Value, ok bool) {
	if len(b) == 0 {
		return v, false
	}
	switch b[0] {
	case message.Integer, message.String, message.Blob:
		return valueOf(b[0], b[1:])
	}
	return v, false
}

// appendKey appends the field of a stored key.
func appendKey(out []byte, v record.Value) []byte {
	var b [9]byte
	switch v.Kind() {
	case record.KindInt:
		i, _ := v.Int()
		b[0] = message.Integer
		binary.BigEndian.PutUint64(b[1:], uint64(i))
		return message.AppendField(out, message.FieldKey, b[:])
	case record.KindString:
		s, _ := v.Str()
		return appendTyped(out, message.String, s)
	}
	k, _ := v.Bytes()
	return appendTyped(out, message.Blob, asString(k))
}

// appendTyped appends a key field. The field's size includes two type bytes: that of the field and that of the
// particle.
func appendTyped(out []byte, particle byte, s string) []byte {
	out = binary.BigEndian.AppendUint32(out, uint32(2+len(s)))
	return append(append(out, message.FieldKey, particle), s...)
}
