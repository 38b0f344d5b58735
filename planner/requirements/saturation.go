package requirements

import (
	"math"
	"regexp"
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
}

// TimeUntil returns the seconds until the level reaches a value, or +Inf if it does not grow.
func (l LimitUsage) TimeUntil(value float64) float64 {
	switch {
	case l.Used.Value >= value:
		return 0
	case l.Growth == 0:
		return math.Inf(1)
	}
	return 3600 * (value - l.Used.Value) / l.Growth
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
