package record

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"
)

// The flat encoding holds a record's body, which is everything except its Meta. Engines store it
// and replicas exchange it. A read returns its bins section.
//
//	 0          1
//	+----------+-------------+--------------------------------+---------------+
//	| head u8  | set         | key, if head bit 6             | bins section  |
//	+----------+-------------+--------------------------------+---------------+
//	 bits 0-5: bytes of set   kind u8, then a value as below
//	 bit 6: a key is stored
//	 bit 7: zero
//
//	bins section, to the end of the body:
//	+----------------+-----------------------------------------------+
//	| count uvarint  | count bins, names strictly ascending          |
//	+----------------+-----------------------------------------------+
//	one bin:
//	+----------------------------+--------+--------------------------+
//	| name bytes << 4 | kind, u8 | name   | value                    |
//	+----------------------------+--------+--------------------------+
//	value: int, float  8 bytes little-endian
//	       bool        1 byte, 0 or 1
//	       string, bytes, list, map, geojson, sketch  length uvarint, then that many bytes
//
// Uvarints are in their shortest form. Names are sorted, so that equal contents have equal bytes,
// and so that one pass can find a duplicate name or merge two lists. A 100-byte bin with a
// one-letter name and no set has 5 bytes of overhead.

const (
	headSetLenMask  = 0x3f // mask of the set's length
	headHasKey      = 0x40
	headReservedBit = 0x80
)

// Body is a record's flat encoding. A nil Body is a record without set, key or bins. All methods
// except Validate assume a valid encoding, so validate untrusted input first. The results of the
// methods alias the Body.
type Body []byte

// Bins is the bins section of a Body, as returned by a read of all bins. Like Body, it must be
// validated if untrusted, and results alias it. A nil Bins has no bins.
type Bins []byte

// AppendBody appends the flat encoding of set, key and bins to dst. A zero key is not stored.
// The bins may be in any order, and those with an absent value are omitted. On an error (ErrSet, ErrKey, ErrBinName,
// ErrBinTwice, ErrBins or ErrTooBig), it returns dst unchanged.
func AppendBody(dst []byte, set string, key Value, bins []Bin) ([]byte, error) {
	b, err := appendHead(dst, set, key)
	if err != nil {
		return dst, err
	}
	if b, err = AppendBins(b, bins); err != nil {
		return dst, err
	}
	if len(b)-len(dst) > MaxSize {
		return dst, ErrTooBig
	}
	return b, nil
}

func appendHead(dst []byte, set string, key Value) ([]byte, error) {
	if len(set) > MaxSet {
		return dst, ErrSet
	}
	if key.IsNil() {
		return append(append(dst, byte(len(set))), set...), nil
	}
	if !isKeyKind(key.kind) {
		return dst, ErrKey
	}
	if len(key.text) > MaxSize {
		return dst, ErrTooBig
	}
	dst = append(append(dst, byte(len(set))|headHasKey), set...)
	return appendValue(append(dst, byte(key.kind)), key), nil
}

func isKeyKind(k Kind) bool { return k == KindInt || k == KindString || k == KindBytes }

// AppendBins appends only the bins section to dst, with the same rules and errors as AppendBody.
func AppendBins(dst []byte, bins []Bin) ([]byte, error) {
	if !binsAreSorted(bins) {
		var few [16]Bin // avoids an allocation for a typical record
		bins = append(few[:0], bins...)
		slices.SortFunc(bins, func(a, b Bin) int { return strings.Compare(a.Name, b.Name) })
	}

	// The number of bins precedes them, and bins without a value are not stored.
	count := 0
	for i := range bins {
		if i > 0 && bins[i].Name == bins[i-1].Name {
			return dst, ErrBinTwice
		}
		if bins[i].Value.kind == kindRun {
			count += int(bins[i].Value.num)
		} else if !bins[i].Value.IsNil() {
			count++
		}
	}
	if count > MaxBins {
		return dst, ErrBins
	}
	if contentBytes(bins) > MaxSize {
		return dst, ErrTooBig
	}

	b := binary.AppendUvarint(dst, uint64(count))
	for i := range bins {
		if bins[i].Value.IsNil() {
			continue
		}
		var err error
		if b, err = AppendBin(b, bins[i]); err != nil {
			return dst, err
		}
	}

	// The check above leaves out the bytes that the encoding adds.
	if len(b)-len(dst) > MaxSize {
		return dst, ErrTooBig
	}
	return b, nil
}

