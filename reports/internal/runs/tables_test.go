package runs

import (
	"math"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
)

var inf, nan = math.Inf(1), math.NaN()

// ascending returns the percentiles base+1 for p50 to base+5 for the maximum, in microseconds.
func ascending(base float64) result.Percentiles {
	return result.Percentiles{Samples: 9000, P50: new(base + 1), P90: new(base + 2), P99: new(base + 3), P999: new(base + 4),
		Max: new(base + 5)}
}

func withP99Interval(p result.Percentiles, low, high float64) result.Percentiles {
	p.CI99 = map[string][2]*float64{"p99": {&low, &high}}
	return p
}

func factsOfSummary(s result.Summary) *stats.RunStats {
	return &stats.RunStats{Run: &result.Run{Summary: s}}
}

func tableOf(b page.Block) []string { return reporttest.TableLines(b.(*page.Table)) }

func TestReadsAndWritesKeepTheirOwnPercentiles(t *testing.T) {
	f := factsOfSummary(result.Summary{Operations: map[string]result.Operation{
		"get": {Count: 9500, OK: 9487, Failed: 6, InDoubt: 7, NotFound: 8, Response: withP99Interval(ascending(100), 102, 104),
			Service: ascending(300)},
		"put": {Count: 500, OK: 500, Response: withP99Interval(ascending(200), 190, 210), SchedulingLag: ascending(400)}}})
	reporttest.EqualLines(t, "table", reporttest.TableLines(operationTable(f)),
		"Operation | count | failed | in doubt | not found | p50 [us] | p90 [us] | p99 [us] | p99.9 [us] | max [us]",
		"get | 9,500 =9500 | 6 ! | 7 ! | 8 | 101 µs =101 | 102 µs =102 | 103 µs (102 to 104 µs) =103 | 104 µs =104 | 105 µs =105",
		"put | 500 | 0 | 0 | 0 | 201 µs =201 | 202 µs =202 | 203 µs (190 to 210 µs) =203 | 204 µs =204 | 205 µs =205")
	reporttest.EqualLines(t, "chart", reporttest.ChartLines(operationChart(f)), "get: 103 µs, bar 101 to 104, dot 103",
		"put: 203 µs, bar 201 to 204, dot 203")
	reporttest.Equal(t, "caption", operationChart(f).Caption, "The operation with the highest p99 is put, at 203 µs.")

	// The interval of get touches that of put, and its p99.9 is missing.
	f.Run.Summary.Operations["get"] = result.Operation{Response: withP99Interval(result.Percentiles{
		Samples: 700, P50: new(101.0), P99: new(103.0), TooFewSamples: []string{"p99_9"}, Infinite: []string{"max"}}, 103, 190)}
	reporttest.Equal(t, "row", reporttest.TableLines(operationTable(f))[1],
		"get | 0 | 0 | 0 | 0 | 101 µs =101 | not recorded | 103 µs (103 to 190 µs) =103 | "+
			"not enough samples (700 of 6,629 needed) | ∞ (failed operations) =inf !") // 6.6349 * 999
	reporttest.Equal(t, "bar", reporttest.ChartLines(operationChart(f))[0], "get: 103 µs, bar 101 to 103, dot 103")
	reporttest.Contains(t, operationChart(f).Caption, "put, at 203 µs; its 99% interval overlaps that of get.")
}

func TestEachKindOfLatencyHasItsOwnRow(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 30})
	f.Run.Summary.All = result.Operation{Response: ascending(300), Service: ascending(200)}
	reporttest.EqualLines(t, "table", reporttest.TableLines(latencyKindTable(f)),
		"All operations | p50 [us] | p90 [us] | p99 [us] | p99.9 [us] | max [us]",
		"response | 301 µs =301 | 302 µs =302 | 303 µs =303 | 304 µs =304 | 305 µs =305",
		"service | 201 µs =201 | 202 µs =202 | 203 µs =203 | 204 µs =204 | 205 µs =205")
	reporttest.Contains(t, percentileCurvesCaption(f),
		"Half of all operations completed within 301 µs, 99% within 303 µs, 99.9% within 304 µs. This covers the whole 30.0 s.")
}

