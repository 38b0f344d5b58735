package record

import (
	"encoding/hex"
	"math"
	"strconv"
	"strings"
	"unsafe"
)

// Kind is the type of a Value. The numbers are part of the storage and wire formats: append new
// kinds, and never renumber them.
type Kind uint8

// The kinds of value. KindNone is the absent value, which stands for a bin that does not exist.
const (
	KindNone Kind = iota
	KindInt
	KindFloat
	KindString
	KindBytes
	KindBool
	// The following kinds are stored as opaque bytes.
	KindList    // MessagePack
	KindMap     // MessagePack
	KindGeoJSON // as clients send it: flags u8, count of cells u16, JSON
	KindSketch  // HyperLogLog
	numKinds

	// kindRun occurs only within Apply. Its text has several encoded bins, and num counts them.
	kindRun
)

var kindNames = [numKinds]string{"none", "int", "float", "string", "bytes", "bool", "list", "map", "geojson", "sketch"}

// isPacked reports whether values of the kind are stored as opaque bytes.
func (k Kind) isPacked() bool { return k >= KindList && k < numKinds }

// String returns the name of the kind, such as "int" or "bytes".
func (k Kind) String() string {
	if k < numKinds {
		return kindNames[k]
	}
	return "kind" + strconv.Itoa(int(k))
}

// Value is a typed value. The zero Value is absent. A Value takes 32 bytes and does not allocate
// or copy. One that comes from Bytes or from a decoded Body aliases that memory; use Clone to
// get an independent copy. Values with the same kind and content compare equal with ==.
type Value struct {
	kind Kind
	num  uint64 // int, float bits, or 0/1
	text string // the contents of a string, a byte string or a packed kind
}

// Int returns a Value for a signed integer.
func Int(v int64) Value { return Value{kind: KindInt, num: uint64(v)} }

// Float returns a Value for a float. NaN and infinities are preserved bit for bit.
func Float(v float64) Value { return Value{kind: KindFloat, num: math.Float64bits(v)} }

// String returns a Value for a string, which need not be valid UTF-8.
func String(v string) Value { return Value{kind: KindString, text: v} }

// Bytes returns a Value that aliases b. Do not modify b while the Value is in use. A nil b gives
// an empty byte string, not an absent value.
func Bytes(b []byte) Value { return Value{kind: KindBytes, text: unsafeString(b)} }

// Packed returns a Value for an encoded list, map, GeoJSON or sketch. Like Bytes, it aliases b.
// For any other kind, it returns the absent value.
func Packed(kind Kind, b []byte) Value {
	if !kind.isPacked() {
		return Value{}
	}
	return Value{kind: kind, text: unsafeString(b)}
}

// Bool returns a Value for a boolean.
func Bool(v bool) Value {
	if v {
		return Value{kind: KindBool, num: 1}
	}
	return Value{kind: KindBool}
}

// Kind returns the type of v.
func (v Value) Kind() Kind { return v.kind }

// IsNil reports whether v is the absent value.
func (v Value) IsNil() bool { return v.kind == KindNone }

// Int returns the value of an integer, and whether v is an integer.
func (v Value) Int() (int64, bool) {
	if v.kind != KindInt {
		return 0, false
	}
	return int64(v.num), true
}

// Float returns the value of a float, and whether v is a float.
func (v Value) Float() (float64, bool) {
	if v.kind != KindFloat {
		return 0, false
	}
	return math.Float64frombits(v.num), true
}

// Str returns the value of a string, and whether v is a string.
func (v Value) Str() (string, bool) {
	if v.kind != KindString {
		return "", false
	}
	return v.text, true
}

// Bytes returns the value of a byte string, and whether v is a byte string. The caller must not
// modify the slice.
func (v Value) Bytes() ([]byte, bool) {
	if v.kind != KindBytes {
		return nil, false
	}
	return unsafeBytes(v.text), true
}

// Packed returns the encoding of a list, map, GeoJSON or sketch, and whether v has one of those
// kinds. The caller must not modify the slice.
func (v Value) Packed() ([]byte, bool) {
	if !v.kind.isPacked() {
		return nil, false
	}
	return unsafeBytes(v.text), true
}

// Bool returns the value of a boolean, and whether v is a boolean.
func (v Value) Bool() (value, ok bool) { return v.kind == KindBool && v.num == 1, v.kind == KindBool }

// Equal reports whether v and o have the same kind and content, floats
// compared bit by bit.
func (v Value) Equal(o Value) bool { return v == o }

// Clone returns a copy of v that shares no memory with it.
func (v Value) Clone() Value {
	v.text = strings.Clone(v.text)
	return v
}

// String formats v for display: 12, 1.5, "text", 0x00ff, true or none.
func (v Value) String() string {
	switch v.kind {
	case KindInt:
		return strconv.FormatInt(int64(v.num), 10)
	case KindFloat:
		return strconv.FormatFloat(math.Float64frombits(v.num), 'g', -1, 64)
	case KindString:
		return strconv.Quote(v.text)
	case KindBytes:
		return "0x" + hex.EncodeToString(unsafeBytes(v.text))
	case KindBool:
		return strconv.FormatBool(v.num == 1)
	case KindNone:
		return "none"
	}
	return v.kind.String() + " 0x" + hex.EncodeToString(unsafeBytes(v.text))
}

// Bin is a named value in a record. The name has 1 to MaxBinName bytes.
type Bin struct {
	Name  string
	Value Value
}

// Clone returns a copy of b that shares no memory with it.
func (b Bin) Clone() Bin { return Bin{Name: strings.Clone(b.Name), Value: b.Value.Clone()} }

// unsafeString and unsafeBytes convert without copying. The caller must not modify the memory while the
// result is in use.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

func unsafeBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }
