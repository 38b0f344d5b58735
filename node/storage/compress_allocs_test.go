//go:build !race

package storage

import (
	"testing"
	"time"
)

// Under the race detector, a sync.Pool drops items at random.
func TestCompressedReadsAndWritesDoNotAllocate(t *testing.T) {
	s := newCompressedStore(t, nil, false)
	s.fill(0, 1)
	s.settle(time.Second)
	d, buf := numbered(0), make([]byte, 0, 1000)
	body := s.want[d]
	if n := testing.AllocsPerRun(1000, func() { s.Put(&d, versioned(1), body); s.Get(&d, buf) }); n > 0 {
		t.Errorf("%v allocations per write and read", n)
	}
}
