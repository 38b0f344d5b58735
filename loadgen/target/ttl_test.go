package target

import (
	"errors"
	"math"
	"testing"
	"time"
)

func TestALongTTLNeverBecomesAShortOne(t *testing.T) {
	const year = 365 * 24 * time.Hour
	last := uint32(0)
	for _, ttl := range []time.Duration{1, time.Second + 1, year, 100 * year, 1 << 32 * time.Second, 137 * year, 273 * year, math.MaxInt64} {
		own, aerospike := ttlSeconds(ttl), expiration(ttl)
		if own < last || own == 0 || own > maxTTLSeconds || aerospike != own {
			t.Errorf("%v is %d s for Headroom and %d s for Aerospike, after %d s for a shorter TTL", ttl, own, aerospike, last)
		}
		last = own
	}
	lane := (&Stream{cfg: StreamConfig{}, checkTTL: checkMemcachedTTL}).newLane(0, nil)
	if err := lane.Submit(&Op{Kind: Write, TTL: 100 * year}); !errors.Is(err, errMemcachedTTL) {
		t.Errorf("a write to memcached with a TTL of a century: %v, want it rejected", err)
	}
	if err := checkMemcachedTTL(memcachedRelativeTTL); err != nil {
		t.Error(err)
	}
}
