package outage

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
)

// settleSec is the time after an outage in which the clients reconnect and their backlog drains.
const settleSec = 1

// proof is the Verdict.Check of one of the proofs of a failover gate. CI systems track their results by these names.
type proof string

const (
	tookEffect         proof = "took effect"
	serviceReturned    proof = "service returned"
	nothingLost        proof = "nothing lost" // it covers all faults, so every gate has it under this name
	redundancyReturned proof = "redundancy returned"
)

// repairActions are the faults that undo an earlier one, so that clients need not notice them.
var repairActions = []string{"start", "cont", "heal", "empty"}

// WithDrilledFault returns s, or a copy with one fault if the run has a failover limit but injected no fault. Another
// program has then caused the failover, which is taken to begin with the longest outage, or else with the first
// replacement of a primary.
func WithDrilledFault(s *result.Summary) *result.Summary {
	f := result.Fault{Action: "the failover"}
	switch outages, replacements := s.TargetOutages(), witnessesOf(s).Replacements; {
	case len(s.Faults) > 0 || !s.LimitsExcludeFailover || s.Outages == nil || len(outages)+len(replacements) == 0:
		return s
	case len(outages) > 0:
		f.AtSec = Longest(outages).StartSec
	default:
		f.AtSec, f.MaxResponseMS = replacements[0].AtSec, &replacements[0].LongestWaitMS
	}

	drilled := *s
	drilled.Faults = []result.Fault{f}
	return &drilled
}

func witnessesOf(s *result.Summary) *result.Witnesses {
	return cmp.Or(s.Audit.Witnesses, &result.Witnesses{})
}

// HasProofs reports whether the verdicts are those of a failover gate.
func HasProofs(list []result.Verdict) bool {
	return slices.ContainsFunc(list, func(v result.Verdict) bool { return proof(v.Check) == nothingLost })
}

// ProvesNoLoss reports whether list has the passed proof that no write was lost.
func ProvesNoLoss(list []result.Verdict) bool {
	return slices.ContainsFunc(list, func(v result.Verdict) bool { return proof(v.Check) == nothingLost && v.Level == result.Info })
}

// Excused is the set of seconds of the measured phase in which a failover test expects slow or failed operations.
type Excused map[int]bool

// ExcusedSeconds returns the seconds from each fault or its outage to the recovery. Latencies are counted in blocks of
// blockSec seconds, so the result consists of whole blocks.
func ExcusedSeconds(s *result.Summary, timeline []result.TimelineRow, blockSec int) Excused {
	s = WithDrilledFault(s)
	excused := Excused{}
	for _, f := range s.Faults {
		// A quick failover delays operations without being an outage.
		if f.MaxResponseMS != nil {
			excused.Add(f.AtSec, f.AtSec+*f.MaxResponseMS/1000+settleSec, timeline, blockSec)
		}
		for _, o := range s.EffectOf(&f).Outages {
			excused.Add(o.StartSec, LastAffectedSec(o, timeline), timeline, blockSec)
		}
	}
	return excused
}

// LastAffectedSec returns the time by which the clients have settled after an outage. An operation counts in the second
// in which it ends, and a timeout can end long after the outage.
func LastAffectedSec(o result.Outage, timeline []result.TimelineRow) float64 {
	end := o.EndSec() + settleSec
	for _, row := range timeline {
		if row.Affected() > 0 && row.First.Seconds() <= o.EndSec() {
			end = max(end, float64(row.TSec))
		}
	}
	return end
}

// Add adds the seconds of the timeline whose block overlaps a period.
func (e Excused) Add(fromSec, toSec float64, timeline []result.TimelineRow, blockSec int) {
	for _, row := range timeline {
		if block := row.TSec / blockSec; int(fromSec)/blockSec <= block && block <= int(toSec)/blockSec {
			e[row.TSec] = true
		}
	}
}

// CountAbove returns the number of operations in the excused seconds, and how many of them exceeded the limit.
func (e Excused) CountAbove(b *runstats.Blocks, l result.Limit) (samples, beyond int64) {
	for second := range e {
		if b != nil && second%b.BlockSeconds() == 0 { // b counts whole blocks, so query each only at its first second
			n, slow := b.CountAbove(second, second+1, 1000*l.LatencyUS) // in nanoseconds
			samples += n
			beyond += slow
		}
	}
	return samples, beyond
}

