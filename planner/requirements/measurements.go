package requirements

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"headroom/planner/model"
)

// measurement is a key of the today section that observe writes.
type measurement struct {
	key     string
	value   any // a *float64, *Reading, *model.Estimate, *bool, or the *string of a command
	kind    numberKind
	comment string
}

// measurements lists the measurements of c, in the order of a file. It defines how they are both read and written.
// The reference of the keys has the comment on an entry, or else the comment that is written.
func (c *CurrentCluster) measurements() []measurement {
	const growth = "low, likely and high"
	a := &c.MemoryBreakdown
	return append([]measurement{
		{"data-used", &c.DataUsed, kindSize, "of the fullest process"},
		{"data-limit", &c.DataLimit, kindSize, "where that process evicts or stops writes"},
		{"others-used", &c.OtherPrimariesFill, kindFraction, "of their limits, by the other primaries at most"},
		{"max-item-size", &c.MaxItemSize, kindSize, "item_size_max of its settings"},
		{"data-peak", &c.DataPeak, kindSize, "the highest use of that process"},
		{"data-growth-per-hour", &c.DataGrowth, kindSize, growth}, // of data-used: [low, likely, high]
		{"data-ceiling", &c.GrowthCeilingBytes, kindSize, "where the growth of the keys with a TTL ends"},
		{"expiring-keys", &a.ExpiringKeyBytes, kindSize, "the part of data-used in keys with a TTL"},
		{"persistent-keys", &a.PersistentKeyBytes, kindSize, "in keys without a TTL"},
		{"counted-buffers", &a.Buffers, kindSize, "in buffers"},
		{"overhead", &a.Overhead, kindSize, "the rest of data-used"},
		{"cached-scripts", &a.Scripts, kindSize, "the part of overhead in cached scripts"},
		{"script-growth-per-hour", &a.ScriptGrowth, kindSize, growth}, // of cached-scripts: [low, likely, high]
		{"divided-by-key-count", &a.EstimatedByKeyCount, kindPlain, "keys with and without a TTL are assumed to have the same size"},
		{"persistent-growth-per-hour", &a.PersistentGrowth, kindSize, growth}, // of persistent-keys: [low, likely, high]
		{"buffer-growth-per-hour", &a.BufferGrowth, kindSize, growth},         // of the clients' buffers: [low, likely, high]
		{"queue", &a.ServesQueue, kindPlain, "clients take jobs with commands such as BRPOP"},
		{"resident", &c.Resident, kindSize, "of the largest process"},
		{"fragmentation", &c.Fragmentation, kindSize, "resident, but not allocated"},
		{"script-memory", &c.ScriptMemory, kindSize, "the part of fragmentation that Lua holds"},
		{"buffers", &c.Buffers, kindSize, "for clients, replication and the AOF, at their highest"},
		{"fork-copied", &c.ForkCopiedBytes, kindSize, "by the last fork"},
		{"fork-time", &c.ForkTime, kindSeconds, "of the last fork"},

		{"watched", &c.WatchedSeconds, kindSeconds, "the time over which rates and growth were measured"},
		{"cores-used", &c.CPUUsed, kindPlain, "by the busiest process"},
		{"network-bytes-per-second", &c.NetworkUsed, kindSize, "of the busiest process, in the busier direction"},
		{"rejected-writes", &c.RejectedWrites, kindRate, "included in the writes below"}, // their rate, which the namespaces' writes include
		{"hits", &c.Hits, kindRate, "without the lookups of observe"},
		{"misses", &c.Misses, kindRate, "without the lookups of observe"},
		{"evictions", &c.Evictions, kindRate, "of all servers"},
		{"evicted-after", &c.EvictionAgeSeconds, kindSeconds, "keys divided by evictions"}, // the time for which a key stays in a full cache
		{"evicted-ttl", &c.EvictedTTL, kindSeconds, "the typical TTL in the sample"},
		{"evicting", &c.Evicting, kindPlain, "the cache is full; the records below are only those that fit"},
	}, c.Saturation.measurements()...)
}

