package drive

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads/expect"
)

// newAudit returns an audit of 100 keys for writer 9.
func newAudit() *audit { return &audit{enabled: true, writerID: 9, table: newAuditTable(100)} }

// auditKey plays a history on a key and returns its entry. A lower-case letter begins a write (w) or
// a delete (d). The oldest one in flight then succeeds (+), fails (-) or ends in doubt (?). Write n
// ends at n*100 ms.
func auditKey(a *audit, key uint64, history string) (auditEntry, uint32) {
	var inFlight []pendingWrite
	for _, step := range history {
		if step == 'w' || step == 'd' {
			inFlight = append(inFlight, a.table.beginWrite(key, step == 'd'))
			continue
		}
		w := inFlight[0]
		inFlight = inFlight[1:]
		a.endWrite(key, w, map[rune]target.Outcome{'+': target.OK, '-': target.Failed, '?': target.InDoubt}[step],
			100*msec*time.Duration(w.seq))
	}
	return a.table.load(key)
}

// responseWith returns a response with a write of writer 9, or without a record if seq is zero.
func responseWith(key uint64, seq uint32) *target.Result {
	if seq == 0 {
		return &target.Result{Outcome: target.NotFound}
	}
	r := &target.Result{Outcome: target.OK, Value: make([]byte, 64)}
	writeHeader(r.Value, valueHeader{writerID: 9, key: key, seq: seq})
	return r
}

func TestAReadIsCheckedAgainstTheHistoryOfItsKey(t *testing.T) {
	// The findings are for no record and for writes 1, 2 and so on: . is fine, n a false not-found,
	// s a stale read and c a corrupt value.
	for history, want := range map[string]string{
		"":       ".c",
		"w":      "..c",
		"w+":     "n.c",
		"w+w+":   "ns.c",
		"w+w":    "n..c",
		"w+w?":   "n..c",
		"w+w-":   "n.",
		"w+d":    "..",
		"w+d+":   ".s",
		"w+d-":   "n.",
		"w+d?":   "..",
		"w+d+w+": "nss.c",
		"w+ww++": "ns..c", // either of two overlapping writes may remain
		"w+dw++": ".s",
		"w+w?w+": "ns..c", // a write in doubt may be applied late
		"w+d?w+": ".ss.c",
	} {
		a, got := newAudit(), ""
		before, ms := auditKey(a, 5, history)
		for seq := range uint32(len(want)) {
			marks := map[violation]string{noViolation: ".", falseNotFound: "n", staleRead: "s", corruptValue: "c"}
			got += marks[a.checkRead(5, before, ms, responseWith(5, seq))]
		}
		expect.DeepEqual(t, "findings after "+history, got, want)
	}
	a := newAudit()
	before, _ := auditKey(a, 5, "w+")
	expect.DeepEqual(t, "another key's value", a.checkRead(5, before, 0, responseWith(6, 1)), corruptValue)
	expect.DeepEqual(t, "a failed read", a.checkRead(5, before, 0, &target.Result{Outcome: target.Failed}), noViolation)
	auditKey(a, 5, "w+")
	expect.DeepEqual(t, "writes that overlap the read",
		[]violation{a.checkRead(5, before, 0, responseWith(5, 1)), a.checkRead(5, before, 0, responseWith(5, 2))},
		[]violation{noViolation, noViolation})
	a.writerID++
	expect.DeepEqual(t, "an earlier run's value", a.checkRead(5, before, 0, responseWith(5, 1)), staleRead)
}

func TestEachFindingHasItsOwnCounter(t *testing.T) {
	a := newAudit()
	before, ms := auditKey(a, 5, "w+w+w?w-w+")
	for f, n := range map[violation]int{staleRead: 2, corruptValue: 4, falseNotFound: 5, noViolation: 1} {
		for i := range n {
			a.countViolation(f, 5, before, ms, responseWith(5, 1), 1200*msec-time.Duration(i)*msec)
			a.countReadBackViolation(f, 5, before, 0)
		}
	}
	a.checkReadBack(5, before, ms, responseWith(5, 2), 0)
	expect.DeepEqual(t, "audit", a.summary(true),
		result.Audit{Enabled: true, AcknowledgedWrites: 3, InDoubtWrites: 1, StaleReads: 2, Corrupt: 2 * 4,
			FalseNotFound: 5, Lost: 2 + 5 + 1, ReadBack: 1, StaleAgeMaxMS: 1200 - 500})
	expect.DeepEqual(t, "listed findings", []int{len(a.takeFindings()), len(a.takeFindings())}, []int{23, 0})

	a.ttl = 10 * time.Second // less a margin of 2 s
	expect.DeepEqual(t, "may have expired", []bool{a.mayHaveExpired(500, 8500*msec), a.mayHaveExpired(500, 8501*msec)}, []bool{false, true})
}

