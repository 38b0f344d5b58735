package outage

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/workloads/expect"
)

// drillWith returns a run of 30 s with a kill at 5 s, behind a proxy.
func drillWith(list ...result.Outage) *result.Summary {
	witnesses := &result.Witnesses{Shards: 1, IntervalMS: 10, ResolutionMS: 10, Drill: &result.Drill{Before: result.TargetState{IsProxy: true}}}
	all := result.ReadCount{Read: 10, Found: 10}
	witnesses.Drill.Sample = result.RecordSample{Records: 10, Before: all, Again: all}
	return &result.Summary{DurationSec: 30, Faults: []result.Fault{{AtSec: 5, Action: "kill", MaxResponseMS: new(1.0)}},
		Outages: &result.Outages{List: list}, LimitsExcludeFailover: true,
		Audit: result.Audit{WitnessesChecked: 3000, Witnesses: witnesses}}
}

func decide(s *result.Summary, nodes map[string][]result.NodeSample, limit time.Duration) result.Decision {
	list := FailoverVerdicts(s, nodes, limit)
	decision, _ := result.Conclude(list)
	return decision
}

func TestVerdictOnAFailover(t *testing.T) {
	f := func(want result.Decision, limit time.Duration, o result.Outage) {
		t.Helper()
		got := decide(drillWith(o), nil, limit)
		expect.Equal(t, fmt.Sprintf("%+v", o), got, want)
	}
	const limit = 3 * time.Second
	f(result.GatePass, limit, result.Outage{StartSec: 5, DurationSec: 3, Failed: 9})
	f(result.GatePass, time.Minute, result.Outage{StartSec: 5, DurationSec: 23, Failed: 9})
	f(result.GateUndecided, time.Minute, result.Outage{StartSec: 5, DurationSec: 23.1, Failed: 9})
	f(result.GateFail, limit, result.Outage{StartSec: 20, DurationSec: 3.1, Failed: 9})
	f(result.GateUndecided, limit, result.Outage{StartSec: 5, DurationSec: 4, Failed: 9, GeneratorPauseMS: 1500})
	f(result.GateFail, 0, result.Outage{StartSec: 5, DurationSec: 26, Stalled: 9})
	f(result.GatePass, 0, result.Outage{StartSec: 29, DurationSec: 2, Stalled: 9})
	f(result.GateFail, 0, result.Outage{StartSec: 28, DurationSec: 2, InDoubt: 9, Ongoing: true})
	f(result.GatePass, 0, result.Outage{StartSec: 29.9, Failed: 1, Ongoing: true})
}

func TestSparseWitnessesAloneProveNoTightLimit(t *testing.T) {
	f := func(want result.Decision, intervalMS float64, byWorkload ...result.Outage) {
		t.Helper()
		s := drillWith(byWorkload...)
		s.Audit.Witnesses = &result.Witnesses{Shards: 3, IntervalMS: intervalMS, ResolutionMS: intervalMS, Drill: s.Audit.Witnesses.Drill,
			Outages: []result.Outage{{StartSec: 5, DurationSec: 2, Failed: 9}}}

		got := decide(s, nil, 3*time.Second)
		expect.Equal(t, fmt.Sprint("with a witness every ", intervalMS, " ms"), got, want)
	}
	f(result.GatePass, 490)
	f(result.GateUndecided, 510)
	f(result.GatePass, 510, result.Outage{StartSec: 4.9, DurationSec: 2.5, Failed: 9})
	f(result.GateUndecided, 510, result.Outage{StartSec: 20, DurationSec: 1, Failed: 9})
}

