package outage

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/result"
)

// drill compares the state of a target before the faults with its state at the end. FailoverVerdicts takes three results
// from it: whether a primary was replaced (proveEffect), whether the records are still there (compareRecords), and whether
// a repair has restored the redundancy (proveRedundancy). The client's routing dates each replacement, and so assigns it
// to a fault.
type drill struct {
	result.Drill
	summary *result.Summary
	nodes   map[string][]result.NodeSample
	// promoted lists the new primaries behind an unchanged address that no fault has claimed yet.
	promoted []string
}

func newDrill(s *result.Summary, nodes map[string][]result.NodeSample) *drill {
	d := &drill{Drill: *cmp.Or(witnessesOf(s).Drill, &result.Drill{}), summary: s, nodes: nodes}
	if len(d.Before.Servers) == 0 {
		const pollSec = 0.5 // a poll that began just before the fault may have failed because of it
		d.Before.Servers, d.After.Servers = membersAt(nodes, d.firstFaultSec()-pollSec), membersAt(nodes, math.Inf(1))
	}

	// A load balancer or a DNS name hides a promotion from the client. The address then leads to another process, which
	// was already running at the fault. Uptimes are whole seconds.
	for _, now := range d.After.Servers {
		was := serverAt(d.Before, now.Addr)
		isOlderThanFault := d.EndSec-float64(now.UptimeSec)+1 < d.firstFaultSec()
		if was.IsPrimary && now.IsPrimary && now.ProcessID != was.ProcessID && isOlderThanFault {
			d.promoted = append(d.promoted, now.Addr)
		}
	}
	return d
}

// serverAt returns the zero value if no server responded at addr.
func serverAt(state result.TargetState, addr string) result.ServerState {
	if i := slices.IndexFunc(state.Servers, func(s result.ServerState) bool { return s.Addr == addr }); i >= 0 {
		return state.Servers[i]
	}
	return result.ServerState{}
}

func (d *drill) firstFaultSec() float64 {
	if len(d.summary.Faults) == 0 {
		return d.EndSec
	}
	return d.summary.Faults[0].AtSec
}

// proveEffect shows that a fault replaced a primary. It must be called once for each fault, in order.
func (d *drill) proveEffect(f *result.Fault) result.Verdict {
	e := d.summary.EffectOf(f)
	began := slices.IndexFunc(e.Began, isCertain)

	// A primary that restarts at another address, as a pod does, leaves the client's routing too.
	replaced := slices.DeleteFunc(e.Replaced, func(r result.Replacement) bool { return slices.Contains(d.After.SilentPrimaries, r.Primary) })

	name := fmt.Sprintf("%s at %.2f s", f.Name(), f.AtSec)
	switch {
	case len(replaced) > 0:
		return result.RuleSLO.Verdictf(result.Info, "%s took effect: the primary %s was replaced at %.2f s", name, replaced[0].Primary, replaced[0].AtSec)
	case len(d.promoted) > 0 && (began >= 0 || len(d.summary.Faults) == 1):
		addr := d.promoted[0]
		d.promoted = d.promoted[1:]
		return result.RuleSLO.Verdictf(result.Info, "%s took effect: the primary behind %s was replaced", name, addr)
	case d.Before.IsProxy && began >= 0:
		return result.RuleSLO.Verdictf(result.Info, "%s took effect: an outage began behind the proxy at %.2f s", name, e.Began[began].StartSec)
	case began >= 0:
		return result.RuleSLO.Undecidedf("%s caused an outage, but no primary was seen to be replaced; a restart or a pause is not a failover", name)
	}
	return result.RuleSLO.Undecidedf("%s replaced no primary, and no outage began with it; check that the fault causes a failover", name)
}

// isCertain reports whether an outage is more than a few unrelated errors, or a pause of the generator.
func isCertain(o result.Outage) bool {
	const minFailures = 3
	o.TopologyChanges = nil // the server that changed may be a replica
	hasFailures := o.Failed+o.InDoubt >= minFailures && o.GeneratorPauseMS == 0
	isStall := o.DurationSec-o.GeneratorPauseMS/1000 >= result.StallThreshold.Seconds() && !o.IsGeneratorPause()
	return hasFailures || isStall
}
