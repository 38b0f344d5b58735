package runs

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
)

func TestASingleAuditFindingChangesTheVerdict(t *testing.T) {
	f := func(a result.Audit, wantStamp, sentence, value string) {
		t.Helper()
		a.Enabled, a.AcknowledgedWrites, a.KeysWritten = true, 9, 4
		s := result.Summary{Audit: a}
		if a.ReadBackFailed > 0 {
			s.Verdicts = []result.Verdict{a.UnreadableVerdict()}
		}
		facts := factsOfSummary(s)
		reporttest.Equal(t, "stamp", Opening(facts).Stamp, wantStamp)
		reporttest.Contains(t, auditSentence(facts), sentence)
		reporttest.Contains(t, reporttest.ValueLines(lostWritesValue(facts))[0]+".", value)
		reporttest.Equal(t, "failed checks", len(Verdicts(facts)), int(a.ReadBackFailed))
	}
	f(result.Audit{ReadBack: 4}, "Completed", "No acknowledged write was lost among the 4 checked", "0 (of 9; all 4 keys were read back).")
	f(result.Audit{ReadBack: 3}, "Completed", "among the 3 of 4 keys read back.", "only 3 of 4 keys written could be read back).")
	f(result.Audit{ReadBack: 4, ReadBackFailed: 1}, "Failed", "1 acknowledged record could not be read", "only 4 of 4")
	f(result.Audit{ReadBack: 4, NotChecked: "scans"}, "Completed", "falsely not found. Not checked: scans", "all 4 keys")
	f(result.Audit{ReadBack: 4, Lost: 1}, "Acknowledged writes lost", "1 acknowledged write lost.",
		"1 (of 9; all 4 keys were read back) bad")
	f(result.Audit{ReadBack: 4, Corrupt: 1}, "Corrupt values read", "among the 4 checked. The run saw 1 corrupt value.",
		"0 false not-founds) bad")
	f(result.Audit{ReadBack: 4, StaleReads: 1}, "Completed", "4 checked. The run saw 1 stale read.", "0 false not-founds) bad")
	f(result.Audit{ReadBack: 4, FalseNotFound: 1}, "Completed", "saw 1 false not-found response.", "1 false not-founds) bad")
	f(result.Audit{}, "Completed", "not known: none of the 4 keys written could be read back.", "not known (of 9 acknowledged")
	f(result.Audit{StaleReads: 1}, "Completed", "could be read back. The run saw 1 stale read.", "not known")

	off := factsOfSummary(result.Summary{Audit: result.Audit{Lost: 1, Corrupt: 1, Why: "off"}})
	reporttest.EqualLines(t, "without an audit", []string{Opening(off).Stamp, auditSentence(off),
		otherAuditFindingsText(off.Run.Summary.Audit), lostWritesValue(off).Text},
		"Completed", "The run was not audited: off.", "", "not audited")
	reporttest.Contains(t, lostWritesClause(result.Audit{Enabled: true, ReadBack: 3, KeysWritten: 4}), "among the 3 of 4 keys")
	reporttest.Contains(t, lostWritesClause(result.Audit{Enabled: true, Lost: 1}), "1 acknowledged write lost")
}

func TestVerdictsAreSortedBySeverityAndNotRepeated(t *testing.T) {
	f := factsOfSummary(result.Summary{Loop: "closed", Interrupted: true, Generator: result.Generator{InFlightMax: 8},
		Verdicts: []result.Verdict{{Rule: "NEW", Level: "other"}, {Rule: "INTERRUPTED", Level: result.Warn},
			{Rule: "LIMITS", Level: result.Fail}}})
	f.Run.Summary.Verdicts = append(f.Run.Summary.Verdicts, result.RuleData.Verdictf(result.Warn, "a file is missing"))
	var got []string
	for _, v := range Verdicts(f) {
		got = append(got, fmt.Sprintf("%s %s %.22s", v.Level, v.Rule, v.Text))
	}
	reporttest.EqualLines(t, "verdicts", got, "fail LIMITS ", "warn INTERRUPTED ", "warn DATA a file is missing", "other NEW ",
		"info R1 closed loop, 8 clients")
	reporttest.Equal(t, "stamp", Opening(f).Stamp, "Target missed")
	f.Run.Summary.Verdicts = append(f.Run.Summary.Verdicts, result.Verdict{Rule: "R4", Level: result.Fail})
	reporttest.Equal(t, "stamp", Opening(f).Stamp, "Invalid run")
}

