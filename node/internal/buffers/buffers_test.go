package buffers

import (
	"math/rand/v2"
	"testing"

	"headroom/node/internal/scratch"
)

func TestGrowKeepsTheContentsAndWastesAtMostAQuarter(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 500 {
		Release(make([]byte, scratch.MaxKeptBytes+random.IntN(4*scratch.MaxKeptBytes))) // of any capacity, as append leaves it

		n := scratch.MaxKeptBytes + random.IntN(1<<random.IntN(19))
		b := Grow([]byte("kept"), n)
		if string(b) != "kept" || cap(b) < len(b)+n {
			t.Fatalf("Grow by %d = %q with capacity %d", n, b, cap(b))
		}
		if limit := (len(b) + n) * 5 / 4; cap(b) > limit {
			t.Fatalf("Grow by %d has capacity %d, want at most %d", n, cap(b), limit)
		}
		Release(b)
	}
}

func TestAReleasedBufferIsReused(t *testing.T) {
	for _, size := range []int{scratch.MaxKeptBytes + 1, 100 << 10, 1 << 20, 1<<20 + 1} {
		isReused := false
		for i := 0; i < 50 && !isReused; i++ { // a sync.Pool may drop any item
			b := Grow(nil, size)[:1]
			if Release(b) != nil {
				t.Fatalf("the owner keeps a buffer of %d bytes", size)
			}
			isReused = &Grow(nil, size)[:1][0] == &b[0]
		}
		if !isReused {
			t.Errorf("a buffer of %d bytes is never reused", size)
		}
	}
}

func TestAnOwnerKeepsOnlyASmallBuffer(t *testing.T) {
	small := make([]byte, 1, scratch.MaxKeptBytes)
	if got := scratch.Take(Shared{}, Release(small), scratch.MaxKeptBytes); len(got) != 0 || &got[:1][0] != &small[0] {
		t.Error("a small buffer was not reused by its owner")
	}

	Release(make([]byte, 8<<20))
	if got := cap(scratch.Take(Shared{}, small, 1<<20)); got <= 1<<20 || got > 2<<20 {
		t.Errorf("a value of 1 MiB gets a buffer of %d bytes", got)
	}
}
