package backup

import (
	"encoding/binary"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

// digestAt returns a digest of partition 0 with the given place. Digests with the same place differ in tie.
func digestAt(place uint32, tie byte) (d record.Digest) {
	d[2] = tie
	binary.BigEndian.PutUint32(d[4:], place)
	return d
}

// putDigests writes the same value under each digest.
func (s *site) putDigests(digests []record.Digest, v record.Value) {
	s.Helper()
	for some := range slices.Chunk(digests, 512) {
		var batch []client.KeyBins
		for _, d := range some {
			batch = append(batch, client.KeyBins{Key: client.KeyOf("s", d), Bins: []record.Bin{{Name: "v", Value: v}}})
		}

		results, err := s.db.BatchPut(s.Context(), batch)
		if i := slices.IndexFunc(results, func(r client.Result) bool { return r.Err != nil }); i >= 0 {
			err = results[i].Err
		}
		if err != nil {
			s.Fatal(err)
		}
	}
}

func TestLargeRecordsWithTheSamePlaceAreAllScanned(t *testing.T) {
	testmark.Slow(t)
	digests := []record.Digest{digestAt(7, 2), digestAt(7, 1), digestAt(7, 3), digestAt(1<<32-1, 1), digestAt(1<<32-1, 2)}
	for _, s := range []*site{open1(t), newWorn(t).site} {
		s.putDigests(digests, record.Bytes(make([]byte, 600<<10)))

		for _, selection := range []client.Option{client.WithPartitions(0, 1), client.WithDigests(digests)} {
			visits := map[record.Digest]int{}
			err := s.db.Scan(t.Context(), "", func(r client.Record) error {
				visits[r.Digest]++
				return nil
			}, selection)
			if err != nil || slices.ContainsFunc(digests, func(d record.Digest) bool { return visits[d] != 1 }) {
				t.Errorf("visits: %x, error %v; want each of %d records once", visits, err, len(digests))
			}
		}
	}
}

func TestAPartitionOfThePlannedSizeIsBackedUpAndRestored(t *testing.T) {
	testmark.Slow(t)
	digests := make([]record.Digest, 500_000)
	for i := range digests {
		digests[i] = digestAt(uint32(i/2)*2654435761, byte(i%2))
	}
	s := open1(t)
	full, changes := filepath.Join(t.TempDir(), "full"), filepath.Join(t.TempDir(), "changes")

	s.putDigests(digests, record.Int(1))
	s.call(0, "500000 records", "backup", "-o", full)
	s.putDigests(digests[:500], record.Int(2))
	s.call(0, "500000 records", "backup", "-o", changes, "--since", full)

	other := open1(t)
	other.call(0, "500000 records written", "restore", changes, full)
	other.same(s.all())
}

func TestARepeatedRecordIsDetectedInConstantMemory(t *testing.T) {
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 0))
		scan := make([]record.Digest, 1+rng.IntN(6*restartWindow))
		for i := range scan {
			scan[i] = digestAt(uint32(i/3), byte(i%3))
		}
		for page := range slices.Chunk(scan, 1+rng.IntN(4096)) {
			rng.Shuffle(len(page), func(i, j int) { page[i], page[j] = page[j], page[i] })
		}

		r := newRestartDetector()
		if slices.ContainsFunc(scan, r.hasRestarted) {
			t.Fatalf("seed %d: an orderly scan counts as restarted", seed)
		}
		if held := len(r.recent) + len(r.older); held > 2*restartWindow {
			t.Errorf("seed %d: %d digests are held", seed, held)
		}
		if missed := slices.DeleteFunc(scan, r.hasRestarted); len(missed) > 0 {
			t.Errorf("seed %d: %d repeated records were accepted", seed, len(missed))
		}
	}
}

func TestLargePartitionsGetFewerWorkers(t *testing.T) {
	f := func(wanted int, base *manifest, want int) {
		t.Helper()
		if got := limitWorkers(wanted, 16e9, base); got != want {
			t.Errorf("limitWorkers(%d, 16 GB, %+v) = %d, want %d", wanted, base, got, want)
		}
	}
	f(100, nil, 32)
	f(10, &manifest{}, 10)
	f(10, &manifest{Records: 4096 * 500_000}, 10)
	f(10, &manifest{Records: 4096 * 12_000_000}, 2)
	f(10, &manifest{Records: 4096 * 100_000_000}, 1)
}