func TestTargetsShowHowManyOperationsMayBeSlower(t *testing.T) {
	f := factsOfSummary(result.Summary{SLO: []result.LimitTest{
		{Limit: result.Limit{Op: "get", P: 0.99, LatencyUS: 2000}, Samples: 9590, OverLimit: 12, Outcome: result.SLOMet},
		{Limit: result.Limit{Op: "put", P: 0.9, LatencyUS: 5000}, Samples: 1000, OverLimit: 170, Outcome: result.SLOMissed},
		{Limit: result.Limit{P: 0.9999, LatencyUS: 9000}, Samples: 20_000, OverLimit: 1, Outcome: result.Undecided}}})
	reporttest.EqualLines(t, "table", reporttest.TableLines(sloTable(f)), "Target | slower | allowed | verdict",
		"p99 of get within 2.00 ms | 12 (of 9,590) | 95 | holds",
		"p90 of put within 5.00 ms | 170 (of 1,000) | 100 | fails !",
		"p99.99 of all operations within 9.00 ms | 1 (of 20,000) | 2 | undecided")
	reporttest.Equal(t, "title", missedTargetsClause(f.Run.Summary.SLO), "p90 of put within 5.00 ms was missed")
}

func TestFaultTableHasEachTimeInItsUnit(t *testing.T) {
	f := factsOfSummary(result.Summary{Faults: []result.Fault{
		{AtSec: 10.5, Action: "kill", Node: "node3", MaxResponseMS: new(310.0), Failed: 1038, InDoubt: 12, ViewAgreedMS: new(184.0),
			RedundancyRestoredSec: new(4.25)},
		{AtSec: 25, Action: "start", Node: "node3"}}})
	reporttest.EqualLines(t, "table", reporttest.TableLines(faultTable(f)),
		"Fault | at [s] | failover time [ms] | failed | in doubt | view agreed after [ms] | redundancy restored after [s]",
		"kill node3 | 10.50 s =10.5 | 310 ms =310 | 1,038 =1038 | 12 | 184 ms =184 | 4.25 s (until 14.75 s) =4.25",
		"start node3 | 25.00 s =25 | not recorded | 0 | 0 | not recorded | not recorded")
	reporttest.EqualLines(t, "times near zero", []string{formatTime(-0.004), formatTime(-0.006)}, "0.00 s", "-0.01 s")
}

func TestAuditTableHasEachCountInItsRow(t *testing.T) {
	f := factsOfSummary(result.Summary{Conflicts: []result.Conflict{{Namespace: "a", Cause: "merge", Discarded: 20},
		{Namespace: "b", Cause: "access", Discarded: 1}},
		Audit: result.Audit{Enabled: true, AcknowledgedWrites: 900, Lost: 2, LostIncrements: 1, StaleReads: 3,
			StaleAgeMaxMS: 170, Corrupt: 4, FalseNotFound: 5,
			Evicted: 6, EvictedReads: 7, InDoubtWrites: 8, KeysWritten: 90, ReadBack: 81, ReadBackFailed: 9,
			Linear: &result.LinearizabilityCheck{Promised: true, Keys: 10, Windows: 40, Violations: 11, Undecided: 12}}})
	got := map[string]string{}
	for _, row := range AuditTable(f.Run.Summary.Audit, f.Run.Summary.Conflicts...).Rows {
		got[row[0].Text] = reporttest.TableLines(&page.Table{Rows: [][]page.Cell{row[1:]}})[1]
	}
	reporttest.Equal(t, "counts", got,
		map[string]string{"Acknowledged writes": "900", "Lost": "2 !", "Lost increments": "1 !", "Stale reads": "3 !",
			"Corrupt values": "4 !", "False not-found responses": "5 !", "Evicted": "6", "Reads of evicted records": "7",
			"Writes in doubt": "8", "Keys written": "90",
			"Keys read back at the end": "81", "Keys that could not be read back": "9 !", "Versions discarded": "21 !",
			"Not linearizable":          "11 !",
			"Linearizability undecided": "12"})
	reporttest.Contains(t, strings.Join(reporttest.TableLines(AuditTable(f.Run.Summary.Audit, f.Run.Summary.Conflicts...)), "\n"), "oldest by 170 ms",
		"of 40 history segments from 10 sampled keys")
	reporttest.EqualLines(t, "conflicts", reporttest.TableLines(conflictTable(f)), "Namespace | found | discarded", "a | on merge | 20 !",
		"b | on access | 1 !")
	reporttest.Equal(t, "sentence", auditSentence(f),
		"2 acknowledged writes lost. The run saw 3 stale reads, 4 corrupt values and 5 false not-found responses.")
	reporttest.EqualLines(t, "key number", reporttest.ValueLines(lostWritesValue(f)),
		"Lost acknowledged writes: 2 (of 900 acknowledged; only 81 of 90 keys written could be read back; "+
			"INVALID: 3 stale reads, 4 corrupt values, 5 false not-founds) bad")
}

