package result

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// FaultReactionSec is how long after a fault has acted its outage may begin. Outages that are closer than that to each
// other count as one.
const FaultReactionSec = 1

// FaultEffect is what the clients saw of one fault.
//
// An outage begins with a fault if it starts while the fault acts: until its command has exited and FaultReactionSec
// have passed, or until the servers have agreed on a view. A primary is replaced by the last fault before the outage
// that led to the replacement. A later fault ends both periods, so that nothing proves two faults in a row:
//
//	exec true @1s, stall at 11 s                               no effect
//	exec aws … test-failover @1s, outage and promotion at 9 s  the replacement and its outage
//	kill @5s, exec true @6s, outage from 5 s, promotion at 9 s both belong to the kill
type FaultEffect struct {
	Outages  []Outage // in order of start; includes an outage that was in progress at the fault
	Began    []Outage // those of Outages that began with the fault
	Replaced []Replacement
}

// TargetOutages returns the outages that affected operations, and that no pause of the generator explains, in order of
// start. If the failover time has a limit, they include those of the witnesses, because the workload may not write to
// the failed shard.
func (s *Summary) TargetOutages() []Outage {
	list := slices.Clone(cmp.Or(s.Outages, &Outages{}).List)
	if w := s.Audit.Witnesses; w != nil && s.LimitsExcludeFailover {
		list = append(list, w.Outages...)
	}
	slices.SortStableFunc(list, func(a, b Outage) int { return cmp.Compare(a.StartSec, b.StartSec) })
	return slices.DeleteFunc(list, func(o Outage) bool { return o.Affected() == 0 || o.IsGeneratorPause() })
}

// EffectOf returns the effect of a fault.
func (s *Summary) EffectOf(f *Fault) (e FaultEffect) {
	// An outage starts when its first operation was sent, which may have been in flight at the fault.
	inFlightSec := StallThreshold.Seconds()
	from, next := f.AtSec-inFlightSec, math.Inf(1)
	for _, g := range s.Faults {
		if g.AtSec > f.AtSec+inFlightSec {
			next = min(next, g.AtSec-inFlightSec)
		}
	}
	isBeforeNextFault := func(sec float64) bool { return from <= sec && sec < next }

	outages := s.TargetOutages()
	endsInReplacement := make([]bool, len(outages))
	for _, r := range cmp.Or(s.Audit.Witnesses, &Witnesses{}).Replacements {
		causedAt := r.AtSec
		if i := slices.IndexFunc(outages, r.IsDuring); i >= 0 {
			causedAt = outages[i].StartSec
		}
		if isBeforeNextFault(causedAt) {
			e.Replaced = append(e.Replaced, r)
			for i, o := range outages {
				endsInReplacement[i] = endsInReplacement[i] || r.IsDuring(o)
			}
		}
	}

	actsUntil := max(f.AtSec+f.DurationSec+FaultReactionSec, f.viewAgreedSec())
	for i, o := range outages {
		began := isBeforeNextFault(o.StartSec) && (o.StartSec <= actsUntil || endsInReplacement[i])
		if began {
			e.Began = append(e.Began, o)
		}
		if began || (o.StartSec < f.AtSec && f.AtSec <= o.EndSec()) {
			e.Outages = append(e.Outages, o)
		}
	}
	return e
}

// IsDuring reports whether the primary was replaced during the outage or right after it.
func (r Replacement) IsDuring(o Outage) bool {
	return o.StartSec <= r.AtSec && r.AtSec <= o.EndSec()+FaultReactionSec
}

// FaultOf returns the last fault whose effect includes the outage, or nil.
func (s *Summary) FaultOf(o Outage) *Fault {
	for i := range slices.Backward(s.Faults) {
		if slices.ContainsFunc(s.EffectOf(&s.Faults[i]).Outages, func(x Outage) bool { return x.StartSec == o.StartSec }) {
			return &s.Faults[i]
		}
	}
	return nil
}

// Failover returns the longest period without service that a fault caused, as one outage. Without an outage, the period
// is the longest wait around the fault or its replacements. Failover returns nil if that is unknown too.
func (s *Summary) Failover(f *Fault) (longest *Outage) {
	e := s.EffectOf(f)
	var current *Outage
	for _, o := range e.Outages {
		if current == nil || o.StartSec > max(current.EndSec()+FaultReactionSec, f.viewAgreedSec()) {
			// Like the window of MaxResponseMS, the failover starts at most 1 s before the fault.
			current = &Outage{StartSec: max(o.StartSec, f.AtSec-1)}
		}
		current.DurationSec = max(current.DurationSec, o.EndSec()-current.StartSec, o.LongestWaitMS/1e3)
		current.GeneratorPauseMS = max(current.GeneratorPauseMS, o.GeneratorPauseMS)
		current.Ongoing = current.Ongoing || o.Ongoing
		if longest == nil || current.Ongoing || current.DurationSec > longest.DurationSec {
			longest = current
		}
	}

	if longest == nil && f.MaxResponseMS != nil {
		longest = &Outage{StartSec: f.AtSec, DurationSec: *f.MaxResponseMS / 1e3}
		for _, r := range e.Replaced {
			longest.DurationSec = max(longest.DurationSec, r.LongestWaitMS/1e3)
		}
	}
	return longest
}

// FailoverMS returns the length of the fault's Failover. It is nil if that is unknown, or lasted until the end of the run.
func (s *Summary) FailoverMS(f *Fault) *float64 {
	if o := s.Failover(f); o != nil && !o.Ongoing {
		return new(math.Round(1e6*o.DurationSec) / 1e3)
	}
	return nil
}

func (f *Fault) viewAgreedSec() float64 { return f.AtSec + *cmp.Or(f.ViewAgreedMS, new(0.0))/1e3 }

// The impact of a fault covers the operations that were due from FaultWindowBefore before it to FaultWindowAfter after it.
const (
	FaultWindowBefore = time.Second
	FaultWindowAfter  = 5 * time.Second
)

// SetImpact sets MaxResponseMS, Failed and InDoubt from the waits in the fault's window. The milliseconds of the waits
// are counted from the start of the warm-up.
func (f *Fault) SetImpact(waits []WaitSample, warmup time.Duration) {
	sinceStart := func(sec float64) time.Duration { return time.Duration(math.Round(sec*1e9)) + warmup }
	at := sinceStart(f.AtSec).Truncate(time.Millisecond)

	f.MaxResponseMS, f.Failed, f.InDoubt = nil, 0, 0
	for _, w := range waits {
		if after := sinceStart(w.TSec).Round(time.Millisecond) - at; after < -FaultWindowBefore || after >= FaultWindowAfter {
			continue
		}
		if ms := float64(w.WorstUS) / 1e3; f.MaxResponseMS == nil || ms > *f.MaxResponseMS {
			f.MaxResponseMS = &ms
		}
		f.Failed += w.Failed
		f.InDoubt += w.InDoubt
	}
}

// FaultMeter names the meter that holds the DurationSec of a run's i-th fault, in microseconds.
func FaultMeter(i int) string { return fmt.Sprintf("fault%d_us", i) }

// Name names the fault for a user, such as "kill node3" or "command 1".
func (f *Fault) Name() string {
	if f.Action == "exec" {
		return strings.Replace(f.Node, "command", "command ", 1)
	}
	return strings.TrimSpace(f.Action + " " + f.Node)
}
