package observe

import (
	"cmp"
	"math"
	"slices"

	"headroom/loadgen/serverinfo"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// minTopCommandTime is the share of a process's time below which its most expensive command is not reported.
const minTopCommandTime = 0.01

// recordSaturation records the worst levels and the total events of the processes. A level is the use of something that has
// a limit, such as connections. It derives the most expensive command from the processes' rates, and
// the limits of the replicas from their LimitBytes, Connections.Limit and ReplicationID.
func (o *Observation) recordSaturation(list []Process) {
	all := &o.CurrentCluster.Saturation
	for i := range list {
		p := &list[i].Saturation
		all.Connections = CloserToLimit(all.Connections, p.Connections)
		all.ClientBuffer = CloserToLimit(all.ClientBuffer, p.ClientBuffer)
		all.ClientMemory = max(all.ClientMemory, p.ClientMemory)
		all.ReplicaLag = CloserToLimit(all.ReplicaLag, p.ReplicaLag)
		all.ReplicaDelay = max(all.ReplicaDelay, p.ReplicaDelay)
		all.HistorySeconds = max(all.HistorySeconds, p.HistorySeconds)

		AddEvents(&all.RejectedWrites, p.RejectedWrites)
		AddEvents(&all.RejectedConnections, p.RejectedConnections)
		AddEvents(&all.Disconnects, p.Disconnects)
		AddEvents(&all.DelayedFsyncs, p.DelayedFsyncs)
		all.LongWaits = max(all.LongWaits, p.LongWaits)
		all.LongestWait = max(all.LongestWait, p.LongestWait)
		if !all.FullSyncs.Count.Known || p.FullSyncs.Count.Value > all.FullSyncs.Count.Value {
			all.FullSyncs = p.FullSyncs
		}
		all.PeakCPU = max(all.PeakCPU, p.PeakCPU)

		// The sum of the stalls is known only if every process reports its own.
		all.Stalls.Value += p.Stalls.Value
		all.Stalls.Known = p.Stalls.Known && (i == 0 || all.Stalls.Known)
		if stallSeverity(p) > stallSeverity(all) {
			all.StallShare = p.StallShare
			all.LongestStall, all.StallCommand = p.LongestStall, p.StallCommand
		}

		for c, us := range list[i].Rates {
			isTop := c.Class == ClassTime && us/1e6 > max(all.TopCommandTime, minTopCommandTime)
			if isTop && requirements.CommandPattern.MatchString(c.Name) {
				all.TopCommand, all.TopCommandTime = c.Name, us/1e6
			}
		}
	}

	all.ReplicaDataLimit = o.lowerReplicaLimit(list, func(p *Process) requirements.Reading {
		return requirements.Reading{Value: p.LimitBytes, Known: p.UsedBytes > 0}
	})
	all.ReplicaConnectionLimit = o.lowerReplicaLimit(list, func(p *Process) requirements.Reading { return p.Saturation.Connections.Limit })
}

// stallSeverity returns a score that ranks processes by their stalls during the watch, and then by their longest
// stall. The large factor puts a stall during the watch above the seconds of any earlier stall.
func stallSeverity(s *requirements.Saturation) float64 {
	return cmp.Or(1e9*s.StallShare, s.LongestStall)
}

// projectedLimitShare returns the share of its limit that a level will reach in an hour. A level without a limit is compared with
// a large constant, so that such levels can still be ranked.
func projectedLimitShare(l requirements.LimitUsage) float64 {
	const largeLimit = 1 << 30
	return (l.Used.Value + l.Growth + l.UnsteadyGrowth.P50) / cmp.Or(l.Limit.Value, largeLimit)
}

// CloserToLimit returns the level that will be closer to its limit in an hour.
func CloserToLimit(a, b requirements.LimitUsage) requirements.LimitUsage {
	if !a.Used.Known || (b.Used.Known && projectedLimitShare(b) > projectedLimitShare(a)) {
		return b
	}
	return a
}

// AddEvents adds the count of e to total, and keeps the time of the more recent event.
func AddEvents(total *requirements.Events, e requirements.Events) {
	total.Count.Value += e.Count.Value
	total.Count.Known = total.Count.Known || e.Count.Known
	total.SecondsSinceLast = LowestPositive(total.SecondsSinceLast, e.SecondsSinceLast)
}

// LowestPositive returns the lower of two values for which zero means none.
func LowestPositive(a, b float64) float64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// lowerReplicaLimit returns the lowest limit of a replica that is below the limit of its primary, or zero if there is
// none. The result is unknown if no replica could be compared.
func (o *Observation) lowerReplicaLimit(list []Process, limit func(*Process) requirements.Reading) (lowest requirements.Reading) {
	for i := range list {
		replica := &list[i]
		primary := slices.IndexFunc(list, func(p Process) bool { return !p.IsReplica && p.ReplicationID == replica.ReplicationID })
		if !replica.IsReplica || primary < 0 || !limit(replica).Known || !limit(&list[primary]).Known {
			continue
		}
		lowest.Known = true
		if own := limit(replica).Value; own > 0 && own < cmp.Or(limit(&list[primary]).Value, math.Inf(1)) {
			lowest.Value = LowestPositive(lowest.Value, own)
			o.addAffectedServer(string(planfile.CheckReplicaLimits), replica.Addr)
		}
	}
	return lowest
}

// ReadingOf returns a statistic, which is unknown if the server does not report it.
func ReadingOf(t serverinfo.Table, key string) requirements.Reading {
	v := t.Number(key)
	return requirements.Reading{Value: max(v, 0), Known: v >= 0}
}
