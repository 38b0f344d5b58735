package record

import (
	"math"
	"slices"
	"strings"
)

// OpKind is the type of an Op. The values are part of the wire protocol.
type OpKind uint8

// The operations. OpRead returns the bin's value after the preceding operations, or all bins if
// Op.Bin is empty. OpWrite sets the bin; an absent value removes it. OpAdd adds an int to an
// int, or a float to a float. OpAppend and OpPrepend concatenate strings or bytes. OpAdd,
// OpAppend and OpPrepend create the bin if it is missing.
const (
	OpRead OpKind = iota + 1
	OpWrite
	OpAdd
	OpAppend
	OpPrepend
	// Conditions, which Check evaluates on the record before any operation is applied.
	OpIfAbsent     // ErrExists if the record exists
	OpIfThere      // ErrAbsent if the record does not exist
	OpIfGeneration // ErrGeneration unless the record's generation is below Value, an int
	OpIfBefore     // ErrGeneration unless the record was written before Value, in Unix milliseconds
	// Of the following operations, only OpCount uses Bin.
	OpCount // like OpAdd, but wraps around on overflow
	OpTouch // creates a new version without changing any bin
	OpClear // removes all bins
	OpKey   // stores Value as the record's key; ErrOtherKey if a different key is stored
	OpPrune // deletes the record if it has no bins left; see Prunes
)

// Op is one operation on one bin.
type Op struct {
	Kind  OpKind
	Bin   string
	Value Value
}

// Apply applies ops to the bins of body in order, and appends the new body to dst, which must
// not overlap body. The set and key are kept. For a record that does not exist, pass a body
// without bins.
//
// results has one bin per read, in order, with an absent value for a missing bin. It may alias
// body and ops, but never dst. changed reports whether any operation other than a read, a condition or OpKey ran, even
// one that wrote the same value. If changed is false, newBody is dst unchanged. The caller
// decides how to handle a newBody without bins; usually it deletes the record.
//
// Apply is atomic. On an error (ErrBinType, ErrBinName, ErrBins, ErrOps, ErrOverflow, ErrKey, ErrOtherKey or
// ErrTooBig), newBody is dst unchanged and results is nil. MaxBins and MaxSize also apply to the
// results, so that repeated reads of a large bin cannot exceed the frame size.
func Apply(body Body, ops []Op, dst []byte) (newBody []byte, results []Bin, changed bool, err error) {
	if tooManyOps(ops) {
		return dst, nil, false, ErrOps
	}

	var few [16]Bin // avoids an allocation for a typical record
	bins := appendBinsFor(few[:0], body.RawBins(), ops)
	key := body.Key()
	for i := range ops {
		op := &ops[i]
		switch {
		case op.Kind == OpRead:
			results, err = applyReadOp(results, bins, op.Bin)
		case op.Kind.isCondition(): // see Check
		case op.Kind == OpKey:
			if !key.IsNil() && key != op.Value {
				err = ErrOtherKey
			}
			key = op.Value
		default:
			bins, err = applyWriteOp(bins, op)
			changed = true
		}
		if err != nil {
			return dst, nil, false, err
		}
	}

	if contentBytes(results) > MaxSize {
		return dst, nil, false, ErrTooBig
	}
	if !changed {
		return dst, results, false, nil
	}

	newBody, err = appendHead(dst, body.Set(), key)
	if err == nil {
		newBody, err = AppendBins(newBody, bins)
	}
	if err == nil && len(newBody)-len(dst) > MaxSize {
		err = ErrTooBig
	}
	if err != nil {
		return dst, nil, false, err
	}
	return newBody, results, true, nil
}

// appendBinsFor decodes the bins that ops need. In a record with many bins, the others stay encoded, as values of kindRun.
// Each run has the name of its first bin, and no operation names a bin within its range.
func appendBinsFor(bins []Bin, stored Bins, ops []Op) []Bin {
	left, width := readUvarint(stored)
	readsAll := slices.ContainsFunc(ops, func(op Op) bool { return op.Kind == OpRead && op.Bin == "" })
	mayGetTooMany := int(left)+len(ops) > MaxBins // applyWriteOp checks that by the length of bins
	if int(left) <= cap(bins) || readsAll || mayGetTooMany {
		return slices.AppendSeq(slices.Grow(bins, int(left)), stored.All())
	}

	var few [16]string
	names := few[:0]
	for i := range ops {
		names = append(names, ops[i].Bin)
	}
	slices.Sort(names)

	run, runBins := []byte(stored[width:]), uint64(0)
	endRun := func(rest []byte) {
		if first, _, _ := ReadBin(run); runBins > 0 {
			bins = append(bins, Bin{first.Name, Value{kindRun, runBins, unsafeString(run[:len(run)-len(rest)])}})
		}
	}
	for rest := run; left > 0 && len(names) > 0; left-- {
		bin, next, _ := ReadBin(rest)
		if bin.Name < names[0] {
			runBins++
		} else {
			endRun(rest)
			bins = append(bins, bin)
			run, runBins = next, 0
		}

		for len(names) > 0 && names[0] <= bin.Name {
			names = names[1:]
		}
		rest = next
	}
	runBins += left
	endRun(nil)
	return bins
}

