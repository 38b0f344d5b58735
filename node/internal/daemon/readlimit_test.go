package daemon

import (
	"testing"
	"time"
)

func TestAReadThatCannotEndInTimeIsNotBegun(t *testing.T) {
	var r readEstimate
	if !r.FinishesWithin(time.Millisecond) {
		t.Error("refused although no read was timed yet")
	}
	for range 100 {
		r.Record(100 * time.Millisecond)
	}
	if r.FinishesWithin(50*time.Millisecond) || !r.FinishesWithin(200*time.Millisecond) {
		t.Error("want a read with 50 ms left refused, one with 200 ms begun, where reads take 100 ms")
	}
	tries := 0
	for ; !r.FinishesWithin(time.Millisecond); tries++ {
		if tries == 1000 {
			t.Fatal("a device that was slow once is never tried again")
		}
	}
}
