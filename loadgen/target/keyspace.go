package target

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// KeySpace names the part of a target that the generator writes to: a set in Headroom and
// Aerospike, a key prefix in Redis and memcached. The zero value means DefaultKeySpace.
type KeySpace string

const (
	// DefaultKeySpace is used unless the user names another.
	DefaultKeySpace KeySpace = "headroom"
	// maxKeySpaceNameLen leaves space for a shard suffix within the 63 bytes of a set name.
	maxKeySpaceNameLen = 48
	// CounterSuffix is appended to a record's key to form the key of its counter in Redis and memcached, which have no
	// fields that could be incremented beside the value.
	CounterSuffix = ":n"
	// ValueBin holds the value of a record in Headroom and Aerospike, and CounterBin its counter.
	ValueBin, CounterBin = "v", "n"
	// MaxScanPartitions limits the partitions that one scan reads, even if they have too few records.
	MaxScanPartitions = 64
	// ManifestKey is the key number of the record that describes the data set. It is far
	// beyond the keys of any workload.
	ManifestKey  = 1 << 62
	manifestName = "manifest"
	// FirstWitnessKey is the lowest key number of a witness, which a run with faults writes to detect lost writes.
	FirstWitnessKey = ManifestKey + 1
	// NoExpiry is the value of Op.TTL that stores a record that never expires, whatever the server's default.
	NoExpiry time.Duration = -1
)

// String returns the name.
func (k KeySpace) String() string { return string(cmp.Or(k, DefaultKeySpace)) }

// SetKeySpace validates name and selects it. The character set excludes everything that has
// a meaning in a protocol, a Redis hash tag or a shell.
func (s *Spec) SetKeySpace(name string) error {
	extra := "._-"
	if s.KeyPrefix {
		name = strings.TrimSuffix(name, ":")
		extra += ":"
	}

	invalid := func(r rune) bool {
		isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		isDigit := r >= '0' && r <= '9'
		return !isLetter && !isDigit && !strings.ContainsRune(extra, r)
	}
	if name == "" || len(name) > maxKeySpaceNameLen || strings.ContainsFunc(name, invalid) || name[0] == '-' {
		return fmt.Errorf("%.60q: want 1 to %d letters, digits or characters of %q, not starting with a dash",
			name, maxKeySpaceNameLen, extra)
	}

	s.KeySpace = KeySpace(name)
	return nil
}

// Shard returns the spec of shard i, which has a key space of its own.
func (s Spec) Shard(i int) Spec {
	separator := "-"
	if s.KeyPrefix {
		separator = ":" // stays within an ACL pattern such as headroom:*
	}
	s.KeySpace = KeySpace(fmt.Sprintf("%s%sshard%d", s.KeySpace, separator, i))
	return s
}

// DescribeKeySpace names the key space for a user: `set "headroom"` or `key prefix "headroom:"`.
func (s *Spec) DescribeKeySpace() string {
	if s.KeyPrefix {
		return fmt.Sprintf("key prefix %q", s.KeySpace.String()+":")
	}
	return fmt.Sprintf("set %q", s.KeySpace)
}

// DescribeKey names a record, or its counter key, as the target's own tools would show it.
func (s *Spec) DescribeKey(key uint64, kind Kind) string {
	if s.KeyPrefix {
		return strconv.Quote(string(s.KeySpace.AppendName(nil, key, kind)))
	}
	return strconv.FormatUint(key, 10)
}

// AppendName appends the key that an operation addresses: "headroom:17" or "headroom:17:n".
func (k KeySpace) AppendName(b []byte, key uint64, kind Kind) []byte {
	b = append(append(b, k.String()...), ':')
	switch {
	case key < ManifestKey:
		b = strconv.AppendUint(b, key, 10)
	case key == ManifestKey:
		b = append(b, manifestName...)
	default:
		b = strconv.AppendUint(append(b, "witness:"...), key-FirstWitnessKey, 10)
	}
	if kind.addressesCounter() {
		b = append(b, CounterSuffix...)
	}
	return b
}

// NameLen returns the length of the key that AppendName appends.
func (k KeySpace) NameLen(key uint64, kind Kind) int {
	var buf [96]byte
	return len(k.AppendName(buf[:0], key, kind))
}

// MaxTTLSeconds is the highest number that the Headroom and Aerospike protocols take for a TTL. The
// numbers above it have special meanings. Both servers reject a TTL this long.
const MaxTTLSeconds = math.MaxUint32 - 3

// TTLSeconds rounds a positive TTL up to seconds. It saturates at MaxTTLSeconds, so that a TTL
// which is too long is rejected by the server and does not wrap around to a short one.
func TTLSeconds(ttl time.Duration) uint32 {
	if ttl <= 0 {
		return 0
	}
	return uint32(min((ttl-1)/time.Second+1, MaxTTLSeconds))
}
