package target

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/node/client"
	"headroom/node/record"
)

// KeySpace names the part of a target that the generator writes to: a set in Headroom and
// Aerospike, a key prefix in Redis and memcached. The zero value means DefaultKeySpace.
type KeySpace string

const (
	// DefaultKeySpace is used unless the user names another.
	DefaultKeySpace KeySpace = "headroom"
	// maxKeySpace leaves room for a shard suffix within the 63 bytes of a set name.
	maxKeySpace = 48
	// counterSuffix names the counter of a record in Redis and memcached, which have no
	// fields that could be incremented beside the value.
	counterSuffix = ":n"
	// ManifestKey is the key number of the record that describes the data set. It is far
	// beyond the keys of any workload.
	ManifestKey  = 1 << 62
	manifestName = "manifest"
	// NoExpiry as Op.TTL stores a record that never expires, whatever the server's default.
	NoExpiry time.Duration = -1
)

// errWrongType is the response of Redis for a key that holds another type than the command needs.
var errWrongType = errors.New("redis: WRONGTYPE: the key holds another type of value")

// WrongType reports whether a Read found a hash, a ReadHash found a string, or either found a
// key of another type. Only Redis has types; other targets return any record to both kinds.
func (r *Result) WrongType() bool { return r.Err == errWrongType }

// WrongType reports whether the command's key holds another type than the command needs.
func (r *Reply) WrongType() bool { return r.Err == errWrongType }

// String returns the name.
func (k KeySpace) String() string { return string(cmp.Or(k, DefaultKeySpace)) }

// usesPrefix reports whether the key space is a key prefix rather than a set.
func (s *Spec) usesPrefix() bool { return s.Scheme == "redis" || s.Scheme == "memcached" }

// SetKeySpace validates name and selects it. The character set excludes everything that has
// a meaning in a protocol, a Redis hash tag or a shell.
func (s *Spec) SetKeySpace(name string) error {
	extra := "._-"
	if s.usesPrefix() {
		name, extra = strings.TrimSuffix(name, ":"), extra+":"
	}
	invalid := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune(extra, r))
	}
	if name == "" || len(name) > maxKeySpace || strings.ContainsFunc(name, invalid) || name[0] == '-' {
		return fmt.Errorf("%.60q: want 1 to %d letters, digits or characters of %q, not starting with a dash", name, maxKeySpace, extra)
	}
	s.KeySpace = KeySpace(name)
	return nil
}

// Shard returns the spec of shard i, which has a key space of its own.
func (s Spec) Shard(i int) Spec {
	separator := "-"
	if s.usesPrefix() {
		separator = ":" // stays within an ACL pattern such as headroom:*
	}
	s.KeySpace = KeySpace(fmt.Sprintf("%s%sshard%d", s.KeySpace, separator, i))
	return s
}

// DescribeKeySpace names the key space for a user: `set "headroom"` or `key prefix "headroom:"`.
func (s *Spec) DescribeKeySpace() string {
	if s.usesPrefix() {
		return fmt.Sprintf("key prefix %q", s.KeySpace.String()+":")
	}
	return fmt.Sprintf("set %q", s.KeySpace)
}

// DescribeKey names a record, or its counter key, as the target's own tools would show it.
func (s *Spec) DescribeKey(key uint64, kind Kind) string {
	if s.usesPrefix() {
		return strconv.Quote(string(s.KeySpace.appendName(nil, key, kind)))
	}
	return strconv.FormatUint(key, 10)
}

// onCounter reports whether an operation addresses the counter key of a record.
func (k Kind) onCounter() bool { return k == Operate || k >= ReadCounter && k <= TouchCounter }

// appendName appends the key that an operation addresses: "headroom:17" or "headroom:17:n".
func (k KeySpace) appendName(b []byte, key uint64, kind Kind) []byte {
	b = append(append(b, k.String()...), ':')
	if key == ManifestKey {
		b = append(b, manifestName...)
	} else {
		b = appendUint(b, key)
	}
	if kind.onCounter() {
		b = append(b, counterSuffix...)
	}
	return b
}

// nameLen is the length of the key that appendName appends.
func (k KeySpace) nameLen(key uint64, kind Kind) int {
	var room [96]byte
	return len(k.appendName(room[:0], key, kind))
}

