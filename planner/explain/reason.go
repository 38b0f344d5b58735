package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology/sharded"
	"headroom/workloads/display"
)

// WhyInfeasible explains why a candidate is not feasible. It returns "" for a feasible one.
func WhyInfeasible(pl *plan.Planner, c *plan.Candidate) string {
	switch r := &c.Reason; r.Rule {
	case planfile.RuleMaxNodes:
		return fmt.Sprintf("at least %d servers are needed (%s), but max-servers is %d", r.Nodes, WhyMinNodes(r.MinNodesRule, c.Layout), pl.Req.MaxNodes)
	case planfile.RuleBurstable:
		return "a burstable type is considered only if its smallest cluster is enough at a known CPU baseline; " +
			"select it alone with catalog.types"
	case planfile.RuleTooExpensive:
		return fmt.Sprintf("at least %d servers and %s: with their overhead more than the best option, so not evaluated; select it with catalog.types",
			r.Nodes, formatMonthly(c, r.Value))
	case planfile.RuleOverLimit, planfile.RuleLowProbability:
		none := fmt.Sprintf("no cluster of up to %d servers is enough", pl.Req.MaxNodes)
		if s := c.Layout.Shards; s.Count == 0 && pl.Req.MaxNodes*s.MaxProcessesPerNode > sharded.MaxProcesses {
			none = fmt.Sprintf("no cluster within the limits of %d servers and %s processes is enough",
				pl.Req.MaxNodes, display.Thousands(sharded.MaxProcesses))
		}
		if r.Nodes == pl.Terms(c.MachineType).NodeLimit(c.Layout.Copies) && r.Nodes > 0 {
			none = fmt.Sprintf("%s allows %d servers, which are not enough", c.MachineType.Service, r.Nodes)
		} else if r.Nodes < pl.Req.MaxNodes && r.Nodes >= c.Layout.Nodes {
			none = fmt.Sprintf("the budget pays for %d servers, which are not enough", r.Nodes)
		}
		cause := overLimitText(pl, c)
		if r.Rule == planfile.RuleLowProbability {
			cause = lowProbabilityText(pl, r.State, r.Resource, c.Probability)
		}
		return fmt.Sprintf("%s; with %s, %s", none, FormatServers(c.Layout.Nodes), cause)
	}
	return RejectionText(pl, c.MachineType, c.Layout, c.Reason)
}

// RejectionText explains a result of Planner.RejectionReason. It returns "" for the zero Reason.
func RejectionText(pl *plan.Planner, t *catalog.MachineType, l plan.Layout, r plan.InfeasibleReason) string {
	switch r.Rule {
	case "":
		return ""
	case planfile.RuleStore:
		return r.Err.Error()
	case planfile.RuleZoneQuorum:
		return zoneQuorumText(pl, l)
	case planfile.RuleNodeReplicas:
		return fmt.Sprintf("with replication factor %d, the simultaneous loss of %s loses data; at least %d replicas are needed",
			l.Copies, FormatServers(l.FailNodes), l.FailNodes+1)
	case planfile.RuleNoReplicas:
		return fmt.Sprintf("%s has no replicas, so the replication factor must be 1", pl.Store.ID().Title())
	case planfile.RuleRacks:
		return fmt.Sprintf("none of the %d zones is left after the loss of %d", l.Racks, l.FailRacks)
	case planfile.RuleRackReplicas:
		return fmt.Sprintf("with replication factor %d, the loss of %s loses data; at least %d replicas are needed",
			l.Copies, formatZones(l.FailRacks), l.FailRacks+1)
	case planfile.RuleVoters:
		return fmt.Sprintf("strong consistency has at most %d voters, so the loss of %d servers can leave no quorum; set redundancy.mode=ap",
			plan.MaxVoters, max(l.FailNodes, l.FailRacks))
	case planfile.RuleEngine:
		return fmt.Sprintf("the catalog has no price of %s for %s on this server type", cmp.Or(t.Service, "the provider"), pl.Store.ID().Title())
	case planfile.RuleUnknownPrice:
		return "its price is unknown, and there is a budget: add it to its description, or od_usd_h to the catalog"
	case planfile.RuleXDRLink:
		need, link := pl.XDRBandwidth()
		return fmt.Sprintf("XDR to %s ships %.3g MB/s at the peak, and the link carries %.3g: raise xdr.link",
			display.Plural(plan.XDRTargets(pl.Req), "cluster"), need/1e6, link/1e6)
	case planfile.RuleRoundTrips, planfile.RuleIdleLatency:
		return explainUnreachableLatency(pl, r)
	case planfile.RuleDeviceLatency:
		return fmt.Sprintf("a typical %s has a p99 of %s, above the target of %s",
			cmp.Or(t.Drives.Label(), string(t.DeviceClass())), display.Millis(r.Value*1e3), display.Millis(r.Target*1e3))
	case planfile.RuleNoDevice:
		if pl.MedianDemand.FlashIndex > 0 {
			return "it has no local device, which an index on flash needs"
		}
		return "it has no local device for the records on flash: describe its drives, such as 2x3.84TB nvme"
	case planfile.RuleDeviceProfile:
		name, _ := pl.Model.PlanDevice()
		return "the plan's device profile (" + name + ") is not that of a network disk"
	}
	return serviceRejection(pl, t, r)
}

