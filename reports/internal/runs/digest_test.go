package runs

import (
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
)

func TestTheLatenciesBetweenSitesFitOneTable(t *testing.T) {
	f := factsOfSummary(result.Summary{})
	f.Run.Sites = &result.Sites{
		Sites: []result.SiteNodes{{Site: 1}},
		Pairs: []result.SitePair{{A: 1, B: 1, LatencyMS: 5}},
		Latency: []result.SiteLatency{
			{ClientSite: 1, NodeSite: 1, Op: "get", Response: result.Percentiles{P50: new(10_400.0)}}, {ClientSite: 1, NodeSite: 1, Op: "update"},
		},
	}
	reporttest.Equal(t, "table", strings.Join(strings.Fields(mainTable(f).String()), " "),
		"Clients at master at latency each way get p50 site1 site1 5.00 ms 10.4 ms")
}

func TestOnlyMeasuredValuesHaveTiles(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 2, AchievedOpsPerSec: 500, All: result.Operation{Response: ascending(700)}})
	f.Run.Summary.All.Count = 1000
	reporttest.EqualLines(t, "tiles", reporttest.ValueLines(Document(f).KeyNumbers()...),
		"Throughput: 500 ops/s (successes over the whole 2.00 s; no steady state was confirmed)", "p99 latency: 703 µs (over the whole 2.00 s)")
}
