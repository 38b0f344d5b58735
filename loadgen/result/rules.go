package result

import (
	"fmt"
	"slices"
	"strings"
)

// Rule identifies the check behind a Verdict. Its value is the code that JSON documents store, so
// it must never change. reports/docs/methodology.md defines each rule for users.
type Rule string

// The rules of the methodology. Users see the names that RuleName returns.
const (
	RuleClosedLoop       Rule = "R1"     // latency claims need an open loop
	RuleAggregation      Rule = "R2"     // histograms are merged, and percentiles are never averaged
	RuleSampleSize       Rule = "R3"     // a percentile needs enough samples
	RuleGoodput          Rule = "R4"     // the offered load must complete without failures
	RuleSteadyState      Rule = "R5"     // results come from the steady part of a run
	RuleDataSize         Rule = "R6"     // a device test must not measure a cache
	RuleDurability       Rule = "R7"     // each run records its replication and commit settings
	RuleRepetitions      Rule = "R8"     // a single run does not show run-to-run variation
	RuleEnvironment      Rule = "R9"     // compared runs need the same hardware, kernel and build
	RuleInterference     Rule = "R10"    // other work must not compete for the machine
	RuleSameWorkload     Rule = "R11"    // only runs of the same workload are compared
	RuleKeyDistribution  Rule = "R12"    // uniform keys of one size are not representative
	RuleSameRun          Rule = "R13"    // a throughput and its latency come from the same run
	RuleRawData          Rule = "R14"    // every result can be recomputed from the run folder
	RuleChangePoint      Rule = "R15"    // a change in a trend must be statistically significant
	RuleInFlightMismatch Rule = "LITTLE" // the operations in flight must satisfy Little's law
)

// The checks of a run. Their codes are also their names.
const (
	RuleAudit            Rule = "AUDIT"             // lost writes, stale reads and corrupt values
	RuleNotAudited       Rule = "NOT-AUDITED"       // the parts of the load that the audit could not check
	RuleLinearizable     Rule = "LINEARIZABLE"      // the linearizability of sampled keys
	RuleEvicted          Rule = "EVICTED"           // the target evicted records
	RuleSLO              Rule = "SLO"               // the latency targets
	RuleLimits           Rule = "LIMITS"            // the limits of a device test
	RuleProfile          Rule = "PROFILE"           // the rates of a device profile that are only bounds
	RuleGeneratorLimited Rule = "GENERATOR-LIMITED" // the generator was a bottleneck
	RuleLowerBound       Rule = "LOWER-BOUND"       // the test rig limited the throughput
	RuleRelayLimited     Rule = "RELAY-LIMITED"     // the relay between sites added latency of its own
	RuleInFlight         Rule = "IN-FLIGHT"         // the in-flight limit delayed arrivals
	RuleDelivered        Rule = "DELIVERED"         // whether the load matches the workload
	RuleReplay           Rule = "REPLAY"            // whether the load matches the trace
	RuleOutage           Rule = "OUTAGE"            // the target had an outage
	RuleTarget           Rule = "TARGET"            // the target stopped responding
	RuleEmpty            Rule = "EMPTY"             // no operation succeeded
	RuleRejected         Rule = "REJECTED"          // one kind of operation never succeeded
	RuleEmulated         Rule = "EMULATED"          // the device was emulated
	RuleDilated          Rule = "DILATED"           // the emulation ran slower than real time
	RuleDeviceReads      Rule = "DEVICE-READS"      // the number of device reads per get
	RuleCapacity         Rule = "CAPACITY"          // the data may not fit the target
	RuleServer           Rule = "SERVER"            // server metrics that were not measured
	RuleHost             Rule = "HOST"              // the state of the hosts
	RuleLogs             Rule = "LOGS"              // the nodes' logs were saved
	RuleFault            Rule = "FAULT"             // the injection of faults
	RuleLinks            Rule = "LINKS"             // replication between clusters
	RuleShard            Rule = "SHARD"             // the alignment and completeness of several generators
	RuleClock            Rule = "CLOCK"             // the wall clock jumped
	RuleEndedEarly       Rule = "EARLY"             // the run ended early because its outcome was decided
	RuleInterrupted      Rule = "INTERRUPTED"       // the run or study was stopped
	RuleIncomplete       Rule = "INCOMPLETE"        // the run is in progress, or was killed
	RuleData             Rule = "DATA"              // a corrupt file of the run folder, or data left on the target
)

