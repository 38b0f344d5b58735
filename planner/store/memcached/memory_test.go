package memcached

import (
	"math"
	"testing"

	"headroom/planner/model"
)

// The values are from "stats slabs" of memcached 1.6.18 on x86-64 with default slab settings, after
// so many items of one size were stored.
func TestItemsTakeTheChunksOfARealServer(t *testing.T) {
	type class struct{ chunkSize, usedChunks, pages int }
	f := func(key, value, items int, classes ...class) {
		t.Helper()
		want, pages := 0.0, 0
		for _, c := range classes {
			want += float64(c.usedChunks) / float64(1<<20/c.chunkSize) * (1 << 20) / float64(items)
			pages += c.pages
		}
		got := New("").RecordSize(model.RecordShape{KeyBytes: key, ValueBytes: value}, 0).Memory
		if math.Abs(got/want-1) > 1e-9 {
			t.Errorf("key %d, value %d: %.2f bytes, the server's chunks take %.2f", key, value, got, want)
		}
		// The last page of each class may be partly empty.
		if empty := float64(pages) - got*float64(items)/(1<<20); empty < -1e-9 || empty >= float64(len(classes)) {
			t.Errorf("key %d, value %d: %.2f of the server's %d pages are not explained", key, value, empty, pages)
		}
	}
	f(16, 1, 20_000, class{96, 20_000, 2})
	f(16, 21, 20_000, class{96, 20_000, 2})
	f(16, 22, 20_000, class{120, 20_000, 3})
	f(16, 32, 200_000, class{120, 200_000, 23})
	f(16, 100, 200_000, class{192, 200_000, 37})
	f(40, 300, 20_000, class{480, 20_000, 10})
	f(16, 1024, 20_000, class{1184, 20_000, 23})
	f(20, 4000, 5000, class{4544, 5000, 22})
	f(250, 10_000, 2000, class{11_104, 2000, 22})
	f(16, 100_000, 200, class{103_496, 200, 20})
	f(16, 390_000, 40, class{394_840, 40, 20})
	f(16, 400_000, 40, class{524_288, 40, 20})
	f(16, 524_000, 40, class{524_288, 40, 20})
	f(16, 600_000, 40, class{152, 40, 1}, class{82_792, 40, 4}, class{524_288, 40, 20})
	f(16, 1_000_000, 40, class{152, 40, 1}, class{524_288, 80, 40})
	f(16, 1_048_501, 2, class{96, 2, 1}, class{152, 2, 1}, class{524_288, 4, 2})
	f(16, 3_000_000, 10, class{152, 10, 1}, class{394_840, 10, 5}, class{524_288, 50, 25}) // with --max-item-size=4m
}

// The same server's resident memory grew by these bytes for each of 200,000 items with keys of 16
// bytes. Its hash table had just doubled.
func TestItemsAndIndexExplainTheResidentMemory(t *testing.T) {
	s := New("")
	for value, want := range map[int]float64{32: 131.7, 100: 205.4} {
		if got := s.RecordSize(model.RecordShape{KeyBytes: 16, ValueBytes: value}, 0).Memory +
			s.IndexBytes(1); math.Abs(got/want-1) > 0.015 {
			t.Errorf("value %d: %.1f bytes for each item, measured %.1f", value, got, want)
		}
	}
}
