package record

import (
	"errors"
	"math"
)

// MaxExpiry is the latest expiry that a record can have, in seconds since the Unix epoch. It is
// 2106-02-07T06:28:15Z.
const MaxExpiry = math.MaxUint32

// ErrTTL is the error for a TTL that ends after MaxExpiry.
var ErrTTL = errors.New("record: the TTL ends after 2106-02-07, the latest possible expiry: use a shorter TTL, or none")

// CheckTTL returns ErrTTL if a TTL of that many seconds, counted from the Unix time now, ends
// after MaxExpiry.
func CheckTTL(now int64, seconds uint32) error {
	if now+int64(seconds) > MaxExpiry {
		return ErrTTL
	}
	return nil
}
