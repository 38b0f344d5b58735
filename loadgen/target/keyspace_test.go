package target

import (
	"math"
	"testing"
	"time"
)

func TestALongTTLNeverBecomesAShortOne(t *testing.T) {
	const year = 365 * 24 * time.Hour
	last := uint32(0)
	for _, ttl := range []time.Duration{
		1, time.Second + 1, year, 100 * year, 1 << 32 * time.Second, 137 * year, 273 * year, math.MaxInt64,
	} {
		got := TTLSeconds(ttl)
		if got < last || got == 0 || got > MaxTTLSeconds {
			t.Errorf("TTLSeconds(%v) = %d, after %d for a shorter TTL", ttl, got, last)
		}
		last = got
	}
}