// CounterKeys is a Target that stores the counter of a record under a separate key. Writing or
// deleting the record leaves the counter alone.
// Other targets store the counter in the record and report it with every Read.
type CounterKeys interface {
	CounterKeys()
}

// CounterKeys implements the interface.
func (s *Stream) CounterKeys() {}

// CounterKeys implements the interface.
func (c *redisCluster) CounterKeys() {}

// finishStream completes a decoded reply of Redis or memcached with Count and Foreign.
func (r *Result) finishStream(kind Kind) {
	r.Foreign = r.Foreign || r.WrongType()
	if kind != Operate && kind != ReadCounter || r.Outcome != OK || r.Count > 0 {
		return
	}
	n, ok := parseUint(bytes.TrimRight(r.Value, " ")) // memcached pads a number that became shorter
	r.Count, r.Foreign = int64(n), !ok
}

// setBins fills in the result of a read from the bins of a Headroom record. A record without
// a value or fields is not found: an increment created it after a delete. Bins that do not parse
// give an empty value, which the audit reports as corrupt.
func (r *Result) setBins(bins record.Bins) {
	if bins.Validate() != nil {
		return
	}
	r.Outcome = NotFound
	for bin := range bins.All() {
		ok := false
		switch bin.Name {
		case valueBin:
			r.Outcome = OK
			r.Value, ok = bin.Value.Bytes()
		case counterBin:
			r.Count, ok = bin.Value.Int()
		default:
			value, isBytes := bin.Value.Bytes()
			_, isInt := bin.Value.Int()
			ok = r.addBin(bin.Name, value, isBytes, isInt)
		}
		r.Foreign = r.Foreign || !ok
	}
}

// findCounter makes a record that holds only a counter the result of ReadCounter.
func (r *Result) findCounter(kind Kind) {
	if kind == ReadCounter && r.Count != 0 {
		r.Outcome = OK
	}
}

// setAerospikeBins is setBins for an Aerospike record.
func (r *Result) setAerospikeBins(rec *as.Record) {
	r.Outcome = NotFound
	for name, v := range rec.Bins {
		ok := false
		switch name {
		case valueBin:
			r.Outcome = OK
			r.Value, ok = v.([]byte)
		case counterBin:
			var n int
			n, ok = v.(int)
			r.Count = int64(n)
		default:
			value, isBytes := v.([]byte)
			_, isInt := v.(int)
			ok = r.addBin(name, value, isBytes, isInt)
		}
		r.Foreign = r.Foreign || !ok
	}
}

// aerospikeCount returns the counter in the response to an increment. The client gives a list
// if the server responded to both operations on the bin.
func aerospikeCount(v any) int64 {
	if list, ok := v.(as.OpResults); ok && len(list) > 0 {
		v = list[len(list)-1]
	}
	n, _ := v.(int)
	return int64(n)
}

// Expirer is a Target that applies a default TTL to records written without one.
type Expirer interface {
	// Expiry returns when a record expires, possibly by the server's clock. The time is zero
	// if it never does.
	Expiry(ctx context.Context, key uint64) (at time.Time, found bool, err error)
}

// Expiry implements Expirer.
func (h *Headroom) Expiry(ctx context.Context, key uint64) (at time.Time, found bool, err error) {
	rec, err := h.client.GetHeader(ctx, client.Key{Set: h.set, Value: record.Int(int64(key))})
	if errors.Is(err, client.ErrNotFound) {
		return at, false, nil
	}
	if err == nil && rec.Expiry != 0 {
		at = time.Unix(int64(rec.Expiry), 0)
	}
	return at, err == nil, err
}

// Expiry implements Expirer.
func (a *Aerospike) Expiry(_ context.Context, key uint64) (at time.Time, found bool, err error) {
	k, aerr := a.key(key)
	if aerr != nil {
		return at, false, aerospikeError(aerr)
	}
	rec, aerr := a.store.Get(as.NewPolicy(), k)
	if aerr != nil {
		_, err = aerospikeOutcome(aerr)
		return at, false, err
	}
	if rec.Expiration != as.TTLDontExpire && rec.Expiration != 0 {
		at = time.Now().Add(time.Duration(rec.Expiration) * time.Second)
	}
	return at, true, nil
}
