package storage

import (
	"bytes"
	"testing"

	"headroom/node/cluster"
)

func TestTheExampleInTheCommentOfPage(t *testing.T) {
	if cluster.Partitions != 4096 {
		t.Skip("does not apply: the width of colDigestHead depends on the number of partitions")
	}
	entries := make([]packedEntry, 200)
	for i := range entries {
		entries[i].columns = [numColumns]uint64{
			colPosition: 0x05abcdef + uint64(i), colMillis: 1.7e12 + uint64(i), colSize: 100, colGeneration: 1, colLoc: uint64(i),
		}
		entries[i].tail = [digestTailSize]byte([]byte("digest[8:20]"))
	}

	e := &Engine{minLocBits: 27}
	pg := page{frame: e.frameFor(entries, 0x05000000, 0x05ffffff, &frame{}), capacity: uint16(capacityFor(len(entries)))}
	wantWidths := [numColumns]uint8{
		colPosition: 24, colMillis: 26, colGeneration: 3, colDigestHead: 12, colCounter: 4, colLoc: 27, colFlags: 2, colRow: 6,
	}
	if pg.widths != wantWidths {
		t.Errorf("the widths are %v, want %v", pg.widths, wantWidths)
	}

	encoded := pg.encode(&entries[0], new(entryBuffer))
	if len(encoded) != 25 || !bytes.HasPrefix(encoded, []byte{0xef, 0xcd, 0xab}) || string(encoded[13:]) != "digest[8:20]" {
		t.Errorf("the first entry is % x", encoded)
	}

	got := [...]int{int(pg.capacity), int(pg.offset(0)), int(pg.offset(20)), int(pg.offset(200)), pg.segmentsFor(200)}
	if want := [...]int{288, 512, 1012, 5512, 11}; got != want {
		t.Errorf("the capacity, three offsets and the segments are %v, want %v", got, want)
	}
}
