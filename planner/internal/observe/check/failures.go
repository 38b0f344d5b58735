package check

import (
	"cmp"
	"slices"
	"strings"

	"headroom/planner/fact"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// faultRemedy is a fault that a check looks for.
type faultRemedy struct {
	fault  requirements.Fault
	remedy fact.Fact
}

// checkFaults reports whether any of the faults was observed. If so, it puts c at risk.
func (cl *Cluster) checkFaults(c *result, cause planfile.RiskCause, list []faultRemedy) bool {
	var clauses, remedies fact.List
	for _, f := range list {
		if cl.checkFault(c, f.fault) {
			clauses, remedies = append(clauses, f.fault.Fact()), append(remedies, f.remedy)
		}
	}
	c.set(causeIf(len(clauses) > 0, cause), clauses.Join(fact.Clauses), remedies.Join(fact.Sentences))
	return len(clauses) > 0
}

// checkFailover checks whether Sentinel or a cluster could replace a primary.
func (cl *Cluster) checkFailover(c *result) {
	hasFault := cl.checkFaults(c, planfile.CauseMisconfigured, []faultRemedy{
		{requirements.NoQuorum, fact.New("remedy:quorum")},
		{requirements.NoCandidate, fact.New("remedy:candidate")},
		{requirements.PromotionRejected, fact.New("remedy:promotion")},
		{requirements.WritesWouldStop, fact.New("remedy:min_replicas")},
		{requirements.ReplicaDiffers, fact.New("remedy:replica_differs")},
		{requirements.SentinelsDiffer, fact.New("remedy:sentinels_differ")},
		{requirements.OpenSlot, fact.New("remedy:open_slot")},
		{requirements.WritableReplica, fact.New("remedy:read_only")},
	})
	if !hasFault && cl.CurrentCluster.IsUnknown(requirements.UnknownFailover) {
		c.setInconclusive(fact.New("check:failover_unread"), seeWarnings)
	}
}

func (cl *Cluster) checkAvailability(c *result) {
	hasFault := cl.checkFaults(c, planfile.CauseFailsNow, []faultRemedy{
		{requirements.Unavailable, fact.New("remedy:unavailable")},
		{requirements.ServerDown, fact.New("remedy:server_down")},
		{requirements.PrimaryDown, fact.New("remedy:primary_down")},
		{requirements.RoleChanged, fact.New("remedy:role_changed")},
		{requirements.RequestsRejected, fact.New("remedy:rejected_requests")},
		{requirements.Restarted, fact.New("remedy:restarted")},
		{requirements.Loading, fact.New("remedy:loading")},
		{requirements.Paused, fact.New("remedy:paused")},
		{requirements.PersistenceFailing, fact.New("remedy:persistence")},
	})
	switch {
	case hasFault:
	case cl.CurrentCluster.IsUnknown(requirements.UnknownAvailability):
		c.setInconclusive(fact.New("check:state_unread"), seeWarnings)
	case cl.wasMeasured(requirements.UnknownTopology) && cl.wasMeasured(requirements.UnknownRates):
		c.set(noRisk, fact.New("check:available"), noRemedy)
	default:
		c.setInconclusive(fact.New("check:servers_unseen"), seeWarnings)
	}
}

// checkNodeFindings reports what the nodes of a Headroom cluster have found. The first finding can cause the others, so
// only its remedy is given.
func (cl *Cluster) checkNodeFindings(c *result) {
	const maxListed = 3
	findings := cl.CurrentCluster.Findings
	if len(findings) == 0 {
		c.skip(fact.New("check:no_findings"), noRemedy)
		return
	}

	var clauses fact.List
	for _, f := range findings[:min(len(findings), maxListed)] {
		clauses = append(clauses, cmp.Or(fact.Quote("node", f.Text), fact.New("check:node_finding", f.Cause)))
	}
	clauses.AddIf(len(findings) > maxListed, "check:more_findings", fact.Count(len(findings)-maxListed, "further finding"))

	first := fact.Quote("node", findings[0].Remedy)
	remedy := fact.Of(fact.If(!first.IsZero(), "remedy:next", first), fact.New("remedy:diagnose")).Join(fact.Sentences)
	cause := planfile.CauseNearLimit
	if slices.ContainsFunc(findings, func(f requirements.Finding) bool { return f.IsUrgent }) {
		cause = planfile.CauseFailsNow
	}
	c.set(cause, clauses.Join(fact.Clauses), remedy)
}

func (cl *Cluster) checkRejectedWrites(c *result) {
	t, past := &cl.CurrentCluster, cl.CurrentCluster.Saturation.RejectedWrites
	remedy := cl.rejectionRemedy()
	switch stopped := cl.checkFault(c, requirements.WritesStopped); {
	case cl.checkFault(c, requirements.TooFewReplicas):
		c.set(planfile.CauseFailsNow, requirements.TooFewReplicas.Fact(), fact.New("remedy:restore_replicas"))
	case t.RejectedWrites > 0:
		c.set(planfile.CauseFailsNow, fact.New("check:rejects_writes", fact.Number.Of(t.RejectedWrites)), remedy)
	case stopped:
		c.set(planfile.CauseFailsNow, requirements.WritesStopped.Fact(), remedy)
	case past.Count.Value > 0:
		c.set(planfile.CauseFailedBefore, cl.pastEventsText(past, "past:rejected", "write"), remedy)
	case !cl.wasMeasured(requirements.UnknownRejections):
		c.setInconclusive(fact.New("check:uncounted_writes"), noRemedy)
	case !past.Count.Known:
		c.set(noRisk, fact.New("check:none_lately", fact.Seconds.Of(t.WatchedSeconds)), noRemedy)
	default:
		c.set(noRisk, fact.New("check:none", fact.Seconds.Of(max(t.WatchedSeconds, t.Saturation.HistorySeconds))), noRemedy)
	}
}

// rejectionRemedy returns the remedy for rejected writes. It blames the memory only if that is full and cannot be evicted.
func (cl *Cluster) rejectionRemedy() fact.Fact {
	t, terms := &cl.CurrentCluster, cl.terms()
	isFull := t.DataLimit > 0 && cl.UnevictableMemory().Bytes >= planfile.NearlyFullShare*t.DataLimit
	switch {
	case !isFull || cl.Store.EvictsAnyKey():
		return terms.otherRejections
	case cl.Store.EvictionPolicy != "":
		return fact.New("remedy:unevictable", terms.dataLimit)
	}
	return fact.New("remedy:raise_limit", terms.dataLimit, terms.enableEviction)
}

// maxStallShare is the share of the time from which stalls are a risk, because they then determine the 99th percentile.
const maxStallShare = 0.01

// checkSlowCommands checks for commands that block all other clients. Only those that ran during the watch are a risk.
// A part of the slow log can show that risk, but not its absence.
func (cl *Cluster) checkSlowCommands(c *result) {
	remedy := fact.New("remedy:slow_commands")
	s, threshold := &cl.CurrentCluster.Saturation, fact.Seconds.Of(requirements.StallSeconds)
	slowest := fact.New("check:slowest", strings.ToUpper(s.StallCommand), fact.Seconds.Of(s.LongestStall))

	switch {
	case s.StallShare >= maxStallShare:
		c.set(planfile.CauseNearLimit, fact.New("check:stalled", fact.Share.Of(min(s.StallShare, 1)), slowest), remedy)
	case cl.CurrentCluster.IsUnknown(requirements.UnknownSlowLog):
		c.setInconclusive(fact.New("check:slow_log_off"),
			fact.New("remedy:slow_log"))
	case !s.Stalls.Known:
		c.skip(fact.New("check:slow_log_unread", threshold), noRemedy)
	case s.Stalls.Value == 0:
		c.set(noRisk, fact.New("check:no_slow_command", threshold), noRemedy)
	default:
		c.set(noRisk, fact.New("check:stalled_before", fact.Count(int(s.Stalls.Value), "slow command"), slowest), noRemedy)
		c.Remedy = remedy
	}
}

// syncsInBackground reports whether the servers have an append-only file whose fsyncs can be delayed.
func (cl *Cluster) syncsInBackground() bool { return cl.IsRedis && cl.Store.AOF == "everysec" }

// checkStalls checks for stalls that the slow log does not record. Its evidence is the delayed fsyncs, and the
// readings for which the observation had to wait. One or two long waits may come from the network. A single wait is
// ignored if it is as short as a retransmission.
func (cl *Cluster) checkStalls(c *result) {
	const minWaits, retransmissionSeconds = 3, 0.4
	fixDisk := fact.New("remedy:slow_disk")
	s, watched := &cl.CurrentCluster.Saturation, cl.CurrentCluster.WatchedSeconds
	waits := fact.New("check:waits", fact.Count(int(s.LongWaits), "reading"), fact.Seconds.Of(watched), fact.Seconds.Of(s.LongestWait))

	// Except in a very short watch, each server is read once a second, so watched is also the number of readings.
	isFrequent := s.LongWaits >= maxStallShare*watched

	switch {
	case cl.isRecurring(s.DelayedFsyncs):
		c.set(planfile.CauseFailedBefore, cl.pastEventsText(s.DelayedFsyncs, "past:delayed", "fsync"), fixDisk)
	case s.StallShare >= maxStallShare:
		c.skip(fact.New("check:hidden_stalls"), noRemedy)
	case s.LongWaits >= minWaits && isFrequent:
		c.set(planfile.CauseNearLimit, waits, fact.New("remedy:stalls"))
	case (s.LongWaits > 1 || s.LongestWait > retransmissionSeconds) && isFrequent:
		// In a watch of this length, stalls at the rate of maxStallShare add up to minWaits.
		c.SecondsToWatch, c.doubt = minWaits/maxStallShare, fact.New("check:may_not_recur")
		c.set(noRisk, waits, noRemedy)
	default:
		c.passIfCounted(s.DelayedFsyncs, "delayed fsyncs", fact.New("check:no_stalls"), noRemedy)
	}
}
