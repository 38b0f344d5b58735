package tlsrecord

import (
	"math/rand/v2"
	"testing"
)

func TestPiecesEndAtEveryRecordBoundaryAndNowhereElse(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		var stream []byte
		var ends []int
		for range 20 {
			size := r.IntN(1 << r.IntN(16))
			stream = append(stream, 23, 3, 3, byte(size>>8), byte(size))
			stream = append(stream, make([]byte, size)...)
			ends = append(ends, len(stream))
		}
		var s Splitter
		for at := 0; at < len(stream); {
			end := min(at+1+r.IntN(1<<r.IntN(17)), len(stream))
			want := min(end, ends[0]) - at
			if got := s.Next(stream[at:end]); got != want {
				t.Fatalf("seed %d: Next(stream[%d:%d]) = %d, want %d", seed, at, end, got, want)
			}
			if at += want; at == ends[0] {
				ends = ends[1:]
			}
		}
	}
}
