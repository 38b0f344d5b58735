package outage

import (
	"fmt"
	"maps"
	"slices"

	"headroom/loadgen/result"
)

// samplesAt returns the last sample of each server before the given time.
func samplesAt(nodes map[string][]result.NodeSample, atSec float64) map[string]result.NodeSample {
	last := map[string]result.NodeSample{}
	for name, samples := range nodes {
		for _, x := range samples {
			if x.TSec < atSec {
				last[name] = x
			}
		}
	}
	return last
}

// membersAt returns the state of a store that reports its migrations, as Headroom and Aerospike do. Each of its nodes has
// primaries and replicas.
func membersAt(nodes map[string][]result.NodeSample, atSec float64) (list []result.ServerState) {
	up := samplesAt(nodes, atSec)
	maps.DeleteFunc(up, func(_ string, x result.NodeSample) bool { return !x.Up || x.PartitionsLeft < 0 })
	for _, name := range slices.Sorted(maps.Keys(up)) {
		s := result.ServerState{Addr: name, Evicted: max(up[name].Evicted, 0)}
		switch x := up[name]; {
		case x.Members < len(up):
			s.Problem = fmt.Sprintf("is in a cluster of %d", x.Members)
		case x.PartitionsLeft > 0 || x.Unavailable > 0:
			s.Problem = "has partitions to migrate"
		}
		list = append(list, s)
	}
	return list
}

// needsRepair reports whether a server may have been down at the given time. Those behind one address are not sampled.
func (d *drill) needsRepair(atSec float64) bool {
	for _, x := range samplesAt(d.nodes, atSec) {
		if !x.Up {
			return true
		}
	}
	return len(witnessesOf(d.summary).Replacements) == 0
}

// inSync returns the servers of a state that hold their data. One that did not before the drill replaces no other.
func inSync(d *result.Drill, state result.TargetState) []result.ServerState {
	return slices.DeleteFunc(slices.Clone(state.Servers), func(s result.ServerState) bool {
		return s.Problem != "" || serverAt(d.Before, s.Addr).Problem != ""
	})
}

// IsSynchronizing reports whether a server that responds after a drill has yet to get its data back. If the last command
// may be a repair, that includes a server that is not visible yet.
func IsSynchronizing(d *result.Drill, mayBeRepaired bool) bool {
	isAwaited := mayBeRepaired && len(inSync(d, d.After)) < len(inSync(d, d.Before))
	return isAwaited || slices.ContainsFunc(d.After.Servers, func(s result.ServerState) bool {
		return s.Problem != "" && serverAt(d.Before, s.Addr).Problem == ""
	})
}

// proveRedundancy shows that the repairs have brought as many servers in sync as before the faults, except for one for
// each fault that is left. It returns false if the drill has repaired nothing.
func (d *drill) proveRedundancy(repairs []result.Fault, faultsLeft int) (_ result.Verdict, isRepaired bool) {
	before, after := inSync(&d.Drill, d.Before), inSync(&d.Drill, d.After)
	hadReplicas := len(before) > 1 && slices.ContainsFunc(before, func(s result.ServerState) bool { return !s.IsPrimary })
	down := 0
	for _, s := range before {
		if serverAt(d.After, s.Addr).Addr == "" {
			down++
		}
	}

	count := fmt.Sprintf("%d of %d servers are in sync", len(after), len(before))
	switch {
	case len(repairs) == 0 && (down > 0 || !hadReplicas): // a restart or a switchover leaves no server down, and so repairs itself
		return result.Verdict{}, false
	case faultsLeft > 0 && len(repairs) > 0 && repairs[len(repairs)-1].RedundancyRestoredSec != nil: // a node may run several servers
		return result.RuleSLO.Verdictf(result.Info, "all servers were in sync after %s", repairs[len(repairs)-1].Name()), true
	case !hadReplicas || len(d.After.Servers) == 0:
		return result.RuleSLO.Undecidedf("the repair cannot be confirmed, because no replica could be read; repair the fault after the run"), true
	case len(after)+min(down, faultsLeft) >= len(before):
		return result.RuleSLO.Verdictf(result.Info, "%s", count), true
	}

	if i := slices.IndexFunc(d.After.Servers, func(s result.ServerState) bool { return s.Problem != "" }); i >= 0 {
		count += fmt.Sprintf("; %s %s", d.After.Servers[i].Addr, d.After.Servers[i].Problem)
	}
	return result.RuleSLO.Verdictf(result.Fail, "redundancy had not returned at %.0f s: %s", d.EndSec, count), true
}
