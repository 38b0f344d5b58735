package check

import (
	"fmt"
	"strings"

	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

func (k *Cluster) checkAvailability(c *result) {
	var clauses, remedies []string
	for _, f := range []struct {
		requirements.Fault
		remedy string
	}{
		{requirements.Unavailable, "Bring back the servers that hold the unavailable data."},
		{requirements.ServerDown, "Bring back or replace the server that does not respond."},
		{requirements.Restarted, "Find the cause of the restart, such as the out-of-memory killer, and observe again."},
		{requirements.PersistenceFailing, "Check the space and permissions of the server's disk, and the free memory for a fork."},
	} {
		if k.checkFault(c, f.Fault) {
			clauses, remedies = append(clauses, f.Text()), append(remedies, f.remedy)
		}
	}
	switch {
	case len(clauses) > 0:
		c.set(planfile.CauseFailsNow, strings.Join(clauses, "; "), strings.Join(remedies, " "))
	case k.wasMeasured(requirements.UnknownTopology) && k.wasMeasured(requirements.UnknownRates):
		c.set("", "no server was seen to be down, to restart or to fail a snapshot", "")
	default:
		c.skip("some servers or their statistics were not seen", "See the warnings of observe.")
	}
}

func (k *Cluster) checkRejectedWrites(c *result) {
	t, past := &k.CurrentCluster, k.CurrentCluster.Saturation.RejectedWrites
	remedy := "Raise the data limit or delete data. If the data is a cache, enable eviction."
	if t.DataLimit == 0 || t.DataUsed < planfile.NearlyFullShare*t.DataLimit {
		remedy = "Find the cause of the rejected writes in the server's log: its disk, its replicas or its clock."
	} else if k.Store.EvictionPolicy != "" {
		remedy = "Keys without a TTL fill the memory and cannot be evicted: give them a TTL, delete them, or raise the limit."
	}
	switch stopped := k.checkFault(c, requirements.WritesStopped); {
	case t.RejectedWrites > 0:
		c.set(planfile.CauseFailsNow, fmt.Sprintf("it rejects %s writes a second", display.Number(t.RejectedWrites)), remedy)
	case stopped:
		c.set(planfile.CauseFailsNow, requirements.WritesStopped.Text(), remedy)
	case past.Count.Value > 0:
		c.set(planfile.CauseFailedBefore, k.pastEventsText(past, "it rejected", "write"),
			"Provide for the peak that filled the memory, or find another cause in the server's log.")
	case !k.wasMeasured(requirements.UnknownRejections):
		c.skip("the servers do not count them", "")
	case !past.Count.Known:
		c.set("", "none in "+display.Seconds(t.WatchedSeconds)+"; earlier ones were not counted", "")
	default:
		c.set("", "none in "+display.Seconds(max(t.WatchedSeconds, t.Saturation.HistorySeconds)), "")
	}
}

// checkSlowCommands checks for commands that block all other clients. Only those that ran during the watch are a risk.
func (k *Cluster) checkSlowCommands(c *result) {
	const maxShare = 0.01
	s, threshold := &k.CurrentCluster.Saturation, display.Seconds(requirements.StallSeconds)
	if !s.Stalls.Known && s.Stalls.Value == 0 {
		c.skip("the slow log was not read, or does not record commands of "+threshold, "")
		return
	} else if s.Stalls.Value == 0 {
		c.set("", "the slow log has no command of "+threshold+" or more from the last day", "")
		return
	}
	evidence := fmt.Sprintf("%s stalled the server in the last day, %s for up to %s", display.Plural(int64(s.Stalls.Value), "slow command"),
		strings.ToUpper(s.StallCommand), display.Seconds(s.LongestStall))
	if s.StallShare > 0 {
		evidence += ", and took " + display.Percent(s.StallShare) + " of the watch"
	}
	c.Remedy = "All clients wait meanwhile: find the callers with SLOWLOG GET, and do less at once, as with SCAN or UNLINK."
	c.set(causeIf(s.StallShare >= maxShare, planfile.CauseNearLimit), evidence, c.Remedy)
}