// MaxRequestOps limits the total number of operations in one Apply. It allows a write to every
// bin of a record, plus MaxOps other operations and the conditions.
const MaxRequestOps = MaxBins + MaxOps + 16

// tooManyOps reports whether ops exceed MaxOps or MaxRequestOps.
func tooManyOps(ops []Op) bool {
	if len(ops) <= MaxOps {
		return false
	}
	copying := 0
	for i := range ops {
		if k := ops[i].Kind; k != OpWrite && k != OpClear && k != OpKey && k != OpPrune && !k.isCondition() {
			copying++
		}
	}
	return copying > MaxOps || len(ops) > MaxRequestOps
}

// contentBytes returns the total length of the strings, byte strings and packed values in bins.
func contentBytes(bins []Bin) int {
	n := 0
	for i := range bins {
		n += len(bins[i].Value.text)
	}
	return n
}

// applyReadOp appends the result of one read.
func applyReadOp(results, bins []Bin, name string) ([]Bin, error) {
	if len(name) > MaxBinName {
		return nil, ErrBinName
	}
	if name == "" {
		results = append(results, bins...)
	} else if at, ok := findBin(bins, name); ok {
		results = append(results, bins[at])
	} else {
		results = append(results, Bin{Name: name})
	}
	if len(results) > MaxBins {
		return nil, ErrBins
	}
	return results, nil
}

// applyWriteOp applies one op other than a read, and returns the bins, still sorted.
func applyWriteOp(bins []Bin, op *Op) ([]Bin, error) {
	switch op.Kind {
	case OpTouch, OpPrune:
		return bins, nil
	case OpClear:
		return bins[:0], nil
	}
	if len(op.Bin) == 0 || len(op.Bin) > MaxBinName {
		return bins, ErrBinName
	}

	at, exists := findBin(bins, op.Bin)
	var old Value
	if exists {
		old = bins[at].Value
	}

	// A nil value is never stored: it removes the bin.
	v, err := combineValues(op.Kind, old, op.Value)
	switch {
	case err != nil:
		return bins, err
	case exists && v.IsNil():
		return slices.Delete(bins, at, at+1), nil
	case exists:
		bins[at].Value = v
		return bins, nil
	case v.IsNil():
		return bins, nil
	case len(bins) == MaxBins:
		return bins, ErrBins
	}
	return slices.Insert(bins, at, Bin{Name: op.Bin, Value: v}), nil
}

func findBin(bins []Bin, name string) (int, bool) {
	return slices.BinarySearchFunc(bins, name, func(b Bin, name string) int { return strings.Compare(b.Name, name) })
}

// combineValues returns the result of applying op with the operand v to old, which may be absent.
func combineValues(op OpKind, old, v Value) (Value, error) {
	switch op {
	case OpWrite:
		return v, nil
	case OpAdd:
		return addValues(old, v)
	case OpCount:
		if a, ok := v.Int(); ok && old.kind == KindInt {
			return Int(int64(old.num) + a), nil
		}
		return addValues(old, v)
	case OpAppend:
		return concatValues(old, v, old.text, v.text)
	case OpPrepend:
		return concatValues(old, v, v.text, old.text)
	}
	return Value{}, ErrBinType
}

func addValues(old, v Value) (Value, error) {
	isNumber := v.kind == KindInt || v.kind == KindFloat
	matchesBin := old.IsNil() || old.kind == v.kind
	if !isNumber || !matchesBin {
		return Value{}, ErrBinType
	}

	if old.IsNil() {
		return v, nil
	}
	if v.kind == KindFloat {
		return Float(math.Float64frombits(old.num) + math.Float64frombits(v.num)), nil
	}

	// Unless the sum wraps around, it exceeds a exactly if b is positive.
	a, b := int64(old.num), int64(v.num)
	if s := a + b; (s > a) == (b > 0) {
		return Int(s), nil
	}
	return Value{}, ErrOverflow
}

func concatValues(old, v Value, first, second string) (Value, error) {
	isSequence := v.kind == KindString || v.kind == KindBytes
	matchesBin := old.IsNil() || old.kind == v.kind
	if !isSequence || !matchesBin {
		return Value{}, ErrBinType
	}
	if len(first)+len(second) > MaxSize {
		return Value{}, ErrTooBig
	}
	return Value{kind: v.kind, text: first + second}, nil
}
