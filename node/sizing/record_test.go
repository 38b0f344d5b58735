package sizing

import (
	"math"
	"testing"
)

func TestABodyTakesItsSizeClassInMemory(t *testing.T) {
	for body, want := range map[int]int{
		1: 4, 5: 8, 121: 124, 128: 128, // steps of 4
		129: 144, 993: 1008, 1024: 1024, // steps of 16
		1025: 1024 + 128, 2048: 2048, 2049: 2048 + 256, 100_000: 65536 + 5*8192, // eight steps for each doubling
	} {
		if got := SlotBytes(body); got != want {
			t.Errorf("SlotBytes(%d) = %d, want %d", body, got, want)
		}
	}
}

func TestABodyTakesAHeaderAndPaddingOnADevice(t *testing.T) {
	for body, want := range map[int]int{0: 64, 1: 80, 16: 80, 17: 96, 1000: 1072} {
		if got := DeviceBytes(body); got != want {
			t.Errorf("DeviceBytes(%d) = %d, want %d", body, got, want)
		}
	}
}

func TestTheIndexGrowsBySegmentsAndThenByEntries(t *testing.T) {
	f := func(name string, records, partitions, want float64) {
		t.Helper()
		if got := IndexBytes(records, partitions); !(math.Abs(got-want) <= want/1000) {
			t.Errorf("%s: IndexBytes(%g, %g) = %g, want %g", name, records, partitions, got, want)
		}
	}

	f("no records", 0, 4096, 0)
	f("no partitions", 10, 0, 0)
	f("one record takes a segment and a row of metadata", 1, 4096, 512+24)
	f("1 - 1/e of the partitions have a record", 1, 1, 0.6321*536)
	f("half of the partitions have more than nine records", 95, 10, 10*(536+512/2))
	f("the tenth record is 1.625 standard deviations below the mean", 16, 1, 536+0.9479*512)
	f("each record beyond two segments takes an entry", 10_000, 10, 10*(536+512+980*32))
}
