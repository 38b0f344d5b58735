package recompute

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

func TestAFolderWithoutProofsKeepsItsExcusedSeconds(t *testing.T) {
	timeline := make([]result.TimelineRow, 30)
	for i := range timeline {
		timeline[i].TSec = i
	}
	f := func(name, want string, faults ...result.Fault) {
		t.Helper()
		s := &result.Summary{Faults: faults, Outages: &result.Outages{List: []result.Outage{
			{StartSec: 12.1, DurationSec: 1, Failed: 9}, {StartSec: 20, DurationSec: 2, Failed: 9},
		}}}
		expect.Equal(t, name, fmt.Sprint(slices.Sorted(maps.Keys(excusedWithoutProofs(s, timeline, 1)))), want)
	}
	f("the first outage after a command", "[12 13 14]", result.Fault{Action: "exec", AtSec: 1})
	f("an outage within 5 s of a kill", "[12 13 14]", result.Fault{Action: "kill", AtSec: 8})
	f("a later outage", "[]", result.Fault{Action: "kill", AtSec: 7})
	f("an outage before the new view", "[12 13 14]", result.Fault{Action: "kill", AtSec: 5, ViewAgreedMS: new(8000.0)})
	f("the longest outage of a run without faults", "[20 21 22 23]")

	timeline[11].Failed, timeline[11].First, timeline[11].LastFailed = 1, 12100*time.Millisecond, 12200*time.Millisecond
	f("a second that was closed late", "[11 12 13 14]", result.Fault{Action: "kill", AtSec: 12})
}