// explainUnreachableLatency explains a latency target that no number of nodes can meet.
func explainUnreachableLatency(pl *plan.Planner, r plan.InfeasibleReason) string {
	op := "read"
	detail := ""
	latency := display.Millis(r.Value * 1e3)
	target := display.Millis(r.Target * 1e3)
	source, writeSource := pl.LatencySources()
	if r.Resource == planfile.WriteLatency {
		op, source = "write", writeSource
	}
	if r.Rule == planfile.RuleRoundTrips {
		if r.State != planfile.Healthy {
			detail = " after a failure"
		}
		return fmt.Sprintf("the round trips between zones take %s for each %s%s, and its p99 target is %s, so more servers do not help",
			latency, op, detail, target)
	}
	if source > plan.IdleLatency {
		latency = "at least " + latency
	} else if r.ModelError {
		detail = " with the model's error"
	}
	if r.AcrossZones {
		detail += " across zones"
		if pl.AssumesRoundTrip() {
			detail += " (evaluated with " + assumedRoundTripText + ")"
		}
	}
	return fmt.Sprintf("the %s p99 of an idle server is %s%s, above the target of %s, so more servers do not help", op, latency, detail, target)
}

// zoneQuorumText says what a layout needs to keep a majority after its zone failures.
func zoneQuorumText(pl *plan.Planner, l plan.Layout) string {
	need := fmt.Sprintf("at least %d zones", 2*l.FailRacks+1)
	l.Witnesses = 1
	if pl.Req.Redundancy.StrongConsistency && store.KeepsZoneQuorum(pl.Store, l) {
		need = "a witness in a further zone (" + requirements.KeyWitness + ")"
	}
	if pl.Req.Redundancy.StrongConsistency && pl.Req.IsAssumed(nil, requirements.KeyMode) {
		need += ", or redundancy.mode=ap"
	}
	return fmt.Sprintf("failover in %s needs a majority, so tolerating the loss of %s needs %s",
		pl.Store.ID().Title(), formatZones(l.FailRacks), need)
}

// WhyMinNodes explains why a layout needs its minimum number of nodes. rule is the rule that Planner.MinNodes returned.
func WhyMinNodes(rule planfile.Rule, l plan.Layout) string {
	switch rule {
	case planfile.RuleOneNode:
		return "there is one replica, and no failure must be tolerated"
	case planfile.RuleReplicaNodes:
		return fmt.Sprintf("%d replicas each need a server after the loss of %s", l.Copies, FormatServers(l.FailNodes))
	case planfile.RuleReplicas:
		return "each replica needs a server"
	case planfile.RuleSurvivor:
		return "a server must remain after the loss of " + FormatServers(l.FailNodes)
	case planfile.RuleShardNodes:
		return fmt.Sprintf("a primary and %s need a server each", display.Plural(l.Copies-1, "replica"))
	case planfile.RulePrimaryQuorum:
		return "failover needs a majority of the primaries after the loss of " + FormatServers(l.FailNodes)
	case planfile.RuleUnknownLoad:
		return "an unknown load may need all of today's capacity"
	case planfile.RuleStrongQuorum:
		return "strong consistency needs a majority after the loss of " + FormatServers(l.FailNodes)
	case planfile.RuleEqualRacks:
		return fmt.Sprintf("the %d zones must have the same number of servers", l.Racks)
	}
	return string(rule)
}

// WhyNotFewer explains why the feasible candidate c cannot have fewer nodes.
func WhyNotFewer(pl *plan.Planner, c *plan.Candidate) string {
	switch smaller := &c.NextSmaller; {
	case smaller.LacksRedundancy():
		return fmt.Sprintf("the minimum is %s, because %s", FormatServers(smaller.MinNodes), WhyMinNodes(smaller.Rule, c.Layout))
	case smaller.Rule == planfile.RuleSufficient:
		return fmt.Sprintf("with %s, the requirements are met too, with a probability of %s",
			FormatServers(smaller.Nodes), display.Probability(smaller.Probability))
	case smaller.Rule == planfile.RuleOverLimit:
		return smallerClusterName(c) + usageText(pl, pl.Usage(c.MachineType, smaller.State, smaller.Resource, smaller.Utilization))
	default:
		return smallerClusterName(c) + lowProbabilityText(pl, smaller.State, smaller.Resource, smaller.Probability)
	}
}