func TestTitleNamesTheWorstFaultAndTheMissedTargets(t *testing.T) {
	fault := func(what, node string, ms float64) result.Fault {
		return result.Fault{AtSec: 1, Action: what, Node: node, MaxResponseMS: &ms}
	}
	check := func(want string, faults ...result.Fault) {
		t.Helper()
		f := factsOfSummary(result.Summary{Faults: faults})
		reporttest.Equal(t, "title", Title(f), "The target completed no operation; "+want+"lost writes were not audited")
	}
	check("", fault("start", "a", 900))
	check("killing a had a failover time of 300 ms; ", fault("kill", "a", 300), fault("start", "a", 300))
	check("killing a had a failover time of 300 ms; starting a had a failover time of 301 ms; ",
		fault("kill", "a", 300), fault("start", "a", 301))
	check("pausing b and c, the worst of 2 faults, had a failover time of 400 ms; ", fault("kill", "a", 300), fault("stop", "b c", 400))
	check("cutting off site2 had a failover time of 300 ms at the other sites; ", fault("cut", "site2", 300), fault("heal", "site2", 900))

	f := factsOfSummary(result.Summary{Faults: []result.Fault{fault("kill", "a", 400), fault("kill", "b", 300)}})
	f.Seconds = []stats.Second{{T: 2, Failed: 1}}
	reporttest.Contains(t, Title(f), "killing b, the last of 2 faults, stopped all service")
	reporttest.Contains(t, reporttest.ValueLines(failoverValue(f))[0], "to the end", "after killing b) bad")

	list := append(slices.Repeat([]result.LimitTest{{Outcome: result.SLOMissed}}, 3), result.LimitTest{Outcome: result.Undecided})
	reporttest.Equal(t, "three missed targets", missedTargetsClause(list), "3 of 4 targets were missed")
	reporttest.Contains(t, missedTargetsClause(list[1:]), " and ", "µs were missed")
}

func TestHitRatioIsShownOnlyIfAReadMissed(t *testing.T) {
	f := func(reads, missed int64, want ...string) {
		t.Helper()
		s := result.Summary{Operations: map[string]result.Operation{"get": {OK: reads, NotFound: missed}}}
		reporttest.EqualLines(t, "hit ratio", reporttest.ValueLines(hitRatioValues(factsOfSummary(s))...), want...)
	}
	f(0, 0)
	f(50, 0)
	f(1, 1, "Hit ratio: 0% (of 1 read found a record)")
	f(1_000_000, 1, "Hit ratio: 99.9% (of 1,000,000 reads found a record)") // a miss is not rounded away
}

func TestAnIntervalMayReachFailedOperations(t *testing.T) {
	open := result.Percentiles{CI99: map[string][2]*float64{"p99": {new(490.0), nil}}}
	reporttest.Equal(t, "open interval", formatConfidenceInterval(open, "p99"), "(99% interval from 490 µs up to failed operations)")
}

func TestMissingPercentilesStateTheSamplesThatTheyNeed(t *testing.T) {
	// A percentile p needs 6.6349 p/(1-p) samples.
	p := result.Percentiles{Samples: 3, TooFewSamples: []string{"p50", "p90", "p99", "p99_9", "max"}}
	for name, needed := range map[string]string{"p50": "7", "p90": "60", "p99": "657", "p99_9": "6,629"} {
		reporttest.Equal(t, name, formatPercentile(p, name), "not enough samples (3 of "+needed+" needed)")
	}
	reporttest.Equal(t, "max", formatPercentile(p, "max"), page.Missing)
	p.P50, p.Infinite = new(400.0), []string{"p99_9"}
	reporttest.EqualLines(t, "caption", percentileClauses(p), "Half of all operations completed within 400 µs",
		"99% unknown: not enough samples (3 of 657 needed)", "99.9% not at all, because failed operations count as infinite")
	for share, want := range map[float64]string{0: "0.0%", 0.8549: "85.4%", 0.99567: "99.56%", 0.9995678: "99.956%", 1: "100.0%"} {
		reporttest.Equal(t, "share", formatQuantile(share), want)
	}
}

