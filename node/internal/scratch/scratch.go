// Package scratch shares large scratch buffers. An owner keeps a small buffer between uses. Keeping a large one in each of
// many owners would waste memory, and allocating one for each use costs several times as much as filling it.
//
// Invariant: nothing reads or writes a buffer after its Free or Release, so a pool never affects a result.
package scratch

// MaxKeptBytes is the capacity of the largest buffer that stays with its owner.
const MaxKeptBytes = 64 << 10

// Pool holds freed buffers, as a sync.Pool does. With a nil Pool, they become garbage.
type Pool interface {
	Get() any
	Put(any)
}

// Take returns an empty buffer for appending about size bytes. That is the owner's buffer b, unless a large one is needed
// and p has one.
func Take(p Pool, b []byte, size int) []byte {
	if size > MaxKeptBytes && cap(b) <= MaxKeptBytes && p != nil {
		if freed, ok := p.Get().([]byte); ok {
			b = freed
		}
	}
	return b[:0]
}

// Free ends a use of b, and returns the buffer for the owner to keep: b if it is small, and otherwise nil.
func Free(p Pool, b []byte) []byte {
	if cap(b) <= MaxKeptBytes {
		return b
	}
	if p != nil {
		p.Put(b)
	}
	return nil
}