// smallerClusterName starts a clause about the next smaller cluster.
func smallerClusterName(c *plan.Candidate) string {
	smaller := &c.NextSmaller
	name := "with " + FormatServers(smaller.Nodes)
	if c.Sites > 1 {
		name += " per site"
	}

	// The smaller cluster may need fewer shards, so that a majority of its primaries survives. That can leave servers idle.
	if smaller.Shards > 0 && smaller.Shards*c.Layout.Copies < smaller.Nodes {
		name += " (" + display.Plural(smaller.Shards, "shard") + ", for quorum)"
	}
	return name + ", "
}

// whyNoRecommendation explains why no candidate is feasible. It describes the candidate that comes closest to the
// requirements, which is the most useful. Without such a candidate, it gives the most common reason.
func whyNoRecommendation(p *planfile.Plan, candidates []plan.Candidate) string {
	if len(candidates) == 0 {
		return "There is no server type to choose from."
	}
	count := map[string]int{}
	common := p.Candidates[0].Reason
	nearest := plan.NearestMiss(candidates)
	for i := range candidates {
		reason := p.Candidates[i].Reason
		count[reason]++
		if count[reason] > count[common] {
			common = reason
		}
	}
	why := "Most common reason: " + common
	if nearest >= 0 {
		c := &candidates[nearest]
		why = fmt.Sprintf("The closest is %s%s with replication factor %d: %s",
			c.MachineType.Name, placementText(c), c.Layout.Copies, p.Candidates[nearest].Reason)
	}
	none := fmt.Sprintf("None of the %d combinations of server type, replication factor and zones meets", len(candidates))
	if len(candidates) == 1 {
		none = "The only combination of server type, replication factor and zones does not meet"
	}
	return fmt.Sprintf("%s the requirements. %s.", none, why)
}

// lowProbabilityText quotes a probability that is below the required one, and the most frequent cause.
func lowProbabilityText(pl *plan.Planner, state planfile.State, resource planfile.Resource, share float64) string {
	required := pl.Req.Probability
	a, b := display.Probability(share), display.Probability(required)
	if a == b || required > 0.99 {
		a, b = fmt.Sprintf("%.4g%%", share*100), fmt.Sprintf("%.4g%%", required*100)
	}
	return fmt.Sprintf("the probability of meeting the requirements is %s, below the required %s, mostly because of %s%s",
		a, b, resource.Name(), describeState(pl, state, resource))
}

// describeState describes a state, with a leading space. It is empty for the healthy state, and for resources
// that do not depend on the state.
func describeState(pl *plan.Planner, state planfile.State, resource planfile.Resource) string {
	switch resource {
	case planfile.Endurance, planfile.Durability, planfile.Availability, planfile.Cost, planfile.ShardSize:
		return ""
	}
	redundancy, rebuild := &pl.Req.Redundancy, pl.Store.Topology().Phrases().Rebuild
	lost := " after the loss of " + FormatServers(redundancy.FailNodes)
	switch state {
	case planfile.NodesLost:
		return lost
	case planfile.NodesLostMigrating:
		return lost + ", during " + rebuild
	case planfile.RedundancyRestored:
		return lost + ", after " + rebuild
	case planfile.RackLost:
		return " after the loss of " + formatZones(redundancy.FailRacks)
	case planfile.RollingRestart:
		return " during a rolling restart"
	}
	return ""
}

// maxNamedResources is the number of exceeded resources that a sentence names.
const maxNamedResources = 3

// overLimitText names the resources that exceed their limits, each in its worst state.
func overLimitText(pl *plan.Planner, c *plan.Candidate) string {
	var list []plan.Usage
	for r := range planfile.NumResources {
		if state, use := c.Loads.WorstState(r); use > 1+plan.UtilizationEpsilon {
			list = append(list, pl.Usage(c.MachineType, state, r, use))
		}
	}
	slices.SortStableFunc(list, func(a, b plan.Usage) int { return cmp.Compare(b.Utilization, a.Utilization) })

	var parts []string
	for _, u := range list[:min(len(list), maxNamedResources)] {
		parts = append(parts, usageText(pl, u))
	}
	return strings.Join(parts, "; ")
}

const assumedRoundTripText = "an assumed round trip of 1 ms; set redundancy.zone-round-trip"

// remedyText describes the changes that would allow a plan.
func remedyText(list []planfile.Remedy) string {
	var parts sentences
	for _, r := range list {
		overrides := append([]string{r.Override}, r.ExtraOverrides...)
		parts.addf("%s (%d x %s, %s)", requirements.DisplayedKey(strings.Join(overrides, " with ")), r.Nodes, r.Type,
			monthlyBill(r.USDPerMonth, r.DerivedPrice))
	}
	if len(parts) == 0 {
		return "No change to the budget, server types, replication factor, tolerated failures or targets allows a plan."
	}
	return "The cheapest change that allows a plan: " + strings.Join(parts, "; or ") + "."
}