func TestRunsWithoutFaultsStateTheirOutagesAndRedundancy(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 60})
	check := func(v page.KeyNumber, want ...string) {
		t.Helper()
		reporttest.Contains(t, reporttest.ValueLines(v)[0]+".", want...)
	}
	check(failoverValue(f), "not measured", "no timeline).")
	f.Run.Summary.All = result.Operation{Failed: 1, InDoubt: 1}
	check(failoverValue(f), "not measured", "; 2 operations failed")
	found := &result.Outages{StallThresholdMS: 250}
	f.Run.Summary.Outages = found
	check(failoverValue(f), "none detected", "did not stall for 250 ms).")
	found.FailedOutsideOutages = 1
	check(failoverValue(f), "none detected", "1 operation failed")

	check(redundancyValue(f), "not measured (no server")
	f.MigrationBacklog = []stats.MigrationBacklog{{}}
	check(redundancyValue(f), "no node lost (no sample")
	f.Migrations = []stats.Span{{From: 1, To: 10}}
	check(redundancyValue(f), "no node lost (replicas were migrated")
	found.List = []result.Outage{{StartSec: 10, DurationSec: 2, TopologyChanges: []string{"a left"}}}
	check(redundancyValue(f), "not measured (the topology changed")
	check(failoverValue(f), "Failover time: 2.00 s", "outage from 10.00 s: ", ").")
	reporttest.Equal(t, "title", outageClause(f), "an outage lasted 2.00 s")
	f.Migrations[0].To, f.MigrationBacklog[0].Partitions = inf, 3
	check(redundancyValue(f), "not reached: 3 partitions left")
	found.List = append(found.List, result.Outage{StartSec: 55, DurationSec: 5, Ongoing: true, InDoubt: 1})
	check(failoverValue(f), "at least 5.00 s", "outage from 55.00 s to the end of the run, the longest of 2", ") bad.")
	reporttest.Equal(t, "title", outageClause(f), "the longest of 2 outages lasted at least 5.00 s")
	reporttest.Contains(t, reporttest.TableLines(outageTable(f))[2], "at least 5.00 s =5")
}

func TestMetricsWithoutAChartAreListedAsZeroOrNotMeasured(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 4, Device: &result.Device{Profile: "hdd", Dilation: 1.5}})
	f.Run.Devices = map[string][]result.DeviceSample{"a": {{Device: "/y", ReadUS: nan, WriteUS: nan},
		{Device: "/x", ReadUS: nan, WriteUS: nan}}}
	f.Run.Nodes, f.NodeRows = map[string][]result.NodeSample{"a": {{Up: true, RSSBytes: -1}}}, []stats.NodeRow{{Node: "a"}}
	d := &page.Document{}
	addNodes(d, f)
	addDevices(d, f)
	reporttest.Equal(t, "notes", reporttest.Blocks[page.Placeholder](d), []page.Placeholder{
		"Not drawn because always zero: CPU.", "Not drawn because not measured: resident memory.",
		"Not drawn because always zero: device utilization, mean queue depth, read bandwidth, write bandwidth.",
		"Not drawn because not measured: mean read latency, mean write latency."})
	reporttest.Contains(t, fmt.Sprint(reporttest.Blocks[page.Text](d)), "No node was up", "2 devices", "slowed down 1.5 times")
	table := reporttest.NamedTableLines(t, d, "devices")
	reporttest.Contains(t, table[1], "a x (/x) | 0% =0 | ", "| none | none | none |")
}