func TestNodeAndHostTablesHaveEachValueInItsColumn(t *testing.T) {
	f := factsOfSummary(result.Summary{})
	f.NodeRows = []stats.NodeRow{{Node: "a", Up: true, Masters: 100, Copies: 250, MemoryEnd: 3 << 20, MemoryPeak: 4 << 30, CPUPct: 55},
		{Node: "b", Copies: -1, MemoryEnd: -1, MemoryPeak: -1, CPUPct: -1}, {Node: "c", Up: true, Masters: 120}}
	reporttest.EqualLines(t, "nodes", reporttest.TableLines(nodeTable(f))[:3],
		"Node | state | masters | replicas | memory at end | memory peak | CPU, median of one core",
		"a | up | 100 | 250 | 3.00 MiB | 4.00 GiB | 55%", "b | down ! | 0 | not recorded | not recorded | not recorded | not recorded")
	reporttest.Equal(t, "balance", balanceSentence(f.NodeRows),
		"At the last sample 2 nodes were up and master of 100 to 120 partitions each.")

	f.Hosts = []stats.Host{{Host: result.Host{Name: "h", Role: "node1", Rack: "r",
		Hardware: result.Environment{Cores: 8, MemBytes: 16 << 30}, CPUPct: new(42.0)},
		MemoryPeak: 2048, NetReceived: 101, NetSent: 102, DiskRead: 103, DiskWritten: 104}}
	reporttest.EqualLines(t, "hosts", reporttest.TableLines(hostTable(f)),
		"Host | role | zone | hardware | CPU [%] | memory peak [bytes] | network in [bytes/s] | network out [bytes/s] | "+
			"disk read [bytes/s] | disk write [bytes/s]",
		"h | node1 | r | 8 cores, 16.0 GiB | 42% =42 | 2.00 KiB =2048 | 101 B/s =101 | 102 B/s =102 | 103 B/s =103 | 104 B/s =104")
}

func TestGeneratorTableHasEachSettingInItsUnit(t *testing.T) {
	f := factsOfSummary(result.Summary{Loop: "open", OfferedOpsPerSec: 3000, AchievedOpsPerSec: 2900, GoodputOpsPerSec: 2800,
		DurationSec: 40, MergedShards: make([]result.Shard, 2),
		Generator: result.Generator{MaxSendRateRatio: new(4.5), WarmupSec: 3, LoadedRecs: 5000, LoadSec: 6, DeadlineMS: 700,
			InFlightPeak: 80, InFlightMax: 900,
			TimesHeldBack: 10, CPUPct: 11, Lanes: 12, Seed: 13}})
	reporttest.EqualLines(t, "table", reporttest.TableLines(generatorTable(f))[4:], "Offered | 3.00k ops/s",
		"Achieved over the measured phase | 2.90k ops/s",
		"Goodput | 2.80k ops/s that succeeded in time", "Generator capacity | 4.5 times this load, against a null target",
		"Merged from | 2 shards",
		"Measured | 40.0 s after 3.00 s of warm-up", "Records loaded | 5,000 in 6.00 s", "Deadline | 700 ms",
		"In flight | peak 80 of at most 900",
		"Delayed by the in-flight limit | 10 times", "Generator CPU | 11% of one core, 12 workers, seed 13")
}

