package pace

import (
	"testing"
	"time"
)

func TestBurstsRepeatEachArrival(t *testing.T) {
	b := NewBursts(NewTrace([]time.Duration{1, 5}, 0, 1), 3)
	for i, want := range []time.Duration{1, 1, 1, 5, 5, 5, Never} {
		if got := b.Next(); got != want {
			t.Errorf("arrival %d is at %v, want %v", i, got, want)
		}
	}
}