func TestCaptionsHandleEvenAndExtremeRuns(t *testing.T) {
	up := func(masters int64) stats.NodeRow { return stats.NodeRow{Up: true, Masters: masters} }
	reporttest.Contains(t, balanceSentence([]stats.NodeRow{up(5), {}}), "One node was up")
	reporttest.Contains(t, balanceSentence([]stats.NodeRow{up(-1), up(-1)}), "2 nodes were up.")
	reporttest.Contains(t, balanceSentence([]stats.NodeRow{up(0), up(-1), up(0)}), "3 nodes were up and each was master of 0 partitions")

	f := factsOfSummary(result.Summary{DurationSec: 2})
	reporttest.Equal(t, "no second", throughputCaption(f), "Less than one whole second was measured.")
	f.BinSeconds, f.Seconds = 1, []stats.Second{{T: 0, Offered: 1, OK: 1, P99: nan}, {T: 1, P99: nan}}
	reporttest.Equal(t, "kept up", throughputCaption(f), "Throughput kept up with the offered load in every second.")
	reporttest.Equal(t, "no latency", latencyCaption(f), "Response time per second.")
	f.Seconds[1], f.Run.Summary.All.Failed = stats.Second{T: 1, Offered: 1000, OK: 999}, 1
	reporttest.Contains(t, throughputCaption(f), "at 1 s, 999 of 1,000 operations completed. 1 operation failed")
	reporttest.Equal(t, "label of a second", binLabel(f, stats.Bin{T: 7}), "second 7")

	f.Run.Summary.Operations = map[string]result.Operation{"put": {Response: withP99Interval(ascending(200), 190, 210)}}
	for i, want := range []string{"that of 0.", "those of 0 and 1.", "those of 0, 1 and 2.", "those of 4 others."} {
		f.Run.Summary.Operations[fmt.Sprint(i)] = result.Operation{Response: withP99Interval(ascending(100), 100, 200)}
		reporttest.Contains(t, slowestOperationCaption(f, "put", 203), want)
	}
	row := result.StageRow{ResponseUS: 10_000}
	reporttest.EqualLines(t, "small stages", []string{stagePercent(0, row), stagePercent(4.9, row), stagePercent(5.1, row)}, "0%",
		"<0.1%", "0.1%")
	reporttest.EqualLines(t, "rounding errors", []string{microsCell(-0.0049).Text, microsCell(-0.0051).Text}, "0.00 µs", "−0.01 µs")
}

func TestEnvironmentAndEventsAreListed(t *testing.T) {
	e := result.Environment{CPUModel: "cpu", Cores: 8, MemBytes: 16 << 30, Kernel: "6.1", Clock: "tsc", LoadAvg: "0.3", GoVersion: "go1",
		GOOS: "linux", GOARCH: "arm64", GOMAXPROCS: 4, GitSHA: "abc", GitDirty: true, Flags: map[string]string{"b": "2", "a": "1"}}
	reporttest.EqualLines(t, "environment", reporttest.TableLines(EnvironmentTable(e))[1:], "CPU | cpu, 8 cores", "Memory | 16.0 GiB", "Kernel | 6.1",
		"Frequency governor | not recorded", "Clock source | tsc", "Load average at start | 0.3", "Go | go1 linux/arm64, GOMAXPROCS 4",
		"Commit | abc with local changes", "node a | 1", "node b | 2")
	reporttest.Equal(t, "no environment", EnvironmentTable(result.Environment{}), nil)
	reporttest.Equal(t, "checksum", shortHash(strings.Repeat("0123456789", 2)), "(sha256 012345678901)")

	f := factsOfSummary(result.Summary{})
	f.Run.Events = slices.Repeat([]result.Event{{TSec: 1.5, Kind: result.EventFault, Node: "a", What: "kill"}}, 203)
	f.Run.Events[0].TSec = nan
	got := reporttest.TableLines(eventTable(f))
	reporttest.EqualLines(t, "events", append(got[1:2], got[200:]...), "not recorded | fault | a | kill", "1.50 s | fault | a | kill",
		"… |  |  | 3 more in events.csv")
}
