// Package scratch shares large scratch buffers. An owner keeps a small buffer between uses. Keeping a large one in each of
// many owners would waste memory, and allocating one for each use costs several times as much as filling it.
//
// Invariant: nothing reads or writes a buffer after its Release. The pool then decides only which memory is used, and
// never a result, so a protocol core that uses it stays deterministic.
package scratch

import "sync"

// MaxKeptBytes is the capacity of the largest buffer that stays with its owner.
const MaxKeptBytes = 64 << 10

var pool sync.Pool

// Take returns the owner's buffer b without its contents. If b is nil, it returns a released buffer, or nil.
func Take(b []byte) []byte {
	if b == nil {
		if released, ok := pool.Get().(*[]byte); ok {
			b = *released
		}
	}
	return b[:0]
}

// Release ends a use of b, and returns the buffer for the owner to keep: b if it is small, and otherwise nil.
func Release(b []byte) []byte {
	if cap(b) <= MaxKeptBytes {
		return b
	}
	pool.Put(new(b))
	return nil
}
