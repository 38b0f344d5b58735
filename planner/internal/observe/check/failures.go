package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// faultRemedy is a fault that a check looks for.
type faultRemedy struct {
	fault  requirements.Fault
	remedy string
}

// checkFaults reports whether any of the faults was observed. If so, it puts c at risk.
func (cl *Cluster) checkFaults(c *result, cause planfile.RiskCause, list []faultRemedy) bool {
	var clauses, remedies []string
	for _, f := range list {
		if cl.checkFault(c, f.fault) {
			clauses, remedies = append(clauses, f.fault.Text()), append(remedies, f.remedy)
		}
	}
	c.set(causeIf(len(clauses) > 0, cause), strings.Join(clauses, "; "), strings.Join(remedies, " "))
	return len(clauses) > 0
}

// checkFailover checks whether Sentinel or a cluster could replace a primary.
func (cl *Cluster) checkFailover(c *result) {
	hasFault := cl.checkFaults(c, planfile.CauseMisconfigured, []faultRemedy{
		{requirements.NoQuorum, "The quorum and a majority of the Sentinels must monitor the primary from other machines. " +
			"A cluster needs three primaries."},
		{requirements.NoCandidate, "Give each primary a live, synchronized replica without replica-priority 0 or " +
			"cluster-replica-no-failover."},
		{requirements.PromotionRejected, "Allow Sentinel's user MULTI, SLAVEOF, CONFIG REWRITE, CLIENT KILL and EXEC on every server."},
		{requirements.WritesWouldStop, "Add a replica, or lower min-replicas-to-write on every server."},
		{requirements.OpenSlot, "Let the resharding finish, or run valkey-cli --cluster fix."},
		{requirements.WritableReplica, "Set replica-read-only to yes."},
	})
	if !hasFault && cl.CurrentCluster.IsUnknown(requirements.UnknownFailover) {
		c.setInconclusive("some of its conditions could not be read", seeWarnings)
	}
}

func (cl *Cluster) checkAvailability(c *result) {
	hasFault := cl.checkFaults(c, planfile.CauseFailsNow, []faultRemedy{
		{requirements.Unavailable, "Bring back the servers that hold the unavailable data."},
		{requirements.ServerDown, "Bring back or replace that server; the warnings of observe may have the cause."},
		{requirements.PrimaryDown, "Bring back the primary or the link to it. If the primary is lost, promote a replica."},
		{requirements.RoleChanged, "Check that the clients write to one primary, and observe that one."},
		{requirements.RequestsRejected, "INFO errorstats has the cause, and ACL LOG names the clients that are denied."},
		{requirements.Restarted, "Find the cause of the restart, such as the out-of-memory killer, and observe again."},
		{requirements.Loading, "Find the cause of the restart, and observe again when the data is loaded."},
		{requirements.Paused, "Unless a failover is in progress, run CLIENT UNPAUSE."},
		{requirements.PersistenceFailing, "Check the space and permissions of the server's disk, and the free memory for a fork."},
	})
	switch {
	case hasFault:
	case cl.CurrentCluster.IsUnknown(requirements.UnknownAvailability):
		c.setInconclusive("some requests for the servers' state failed or stalled", seeWarnings)
	case cl.wasMeasured(requirements.UnknownTopology) && cl.wasMeasured(requirements.UnknownRates):
		c.set(noRisk, "no server was seen to be down, to restart or to fail a snapshot", "")
	default:
		c.setInconclusive("some servers or their statistics were not seen", seeWarnings)
	}
}

// checkNodeFindings reports what the nodes of a Headroom cluster have found. The first finding can cause the others, so
// only its remedy is given.
func (cl *Cluster) checkNodeFindings(c *result) {
	const maxListed = 3
	findings := cl.CurrentCluster.Findings
	if len(findings) == 0 {
		c.skip("none were recorded", "")
		return
	}

	var clauses []string
	for _, f := range findings[:min(len(findings), maxListed)] {
		clauses = append(clauses, cmp.Or(f.Text, "the nodes reported "+f.Cause))
	}
	if more := len(findings) - maxListed; more > 0 {
		clauses = append(clauses, display.Plural(more, "further finding"))
	}

	remedy := "Run headroom-node diagnose for the details."
	if first := findings[0].Remedy; first != "" {
		remedy = "Next: " + first + ". " + remedy
	}
	cause := planfile.CauseNearLimit
	if slices.ContainsFunc(findings, func(f requirements.Finding) bool { return f.IsUrgent }) {
		cause = planfile.CauseFailsNow
	}
	c.set(cause, strings.Join(clauses, "; "), remedy)
}