func TestACounterMustNotFallBelowItsAcknowledgedIncrements(t *testing.T) {
	f := func(lost int64, values ...int64) {
		t.Helper()
		a := newAudit()
		a.auditsIncrements, a.separateCounterKeys = true, true
		for _, v := range values {
			a.endIncrement(5, a.beginIncrement(5), &target.Result{Outcome: target.OK, Count: v}, 0)
		}
		a.endIncrement(5, a.beginIncrement(5), &target.Result{Outcome: target.InDoubt}, 0)
		a.endIncrement(5, a.beginIncrement(5), &target.Result{Outcome: target.Failed, Count: 1}, 0)
		expect.DeepEqual(t, fmt.Sprint(values), a.summary(true),
			result.Audit{Enabled: true, AcknowledgedWrites: int64(len(values)), InDoubtWrites: 1, Lost: lost, LostIncrements: lost})
	}
	f(0, 40, 41, 42)
	f(1, 40, 41, 41)
	f(0, 40, 50, 51) // other clients may increment too
	f(8, 40, 50, 43, 44)
	f(40+2, 40, 1, 2, 1)
}

// evictionCount is a target that reports a number of evictions.
type evictionCount int64

func (c *evictionCount) EvictionCount(context.Context) (int64, error) { return int64(*c), nil }

func TestMissingRecordsBeyondTheEvictionCountAreReportedAsLost(t *testing.T) {
	a, evicted := newAudit(), evictionCount(100)
	a.evictions.evicter = &evicted
	a.evictions.recordInitialCount()
	f := func(total evictionCount, want ...int64) {
		t.Helper()
		evicted = total
		for range 5 {
			a.countReadBackViolation(falseNotFound, 5, 0, 0)
		}
		a.countViolation(falseNotFound, 5, 0, 0, &target.Result{}, 0)
		s := a.summary(true)
		expect.DeepEqual(t, "evicted, lost, evicted reads and false not-founds",
			[]int64{s.Evicted, s.Lost, s.EvictedReads, s.FalseNotFound}, want)
	}
	f(100, 0, 5, 0, 1)
	f(101, 1, 9, 1, 1)
	f(104, 4, 11, 2, 1)
	f(200, 9, 11, 3, 1)
	f(12, 12, 11, 4, 1) // the target counts from zero, so the records beyond its count may have been evicted before
}

// goodRun returns the summary of an open loop without any finding, which is at the threshold of
// each check.
func goodRun() *result.Summary {
	op := result.Operation{Count: 1000, OK: 1000, Response: result.Percentiles{P99: new(1000.0)},
		SchedulingLag: result.Percentiles{P99: new(100.0)}}
	return &result.Summary{Loop: "open", DurationSec: 10, OfferedOpsPerSec: 1000, AchievedOpsPerSec: 990, All: op,
		Operations: map[string]result.Operation{"get": op},
		Audit:      result.Audit{Enabled: true}, Steady: result.SteadyState{Rule: "MSER", Reached: true},
		Generator: result.Generator{GOMAXPROCS: 2, CPUPct: 160, StealPct: 1, MaxSendRateRatio: new(1.5), LittlesLawResidual: new(0.05),
			WorstLaneLagP99US: new(200.0), SchedulingLag: result.Percentiles{P99: new(100.0)}}}
}

