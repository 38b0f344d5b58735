package gateway

import (
	"math/bits"
	"sync"

	"headroom/node/internal/buffers"
)

const (
	// SmallReadSize is the size of the read buffer that an idle connection keeps.
	SmallReadSize = 4 << 10
	// largeReadSize is the size to which a read buffer grows for a pipeline. Only a large request needs more.
	largeReadSize  = SmallReadSize << (numBufferSizes - 1)
	numBufferSizes = 5
)

// bufferSizeFor returns the smallest pooled size that exceeds bytes, but at most largeReadSize.
func bufferSizeFor(bytes int) int {
	return min(max(1<<bits.Len(uint(bytes)), SmallReadSize), largeReadSize)
}

// bufferPools holds unused read buffers, for each power of two from SmallReadSize to largeReadSize.
type bufferPools [numBufferSizes]sync.Pool

// poolFor returns the pool for buffers of that size, or nil.
func (p *bufferPools) poolFor(size int) *sync.Pool {
	if size < SmallReadSize || size > largeReadSize || bits.OnesCount(uint(size)) != 1 {
		return nil
	}
	return &p[bits.TrailingZeros(uint(size/SmallReadSize))]
}

// resize moves the contents of old to a buffer with at least that capacity, and recycles old.
func (p *bufferPools) resize(old []byte, size int) []byte {
	b := append(p.get(size), old...)
	if pool := p.poolFor(cap(old)); pool != nil {
		pool.Put(&old)
	} else {
		buffers.Release(old)
	}
	return b
}

func (p *bufferPools) get(size int) []byte {
	if pool := p.poolFor(size); pool != nil {
		if b, ok := pool.Get().(*[]byte); ok {
			return (*b)[:0]
		}
	}
	return buffers.Grow(nil, size)
}
