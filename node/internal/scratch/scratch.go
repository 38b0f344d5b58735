// Package scratch lets a protocol core borrow large buffers without global state. An owner keeps a small buffer between uses.
// Keeping a large one in each of many owners would waste memory, and allocating one for each use costs several times as much as
// filling it.
//
// Invariant: nothing reads or writes a buffer after its Free, so a Pool never affects a result.
package scratch

// MaxKeptBytes is the capacity of the largest buffer that stays with its owner.
const MaxKeptBytes = 64 << 10

// Pool lends the buffers above MaxKeptBytes. With a nil Pool, they become garbage.
type Pool interface {
	// Get returns an empty buffer with a capacity of at least size.
	Get(size int) []byte
	Put(b []byte)
}

// Take returns an empty buffer for appending about size bytes. That is the owner's buffer b, unless a larger one is needed.
func Take(p Pool, b []byte, size int) []byte {
	const margin = 4 << 10 // for headers, because many values have a round size
	if size <= MaxKeptBytes || size+margin <= cap(b) || p == nil {
		return b[:0]
	}
	return p.Get(size + margin)
}

// Free ends a use of b, and returns the empty buffer for the owner to keep: b if it is small, and otherwise nil.
func Free(p Pool, b []byte) []byte {
	if cap(b) <= MaxKeptBytes {
		return b[:0]
	}
	if p != nil {
		p.Put(b)
	}
	return nil
}
