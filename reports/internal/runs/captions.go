package runs

import (
	"fmt"
	"math"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/workloads/display"
)

// throughputCaption names the second with the lowest share of completed operations, or for a
// closed loop the second with the fewest.
func throughputCaption(f *stats.RunStats) string {
	isOpenLoop := f.Run.Summary.Loop != "closed"
	worst := -1
	lowestShare := math.Inf(1)
	for i, s := range f.Seconds {
		offered := 1.0 // a closed loop has no offered rate, so its counts are compared directly
		if isOpenLoop {
			offered = float64(s.Offered)
		}
		isPartial := i == len(f.Seconds)-1 && float64(s.T+1) > f.Run.Summary.DurationSec
		if isPartial || offered <= 0 {
			continue // a partial second, or one after the end of the load
		}
		if share := float64(s.OK) / offered; share < lowestShare {
			worst = i
			lowestShare = share
		}
	}
	if worst < 0 {
		return "Less than one whole second was measured."
	}

	s := f.Seconds[worst]
	var text string
	switch {
	case !isOpenLoop:
		text = fmt.Sprintf("The slowest second, at %d s, completed %s", s.T, display.Plural(s.OK, "operation"))
	case lowestShare >= 1:
		text = "Throughput kept up with the offered load in every second"
	default:
		text = fmt.Sprintf("In the worst second, at %d s, %s of %s completed",
			s.T, display.Count(s.OK), display.Plural(s.Offered, "operation"))
	}

	if n := f.Run.Summary.All.Failed + f.Run.Summary.All.InDoubt; n > 0 {
		text += fmt.Sprintf(". %s failed or are in doubt (seconds marked red)", display.Plural(n, "operation"))
	}
	return text + "."
}

func latencyCaption(f *stats.RunStats) string {
	subject := ""
	if f.LatencyOp != "" {
		subject = " of " + f.LatencyOp + " (no interval log could be read)"
	}

	highestP99 := -1.0
	at := 0
	infiniteSeconds := 0
	for _, s := range f.Seconds {
		switch {
		case math.IsInf(s.P99, 1):
			infiniteSeconds++
		case s.P99 > highestP99:
			highestP99 = s.P99
			at = s.T
		}
	}

	text := "Response time per second" + subject
	if highestP99 >= 0 {
		text += fmt.Sprintf(": the highest finite p99 was %s, at %d s", display.Micros(highestP99), at)
	}
	if infiniteSeconds > 0 {
		text += fmt.Sprintf("; in %s failed operations made it infinite", display.Plural(infiniteSeconds, "second"))
	}
	return text + "." + binWidthNote(f)
}

// binWidthNote returns a sentence on the period that each point covers if the bins are wider than one second.
func binWidthNote(f *stats.RunStats) string {
	if f.BinSeconds <= 1 {
		return ""
	}
	return fmt.Sprintf(" Each point is the percentile over %s; the band is the range of single seconds.", display.Plural(f.BinSeconds, "second"))
}

func redundancyCaption(f *stats.RunStats) string {
	var peak int64
	for _, m := range f.MigrationBacklog {
		peak = max(peak, m.Partitions)
	}
	if peak == 0 {
		return "No sample shows a partition to migrate."
	}

	text := fmt.Sprintf("At most %s had to be moved or copied", display.Plural(peak, "partition"))
	first, last := f.Migrations[0], f.Migrations[len(f.Migrations)-1]
	if math.IsInf(last.To, 1) {
		return text + "; migrations were still running at the last sample."
	}

	sum := 0.0
	for _, m := range f.Migrations {
		sum += m.To - m.From
	}
	return text + fmt.Sprintf("; migrations ran for %s in all, between %s and %s. The time to full redundancy begins earlier, at the fault.",
		display.MeasuredSeconds(sum), formatTime(first.From), formatTime(last.To))
}

func percentileCurvesCaption(f *stats.RunStats) string {
	return strings.Join(percentileClauses(f.Run.Summary.All.Response), ", ") + ". This covers " + measuredPhaseName(f) +
		". Response time is measured from the intended start, and service time from the actual send. " +
		"Scheduling lag is the time between the intended and the actual send. Dashed lines have too few samples to be reliable."
}