func (cl *Cluster) checkRejectedWrites(c *result) {
	t, past := &cl.CurrentCluster, cl.CurrentCluster.Saturation.RejectedWrites
	remedy := cl.rejectionRemedy()
	switch stopped := cl.checkFault(c, requirements.WritesStopped); {
	case cl.checkFault(c, requirements.TooFewReplicas):
		c.set(planfile.CauseFailsNow, requirements.TooFewReplicas.Text(), "Restore the replicas, or lower min-replicas-to-write.")
	case t.RejectedWrites > 0:
		c.set(planfile.CauseFailsNow, fmt.Sprintf("it rejects %s writes a second", display.Number(t.RejectedWrites)), remedy)
	case stopped:
		c.set(planfile.CauseFailsNow, requirements.WritesStopped.Text(), remedy)
	case past.Count.Value > 0:
		c.set(planfile.CauseFailedBefore, cl.pastEventsText(past, "it rejected", "write"), remedy)
	case !cl.wasMeasured(requirements.UnknownRejections):
		c.setInconclusive("the servers do not count them", "")
	case !past.Count.Known:
		c.set(noRisk, "none in "+display.Seconds(t.WatchedSeconds)+"; earlier ones were not counted", "")
	default:
		c.set(noRisk, "none in "+display.Seconds(max(t.WatchedSeconds, t.Saturation.HistorySeconds)), "")
	}
}

// rejectionRemedy returns the remedy for rejected writes. It blames the memory only if that is full and cannot be evicted.
func (cl *Cluster) rejectionRemedy() string {
	t, terms := &cl.CurrentCluster, cl.terms()
	isFull := t.DataLimit > 0 && cl.UnevictableMemory().Bytes >= planfile.NearlyFullShare*t.DataLimit
	switch {
	case !isFull || cl.Store.EvictsAnyKey():
		return terms.otherRejections
	case cl.Store.EvictionPolicy != "":
		return "Keys without a TTL fill the memory and cannot be evicted: give them a TTL, delete them, or raise the limit (" +
			terms.dataLimit + ")."
	}
	return fmt.Sprintf("Raise the limit (%s) or delete data. If the data is a cache, %s.", terms.dataLimit, terms.enableEviction)
}

// maxStallShare is the share of the time from which stalls are a risk, because they then determine the 99th percentile.
const maxStallShare = 0.01

// checkSlowCommands checks for commands that block all other clients. Only those that ran during the watch are a risk.
// A part of the slow log can show that risk, but not its absence.
func (cl *Cluster) checkSlowCommands(c *result) {
	const remedy = "All clients wait meanwhile: find the callers with SLOWLOG GET, and do less at once, as with SCAN or UNLINK."
	s, threshold := &cl.CurrentCluster.Saturation, display.Seconds(requirements.StallSeconds)
	slowest := strings.ToUpper(s.StallCommand) + " for up to " + display.Seconds(s.LongestStall)

	switch {
	case s.StallShare >= maxStallShare:
		c.set(planfile.CauseNearLimit, fmt.Sprintf("slow commands stalled the server for at least %s of the watch, %s",
			display.Percent(min(s.StallShare, 1)), slowest), remedy)
	case cl.CurrentCluster.IsUnknown(requirements.UnknownSlowLog):
		c.setInconclusive("the slow log is off, denied, or was read for only a part of the watch",
			"Allow SLOWLOG GET, and set slowlog-log-slower-than to 100000 and slowlog-max-len to 128.")
	case !s.Stalls.Known:
		c.skip("the slow log was not read, or may not record commands of "+threshold, "")
	case s.Stalls.Value == 0:
		c.set(noRisk, "no command of "+threshold+" or more ran during the watch", "")
	default:
		c.set(noRisk, display.Plural(int64(s.Stalls.Value), "slow command")+" stalled the server in the last day, "+slowest, "")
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
	const fixDisk = "Writes wait for the disk: move the append-only file to a faster disk, or find what else uses that disk."
	s, watched := &cl.CurrentCluster.Saturation, cl.CurrentCluster.WatchedSeconds
	waits := fmt.Sprintf("a server delayed %s in %s, by up to %s", display.Plural(int64(s.LongWaits), "reading"),
		display.Seconds(watched), display.Seconds(s.LongestWait))

	// Except in a very short watch, each server is read once a second, so watched is also the number of readings.
	isFrequent := s.LongWaits >= maxStallShare*watched

	switch {
	case cl.isRecurring(s.DelayedFsyncs):
		c.set(planfile.CauseFailedBefore, cl.pastEventsText(s.DelayedFsyncs, "a slow disk delayed", "fsync"), fixDisk)
	case s.StallShare >= maxStallShare:
		c.skip("the slow commands hide other stalls", "")
	case s.LongWaits >= minWaits && isFrequent:
		c.set(planfile.CauseNearLimit, waits, "Look for forks, swapping, a slow disk, a CPU quota or packet loss.")
	case (s.LongWaits > 1 || s.LongestWait > retransmissionSeconds) && isFrequent:
		// In a watch of this length, stalls at the rate of maxStallShare add up to minWaits.
		c.SecondsToWatch, c.doubt = minWaits/maxStallShare, "that may not recur"
		c.set(noRisk, waits, "")
	default:
		c.passIfCounted(s.DelayedFsyncs, "delayed fsyncs", "no frequent stalls were seen during the watch", "")
	}
}
