package outage

import (
	"testing"
	"time"

	"headroom/loadgen/result"
)

func TestTheTargetIsNotBlamedForTheGeneratorsPauses(t *testing.T) {
	const ms = time.Millisecond
	f := func(name string, row result.TimelineRow, wantWarning bool) {
		t.Helper()
		row.TSec, row.Operations = 1, 10
		row.First, row.Ended, row.Slowest = 1100*ms, 1500*ms, result.Span{At: 1100 * ms, Length: 400 * ms}
		s := &result.Summary{Loop: "closed", DurationSec: 5}
		s.Outages = Detect(Input{Summary: s, Timeline: []result.TimelineRow{row}})
		if got := Verdicts(s); len(got) > 0 != wantWarning {
			t.Errorf("%s: verdicts %v, want a warning: %v", name, got, wantWarning)
		}
	}
	another := result.Span{At: 1550 * ms, Length: 420 * ms}
	f("a stall of the target", result.TimelineRow{Stalled: 4, Pause: another}, true)
	f("the shorter of two pauses", result.TimelineRow{Stalled: 4, Pause: another, SlowestPaused: 390 * ms}, false)
	f("timeouts in a pause", result.TimelineRow{Failed: 4, SlowestPaused: 390 * ms}, false)
	f("timeouts that outlast a pause", result.TimelineRow{Failed: 4, SlowestPaused: 200 * ms}, true)
}
