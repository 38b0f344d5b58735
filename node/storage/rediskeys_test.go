package storage

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"headroom/node/record"
)

func TestRedisKeyCountsFollowEveryChange(t *testing.T) {
	onEachStorage(t, func(t *testing.T, s *compressedStore) {
		const databases, keys = 3, 400
		random := rand.New(rand.NewPCG(1, 2))
		digestOf := func(database uint8, k int) record.Digest {
			return record.RedisDigest(database, []byte("{"+strconv.Itoa(k%4)+"}"+strconv.Itoa(k)))
		}
		hasTTL := map[record.Digest]bool{} // of the keys that exist

		for step := 1; step <= 6000; step++ {
			d := digestOf(uint8(random.IntN(databases)), random.IntN(keys))
			old, _ := s.Meta(&d)
			m := versioned(step << 16)
			m.Expiry = uint32(random.IntN(2)) * 4e9

			switch action := random.IntN(1000); {
			case action < 600:
				if err := s.Put(&d, m, []byte("body")); err != nil {
					t.Fatal(err)
				}
				hasTTL[d] = m.Expiry != 0
			case action < 700: // a record of another client
				s.put(random.IntN(keys), []byte("body"), func(other *record.Meta) { *other = m })
			case action < 800:
				s.WriteTombstone(&d, old.Version)
				delete(hasTTL, d)
			case action < 998:
				s.RemoveDurably(&d, old.Version)
				delete(hasTTL, d)
			default:
				s.DropPartition(d.Partition())
				for other := range hasTTL {
					if other.Partition() == d.Partition() {
						delete(hasTTL, other)
					}
				}
			}

			if step%1000 == 0 && s.media != nil {
				s.restart(step%2000 == 0, nil)
			}
			var want KeyCount
			for other, expires := range hasTTL {
				if other.Partition() == d.Partition() && other[19] == d[19] {
					want.Keys++
					want.Expiring += map[bool]int64{true: 1}[expires]
				}
			}
			if got := s.RedisKeys(d.Partition(), d[19]); got != want {
				t.Fatalf("step %d: RedisKeys = %+v, want %+v", step, got, want)
			}
		}
	})
}

// On a device, the entry stays in the index, because it hides the first version.
func TestARemovedRedisKeyIsSubtractedOnce(t *testing.T) {
	onEachStorage(t, func(t *testing.T, s *compressedStore) {
		d := record.RedisDigest(0, []byte("key"))
		for stamp := 1; stamp <= 3; stamp++ {
			if err := s.Put(&d, versioned(stamp<<16), []byte("body")); err != nil {
				t.Fatal(err)
			}
			want := int64(1)
			if stamp == 2 {
				s.Remove(&d, versioned(stamp<<16).Version)
				s.Remove(&d, versioned(stamp<<16).Version)
				want = 0
			}
			if got := s.RedisKeys(d.Partition(), 0).Keys; got != want {
				t.Errorf("after version %d: %d keys, want %d", stamp, got, want)
			}
		}
	})
}