// The checks of a study or comparison. Their codes are also their names.
const (
	RuleBudget        Rule = "BUDGET"        // the time budget ran out
	RuleMaxRate       Rule = "MAX"           // the rate search reached its maximum rate
	RuleCells         Rule = "CELLS"         // the number of completed matrix cells
	RuleUndecided     Rule = "UNDECIDED"     // a probe was too short to decide its rate
	RuleDisturbed     Rule = "DISTURBED"     // the generator's machine disturbed a probe
	RuleContradiction Rule = "CONTRADICTION" // a rate passed although the same or a lower rate failed
	RuleBaseline      Rule = "BASELINE"      // the target was slow before the overload
	RuleNoOverload    Rule = "NO-OVERLOAD"   // the rate did not overload the target
	RuleRecovery      Rule = "RECOVERY"      // the target recovered from the overload
	RuleMetastable    Rule = "METASTABLE"    // the target stayed slow after the overload
	RuleUnconfirmed   Rule = "UNCONFIRMED"   // no run confirmed the result
	RuleSustained     Rule = "SUSTAINED"     // a target slowed down under continuous load
	RuleGate          Rule = "GATE"          // the regression gate
	RuleVerdict       Rule = "VERDICT"       // the outcome of a comparison
)

// ruleNames holds the display name of each rule whose name differs from its code.
var ruleNames = map[Rule]string{
	RuleClosedLoop:       "CLOSED-LOOP",
	RuleAggregation:      "AGGREGATION",
	RuleSampleSize:       "SAMPLE-SIZE",
	RuleGoodput:          "GOODPUT",
	RuleSteadyState:      "STEADY-STATE",
	RuleDataSize:         "DATA-SIZE",
	RuleDurability:       "DURABILITY",
	RuleRepetitions:      "REPETITIONS",
	RuleEnvironment:      "ENVIRONMENT",
	RuleInterference:     "INTERFERENCE",
	RuleSameWorkload:     "SAME-WORKLOAD",
	RuleKeyDistribution:  "KEY-DISTRIBUTION",
	RuleSameRun:          "SAME-RUN",
	RuleRawData:          "RAW-DATA",
	RuleChangePoint:      "CHANGE-POINT",
	RuleInFlightMismatch: "IN-FLIGHT-MISMATCH",
}

// RuleName returns the name that users see for a rule, such as STEADY-STATE for R5.
func RuleName(r Rule) string {
	if name, ok := ruleNames[r]; ok {
		return name
	}
	return string(r)
}

// VerdictName returns the cell's Verdict with the rule's code replaced by its name: "warn R10" becomes "warn
// INTERFERENCE".
func (c *Cell) VerdictName() string {
	level, code, _ := strings.Cut(c.Verdict, " ")
	return strings.TrimSpace(level + " " + RuleName(Rule(code)))
}

// Verdictf returns a verdict of the rule, with a text in the manner of fmt.Sprintf.
func (r Rule) Verdictf(level Level, format string, args ...any) Verdict {
	return Verdict{Rule: r, Level: level, Text: fmt.Sprintf(format, args...)}
}

// Undecidedf returns a verdict for a test that could not tell, and therefore does not pass.
func (r Rule) Undecidedf(format string, args ...any) Verdict {
	return Verdict{Rule: r, Level: Fail, Text: fmt.Sprintf(format, args...), Undecided: true}
}

// Named returns v with the given Check.
func (v Verdict) Named(check string) Verdict {
	v.Check = check
	return v
}

// SortedBySeverity returns a copy of list with the failures first, then the warnings, and then the rest.
func SortedBySeverity(list []Verdict) []Verdict {
	severity := map[Level]int{Fail: 2, Warn: 1}
	return slices.SortedStableFunc(slices.Values(list), func(a, b Verdict) int { return severity[b.Level] - severity[a.Level] })
}
