package inflight

import (
	"slices"
	"testing"
	"testing/synctest"
)

func TestLargeRequestsWaitInOrderWhileSmallOnesPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(4 * Large)
		b.Add(3 * Large)
		var admitted []int
		for i := range 3 {
			go func() {
				b.Wait(Large, Large, nil)
				admitted = append(admitted, i)
			}()
			synctest.Wait()
		}
		if len(admitted) != 0 || b.Blocks(100) {
			t.Errorf("at three quarters: admitted %v, small requests blocked %v", admitted, b.Blocks(100))
		}
		for i := range 3 {
			b.Add(-Large)
			if synctest.Wait(); !slices.Equal(admitted, []int{0, 1, 2}[:i+1]) {
				t.Errorf("after %d releases: admitted %v", i+1, admitted)
			}
		}
		if s := b.Stats(); s.Peak != 3*Large || s.Delayed != 3 {
			t.Errorf("Stats = %+v, want a peak of %d and 3 delayed", s, 3*Large)
		}
	})
}

func TestACancelledWaitChargesNothing(t *testing.T) {
	b, done := New(100), make(chan struct{})
	b.Add(100)
	close(done)
	if b.Wait(1, 1, done) || b.Stats().Used != 100 {
		t.Errorf("Wait succeeded on a full budget, or charged: %+v", b.Stats())
	}
	if b.Add(-1); !b.Wait(1, 1, done) {
		t.Error("Wait failed although there is space")
	}
}