func TestARunWarnsOrFailsOnlyBeyondEachThreshold(t *testing.T) {
	f := func(want string, change func(s *result.Summary)) {
		t.Helper()
		s := goodRun()
		change(s)
		var got []string
		for _, v := range Verdicts(s, nil) {
			if v.Level != result.Info {
				got = append(got, string(v.Level), string(v.Rule))
			}
		}
		expect.DeepEqual(t, "verdicts", strings.Join(got, " "), want)
	}
	const limited = "fail GENERATOR-LIMITED"
	f("", func(*result.Summary) {})
	f("warn GENERATOR-LIMITED", func(s *result.Summary) { s.Generator.CPUPct = 161 })
	f("", func(s *result.Summary) { s.Generator.CPUPct, s.DurationSec = 400, 0.1 })
	f("warn GENERATOR-LIMITED", func(s *result.Summary) { *s.Generator.MaxSendRateRatio = 1.49 })
	f(limited, func(s *result.Summary) { s.Generator.Shed = 1 })
	f("warn GENERATOR-LIMITED warn R10", func(s *result.Summary) { s.Generator.Shed, s.Generator.LocalNodes = 1, 1 })
	f("", func(s *result.Summary) { s.Generator.Shed, s.Generator.TimesHeldBack = 1, 1 })
	for lagUS, want := range map[float64]string{1000: "", 1001: "warn GENERATOR-LIMITED", 10_000: "warn GENERATOR-LIMITED",
		10_001: limited} {
		f(want, func(s *result.Summary) { s.Target, *s.All.SchedulingLag.P99 = "null", lagUS })
	}
	f(limited, func(s *result.Summary) { s.Target, s.AchievedOpsPerSec = "null", 989 })
	f("warn R4", func(s *result.Summary) { s.AchievedOpsPerSec = 989 })
	f("warn R4", func(s *result.Summary) { s.Operations["put"] = result.Operation{OK: 1000, Failed: 1, InDoubt: 1} })
	f("warn R1", func(s *result.Summary) { s.Loop = "closed" })
	f("warn R5", func(s *result.Summary) { s.Steady.FromSec = 1 })
	f("warn R5", func(s *result.Summary) { s.Steady.Reached = false })
	f("", func(s *result.Summary) { s.Steady.Reached, s.Steady.Reason = false, result.ReasonRateScheduled })
	f("warn R10", func(s *result.Summary) { s.Generator.StealPct = 1.01 })
	f("warn R10", func(s *result.Summary) { s.Generator.SharedHost = true })
	f("warn CLOCK", func(s *result.Summary) { s.Generator.WallClockJumpMS = 1 })
	f("warn LITTLE", func(s *result.Summary) { *s.Generator.LittlesLawResidual = 0.051 })
	f("warn LITTLE", func(s *result.Summary) { *s.Generator.LittlesLawResidual, s.All.Failed = -0.051, 10 })
	f("", func(s *result.Summary) { *s.Generator.LittlesLawResidual, s.All.Failed, s.All.InDoubt = 0.5, 10, 1 })
	f("", func(s *result.Summary) { *s.Generator.LittlesLawResidual, s.Interrupted = 0.5, true })
	f("fail EMPTY", func(s *result.Summary) { s.All.OK = 0 })
	f("fail AUDIT fail TARGET", func(s *result.Summary) { s.Audit.ReadBackFailed = 1 })
	f("warn TARGET", func(s *result.Summary) { s.NoSuccessFromSec, s.Faults = new(3.0), []result.Fault{{}} })
	for outcome, want := range map[result.Outcome]string{result.SLOMet: "", result.SLOMissed: "fail SLO", result.Undecided: "fail SLO"} {
		f(want, func(s *result.Summary) { s.SLO = []result.LimitTest{{Outcome: outcome}} })
	}
	for a, want := range map[result.Audit]string{{Lost: 1}: "fail AUDIT", {StaleReads: 1}: "fail AUDIT", {Corrupt: 1}: "fail AUDIT",
		{FalseNotFound: 1}: "fail AUDIT", {Evicted: 1}: "warn EVICTED", {EvictedReads: 1}: "warn EVICTED", {InDoubtWrites: 1}: "",
		{Linear: &result.LinearizabilityCheck{Windows: 1, Violations: 1}}:                 "warn LINEARIZABLE",
		{Linear: &result.LinearizabilityCheck{Windows: 1, Violations: 1, Promised: true}}: "fail LINEARIZABLE",
		{Linear: &result.LinearizabilityCheck{Windows: 1, Undecided: 1, Promised: true}}:  "",
	} {
		a.Enabled = true
		f(want, func(s *result.Summary) { s.Audit = a })
	}
}

func TestVerdictMessagesIncludeTheMeasuredValues(t *testing.T) {
	s := goodRun()
	*s.All.SchedulingLag.P99, *s.All.Response.P99, s.AchievedOpsPerSec = 500, 2500, 750
	s.Audit = result.Audit{Enabled: true, AcknowledgedWrites: 90, Lost: 7, StaleReads: 6, Corrupt: 5, FalseNotFound: 4,
		ReadBack: 20, KeysWritten: 30}
	s.SLO = []result.LimitTest{{Limit: result.Limit{Op: "get", Percentile: "p99", P: 0.99, LatencyUS: 1500}, Samples: 800,
		OverLimit: 9, Outcome: result.SLOMissed}}
	s.Operations["put"], s.Operations["scan"] = result.Operation{Failed: 1, InDoubt: 2}, result.Operation{Failed: 10, InDoubt: 20}
	text := fmt.Sprint(Verdicts(s, map[string]int64{"a": 2, "b": 9, "c": 1, "d": 5}))
	for _, want := range []string{
		"of 90 acknowledged writes 7 were lost; 6 stale reads, 5 corrupt values, 4 false not-founds (20 of 30 written keys",
		"get.p99 <= 1.5 ms missed: 9 of 800 operations were slower, 8 allowed",
		"scheduling lag, whose p99 is 500 us",
		"achieved 750 of 1000 offered operations/s (75.0 %)",
		"11 operations failed and 22 are in doubt", "9 x b; 5 x d; 2 x a)",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the verdicts lack %q: %s", want, text)
		}
	}
}
