package experiment

import (
	"testing"

	"headroom/loadgen/result"
)

func TestTheRelayWarningNamesTheWorstSitePair(t *testing.T) {
	f := func(want string, pairs ...result.SitePair) {
		t.Helper()
		got := ""
		for _, v := range relayVerdicts(pairs) {
			got += v.Text
		}
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	pair := func(a, b int, latencyMS, addedUS float64) result.SitePair {
		return result.SitePair{A: a, B: b, LatencyMS: latencyMS, Datagrams: 1000, AddedDelayP99US: &addedUS}
	}
	f("")
	f("", pair(1, 1, 0, 900), pair(1, 2, 20, 1900))
	f("within site 2 the relay delayed 1 % of the datagrams by 3 ms or more: high percentiles include this delay", pair(2, 2, 0, 3000), pair(1, 2, 50, 6000))
	f("between sites 1 and 2 the relay delayed 1 % of the datagrams by 6 ms or more beyond the latency of 5 ms: high percentiles include this delay",
		pair(2, 2, 0, 3000), pair(1, 2, 5, 6000))
	full := pair(1, 2, 5, 100)
	full.Dropped = 10
	f("the relay between the sites dropped 10 of 2010 datagrams: lower the rate", full, pair(1, 1, 0, 100))
}

func TestStaleReadsAreAllowedOnlyInANetworkPartitionOfAnAPNamespace(t *testing.T) {
	linear := &result.LinearizabilityCheck{}
	f := func(want result.Level, split int64, a result.Audit) {
		t.Helper()
		s := &Trial{partitionReadAnomalies: split}
		s.Summary.Audit = a
		s.Summary.Audit.Linear = linear
		list := []result.Verdict{{Rule: "AUDIT", Level: result.Fail}}
		s.downgradePartitionReads(list)
		if list[0].Level != want {
			t.Errorf("%+v, %d of them in a split: %s, want %s", a, split, list[0].Level, want)
		}
	}
	f(result.Warn, 9, result.Audit{StaleReads: 8, FalseNotFound: 1})
	f(result.Fail, 8, result.Audit{StaleReads: 8, FalseNotFound: 1})
	f(result.Fail, 0, result.Audit{StaleReads: 8})
	f(result.Fail, 8, result.Audit{StaleReads: 8, Lost: 1})
	f(result.Fail, 8, result.Audit{StaleReads: 8, Corrupt: 1})
	linear.Promised = true
	f(result.Fail, 8, result.Audit{StaleReads: 8})
	linear = nil // the mode is unknown
	f(result.Fail, 8, result.Audit{StaleReads: 8})
}
