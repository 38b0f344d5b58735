package daemon

import (
	"testing"
	"time"

	"headroom/node/internal/member"
)

func TestALostProcessorIsNoSleep(t *testing.T) {
	const ms = time.Millisecond
	s := suspendDetector{Limit: member.MaxClockDivergence}
	f := func(least, most time.Duration, want bool) {
		t.Helper()
		if got := s.detectSuspension(least, most); got != want {
			t.Errorf("clocks between %v and %v apart: slept %v, want %v", least, most, got, want)
		}
	}
	f(1000*ms, 1000*ms, false) // the first look
	f(1000*ms, 1900*ms, false) // 900 ms passed between two readings
	f(1000*ms, 1000*ms, false)
	f(9000*ms, 9000*ms, true)
	f(9000*ms, 9000*ms, false)
	f(9000*ms, 9400*ms, false)
	f(9200*ms, 9200*ms, true)
}
