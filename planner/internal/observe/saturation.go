package observe

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"headroom/planner/requirements"
)

// minTopCommandTime is the share of a process's time below which no command is worth naming.
const minTopCommandTime = 0.01

// recordSaturation records the worst levels and the total events of the processes. It derives the top command from
// their rates, and the limits of the replicas from their limitBytes, Connections.Limit and replicationID.
func (s *Seen) recordSaturation(list []process) {
	all := &s.Today.Saturation
	for i := range list {
		p := &list[i].saturation
		all.Connections = closerToLimit(all.Connections, p.Connections)
		all.ClientBuffer = closerToLimit(all.ClientBuffer, p.ClientBuffer)
		all.ClientMemory = max(all.ClientMemory, p.ClientMemory)
		all.ReplicaLag = closerToLimit(all.ReplicaLag, p.ReplicaLag)
		all.ReplicaDelay = max(all.ReplicaDelay, p.ReplicaDelay)
		all.History = max(all.History, p.History)
		addEvents(&all.RejectedWrites, p.RejectedWrites)
		addEvents(&all.RejectedConnections, p.RejectedConnections)
		addEvents(&all.Disconnects, p.Disconnects)
		if !all.FullSyncs.Count.Known || p.FullSyncs.Count.Value > all.FullSyncs.Count.Value {
			all.FullSyncs = p.FullSyncs
		}
		all.PeakCPU = max(all.PeakCPU, p.PeakCPU)
		for c, us := range list[i].rates {
			isTop := c.class == classTime && us/1e6 > max(all.TopCommandTime, minTopCommandTime)
			if isTop && requirements.CommandPattern.MatchString(c.name) {
				all.TopCommand, all.TopCommandTime = c.name, us/1e6
			}
		}
	}
	all.ReplicaDataLimit = lowerReplicaLimit(list, func(p *process) requirements.Reading {
		return requirements.Reading{Value: p.limitBytes, Known: p.usedBytes > 0}
	})
	all.ReplicaConnectionLimit = lowerReplicaLimit(list, func(p *process) requirements.Reading { return p.saturation.Connections.Limit })
}

// closerToLimit returns the level that will take more of its limit in a day. Levels without a limit count as if it were
// largeLimit.
func closerToLimit(a, b requirements.Level) requirements.Level {
	const largeLimit = 1 << 30
	share := func(l requirements.Level) float64 {
		return (l.Used.Value + 24*l.Growth) / cmp.Or(l.Limit.Value, largeLimit)
	}
	if !a.Used.Known || b.Used.Known && share(b) > share(a) {
		return b
	}
	return a
}

func addEvents(total *requirements.Events, e requirements.Events) {
	total.Count.Value += e.Count.Value
	total.Count.Known = total.Count.Known || e.Count.Known
	total.Ago = lowestPositive(total.Ago, e.Ago)
}

// lowestPositive returns the lower of two values for which zero means none.
func lowestPositive(a, b float64) float64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// lowerReplicaLimit returns the lowest limit of a replica that is below the limit of its primary, or zero if there is
// none. The result is unknown if no replica could be compared.
func lowerReplicaLimit(list []process, limit func(*process) requirements.Reading) (lowest requirements.Reading) {
	for i := range list {
		replica := &list[i]
		j := slices.IndexFunc(list, func(p process) bool { return !p.isReplica && p.replicationID == replica.replicationID })
		if !replica.isReplica || j < 0 || !limit(replica).Known || !limit(&list[j]).Known {
			continue
		}
		lowest.Known = true
		if own := limit(replica).Value; own < cmp.Or(limit(&list[j]).Value, math.Inf(1)) {
			lowest.Value = lowestPositive(lowest.Value, own)
		}
	}
	return lowest
}

// writeSaturation writes the measurements for the checks of today's cluster.
func (w *requirementsWriter) writeSaturation(s *requirements.Saturation) {
	w.writeLevel("  connections", s.Connections, "", "of the process that is closest to its limit")
	w.writeLevel("  client-buffer", s.ClientBuffer, "B", "the largest of a client")
	w.writeNumber("  client-memory", Number{min(s.ClientMemory, requirements.MaxReading), "of all clients of a process"}, "B")
	w.writeLevel("  replica-lag", s.ReplicaLag, "B", "that the slowest replica has not acknowledged")
	w.writeNumber("  replica-delay", Number{math.Floor(min(s.ReplicaDelay, maxSeconds)), "at least"}, "s")
	w.writeReading("  lower-replica-data-limit", s.ReplicaDataLimit, "B", "0: no replica has less than its primary")
	w.writeReading("  lower-replica-connections-limit", s.ReplicaConnectionLimit, "", "0: no replica has less than its primary")
	w.writeNumber("  history", Number{min(s.History, maxSeconds), "the time that the past events cover"}, "s")
	w.writeEvents("  past-rejected-writes", s.RejectedWrites, "in that time")
	w.writeEvents("  past-rejected-connections", s.RejectedConnections, "in that time")
	w.writeEvents("  past-disconnects", s.Disconnects, "of clients whose buffers were too large")
	w.writeEvents("  past-full-syncs", s.FullSyncs, "without the first of each replica")
	if s.PeakCPU > 0 {
		w.writeLine("  peak-cores: "+formatSignificant(s.PeakCPU, 3), "by the busiest process")
	}
	if s.TopCommand != "" {
		w.writeLine(fmt.Sprintf("  top-command: %q", s.TopCommand), "the command that takes most time")
		w.writeShare("  top-command-time", min(s.TopCommandTime, 1), "of the time of its process")
	}
}

// maxSeconds bounds the durations that a server reports. It is about 30 years.
const maxSeconds = 1e9

func (w *requirementsWriter) writeReading(key string, r requirements.Reading, unit, comment string) {
	if r.Known {
		w.writeLine(fmt.Sprintf("%s: %.0f%s", key, min(r.Value, requirements.MaxReading), unit), comment)
	}
}

func (w *requirementsWriter) writeLevel(key string, l requirements.Level, unit, comment string) {
	if !l.Used.Known {
		return
	}
	w.writeReading(key, l.Used, unit, comment)
	w.writeReading(key+"-limit", l.Limit, unit, "as configured; 0: none")
	w.writeNumber(key+"-growth-per-hour", Number{min(l.Growth, requirements.MaxReading), "its steady trend"}, unit)
}

func (w *requirementsWriter) writeEvents(key string, e requirements.Events, comment string) {
	w.writeReading(key, e.Count, "", comment)
	if e.Count.Value > 0 {
		w.writeNumber(key+"-ago", Number{min(e.Ago, maxSeconds), "at most, since the last one"}, "s")
	}
}
