package member

import "sync/atomic"

// counterParts is the number of cache lines of a counter.
const counterParts = 64

// counter is a striped counter for use by many CPU cores. Different keys mostly write to different
// cache lines.
type counter [counterParts]struct {
	n atomic.Uint64
	_ [56]byte // fills a cache line
}

func (c *counter) add(key uint32, n uint64) { c[key%counterParts].n.Add(n) }

func (c *counter) load() (sum uint64) {
	for i := range c {
		sum += c[i].n.Load()
	}
	return sum
}
