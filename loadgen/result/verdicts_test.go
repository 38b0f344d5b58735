package result

import (
	"fmt"
	"testing"
)

func TestInterferenceBeginsAtItsThresholds(t *testing.T) {
	f := func(g Generator, responseUS float64, use *CPUUse, want Interference) {
		t.Helper()
		s := &Summary{Loop: "open", Generator: g,
			All: Operation{Response: Percentiles{P99: &responseUS}, Service: Percentiles{P99: new(300.0)}}}
		check(t, fmt.Sprintf("%+v", use), InterferenceOf(s, use), want)
	}
	f(Generator{}, 300, &CPUUse{Nodes: CPUShares{Others: 0.15, Steal: 0.10}}, "")
	f(Generator{}, 300, &CPUUse{Nodes: CPUShares{Others: 0.151, Steal: 0.101}}, ByOtherProcess)
	f(Generator{}, 300, &CPUUse{Nodes: CPUShares{Steal: 0.101}}, BySteal)
	f(Generator{}, 300, &CPUUse{Generator: CPUShares{Own: 0.71, Others: 0.125, Steal: 0.0625}}, "")
	f(Generator{}, 300, &CPUUse{Generator: CPUShares{Own: 0.72, Others: 0.125, Steal: 0.0625}}, ByGenerator)
	f(Generator{CPUPct: 359, GOMAXPROCS: 4}, 300, nil, "")
	f(Generator{CPUPct: 360, GOMAXPROCS: 4}, 300, nil, ByGenerator)
	f(Generator{CPUPct: 90}, 300, nil, ByGenerator)
	f(Generator{StealPct: 10}, 300, nil, "")
	f(Generator{StealPct: 10.05}, 300, nil, BySteal)
	f(Generator{}, 600, nil, "")
	f(Generator{}, 601, nil, ByGenerator)
	f(Generator{TimesHeldBack: 1}, 601, nil, "") // the target held the arrivals back

	for by, want := range map[Interference][]any{
		ByOtherProcess: {true, "other processes"}, BySteal: {true, "CPU steal time"}, ByGenerator: {false, "the load generator"},
		BySharedCPU: {false, "sharing one core with the load generator"}, "other": {false, "other"},
	} {
		check(t, string(by), []any{by.IsExternal(), by.Cause()}, want)
	}
}

func TestOnlyAFailureOfTheRunItselfInvalidatesIt(t *testing.T) {
	s := Summary{Verdicts: []Verdict{{Rule: "R4", Level: Warn},
		{Rule: "SLO", Level: Fail}, {Rule: "LIMITS", Level: Fail}}}
	check(t, "missed targets", s.InvalidatingVerdict(), (*Verdict)(nil))
	s.Verdicts = append(s.Verdicts, Verdict{Rule: "AUDIT", Level: Fail, Text: ""}, Verdict{Rule: "R4", Level: Fail, Text: ""})
	check(t, "lost writes", s.InvalidatingVerdict(), &s.Verdicts[3])
	check(t, "VerdictName", (&Cell{Verdict: "warn R10"}).VerdictName(), "warn INTERFERENCE")
}

func TestLossIsCheckedOnlyByReadingBack(t *testing.T) {
	for a, want := range map[Audit]bool{
		{ReadBack: 5}:   false,
		{Enabled: true}: false,
		{WitnessesChecked: 5, Witnesses: &Witnesses{Shards: 1}}:                                true,
		{WitnessesChecked: 5, Witnesses: &Witnesses{Shards: 1, Unchecked: "some are missing"}}: false,
		{Enabled: true, AcknowledgedWrites: 3, KeysWritten: 3}:                                 false,
		{Enabled: true, AcknowledgedWrites: 1}:                                                 false,
		{Enabled: true, KeysWritten: 1}:                                                        false,
		{Enabled: true, KeysWritten: 3, ReadBack: 1}:                                           true,
		{Enabled: true, KeysWritten: 3, Lost: 1}:                                               true,
	} {
		check(t, fmt.Sprintf("%+v", a), a.LossChecked(), want)
	}
}

func probeAt(phase string, rate float64, o Outcome) Probe {
	return Probe{Phase: phase, RateOpsPerSec: rate, Outcome: o}
}