func (s *Saturation) measurements() []measurement {
	const limit, trend = "as configured; 0: none", "its steady trend"
	const unsteady = "low, likely and high; it may be noise"
	const ago, noLowerLimit = "at most, since the last one", "0: no replica has less than its primary"
	return []measurement{
		{"connections", &s.Connections.Used, kindPlain, "of the process that is closest to its limit"},
		{"connections-limit", &s.Connections.Limit, kindPlain, limit},                                // such as maxclients; 0: none
		{"connections-growth-per-hour", &s.Connections.Growth, kindPlain, trend},                     // the steady trend of connections
		{"connections-unsteady-growth-per-hour", &s.Connections.UnsteadyGrowth, kindPlain, unsteady}, // a trend that may be noise
		{"client-buffer", &s.ClientBuffer.Used, kindSize, "the largest of a client"},
		{"client-buffer-limit", &s.ClientBuffer.Limit, kindSize, limit},                                // the limit of a client's buffer; 0: none
		{"client-buffer-growth-per-hour", &s.ClientBuffer.Growth, kindSize, trend},                     // the steady trend of client-buffer
		{"client-buffer-unsteady-growth-per-hour", &s.ClientBuffer.UnsteadyGrowth, kindSize, unsteady}, // a trend that may be noise
		{"client-memory", &s.ClientMemory, kindSize, "of all clients of a process"},
		{"replica-lag", &s.ReplicaLag.Used, kindSize, "that the slowest replica has not acknowledged"},
		{"replica-lag-limit", &s.ReplicaLag.Limit, kindSize, limit},                                // of the replica's output buffer; 0: none
		{"replica-lag-growth-per-hour", &s.ReplicaLag.Growth, kindSize, trend},                     // the steady trend of replica-lag
		{"replica-lag-unsteady-growth-per-hour", &s.ReplicaLag.UnsteadyGrowth, kindSize, unsteady}, // a trend that may be noise
		{"replica-delay", &s.ReplicaDelay, kindSeconds, "at least"},                                // the least age of the bytes of replica-lag
		{"lower-replica-data-limit", &s.ReplicaDataLimit, kindSize, noLowerLimit},                  // a replica's limit, if below its primary's; 0: none
		{"lower-replica-connections-limit", &s.ReplicaConnectionLimit, kindPlain, noLowerLimit},    // the same for connections
		{"history", &s.HistorySeconds, kindSeconds, "the time that the past events cover"},
		{"past-rejected-writes", &s.RejectedWrites.Count, kindPlain, "in that time"}, // their number during history
		{"past-rejected-writes-ago", &s.RejectedWrites.SecondsSinceLast, kindSeconds, ago},
		{"past-rejected-connections", &s.RejectedConnections.Count, kindPlain, "in that time"}, // their number during history
		{"past-rejected-connections-ago", &s.RejectedConnections.SecondsSinceLast, kindSeconds, ago},
		{"past-disconnects", &s.Disconnects.Count, kindPlain, "of clients whose buffers were too large"},
		{"past-disconnects-ago", &s.Disconnects.SecondsSinceLast, kindSeconds, ago},
		{"past-full-syncs", &s.FullSyncs.Count, kindPlain, "without the first of each replica"},
		{"past-full-syncs-ago", &s.FullSyncs.SecondsSinceLast, kindSeconds, ago},
		{"past-delayed-fsyncs", &s.DelayedFsyncs.Count, kindPlain, "of the append-only file, by 2 s or more"},
		{"past-delayed-fsyncs-ago", &s.DelayedFsyncs.SecondsSinceLast, kindSeconds, ago},
		{"peak-cores", &s.PeakCPU, kindPlain, "by the busiest process"},
		{"top-command", &s.TopCommand, kindPlain, "the command that takes most time"},
		{"top-command-time", &s.TopCommandTime, kindFraction, "of the time of its process"},
		{"stalls", &s.Stalls, kindPlain, "slow commands of the last day"}, // commands of the last day that took 100 ms or more
		{"longest-stall", &s.LongestStall, kindSeconds, "of those"},       // the duration of the slowest of stalls
		{"stall-command", &s.StallCommand, kindPlain, "the slowest"},      // the command of longest-stall
		{"stall-share", &s.StallShare, kindFraction, "of the watch, on one server"},
		{"long-waits", &s.LongWaits, kindPlain, "readings of one server that took 100 ms longer than usual"},
		{"longest-wait", &s.LongestWait, kindSeconds, "of those"}, // the duration of the slowest of long-waits
	}
}

