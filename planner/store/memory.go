package store

import (
	"math"
	"math/bits"
)

// Slots is the number of hash slots of a Valkey or Redis cluster.
const Slots = 16384

// DefaultKeyBytes is the key length that is assumed if the requirements state none.
const DefaultKeyBytes = 24

// Key describes a Valkey or Redis key with a string value. Sizes are in bytes.
type Key struct {
	Name, Value int
	TTL         bool
}

// Memory predicts the growth of used_memory when one server stores so many keys of one shape.
// slots is the number of hash slots that the server owns, or 0 outside cluster mode.
func (s Store) Memory(k Key, keys float64, slots int) float64 {
	bytes := keys*float64(s.KeyBytes(k)) + s.TableBytes(keys, slots)
	if k.TTL {
		bytes += s.TableBytes(keys, slots)
	}
	if slots > 0 {
		bytes += keys * float64(s.ClusterKeyBytes())
	}
	return bytes
}

// keyLayout is the way in which a range of versions stores a key.
type keyLayout int

const (
	separateKey   keyLayout = iota // Redis before 8.2, Valkey 7.2: entry, key and object are separate
	keyInEntry                     // Valkey 8.0: the hash table entry contains the key
	keyInObject                    // Redis from 8.2, Valkey 8.1 and 9.0: the object contains the key
	compactObject                  // Valkey from 9.1: an embedded value replaces the object's pointer
)

func (s Store) layout() keyLayout {
	switch r := s.release(); {
	case s.Name == Redis && r < 802, r < 800:
		return separateKey
	case s.Name == Valkey && r == 800:
		return keyInEntry
	case s.Name == Valkey && r >= 901:
		return compactObject
	}
	return keyInObject
}

// Sizes of the servers' structures on 64-bit machines.
const (
	objectBytes = 16
	entryBytes  = 24
	pointer     = 8
	maxEmbedded = 44 // the longest value that shares the allocation of an object without a key
	// longKey is the key length from which an object reserves space for an expiry time.
	longKey = 128
)

// KeyBytes returns the bytes that the server allocates for a key and its value, without the hash
// tables.
func (s Store) KeyBytes(k Key) int {
	layout := s.layout()
	embedded := max(sds(k.Value), k.Value+4) // an embedded value never has the shortest header
	if layout >= keyInObject {
		head := objectBytes + 1 + sds(k.Name)
		if k.TTL || k.Name >= longKey {
			head += 8
		}
		if layout == compactObject && head-pointer+embedded <= 128 {
			return s.allocate(head - pointer + embedded)
		}
		if head+embedded <= 64 {
			return s.allocate(head + embedded)
		}
		return s.allocate(head) + s.allocate(sds(k.Value))
	}
	bytes := s.allocate(entryBytes) + s.allocate(sds(k.Name))
	if layout == keyInEntry {
		bytes = s.allocate(entryBytes - pointer + 1 + sds(k.Name))
	}
	if k.TTL {
		bytes += s.allocate(entryBytes)
	}
	if k.Value <= maxEmbedded {
		return bytes + s.allocate(objectBytes+embedded)
	}
	return bytes + objectBytes + s.allocate(sds(k.Value))
}

// FieldFraming is about what the protocol adds to the name and the value of each field of a hash.
const FieldFraming = 13

// HashBytes estimates KeyBytes for a hash whose fields share k.Value evenly, with the default
// limits for the compact encoding.
func (s Store) HashBytes(k Key, fields, fieldName int) int {
	const maxListpackFields, maxListpackValue, hashTable = 512, 64, 96
	value := (k.Value + fields - 1) / fields
	if fields <= maxListpackFields && value <= maxListpackValue {
		k.Value = max(fields*(fieldName+value+4), maxEmbedded+1)
		return s.KeyBytes(k)
	}
	each := s.allocate(sds(fieldName)) + s.allocate(sds(value))
	if !s.bucketed() {
		each += s.allocate(entryBytes)
	}
	k.Value = hashTable
	return s.KeyBytes(k) + fields*each + int(s.table(float64(fields)))
}

// ClusterKeyBytes returns the bytes that cluster mode adds to each key. Versions without a table
// for each slot link the keys of a slot in a list.
func (s Store) ClusterKeyBytes() int {
	if s.TablePerSlot() {
		return 0
	}
	return 2 * pointer
}

