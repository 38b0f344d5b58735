package storage

import (
	"math/rand/v2"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/record"
)

func TestASmallNamespaceCountsFixedSizes(t *testing.T) {
	testmark.Slow(t)
	for _, perPartition := range []int64{512, 768, 1024, 2048} {
		limit := perPartition * cluster.Partitions
		e := open(t, Config{MemoryLimit: limit})
		random := rand.NewChaCha8([32]byte{1})

		// A partition counts as 280 bytes, and an entry as 44.
		want := (limit/100*stopWritesPct - 280*cluster.Partitions) / 44

		// The later rounds check that removals and drops give the space back.
		for round := range 3 {
			digests := make([]record.Digest, want)
			for i := range digests {
				_, _ = random.Read(digests[i][:])
				if err := e.Put(&digests[i], versioned(1), nil); err != nil {
					t.Fatalf("limit %d, round %d: record %d of %d: %v", limit, round, i, want, err)
				}
			}

			if s := e.Stats(); s.AllocatedBytes > limit+cluster.Partitions*segmentSize {
				t.Errorf("limit %d: %d bytes are allocated", limit, s.AllocatedBytes)
			}

			for _, d := range digests {
				if round == 0 {
					e.Remove(&d, versioned(1).Version)
				} else {
					e.DropPartition(d.Partition())
				}
			}
		}
	}
}
