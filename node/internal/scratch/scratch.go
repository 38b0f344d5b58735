// Package scratch shares large scratch buffers. An owner keeps a small buffer between uses. Keeping a large one in each of
// many owners would waste memory, and allocating one for each use costs several times as much as filling it.
//
// Invariant: nothing reads or writes a buffer after its Release, so a pool never affects a result.
package scratch

import (
	"math/bits"
	"slices"
	"sync"
)

// MaxKeptBytes is the capacity of the largest buffer that stays with its owner.
const MaxKeptBytes = 64 << 10

// The process shares its large buffers by size class. Each doubling of the size has four classes, so a buffer is
// at most a quarter larger than needed. The garbage collector empties the pools.
const (
	classBits      = 2
	maxPooledShift = 26 // a buffer above 64 MiB is not pooled
)

var pools [(maxPooledShift + 1) << classBits]sync.Pool

// classBelow returns the index and the capacity of the largest class that does not exceed size.
func classBelow(size int) (class, capacity int) {
	shift := bits.Len(uint(size)) - 1 - classBits
	return (shift+1)<<classBits + size>>shift, size >> shift << shift
}

// Grow is like slices.Grow, but takes a large buffer from the process's pools. It does not release b.
func Grow(b []byte, n int) []byte {
	size := len(b) + n
	if size <= cap(b) || size <= MaxKeptBytes || size > 1<<maxPooledShift {
		return slices.Grow(b, n)
	}

	// Adding the distance between two classes, less one, rounds up.
	class, capacity := classBelow(size + 1<<(bits.Len(uint(size))-1-classBits) - 1)
	if freed, ok := pools[class].Get().(*[]byte); ok {
		return append(*freed, b...)
	}
	return append(make([]byte, 0, capacity), b...)
}

// Append is like append, but grows b with Grow.
func Append[T ~string | ~[]byte](b []byte, more T) []byte {
	if len(more) > cap(b)-len(b) {
		b = Grow(b, len(more))
	}
	return append(b, more...)
}

// Take returns an empty buffer for appending about size bytes. That is the owner's buffer b, unless a larger one is needed.
func Take(b []byte, size int) []byte {
	const margin = 4 << 10 // for headers, because many values fill a class exactly
	if size <= MaxKeptBytes {
		return b[:0]
	}
	return Grow(b[:0], size+margin)
}

// Release ends a use of b, and returns the empty buffer for the owner to keep: b if it is small, and otherwise nil.
// A large buffer goes to the process's pools.
func Release(b []byte) []byte {
	if cap(b) <= MaxKeptBytes {
		return b[:0]
	}
	if cap(b) <= 1<<maxPooledShift {
		class, capacity := classBelow(cap(b))
		pools[class].Put(new(b[:0:capacity]))
	}
	return nil
}
