package explain

import (
	"fmt"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// minProbabilityDrop is the smallest fall in probability that ProbabilityDropNote reports. A smaller fall is sampling noise.
const minProbabilityDrop = 0.005

// ProbabilityDropNote reports a node count that is less likely to be enough than a smaller one, and is otherwise empty. That
// happens when the larger cluster's placement is more uneven after a failure.
func ProbabilityDropNote(p *planfile.Plan) string {
	for i := 1; i < len(p.ProbabilityCurve); i++ {
		smaller, larger := p.ProbabilityCurve[i-1], p.ProbabilityCurve[i]
		if larger.PFeasible < smaller.PFeasible-minProbabilityDrop {
			return fmt.Sprintf("%d servers are less likely to be enough than %d, because the data of %d servers is spread less evenly after a failure; check a server count with reverse --servers before you grow to it",
				larger.Nodes, smaller.Nodes, larger.Nodes)
		}
	}
	return ""
}

// FormatFrequency formats a mean time between events, such as "once in 5,100 years".
func FormatFrequency(years float64) string {
	return "once in " + display.Years(years)
}

// TradeOffNote explains the risk in a table of redundancy options.
func TradeOffNote(rows []planfile.RedundancyTradeOff) string {
	text := "The risk columns count independent server failures only. A cluster in one zone is down, and may lose data, " +
		"whenever that zone fails."
	if slices.ContainsFunc(rows, func(r planfile.RedundancyTradeOff) bool { return r.Copies > 1 }) {
		text += " Tolerating two servers needs three replicas."
	}
	return text
}

// GrowthStep describes how to expand a cluster that has become too small. oldNodes is its current number of nodes. extended
// is the same cluster with more nodes, and replacement is a cheaper cluster, or nil.
func GrowthStep(pl *plan.Planner, oldNodes int, extended, replacement *plan.Candidate) string {
	more := "add " + display.Plural(extended.Layout.Nodes-oldNodes, "server")
	switch {
	case replacement == nil && extended.Feasible:
		return more
	case replacement == nil:
		return fmt.Sprintf("no cluster is enough; plan with horizon-months=%.0f lists the changes that would help", pl.Req.HorizonMonths)
	}
	text := fmt.Sprintf("replace the cluster with %d x %s", replacement.Layout.Nodes, replacement.MachineType.Name)
	if extended.Feasible {
		text += fmt.Sprintf(" (the alternative, %s, costs %s)", more, formatMonthly(extended, extended.TotalUSDPerHour()))
	}
	return text
}

// ResourceAmount formats extra capacity in the resource's own unit, such as "2.0 vCPU per server". more is the extra
// capacity as a fraction of the current capacity.
func ResourceAmount(pl *plan.Planner, t *catalog.MachineType, resource planfile.Resource, more float64) string {
	switch resource {
	case planfile.IndexMemory, planfile.Memory:
		return display.Bytes(pl.UsableMemory(t)*more) + " of memory per server"
	case planfile.DeviceBytes:
		return display.Bytes(t.TotalDeviceBytes()*more) + " of device per server"
	case planfile.DeviceIOPS:
		return display.Thousands(math.Ceil(t.ReadIOPS*more)) + " read IOPS per server, and write IOPS in proportion"
	case planfile.DeviceBandwidth:
		if pl.MedianDemand.FlashStoredBytes == 0 {
			return display.Percent(more) + " of the disk's write bandwidth"
		}
		read, _ := t.DeviceBandwidth()
		return fmt.Sprintf("%.3g MB/s of read bandwidth per server, and write bandwidth in proportion", read*more/1e6)
	case planfile.CPU:
		return fmt.Sprintf("%.1f vCPU per server", t.VCPU*more)
	case planfile.Network:
		return fmt.Sprintf("%.3g Gbps per server", t.BaselineBandwidthRange().P50*more*8/1e9)
	case planfile.NamespaceSize:
		return "by dividing the largest namespace"
	case planfile.SerialSection:
		return "in the busiest serial section"
	case planfile.Packets:
		return display.Number(t.PacketRateRange().P50*more) + " packets a second per server"
	case planfile.Durability:
		return fmt.Sprintf("a target of %.1f instead of %.1f nines",
			pl.Req.Targets.Durability-math.Log10(1+more), pl.Req.Targets.Durability)
	case planfile.Availability:
		return fmt.Sprintf("%s more downtime a year", display.Seconds(pl.Req.Targets.DowntimePerYear*more))
	case planfile.Cost:
		return fmt.Sprintf("$%.2f an hour more", pl.MedianDemand.Budget*more)
	case planfile.Endurance:
		k := pl.MedianMachine(t)
		return fmt.Sprintf("%.2g drive writes per day more", pl.MedianDemand.Limits.AllowedWear(&k)*more)
	case planfile.Migration:
		return fmt.Sprintf("%s more time to rebuild", display.Seconds(pl.Req.Targets.Rebuild*more))
	}
	return "a store.max-shard-size of " + display.Bytes(pl.Req.Store.MaxShardSize*(1+more)) // no other resource has a shadow price
}

// FormatMonths formats a duration given in months; nil means more than ten years. It rounds down, so that it never overstates
// the time that is left.
func FormatMonths(months *float64) string {
	const daysPerMonth = model.HoursPerYear / 24 / 12
	switch {
	case months == nil:
		return "more than ten years"
	case *months*daysPerMonth < 1:
		return "less than a day"
	case *months < 1:
		return display.Plural(int(*months*daysPerMonth), "day")
	}
	return fmt.Sprintf("%.1f months", math.Floor(*months*10)/10)
}
