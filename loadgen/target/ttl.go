package target

import (
	"errors"
	"math"
	"time"
)

// maxTTLSeconds is the highest number that the Headroom and Aerospike protocols take for a TTL. The
// numbers above it have special meanings. Both servers reject a TTL this long.
const maxTTLSeconds = math.MaxUint32 - 3

// wholeSeconds rounds a positive TTL up to seconds. It saturates at maxTTLSeconds, so that a TTL
// which is too long is rejected by the server and does not wrap around to a short one.
func wholeSeconds(ttl time.Duration) uint32 {
	if ttl <= 0 {
		return 0
	}
	return uint32(min((ttl-1)/time.Second+1, maxTTLSeconds))
}

// memcachedRelativeTTL is the longest TTL that memcached takes as a duration. It takes a higher
// number for a Unix time, which must fit into 31 bits.
const memcachedRelativeTTL = 30 * 24 * time.Hour

var errMemcachedTTL = errors.New("the TTL ends after 2038-01-19, the latest expiry in memcached: use a shorter TTL, or none")

// checkMemcachedTTL rejects a TTL with which memcached would drop the item at once.
func checkMemcachedTTL(ttl time.Duration) error {
	if ttl > memcachedRelativeTTL && time.Now().Unix()+int64(wholeSeconds(ttl)) >= math.MaxInt32 {
		return errMemcachedTTL
	}
	return nil
}
