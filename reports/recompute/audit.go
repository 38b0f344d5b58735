package recompute

import (
	"errors"
	"fmt"
	"os"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
)

// checkAudit recomputes the audit's counts from the rows of audit.csv.
func (c *checker) checkAudit() {
	a := c.run.Summary.Audit
	isProven := a.Witnesses != nil && a.Witnesses.Shards > 0 && a.LossChecked() && !a.HasLoss()
	if outage.ProvesNoLoss(c.run.Summary.Verdicts) && !isProven {
		c.addFinding("verdicts", "nothing lost", "not proven", "witnesses.json, audit.csv", StateDiffers)
	}
	if c.isMerged() {
		return // checkShards checks the audit of a merged run
	}

	list, err := c.run.Audits()
	c.reportReadError(err)

	// A missing file counts as empty only if the run was not audited. Otherwise an error leaves the numbers unchecked.
	countsAsEmpty := errors.Is(err, os.ErrNotExist) && !a.Enabled
	if err != nil && !countsAsEmpty {
		return
	}

	seconds := make([]result.Audit, len(list))
	for i := range list {
		seconds[i] = list[i].Audit
	}
	c.compareAudits(a, result.SumAudits(seconds), "audit.csv")
	if l := a.Linear; l != nil {
		c.checkHistories(l)
	}
}

func (c *checker) compareAudits(want, got result.Audit, from string) {
	c.compareFields("audit.", want, got, from, "acknowledged_writes", "in_doubt_writes", "stale_reads", "stale_replica_reads", "corrupt",
		"false_not_found", "lost", "keys_written", "read_back", "read_back_failed", "evicted", "lost_increments", "evicted_reads",
		"witnesses_checked")

	// The tolerance allows for rounding to three decimals.
	c.compareWithin("audit.stale_age_max_ms", want.StaleAgeMaxMS, got.StaleAgeMaxMS, 0.00051, from)
}

// checkHistories recomputes the linearizability counts from histories.csv.
func (c *checker) checkHistories(l *result.LinearizabilityCheck) {
	list, err := c.run.Histories()
	c.reportReadError(err)
	if c.ignoreUnwrittenLog(err) != nil {
		return
	}

	keys := map[uint64]bool{}
	byVerdict := map[string]int{}
	operations := 0
	for _, h := range list {
		keys[h.Key] = true
		byVerdict[h.Verdict]++
		operations += h.Operations
	}
	c.compareLinearizability(l, &result.LinearizabilityCheck{Keys: len(keys), Windows: len(list), Operations: operations,
		Violations: byVerdict[result.HistoryNotLinearizable], Undecided: byVerdict[result.HistoryUndecided]}, "histories.csv")
}

func (c *checker) compareLinearizability(want, got *result.LinearizabilityCheck, from string) {
	c.compareFields("audit.linearizability.", want, got, from, "keys", "windows", "operations", "violations", "undecided")
}

// checkConflicts recomputes the number of discarded versions from events.csv.
func (c *checker) checkConflicts() {
	if c.isMerged() {
		// In a run on remote hosts, the controller records the events. In any other merged run the
		// first shard polled the nodes, and checkShards compares that shard's counts.
		s := &c.run.Summary
		if first, err := c.run.Shard(s.MergedShards[0].Index); err != nil || len(first.Conflicts) > 0 || len(s.Conflicts) == 0 {
			return
		}
	}

	sums := map[[2]string]int64{}
	for _, e := range c.run.Events {
		for _, x := range e.Conflicts() {
			sums[[2]string{x.Namespace, x.Cause}] += x.Discarded
		}
	}

	// Each recorded conflict takes its sum out of the map. A sum that remains is missing from run.json.
	for i, x := range c.run.Summary.Conflicts {
		k := [2]string{x.Namespace, x.Cause}
		c.compareInt(fmt.Sprintf("conflicts_discarded[%d].discarded", i), x.Discarded, sums[k], "events.csv")
		delete(sums, k)
	}
	for k, n := range sums {
		c.addFinding("conflicts_discarded", "nothing", fmt.Sprintf("%d of %s (%s)", n, k[0], k[1]), "events.csv", StateDiffers)
	}
}
