package server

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

func TestMigrationsReadInParallelUnlessTheDeviceIsCongested(t *testing.T) {
	f := func(fast, slow time.Duration, least, most int) {
		t.Helper()
		b := newReadBudget()
		for i := range 400 {
			b.Acquire()
			b.Release(1, []time.Duration{fast, fast, slow}[i%3])
		}
		if got := int(b.slotLimit); got < least || got > most {
			t.Errorf("reads of %v and %v: %d in flight, want %d to %d", fast, slow, got, least, most)
		}
	}
	f(30*time.Microsecond, 200*time.Microsecond, numMigrationReaders, numMigrationReaders)
	f(100*time.Microsecond, 2*time.Millisecond, 1, 2)
	f(8*time.Millisecond, 30*time.Millisecond, 1, 2)
}