func TestWhatProvesThatAFaultTookEffect(t *testing.T) {
	down := func(from, to float64) []result.Outage {
		return []result.Outage{{StartSec: from, DurationSec: to - from, Failed: 9}}
	}
	command := func(atSec, durationSec float64) result.Fault {
		return result.Fault{Action: "exec", AtSec: atSec, DurationSec: durationSec}
	}
	const never = 0
	f := func(name, want string, outages []result.Outage, replacedAt float64, faults ...result.Fault) {
		t.Helper()
		s := drillWith(outages...)
		s.Faults = faults
		if replacedAt != never {
			s.Audit.Witnesses.Replacements = []result.Replacement{{AtSec: replacedAt}}
		}
		var proven []bool
		for i := range faults {
			proven = append(proven, !newDrill(s, nil).proveEffect(&faults[i]).Undecided)
		}
		expect.Equal(t, name, fmt.Sprint(proven), want)
	}

	f("an outage at once", "[true]", down(4.9, 8), never, command(5, 0))
	f("an outage while the command runs", "[true]", down(11, 14), never, command(5, 6))
	f("a later outage", "[false]", down(6.1, 9), never, command(5, 0))
	f("an earlier outage", "[false]", down(4, 8), 8, command(5, 0))
	f("a later failover", "[true]", down(11, 14), 14, command(5, 0))
	f("a failover without an outage", "[true]", nil, 6, command(5, 0))
	f("a failover before the fault", "[false]", nil, 4, command(5, 0))
	f("an idle command during a failover", "[true false]", down(5, 9), 9, command(5, 0), command(6, 0))
	f("an idle command before a failover", "[false true]", down(5.5, 9), 9, command(5, 0), command(5.5, 0))
	f("two faults at once", "[true true]", down(5, 9), 9, command(5, 0), command(5.01, 0))
	f("one stray error", "[false]", []result.Outage{{StartSec: 5.2, DurationSec: 0.01, Failed: 1}}, never, command(5, 0))

	lostReplica := result.Outage{StartSec: 5, DurationSec: 0.002, TopologyChanges: []string{"a replica stopped responding"}}
	f("a killed replica", "[false]", []result.Outage{lostReplica}, never, result.Fault{Action: "kill", AtSec: 5})
	lostReplica.DurationSec, lostReplica.GeneratorPauseMS, lostReplica.Failed = 4, 3500, 9
	f("a killed replica and a paused generator", "[false]", []result.Outage{lostReplica}, never, command(5, 0))
}

func TestAGateIsUndecidedOnWhatTheRunDidNotSee(t *testing.T) {
	f := func(name string, want result.Decision, change func(*result.Summary)) {
		t.Helper()
		s := drillWith(result.Outage{StartSec: 5, DurationSec: 1, Failed: 9})
		change(s)
		got := decide(s, nil, 3*time.Second)
		expect.Equal(t, name, got, want)
	}

	f("a long command", result.GatePass, func(s *result.Summary) { s.Faults[0].DurationSec = 20 })
	f("a command that outlasts the run", result.GateUndecided, func(s *result.Summary) { s.Faults[0].DurationSec = 26 })
	f("an outage without a proxy", result.GateUndecided, func(s *result.Summary) { s.Audit.Witnesses.Drill.Before.IsProxy = false })
	f("an unreadable sample", result.GateUndecided, func(s *result.Summary) { s.Audit.Witnesses.Drill.Sample.Err = "NOPERM" })
	f("records that may have been evicted", result.GateUndecided, func(s *result.Summary) {
		s.Audit.Witnesses.Drill.Sample.Again = result.ReadCount{Read: 10, Found: 9}
	})
	f("a repair behind a proxy", result.GateUndecided, func(s *result.Summary) {
		s.Faults = append(s.Faults, result.Fault{Action: "exec", AtSec: 12, MaxResponseMS: new(1.0)})
	})
}

func TestOnlyTheSecondsUntilTheRecoveryAreExcused(t *testing.T) {
	timeline := make([]result.TimelineRow, 30)
	var blocks runstats.Blocks
	for i := range timeline {
		timeline[i].TSec = i
		blocks.Add(i, &hlog.Counts{Infinite: 1})
	}
	f := func(want string, s *result.Summary, blockSec int) {
		t.Helper()
		excused := ExcusedSeconds(s, timeline, blockSec)
		expect.Equal(t, "excused seconds", fmt.Sprint(slices.Sorted(maps.Keys(excused))), want)
		_, failures := excused.CountAbove(&blocks, result.Limit{})
		expect.Equal(t, "excused failures", int(failures), len(excused))
	}

	quick := drillWith()
	quick.Faults[0].MaxResponseMS = new(120.0)
	f("[5 6]", quick, 1)

	relapse := drillWith(result.Outage{StartSec: 5.1, DurationSec: 2, Failed: 9}, result.Outage{StartSec: 20, DurationSec: 2, Failed: 9})
	f("[5 6 7 8]", relapse, 1)

	timeline[10].Failed, timeline[10].First = 1, 7*time.Second // a late timeout
	f("[5 6 7 8 9 10]", relapse, 1)

	blocks.Add(300, &hlog.Counts{Infinite: 1}) // a run of this length has blocks of 2 s
	f("[4 5 6 7 8 9 10 11]", relapse, 2)
}
