package keycopy

import (
	"hash/maphash"
	"slices"
)

// keySet is a set of keys that needs about 15 bytes for each, whatever its length. It holds their 64-bit hashes in sorted
// buckets, which are smaller than a map.
type keySet struct {
	seed    maphash.Seed
	buckets map[uint16][]uint64
}

func newKeySet() *keySet { return &keySet{maphash.MakeSeed(), map[uint16][]uint64{}} }

func (s *keySet) has(k Key) bool {
	hash := maphash.Comparable(s.seed, k)
	_, found := slices.BinarySearch(s.buckets[uint16(hash)], hash)
	return found
}

// set adds or removes a key.
func (s *keySet) set(k Key, isMember bool) {
	hash := maphash.Comparable(s.seed, k)
	bucket := s.buckets[uint16(hash)]

	switch at, found := slices.BinarySearch(bucket, hash); {
	case isMember && !found:
		s.buckets[uint16(hash)] = slices.Insert(bucket, at, hash)
	case !isMember && found:
		s.buckets[uint16(hash)] = slices.Delete(bucket, at, at+1)
	}
}