// maxMeasurement bounds every measurement.
const maxMeasurement = 1e18

// unknownReading is the text of a Reading that is not known.
const unknownReading = "unknown"

// text returns the value, with its numbers in the given format.
func (m measurement) text(format func(float64) string) string {
	switch v := m.value.(type) {
	case *float64:
		return format(*v)
	case *Reading:
		return ifElse(v.Known, format(v.Value), unknownReading)
	case *model.Estimate:
		return format(v.P10) + ", " + format(v.P50) + ", " + format(v.P90)
	case *bool:
		return strconv.FormatBool(*v)
	}
	return *m.value.(*string)
}

func (m measurement) set(s string) (err error) {
	switch v := m.value.(type) {
	case *float64:
		return parseBounded(v, m.kind, maxMeasurement, s)
	case *Reading:
		*v = Reading{Known: s != unknownReading}
		if v.Known {
			err = parseBounded(&v.Value, m.kind, maxMeasurement, s)
		}
	case *model.Estimate:
		*v, err = m.kind.parseEstimate(s)
	case *bool:
		return boolField("", v).set(s)
	case *string:
		*v, err = patternParser(CommandPattern, "the name of a command")(s)
	}
	return err
}

// measurementFields returns a field for each measurement. None is numeric, because the Monte Carlo analysis would sample it.
func (c *CurrentCluster) measurementFields() (list []field) {
	for _, m := range c.measurements() {
		list = append(list, field{
			name:     "today." + m.key,
			get:      func() string { return m.text(m.kind.format) },
			set:      m.set,
			optional: !slices.Contains([]string{"data-used", "data-limit", "cores-used", "evicting"}, m.key),
		})
	}
	return list
}

// EachMeasurement calls write with the YAML line and the explanation of each measurement that is set.
func (c *CurrentCluster) EachMeasurement(write func(line, comment string)) {
	unset := new(CurrentCluster).measurements()
	for i, m := range c.measurements() {
		text := m.text(m.kind.formatRounded)
		if text == unset[i].text(m.kind.formatRounded) {
			continue
		}
		switch m.value.(type) {
		case *model.Estimate:
			text = "[" + text + "]"
		case *string:
			text = strconv.Quote(text)
		}
		write(m.key+": "+text, m.comment)
	}
}

// formatRounded formats a measured number, with whole bytes and otherwise at least three digits.
func (k numberKind) formatRounded(v float64) string {
	switch v = min(v, maxMeasurement); {
	case k == kindFraction:
		return FormatSignificant(100*min(v, 1), 3) + "%"
	case k == kindSize:
		return k.format(math.Ceil(v))
	case v >= 100:
		return k.format(math.Round(v))
	}
	unit := strings.TrimPrefix(k.format(0), "0")
	return FormatSignificant(v, 3) + unit
}

// FormatSignificant formats v with about the given number of significant digits. The result has no exponent and never has
// three decimals, which could be read as thousands.
func FormatSignificant(v float64, digits int) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', digits, 64), 64)
	return avoidThreeDecimals(kindPlain.format(rounded))
}