func TestAnUndecidedProbeCountsOnlyBetweenTheKneeAndTheFailedRate(t *testing.T) {
	for rate, want := range map[float64]bool{101: false, 101.5: true, 198.5: true, 199: false} {
		k := Knee{KneeOpsPerSec: new(100.0), HighOpsPerSec: new(200.0), Probes: []Probe{probeAt(PhaseBisect, rate, Undecided)}}
		check(t, fmt.Sprint("undecided at ", rate), k.HighestUndecidedProbe() != nil, want)
	}
	k := Knee{Probes: []Probe{probeAt(PhaseProbe, 100, Undecided), probeAt(PhaseProbe, 300, Undecided),
		probeAt(PhaseBisect, 200, Undecided), probeAt(PhaseOverload, 900, Undecided), probeAt(PhaseConfirm, 400, SLOMissed)}}
	check(t, "the highest undecided probe", k.HighestUndecidedProbe(), &k.Probes[1])
	check(t, "without a passed probe", []any{k.AnyProbePassed(), k.Confirmation()}, []any{false, (*Probe)(nil)})
	k.Probes = []Probe{probeAt(PhaseProbe, 100, SLOMet), probeAt(PhaseConfirm, 90, SLOMet)}
	check(t, "with a confirmation", []any{k.AnyProbePassed(), k.Confirmation()}, []any{true, &k.Probes[1]})
	check(t, "a confirmation as the only probe", (&Knee{Probes: k.Probes[1:]}).Confirmation(), &k.Probes[1])
}

func TestAPassAtOrAboveAFailedRateIsAContradiction(t *testing.T) {
	for rate, want := range map[float64]bool{150: true, 200: true, 201: false} {
		k := Knee{Probes: []Probe{probeAt(PhaseProbe, 100, SLOMet), probeAt(PhaseProbe, 200, SLOMet), probeAt(PhaseProbe, 400, SLOMissed),
			probeAt(PhaseConfirm, rate, SLOMissed), probeAt(PhaseConfirm, 120, SLOMet), probeAt(PhaseOverload, 500, SLOMissed),
			probeAt(PhaseRecovery, 90, SLOMissed)}}
		var wantProbes [2]*Probe
		if want {
			wantProbes = [2]*Probe{&k.Probes[1], &k.Probes[3]}
		}
		passed, failed := k.Contradiction()
		check(t, fmt.Sprint("a failure at ", rate), [2]*Probe{passed, failed}, wantProbes)
	}
}

func TestAReplayStatesItsSpeedHitsAndSkippedCommands(t *testing.T) {
	r := Replay{Speed: 0.5, HitRatio: new(0.875), Trace: Trace{File: "t", Format: "meta", Rows: 9, Requests: 8, Keys: 7,
		HitRatio: new(0.9), Commands: Commands{{"GET", 8}}, Skipped: Commands{{"EVAL", 30}, {"PING", 4}}}}
	check(t, "replay", r.String(),
		"replay of t at speed 0.5: hit ratio 87.5 % (90.0 % in the trace); 34 commands skipped (EVAL 30, PING 4)")
	check(t, "trace", r.Trace.String(), "t (meta): 9 rows, 8 requests, 7 keys; GET 8")
	check(t, "empty replay", (&Replay{Trace: Trace{File: "t"}}).String(), "replay of t: hit ratio not measured; no commands skipped")
	var many Commands
	for n := int64(14); n > 0; n-- {
		many = append(many, Command{"C", n})
	}
	const first = "C 14, C 13, C 12, C 11, C 10, C 9, C 8, C 7, C 6, C 5, C 4, C 3"
	check(t, "12 commands", many[:12].String(), first)
	check(t, "14 commands", many.String(), first+", others 3")
}

func TestSettingsComeFromTheServerOrElseFromTheFlags(t *testing.T) {
	r := Run{Environment: Environment{Flags: map[string]string{"commit": "flag"}}}
	check(t, "local nodes", r.NodeSetting("commit"), "flag")
	r.Summary.Servers = []Server{{Settings: map[string]string{"commit": "server"}}}
	check(t, "a remote target", r.NodeSetting("commit"), "server")
	for product, want := range map[string][]any{"": {"", true}, ProductHeadroom: {"", true}, ProductRedis: {"Redis", false}} {
		s := Server{Product: product}
		check(t, product, []any{s.Title(), s.ReportsReceiveBuffer()}, want)
	}
	for spec, want := range map[string]string{"emulated:a@b.yaml@20": "a@b.yaml", "emulated:nvme": "nvme"} {
		check(t, spec, (&Device{Spec: spec}).ProfileRef(), want)
	}
}

func TestAnInterruptedRunDoesNotPass(t *testing.T) {
	f := func(s Summary, want Decision) {
		t.Helper()
		got, _ := s.Conclude()
		check(t, "decision", got, want)
	}
	f(Summary{}, GatePass)
	f(Summary{Interrupted: true}, GateUndecided)
	f(Summary{Interrupted: true, Verdicts: []Verdict{{Rule: RuleEndedEarly, Level: Info}}}, GatePass)
}