func TestSiteTablesKeepDirectionsAndOperationsApart(t *testing.T) {
	f := factsOfSummary(result.Summary{})
	f.Run.Sites = &result.Sites{Sites: []result.SiteNodes{{Site: 1}, {Site: 2}},
		Pairs: []result.SitePair{{A: 1, B: 1},
			{A: 1, B: 2, LatencyMS: 5, AddedDelayP50US: new(40.0), AddedDelayP99US: new(90.0)}, {A: 2, B: 2}},
		Latency: []result.SiteLatency{{ClientSite: 1, NodeSite: 2, Op: "get", Response: ascending(100)},
			{ClientSite: 1, NodeSite: 2, Op: "put", Response: ascending(200)},
			{ClientSite: 2, NodeSite: 1, Op: "get", Response: ascending(300)}, {ClientSite: 2, NodeSite: 1, Op: "put", Response: ascending(400)},
			{ClientSite: 1, NodeSite: 1, Op: "get", Response: ascending(500)}},
		Cuts: []result.SiteCut{{Site: 2, AtSec: 3, HealedSec: 7, Cost: []result.CutImpact{
			{ClientSite: 1, OK: 10, Failed: 11, InDoubt: 12, MaxOKResponseMS: 130, MaxResponseMS: 140},
			{ClientSite: 2, OK: 20, Failed: 21, InDoubt: 22, MaxOKResponseMS: 230, MaxResponseMS: 240}}}}}
	blocks := siteTables(f)
	got := tableOf(blocks[1])
	reporttest.EqualLines(t, "latency", []string{got[0], got[2], got[3]},
		"Clients at | master at | latency each way [ms] | relay added p50 [us] | relay added p99 [us] | "+
			"get p50 [us] | get p90 [us] | get p99 [us] | put p50 [us] | put p90 [us] | put p99 [us]",
		"site1 | site2 | 5.00 ms =5 | 40.0 µs =40 | 90.0 µs =90 | 101 µs =101 | 102 µs =102 | 103 µs =103 | "+
			"201 µs =201 | 202 µs =202 | 203 µs =203",
		"site2 | site1 | 5.00 ms =5 | 40.0 µs =40 | 90.0 µs =90 | 301 µs =301 | 302 µs =302 | 303 µs =303 | "+
			"401 µs =401 | 402 µs =402 | 403 µs =403")
	reporttest.EqualLines(t, "cuts", tableOf(blocks[3]),
		"Cut off | from [s] | to [s] | clients at | succeeded | failed | in doubt | slowest response [ms] | including failures [ms]",
		"site2 | 3.00 s =3 | 7.00 s =7 | site1 | 10 | 11 ! | 12 | 130 ms =130 | 140 ms =140",
		"site2 | 3.00 s =3 | 7.00 s =7 | site2 | 20 | 21 | 22 | 230 ms =230 | 240 ms =240")
	ms, _ := longestWaitAtOtherSites(f, result.Fault{Action: "cut", Node: "site2", AtSec: 3})
	reporttest.Equal(t, "failover time at the other site", ms, 140)
}

func TestLinkTablesHaveEachValueInItsColumn(t *testing.T) {
	f := factsOfSummary(result.Summary{})
	f.Run.Links = &result.Links{Lag: []result.LinkLag{{Link: "1-2", P50MS: new(110.0), P99MS: new(120.0), MaxMS: new(130.0),
		Markers: 14, MarkersDuringCut: 15, MarkersMissing: 16}},
		WrittenToBoth: result.ClusterComparison{Keys: 21, Diverged: 22, Lost: 23, Resurrected: 24, Unreadable: 25},
		Workload:      result.ClusterComparison{Keys: 31, Diverged: 32, Lost: 33, Resurrected: 34, Unreadable: 35},
		Faults:        []result.LinkFault{{AtSec: 4, Action: "heal", Node: "link", CaughtUpSec: new(2.5)}}}
	blocks := xdrTables(f)
	reporttest.EqualLines(t, "lag", tableOf(blocks[0]),
		"From-to | p50 [ms] | p99 [ms] | max [ms] | markers | delayed by a cut | never arrived",
		"1-2 | 110 ms =110 | 120 ms =120 | 130 ms =130 | 14 | 15 | 16 !")
	reporttest.EqualLines(t, "records", tableOf(blocks[1]), "Written by | records | differ | lost | resurrected after a delete | unread",
		"both clusters | 21 | 22 ! | 23 ! | 24 ! | 25 !", "the workload, on the first cluster | 31 | 32 ! | 33 ! | 34 ! | 35 !")
	reporttest.EqualLines(t, "faults", tableOf(blocks[2]), "Fault | at [s] | caught up after [s]", "heal link | 4.00 s =4 | 2.50 s =2.5")
}
