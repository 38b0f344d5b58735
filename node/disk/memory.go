package disk

import (
	"slices"
	"sync"
)

// pageBytes is the unit in which Memory allocates memory. A page costs nothing until it is written.
const pageBytes = 64 << 10

// Memory is a device in memory. It remembers which blocks were synced, so that
// tests can simulate a crash at any moment.
type Memory struct {
	info      Info
	size      int64
	blockSize int

	mu             sync.Mutex // guards all below
	durablePages   map[int64][]byte
	unsyncedBlocks map[int64][]byte // the contents of unsynced blocks, by block number
	unsyncedWrites []unsyncedWrite  // the writes since the last Sync, in order
	closed         bool
}

// unsyncedWrite is one block that was written and not synced.
type unsyncedWrite struct {
	block int64 // block number
	data  []byte
}

// NewMemory returns a zeroed device of size bytes. block is the block size, a power of two of at most 64 KiB.
func NewMemory(name string, size int64, block int) *Memory {
	return &Memory{
		info:           Info{Path: name, Kind: "memory"},
		size:           size - size%int64(block),
		blockSize:      block,
		durablePages:   map[int64][]byte{},
		unsyncedBlocks: map[int64][]byte{},
	}
}

// ReadAt implements Device.
func (m *Memory) ReadAt(p []byte, off int64) error {
	if err := checkRange(m, len(p), off); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrClosed
	}
	for i := 0; i < len(p); i += m.blockSize {
		to, at := p[i:i+m.blockSize], off+int64(i)
		if b, ok := m.unsyncedBlocks[at/int64(m.blockSize)]; ok {
			copy(to, b)
		} else if pg := m.durablePages[at/pageBytes]; pg != nil {
			copy(to, pg[at%pageBytes:])
		} else {
			clear(to)
		}
	}
	return nil
}

// WriteAt implements Device.
func (m *Memory) WriteAt(p []byte, off int64) error {
	if err := checkRange(m, len(p), off); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrClosed
	}
	for i := 0; i < len(p); i += m.blockSize {
		w := unsyncedWrite{block: (off + int64(i)) / int64(m.blockSize), data: slices.Clone(p[i : i+m.blockSize])}
		m.unsyncedBlocks[w.block] = w.data
		m.unsyncedWrites = append(m.unsyncedWrites, w)
	}
	return nil
}

// Sync implements Device.
func (m *Memory) Sync() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrClosed
	}
	for at, b := range m.unsyncedBlocks {
		m.applyLocked(at, b)
	}
	clear(m.unsyncedBlocks)
	m.unsyncedWrites = m.unsyncedWrites[:0]
	return nil
}

func (m *Memory) applyLocked(block int64, b []byte) {
	at := block * int64(m.blockSize)
	pg := m.durablePages[at/pageBytes]
	if pg == nil {
		pg = make([]byte, pageBytes)
		m.durablePages[at/pageBytes] = pg
	}
	copy(pg[at%pageBytes:], b)
}

// CloneAfterCrash returns the device as it may be found after a crash at this moment. For
// each block written since the last Sync, in the order of writing, keep decides
// whether it reached the medium; nil keeps none. The device itself is not changed.
func (m *Memory) CloneAfterCrash(keep func() bool) *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := NewMemory(m.info.Path, m.size, m.blockSize)
	for at, pg := range m.durablePages {
		c.durablePages[at] = slices.Clone(pg)
	}
	for _, w := range m.unsyncedWrites {
		if keep != nil && keep() {
			c.applyLocked(w.block, w.data)
		}
	}
	return c
}

// FlipBit flips one bit at off on the medium. It reports false if nothing was ever
// synced there.
func (m *Memory) FlipBit(off int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	pg := m.durablePages[off/pageBytes]
	if pg == nil {
		return false
	}
	pg[off%pageBytes] ^= 0x10
	return true
}

// Size implements Device.
func (m *Memory) Size() int64 { return m.size }

// BlockSize implements Device.
func (m *Memory) BlockSize() int { return m.blockSize }

// Info implements Device.
func (m *Memory) Info() Info { return m.info }

// Close implements Device. It syncs nothing.
func (m *Memory) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	return nil
}
