package stats

import "sync/atomic"

// counterStripes is the number of cache lines of a Counter.
const counterStripes = 64

// Counter is a striped counter for use by many CPU cores. Different keys mostly write to different
// cache lines.
type Counter [counterStripes]struct {
	n atomic.Uint64
	_ [56]byte // fills a cache line
}

// Add adds n to the stripe that key selects.
func (c *Counter) Add(key uint32, n uint64) { c[key%counterStripes].n.Add(n) }

// Load returns the sum of all stripes.
func (c *Counter) Load() (sum uint64) {
	for i := range c {
		sum += c[i].n.Load()
	}
	return sum
}