// balanceSentence says how many nodes are up, and how evenly the master partitions are spread over them.
func balanceSentence(rows []stats.NodeRow) string {
	var lo, hi int64 = math.MaxInt64, -1
	up := 0
	for _, r := range rows {
		if r.Up {
			up++
		}
		if r.Up && r.Masters >= 0 {
			lo, hi = min(lo, r.Masters), max(hi, r.Masters)
		}
	}

	switch {
	case up == 0:
		return "No node was up at its last sample."
	case up == 1:
		return "One node was up at its last sample."
	case hi < 0: // no node reported its master partitions
		return fmt.Sprintf("At the last sample %d nodes were up.", up)
	case lo == hi:
		return fmt.Sprintf("At the last sample %d nodes were up and each was master of %s partitions.", up, display.Count(lo))
	default:
		return fmt.Sprintf("At the last sample %d nodes were up and master of %s to %s partitions each.",
			up, display.Count(lo), display.Count(hi))
	}
}

// auditSentence states what the audit found and what it did not check.
func auditSentence(f *stats.RunStats) string {
	if skipped := f.Run.Summary.Audit.NotChecked; skipped != "" {
		return auditFindings(f) + " Not checked: " + skipped + "."
	}
	return auditFindings(f)
}

// auditFindings states whether the audit found lost writes or wrong reads, or why it cannot tell.
func auditFindings(f *stats.RunStats) string {
	a := f.Run.Summary.Audit
	if !a.LooksForLoss() {
		return strings.TrimSuffix("The run was not audited: "+a.Why, ": ") + "."
	}

	loss := display.Capitalize(lostWritesClause(a))
	if !a.LossChecked() {
		loss = "Whether a write was lost is not known: " + whyLossUnchecked(a)
	}
	switch otherFindings := otherAuditFindingsText(a); {
	case !a.Enabled:
		return loss + ". The workload's values were not audited: " + a.Why + "."
	case otherFindings != "":
		return loss + ". The run saw " + otherFindings + "."
	case a.LossChecked() && a.Lost == 0 && readBackComplete(a):
		return loss + ", and no read was stale, corrupt or falsely not found."
	}
	return loss + "."
}

// heatCaption names the latency band with the most operations and explains the cells.
func heatCaption(f *stats.RunStats) string {
	h := f.HeatMap
	sums := make([]int64, h.Rows)
	var total int64
	for _, c := range h.Columns {
		for i, n := range c.Counts {
			sums[i] += n
			total += n
		}
	}

	densest := 0
	for i, n := range sums {
		if n > sums[densest] {
			densest = i
		}
	}

	share := math.Round(1000*float64(sums[densest])/float64(max(total, 1))) / 1000
	return fmt.Sprintf("The densest band holds %s of the operations, between %s and %s. A cell is %s wide, and a stronger color means more operations (log scale).",
		display.MeasuredPercent(share),
		display.Micros(h.RowLowerEdge(densest)), display.Micros(h.RowLowerEdge(densest+1)), display.Plural(h.Step, "second"))
}

// percentileClauses returns a clause for each of p50, p99 and p99.9, such as "99% within 2 ms".
func percentileClauses(p result.Percentiles) (out []string) {
	if math.IsInf(p.Value("p50"), 1) {
		return []string{"Half of all operations or more failed, and count as infinitely slow"}
	}
	hasVerb := false // only the first clause with a value says "completed"
	failedShares := []string{}
	for _, x := range []struct{ name, share string }{{"p50", "half of all operations"}, {"p99", "99%"}, {"p99_9", "99.9%"}} {
		switch text, whyUnknown := percentileParts(p, x.name); {
		case math.IsInf(p.Value(x.name), 1):
			failedShares = append(failedShares, x.share)
		case whyUnknown != "":
			out = append(out, x.share+" unknown: "+formatPercentile(p, x.name))
		case hasVerb:
			out = append(out, x.share+" within "+text)
		default:
			out = append(out, x.share+" completed within "+text)
			hasVerb = true
		}
	}

	if len(failedShares) > 0 {
		out = append(out, joinClauses(failedShares)+" not at all, because failed operations count as infinite")
	}
	out[0] = display.Capitalize(out[0])
	return out
}
