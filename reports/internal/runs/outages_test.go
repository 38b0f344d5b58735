package runs

import (
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
)

func TestUnmeasuredServiceIsNeverReportedAsFine(t *testing.T) {
	f := func(s result.Summary, want ...string) {
		t.Helper()
		s.All = result.Operation{Count: 5000, OK: 4000, Failed: 1000}
		redis := map[string][]result.NodeSample{"cache_6379": {result.UnknownSample(), result.UnknownSample()}}
		facts := stats.Derive(&result.Run{Dir: t.TempDir(), Summary: s, Nodes: redis})
		text := failoverValue(facts).Line() + "\n" + redundancyValue(facts).Line()
		for _, w := range append(want, "Time to full redundancy   not ") {
			if !strings.Contains(text, w) {
				t.Errorf("no %q in\n%s", w, text)
			}
		}
	}
	f(result.Summary{}, "Failover time             not measured", "1,000 operations failed")
	f(result.Summary{Outages: &result.Outages{FailedOutsideOutages: 1000}}, "none detected", "1,000 operations failed")
	long := &result.Outages{List: []result.Outage{{StartSec: 5, DurationSec: 12, Failed: 1000, Ongoing: true}}}
	f(result.Summary{Outages: long}, "at least 12.0 s (time without service: outage from 5.00 s to the end of the run: 1000 operations failed")
	// The gap of a fault ends at the deadline of an operation; the outage does not.
	f(result.Summary{Outages: long, Faults: []result.Fault{{AtSec: 5, Action: "kill", Node: "node1", MaxResponseMS: new(2000.0)}}}, "at least 12.0 s")
}

func TestTheFirstScreenShowsTheLongestOutage(t *testing.T) {
	f := func(first, second result.Fault, want ...string) {
		t.Helper()
		first.AtSec, first.MaxResponseMS, second.MaxResponseMS = 5, new(304.0), new(530.0)
		found := &result.Outages{List: []result.Outage{{StartSec: 5.02, DurationSec: 0.31, Stalled: 8},
			{StartSec: 10.84, DurationSec: 0.569, Stalled: 78}}}
		facts := stats.Derive(&result.Run{
			Dir:     t.TempDir(),
			Summary: result.Summary{Faults: []result.Fault{first, second}, Outages: found},
		})
		text := Title(facts) + "\n" + failoverValue(facts).Line()
		contains(t, text, want...)
		omits(t, text, "other sites")
	}
	kill := result.Fault{Action: "kill", Node: "node3"}
	f(kill, result.Fault{Action: "start", Node: "node3", AtSec: 10}, "killing node3 had a failover time of 310 ms; starting node3 had a failover time of 569 ms",
		"Failover time             569 ms")
	f(kill, result.Fault{Action: "start", Node: "node3", AtSec: 20}, "an outage lasted 569 ms", "Longest outage            569 ms")
	f(result.Fault{Action: "cut", Node: "node2 node3"}, result.Fault{Action: "heal", Node: "node2 node3", AtSec: 10}, "after reconnecting node2 and node3", "Failover time             569 ms")
}