func binsAreSorted(bins []Bin) bool {
	for i := 1; i < len(bins); i++ {
		if bins[i].Name <= bins[i-1].Name {
			return false
		}
	}
	return true
}

// AppendBin appends one bin in the encoding of the bins section. The value may be absent, which
// occurs in operation results but never in a Body. The only error is ErrBinName.
func AppendBin(dst []byte, b Bin) ([]byte, error) {
	if len(b.Name) == 0 || len(b.Name) > MaxBinName {
		return dst, ErrBinName
	}
	if b.Value.kind == kindRun {
		return append(dst, b.Value.text...), nil
	}
	dst = append(dst, byte(len(b.Name))<<4|byte(b.Value.kind))
	dst = append(dst, b.Name...)
	return appendValue(dst, b.Value), nil
}

func appendValue(dst []byte, v Value) []byte {
	switch v.kind {
	case KindInt, KindFloat:
		return binary.LittleEndian.AppendUint64(dst, v.num)
	case KindBool:
		return append(dst, byte(v.num))
	case KindNone:
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(len(v.text)))
	return append(dst, v.text...)
}

// ReadBin decodes and validates the bin at the start of b, and returns it with the remaining
// bytes. The bin aliases b. The only error is ErrCorrupt.
func ReadBin(b []byte) (Bin, []byte, error) {
	if len(b) == 0 {
		return Bin{}, nil, ErrCorrupt
	}
	n, kind := int(b[0]>>4), Kind(b[0]&15)
	if n == 0 || 1+n > len(b) {
		return Bin{}, nil, ErrCorrupt
	}
	v, rest, ok := readValue(kind, b[1+n:])
	if !ok {
		return Bin{}, nil, ErrCorrupt
	}
	return Bin{Name: unsafeString(b[1 : 1+n]), Value: v}, rest, nil
}

func readValue(kind Kind, b []byte) (v Value, rest []byte, ok bool) {
	v.kind = kind
	switch kind {
	case KindNone:
		return v, b, true
	case KindInt, KindFloat:
		if len(b) < 8 {
			return v, nil, false
		}
		v.num = binary.LittleEndian.Uint64(b)
		return v, b[8:], true
	case KindBool:
		if len(b) < 1 || b[0] > 1 {
			return v, nil, false
		}
		v.num = uint64(b[0])
		return v, b[1:], true
	case KindString, KindBytes, KindList, KindMap, KindGeoJSON, KindSketch:
		n, w := readUvarint(b)
		if w == 0 || n > uint64(len(b)-w) {
			return v, nil, false
		}
		v.text = unsafeString(b[w : w+int(n)])
		return v, b[w+int(n):], true
	}
	return v, nil, false
}

// readUvarint reads a uvarint in its shortest form, and returns it with its length w. If b does not start with one, w is
// zero.
func readUvarint(b []byte) (n uint64, w int) {
	n, w = binary.Uvarint(b)
	isPadded := w > 1 && b[w-1] == 0
	if w <= 0 || isPadded || n > math.MaxInt32 {
		return 0, 0
	}
	return n, w
}