// TablePerSlot reports whether a server in cluster mode has one hash table for each slot.
func (s Store) TablePerSlot() bool { return s.release() >= 704 }

// bucketed reports whether hash tables consist of 64-byte buckets instead of pointers.
func (s Store) bucketed() bool { return s.Name == Valkey && s.layout() >= keyInObject }

// TableBytes returns the size of a server's main hash table with so many keys. The table of
// expiry times has the same size for the keys with a TTL. slots is as for Memory.
func (s Store) TableBytes(keys float64, slots int) float64 {
	if slots == 0 || !s.TablePerSlot() {
		return s.table(keys)
	}
	// The number of keys in a slot has a Poisson distribution, so some tables double before others.
	const slotHeader, exactUpTo = 96, 40
	mean, sum := keys/float64(slots), 0.0
	if mean > exactUpTo {
		quantiles := [...]float64{0.0784, 0.2372, 0.4023, 0.5791, 0.7764, 1.01, 1.318, 1.8627} // of 16 equal slices
		for _, z := range quantiles {
			sum += s.table(mean+z*math.Sqrt(mean)) + s.table(mean-z*math.Sqrt(mean))
		}
		return float64(slots) * (slotHeader + sum/float64(2*len(quantiles)))
	}
	for n, p := 1.0, math.Exp(-mean); n < 2*mean+12; n++ {
		p *= mean / n
		sum += p * (slotHeader + s.table(n))
	}
	return float64(slots) * sum
}

// table returns the size of one hash table. It doubles when it is full.
func (s Store) table(keys float64) float64 {
	switch {
	case keys <= 0:
		return 0
	case !s.bucketed() && s.layout() == keyInObject:
		// Only a key that shares its slot of the table with another needs a list entry.
		size := max(powerOfTwo(keys), 4)
		return size*pointer + 2*pointer*(keys+size*math.Expm1(-keys/size))
	case !s.bucketed():
		return max(powerOfTwo(keys), 4) * pointer
	}
	const bucketBytes, bucketKeys = 64, 7
	buckets := powerOfTwo(keys / bucketKeys)
	if buckets == 1 {
		return bucketBytes
	}
	// A full bucket replaces its last key by a link to another bucket.
	mean, chained := keys/buckets, 0.0
	for n, p := 1, math.Exp(-mean); n <= 3*bucketKeys; n++ {
		p *= mean / float64(n)
		chained += p * float64(max(n-2, 0)/(bucketKeys-1))
	}
	return buckets * bucketBytes * (1 + chained)
}

// powerOfTwo returns the smallest power of two that is at least v, and at least 1.
func powerOfTwo(v float64) float64 {
	fraction, exponent := math.Frexp(max(v, 1))
	if fraction == 0.5 {
		exponent--
	}
	return math.Ldexp(1, exponent)
}

// sds returns the size of a string of n bytes with its header and terminator.
func sds(n int) int {
	switch {
	case n < 1<<5:
		return n + 2
	case n < 1<<8:
		return n + 4
	case n < 1<<16:
		return n + 6
	}
	return n + 10
}

// allocate rounds n up to a size class of jemalloc: four classes for each doubling, at least 8
// bytes apart. Distributions link Redis 7 against the system's jemalloc, whose classes are at
// least 16 bytes apart.
func (s Store) allocate(n int) int {
	step := 8
	if n > 8 && s.layout() == separateKey {
		step = 16
	}
	step = max(step, 1<<max(bits.Len(uint(n-1))-3, 0))
	return (n + step - 1) / step * step
}

// ForkShare returns the share of a process's memory that copy-on-write duplicates when so many
// uniformly distributed writes happen while a forked child runs. A write touches about two pages,
// or more for a large value.
func ForkShare(memory, writes, valueBytes float64) float64 {
	const page = 4096
	if memory <= 0 {
		return 0
	}
	return -math.Expm1(-max(2, 1+valueBytes/page) * writes * page / memory)
}

// MinBacklog returns the default repl-backlog-size.
func (s Store) MinBacklog() float64 {
	if s.Name == Valkey && s.release() >= 800 {
		return 10 << 20
	}
	return 1 << 20
}
