// Package buffers shares the large buffers of a process by size class. Each doubling of the size has four classes, so a
// buffer is at most a quarter larger than needed. The garbage collector empties the pools.
//
// Invariant: nothing reads or writes a buffer after its Release.
package buffers

import (
	"math/bits"
	"slices"
	"sync"

	"headroom/node/internal/scratch"
)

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

// Shared is the scratch.Pool of the process.
type Shared struct{}

// Get implements scratch.Pool.
func (Shared) Get(size int) []byte {
	if size > 1<<maxPooledShift {
		return make([]byte, 0, size)
	}

	// Adding the distance between two classes, less one, rounds up.
	class, capacity := classBelow(size + 1<<(bits.Len(uint(size))-1-classBits) - 1)
	if freed, ok := pools[class].Get().(*[]byte); ok {
		return *freed
	}
	return make([]byte, 0, capacity)
}

// Put implements scratch.Pool.
func (Shared) Put(b []byte) {
	if cap(b) <= 1<<maxPooledShift {
		class, capacity := classBelow(cap(b))
		pools[class].Put(new(b[:0:capacity]))
	}
}

// Grow is like slices.Grow, but takes a large buffer from the pools. It does not release b.
func Grow(b []byte, n int) []byte {
	size := len(b) + n
	if size <= cap(b) || size <= scratch.MaxKeptBytes {
		return slices.Grow(b, n)
	}
	return append(Shared{}.Get(size), b...)
}

// Append is like append, but grows b with Grow.
func Append[T ~string | ~[]byte](b []byte, more T) []byte {
	if len(more) > cap(b)-len(b) {
		b = Grow(b, len(more))
	}
	return append(b, more...)
}

// Release is scratch.Free for the pools.
func Release(b []byte) []byte { return scratch.Free(Shared{}, b) }