// Validate returns ErrCorrupt unless b is a valid output of AppendBody, or ErrTooBig if b
// exceeds MaxSize. It does not allocate.
func (b Body) Validate() error {
	if len(b) > MaxSize {
		return ErrTooBig
	}
	if len(b) == 0 {
		return nil
	}

	// Skip the head byte and the set, and then the key.
	at := 1 + int(b[0]&headSetLenMask)
	if b[0]&headReservedBit != 0 || at > len(b) {
		return ErrCorrupt
	}
	rest := []byte(b[at:])
	if b[0]&headHasKey != 0 {
		if len(rest) == 0 || !isKeyKind(Kind(rest[0])) {
			return ErrCorrupt
		}
		var ok bool
		if _, rest, ok = readValue(Kind(rest[0]), rest[1:]); !ok {
			return ErrCorrupt
		}
	}

	// AppendBody writes the number of bins even if it is zero.
	if len(rest) == 0 {
		return ErrCorrupt
	}
	return Bins(rest).Validate()
}

// HasSet reports whether the record is in a set. It does not require a valid encoding.
func (b Body) HasSet() bool { return len(b) > 0 && b[0]&headSetLenMask != 0 }

// HasKey reports whether a key is stored. It does not require a valid encoding.
func (b Body) HasKey() bool { return len(b) > 0 && b[0]&headHasKey != 0 }

// Set returns the record's set, "" for none.
func (b Body) Set() string {
	if len(b) == 0 {
		return ""
	}
	return unsafeString(b[1 : 1+int(b[0]&headSetLenMask)])
}

// Key returns the stored key, or the absent value if no key was stored.
func (b Body) Key() Value {
	if !b.HasKey() {
		return Value{}
	}
	at := 1 + int(b[0]&headSetLenMask)
	v, _, _ := readValue(Kind(b[at]), b[at+1:])
	return v
}

// RawBins returns the bins section.
func (b Body) RawBins() Bins {
	if len(b) == 0 {
		return nil
	}
	at := 1 + int(b[0]&headSetLenMask)
	rest := []byte(b[at:])
	if b[0]&headHasKey != 0 {
		_, rest, _ = readValue(Kind(rest[0]), rest[1:])
	}
	return rest
}

// Count returns the number of bins.
func (b Body) Count() int { return b.RawBins().Count() }

// Get returns the value of a bin, and whether the bin exists. The value of a missing bin is nil.
func (b Body) Get(name string) (Value, bool) { return b.RawBins().Get(name) }

// All iterates over the bins in ascending order of name, without allocating.
func (b Body) All() iter.Seq[Bin] { return b.RawBins().All() }

// Validate returns ErrCorrupt unless bn is a valid output of AppendBins, or ErrTooBig if bn
// exceeds MaxSize. It does not allocate.
func (bn Bins) Validate() error {
	if len(bn) > MaxSize {
		return ErrTooBig
	}
	if len(bn) == 0 {
		return nil
	}

	n, w := readUvarint(bn)
	if w == 0 || n > MaxBins {
		return ErrCorrupt
	}

	// The names must ascend, which also excludes duplicates.
	rest := []byte(bn[w:])
	last := ""
	for range n {
		bin, r, err := ReadBin(rest)
		if err != nil || bin.Name <= last || bin.Value.IsNil() {
			return ErrCorrupt
		}
		rest = r
		last = bin.Name
	}
	if len(rest) != 0 {
		return ErrCorrupt
	}
	return nil
}

// Count returns the number of bins.
func (bn Bins) Count() int {
	n, _ := binary.Uvarint(bn)
	return int(n)
}

// Get returns the value of a bin, and whether the bin exists.
func (bn Bins) Get(name string) (Value, bool) {
	for b := range bn.All() {
		if b.Name == name {
			return b.Value, true
		}
		if b.Name > name {
			break
		}
	}
	return Value{}, false
}

// All iterates over the bins in ascending order of name, without allocating. It stops early if
// the encoding is corrupt.
func (bn Bins) All() iter.Seq[Bin] {
	return func(yield func(Bin) bool) {
		n, w := readUvarint(bn)
		for rest := []byte(bn[w:]); n > 0; n-- {
			bin, r, err := ReadBin(rest)
			if err != nil || !yield(bin) {
				return
			}
			rest = r
		}
	}
}
