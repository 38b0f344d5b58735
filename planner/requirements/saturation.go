package requirements

import (
	"regexp"

	"headroom/planner/model"
)

// Saturation holds the measurements of the limits at which a server can fail, other than its memory and its average
// load. Each level is that of the process which is closest to the limit, and each count is the sum over all processes.
type Saturation struct {
	Connections LimitUsage
	// ClientBuffer is the largest output or query buffer of a client that is not a replica, in bytes.
	ClientBuffer LimitUsage
	// ClientMemory is the bytes that all of those clients hold together.
	ClientMemory float64
	// ReplicaLag is the bytes that the slowest replica has not acknowledged. Its limit is that of the replica's output
	// buffer. ReplicaDelay is a lower bound of the age of those bytes, in seconds.
	ReplicaLag   LimitUsage
	ReplicaDelay float64
	// ReplicaDataLimit and ReplicaConnectionLimit are the lowest limits of a replica that are below those of its
	// primary. A known value of zero means that no replica has a lower limit.
	ReplicaDataLimit, ReplicaConnectionLimit Reading

	// HistorySeconds is the number of seconds that the events cover: the uptime, or the span of a monitoring history.
	HistorySeconds                      float64
	RejectedWrites, RejectedConnections Events
	// Disconnects counts the clients that were closed because of the size of their buffers.
	Disconnects Events
	// FullSyncs is the highest number of full synchronizations of any primary, not counting each replica's first one.
	FullSyncs Events

	// PeakCPU is the number of cores that the busiest process used at its peak. Zero is unknown.
	PeakCPU float64
	// TopCommand is the command in which a process spends most time, and TopCommandTime is the seconds per second that
	// it spends there.
	TopCommand     string
	TopCommandTime float64

	// Stalls counts the commands of the last day that blocked a server. LongestStall is the seconds that the slowest
	// took, and StallCommand is its name. StallShare is the share of the watch during which they blocked one server.
	Stalls                   Reading
	LongestStall, StallShare float64
	StallCommand             string

	// LongWaits is the highest number of times that one server kept the observation waiting for StallSeconds or more.
	// Each server is read once a second. LongestWait is the longest of those waits, in seconds.
	LongWaits, LongestWait float64
	// DelayedFsyncs counts the writes to the append-only file that found an fsync still running after 2 s.
	DelayedFsyncs Events
}

// Reading is a measurement for which zero differs from unknown. The zero value is unknown.
type Reading struct {
	Value float64
	Known bool
}

// KnownReading returns a known reading.
func KnownReading(value float64) Reading { return Reading{value, true} }

// LimitUsage is a quantity that a server limits.
type LimitUsage struct {
	Used   Reading
	Limit  Reading // a known value of zero means no limit
	Growth float64 // per hour; zero unless the growth is steady
	// UnsteadyGrowth is the range of a growth per hour that cannot be told from noise. Its low end is zero.
	UnsteadyGrowth model.Estimate
}

// Forecast returns when the level reaches a limit. watched is the seconds over which the growth was measured.
func (l LimitUsage) Forecast(limit, watched float64) Forecast {
	return newForecast(l.Used.Value, limit, addGrowth(model.Exact(l.Growth), l.UnsteadyGrowth), watched)
}

// Events counts the failures of one kind during Saturation.HistorySeconds.
type Events struct {
	Count            Reading
	SecondsSinceLast float64 // an upper bound of the seconds since the last one; zero is unknown
}

// CommandPattern matches the name of a command, such as client|list, or no name.
var CommandPattern = regexp.MustCompile(`^[\w.|-]{0,64}$`)

// StallSeconds is the time from which a command counts as a stall.
const StallSeconds = 0.1