// FailoverVerdicts evaluates a failover test. If limit is zero, the target only has to recover. Otherwise each fault must have
// replaced a primary, the service must have returned within the limit, nothing may be lost, and a repair must have restored the
// redundancy. A missing proof is undecided. nodes holds the samples of each server. It sets Drill.MissingRecords.
func FailoverVerdicts(s *result.Summary, nodes map[string][]result.NodeSample, limit time.Duration) []result.Verdict {
	s = WithDrilledFault(s)
	if limit == 0 {
		return findUnrecovered(s, s.TargetOutages())
	}
	d := newDrill(s, nodes)

	// The checks are named by the position of the fault, because its node may be random.
	var effects, list []result.Verdict
	var repairs []result.Fault
	for i, f := range s.Faults {
		prefix := ""
		if len(s.Faults) > 1 {
			prefix = fmt.Sprintf("fault %d: ", i+1)
		}

		// A command that replaces no primary is the repair of an earlier fault, if one is left.
		effect, recovery := d.proveEffect(&f), proveRecovery(s, &f, limit)
		isRepairCommand := f.Action == "exec" && effect.Undecided && len(effects) > len(repairs) && d.needsRepair(f.AtSec)
		if isRepairCommand || slices.Contains(repairActions, f.Action) {
			repairs = append(repairs, f)
		} else {
			effects = append(effects, effect.Named(prefix+string(tookEffect)))
			if effect.Undecided && recovery.Level != result.Fail {
				recovery = notTested(limit, "no failover was seen")
			}
		}
		list = append(list, recovery.Named(prefix+string(serviceReturned)))
	}
	faultsLeft := max(len(effects)-len(repairs), 0)
	if len(effects) == 0 {
		effects = append(effects, notTested(limit, "the run had no fault and no outage").Named(string(tookEffect)))
	}

	// Outages that no fault explains have the same limit, but are reported only if they make the outcome worse.
	own, _ := result.Conclude(list)
	if all, v := result.Conclude(checkAllOutages(s, limit)); own.Worse(all) != own {
		list = append(list, v.Named("other outages"))
	}

	records, missing := d.compareRecords()
	cmp.Or(witnessesOf(s).Drill, &d.Drill).MissingRecords = missing
	list = append(list, proveNoLoss(s, records).Named(string(nothingLost)))
	if v, isRepaired := d.proveRedundancy(repairs, faultsLeft); isRepaired {
		list = append(list, v.Named(string(redundancyReturned)))
	}
	return append(effects, list...)
}

// findUnrecovered returns a failure if one of the outages lasted until the end of the run.
func findUnrecovered(s *result.Summary, outages []result.Outage) []result.Verdict {
	for _, o := range outages {
		// An interrupted run is undecided anyway, and gave the target no time to recover.
		if s.Interrupted || (!o.Ongoing && o.EndSec() < s.DurationSec) {
			continue
		}

		// A few unrelated errors in the last moment are left to the limit on errors.
		isLong, isExpected := o.DurationSec >= settleSec, s.FaultOf(o) != nil
		stillFails, stillStalls := o.Ongoing && (isLong || isExpected), isLong && isExpected
		if stillFails || stillStalls {
			o.Ongoing = true
			return []result.Verdict{result.RuleSLO.Verdictf(result.Fail,
				"the target did not recover: an outage started at %.2f s and lasted %s: %s", o.StartSec, FormatDuration(o), DescribeEffect(o))}
		}
	}
	return nil
}

// checkAllOutages compares every outage with the limit. A pause of the generator may hide an outage of its own length.
func checkAllOutages(s *result.Summary, limit time.Duration) []result.Verdict {
	list := findUnrecovered(s, s.TargetOutages())
	for _, o := range s.TargetOutages() {
		list = append(list, compareWithLimit(s, o, limit))
	}
	for _, p := range witnessesOf(s).Pauses {
		list = append(list, compareWithLimit(s, result.Outage{StartSec: p.FromSec}, limit))
	}
	return list
}
