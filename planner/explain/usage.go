package explain

import (
	"cmp"
	"fmt"
	"math"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/workloads/display"
)

// usageSubjects names the amount that is measured, for each resource whose own name does not.
var usageSubjects = map[planfile.Resource]string{
	planfile.IndexMemory: "the index", planfile.Memory: "memory use", planfile.DeviceBytes: "the data on devices",
	planfile.DeviceIOPS: "the use of device IOPS", planfile.DeviceBandwidth: "the use of device bandwidth",
	planfile.CPU: "CPU use", planfile.Network: "network traffic", planfile.Packets: "the packet rate",
	planfile.Endurance: "the number of drive writes a day", planfile.ShardSize: "the largest shard", planfile.Cost: "the bill",
}

// usageText quotes the use of a resource beside its limit. Every sentence that compares the two is made here.
func usageText(pl *plan.Planner, u plan.Usage) string {
	name, when := u.Resource.Name(), describeState(pl, u.State, u.Resource)
	need, allowed := formatAmount(u.Unit, u.Need()), formatAmount(u.Unit, u.Allowed())
	switch {
	case u.Resource == planfile.Redundancy:
		return "some data is unavailable" + when
	case math.IsInf(u.Utilization, 0) && u.Resource.IsLatency():
		return name + " has no bound" + when + ", because the server is saturated"
	case math.IsInf(u.Utilization, 0):
		return name + " is needed, but the server has none available" + when
	case !(u.Allowed() > 0) || need == allowed: // there are no amounts, or rounding hides their difference
		return fmt.Sprintf("%s is at %s of its limit%s", name, display.Percent(u.Utilization), when)
	}

	switch _, isSharded := pl.Store.(store.Sharder); {
	case u.Resource == planfile.CPU && isSharded:
		need += " of a shard's core"
	case !isTarget(u.Resource) && u.Unit != plan.Share:
		need += " per server"
	}
	subject := cmp.Or(usageSubjects[u.Resource], name)
	if u.Resource == planfile.CPU && pl.EstimatesCurrentCPU() && pl.CurrentCluster.CPUUsed == 0 {
		subject = "estimated " + subject
	}
	relation := "within"
	if u.Utilization > 1+plan.UtilizationEpsilon {
		relation = "above"
	}
	return fmt.Sprintf("%s is %s, %s %s", subject, need, relation, joinWords(limitText(u), ",", when))
}

// isTarget reports whether the limit of a resource is a requirement, and not a part of a server.
func isTarget(r planfile.Resource) bool {
	return r.IsLatency() || r == planfile.Cost || r == planfile.ShardSize || r == planfile.Endurance
}

// limitText names the limit of a usage, and the capacity from which it follows.
func limitText(u plan.Usage) string {
	allowed, capacity := formatAmount(u.Unit, u.Allowed()), formatAmount(u.Unit, u.Capacity)
	if u.Resource == planfile.Memory || u.Resource == planfile.IndexMemory {
		capacity += " usable"
	}

	text := "the limit of " + allowed
	switch {
	case u.Limit == 1 && !isTarget(u.Resource):
		text = "the capacity of " + capacity
	case u.Limit < 1 && u.Unit != plan.Share:
		text += " (" + display.Percent(u.Limit) + " of " + capacity + ")"
	}
	if u.IsAssumed {
		return text + " on assumed hardware"
	}
	return text
}

// formatAmount formats an amount of a resource with its unit.
func formatAmount(unit plan.Unit, v float64) string {
	switch unit {
	case plan.Bytes:
		return display.Bytes(v)
	case plan.BytesPerSec:
		if gigabits := v * 8 / 1e9; gigabits >= 1 {
			return display.Number(gigabits) + " Gb/s"
		}
		return formatLinkRate(v)
	case plan.Cores:
		return CountWithNoun(fmt.Sprintf("%.3g", v), "cores")
	case plan.Seconds:
		return display.Seconds(v)
	case plan.Count:
		return display.Number(v)
	case plan.USDPerMonth:
		return display.Dollars(v) + " a month"
	}
	return display.Percent(v)
}

// termNames describes each plan.Term whose key does not say enough.
var termNames = map[string]string{
	"packets":           "packets a second, one in each direction for each batch",
	"wear":              "drive writes a day, with defragmentation",
	"requests_in":       "requests received",
	"writes_in":         "writes received",
	"forwarded":         "forwarded requests",
	"responses_out":     "responses sent",
	"replicas_out":      "writes sent to replicas",
	"xdr_out":           "writes sent to other clusters",
	"index":             "index entries",
	"flash_index":       "records that the index displaces",
	"reads":             "reads a second",
	"device_writes":     "writes a second, with defragmentation",
	"contention":        "contention between reads and writes",
	"writes":            "writes a second",
	"replica_writes":    "replica writes a second",
	"batches":           "batches a second",
	"data":              "record data",
	"forwarding":        "forwarding for Redis clients",
	"idle":              "wake-ups and idle work",
	"namespace_bytes":   "memory of the largest namespace",
	"namespace_records": "records of the largest namespace",
	"processes":         "processes, each with its shard, backlog and connections",
	"fork":              "pages that a fork copies",
	"buffers":           "synchronization buffers",
	"reserve":           "covered by the service's reserve",
	"thread":            "the busiest thread of the busiest shard",
	"syncs":             "syncs a second",
	"log":               "the log and its compaction",
	"fsync":             "its wait for fsync",
	"vcpu":              "all processes, per vCPU",
	"aof":               "append-only files and their rewrites",
	"keys":              "keys of one shard",
	"largest_key":       "the largest key",
}

// BottleneckCalculation lists the terms of the candidate's busiest resource, and divides their sum by the limit.
func BottleneckCalculation(pl *plan.Planner, c *plan.Candidate) []string {
	state, resource, _ := pl.Busiest(c)
	u, terms := pl.Breakdown(c, state, resource)
	if len(terms) == 0 {
		return nil
	}

	var lines sentences
	lines.addf("Calculation of %s%s, for the busiest server, with every input at its median:", resource.Name(), describeState(pl, state, resource))
	for _, t := range terms {
		sign, each := "+", ""
		if t.Amount < 0 {
			sign = "-"
		}
		switch {
		case t.Items <= 0:
		case u.Unit == plan.Cores:
			each = fmt.Sprintf(" (%s x %.3g us)", display.Number(t.Items), t.Amount/t.Items*1e6)
		case u.Unit == plan.Share:
			each = " (" + display.Number(t.Items) + ")"
		default:
			each = " (" + display.Number(t.Items) + " x " + formatAmount(u.Unit, t.Amount/t.Items) + ")"
		}
		lines.addf("%s %10s  %s%s", sign, formatAmount(u.Unit, math.Abs(t.Amount)), cmp.Or(termNames[t.Name], t.Name), each)
	}
	lines.addf("= %10s  which is %s of %s", formatAmount(u.Unit, u.Need()), display.Percent(u.Utilization), limitText(u))
	return lines
}
