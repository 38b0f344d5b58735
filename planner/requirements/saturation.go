package requirements

import (
	"math"
	"regexp"
	"slices"
)

// Saturation holds the measurements of the limits that can end a server, besides its memory and its average load. Each
// level is that of the process which is closest to the limit, and each count is the sum of all processes.
type Saturation struct {
	Connections Level
	// ClientBuffer is the largest output or query buffer of a client that is not a replica, in bytes.
	ClientBuffer Level
	// ClientMemory is the bytes that all of those clients hold together.
	ClientMemory float64
	// ReplicaLag is the bytes that the slowest replica has not acknowledged. Its limit is that of the replica's output
	// buffer. ReplicaDelay is a lower bound of the age of those bytes, in seconds.
	ReplicaLag   Level
	ReplicaDelay float64
	// ReplicaDataLimit and ReplicaConnectionLimit are the lowest limits of a replica that are below those of its
	// primary. A known value of zero means that no replica has a lower limit.
	ReplicaDataLimit, ReplicaConnectionLimit Reading

	// History is the number of seconds that the events cover: the uptime, or the span of a monitoring history.
	History                             float64
	RejectedWrites, RejectedConnections Events
	// Disconnects counts the clients that were closed because of the size of their buffers.
	Disconnects Events
	// FullSyncs counts the full synchronizations of the primary that had most, without the first one of each replica.
	FullSyncs Events

	// PeakCPU is the number of cores that the busiest process used at its peak. Zero is unknown.
	PeakCPU float64
	// TopCommand is the command in which a process spends most time, and TopCommandTime is the seconds per second that
	// it spends there.
	TopCommand     string
	TopCommandTime float64
}

// Reading is a measurement for which zero differs from unknown. The zero value is unknown.
type Reading struct {
	Value float64
	Known bool
}

// Measured returns a known reading.
func Measured(value float64) Reading { return Reading{value, true} }

// Level is a quantity that a server limits.
type Level struct {
	Used   Reading
	Limit  Reading // a known value of zero means no limit
	Growth float64 // per hour; zero unless the growth is steady
}

// TimeUntil returns the seconds until the level reaches a value, or +Inf if it does not grow.
func (l Level) TimeUntil(value float64) float64 {
	switch {
	case l.Used.Value >= value:
		return 0
	case l.Growth == 0:
		return math.Inf(1)
	}
	return 3600 * (value - l.Used.Value) / l.Growth
}

// Events counts the failures of one kind during Saturation.History.
type Events struct {
	Count Reading
	Ago   float64 // an upper bound of the seconds since the last one; zero is unknown
}

// CommandPattern matches the name of a command, such as client|list, or no name.
var CommandPattern = regexp.MustCompile(`^[\w.|-]{0,64}$`)

var saturationFields = markOptional(slices.Concat(
	levelFields("today.connections", kindPlain, func(s *Saturation) *Level { return &s.Connections }),
	levelFields("today.client-buffer", kindSize, func(s *Saturation) *Level { return &s.ClientBuffer }),
	levelFields("today.replica-lag", kindSize, func(s *Saturation) *Level { return &s.ReplicaLag }),
	eventFields("today.past-rejected-writes", func(s *Saturation) *Events { return &s.RejectedWrites }),
	eventFields("today.past-rejected-connections", func(s *Saturation) *Events { return &s.RejectedConnections }),
	eventFields("today.past-disconnects", func(s *Saturation) *Events { return &s.Disconnects }),
	eventFields("today.past-full-syncs", func(s *Saturation) *Events { return &s.FullSyncs }),
	[]field[Requirements]{
		saturationField("today.client-memory", kindSize, func(s *Saturation) *float64 { return &s.ClientMemory }),
		saturationField("today.replica-delay", kindSeconds, func(s *Saturation) *float64 { return &s.ReplicaDelay }),
		readingField("today.lower-replica-data-limit", kindSize, func(s *Saturation) *Reading { return &s.ReplicaDataLimit }),
		readingField("today.lower-replica-connections-limit", kindPlain, func(s *Saturation) *Reading { return &s.ReplicaConnectionLimit }),
		saturationField("today.history", kindSeconds, func(s *Saturation) *float64 { return &s.History }),
		saturationField("today.peak-cores", kindPlain, func(s *Saturation) *float64 { return &s.PeakCPU }),
		patternField("today.top-command", CommandPattern, "the name of a command",
			func(r *Requirements) *string { return &r.Today.Saturation.TopCommand }),
		saturationField("today.top-command-time", kindFraction, func(s *Saturation) *float64 { return &s.TopCommandTime }),
	})...)

// MaxReading is the largest value of a field of Saturation.
const MaxReading = 1e18

func saturationField(name string, k numberKind, at func(*Saturation) *float64) field[Requirements] {
	return floatField(name, k, MaxReading, func(r *Requirements) *float64 { return at(&r.Today.Saturation) })
}

// readingField returns a field that holds a number or "unknown".
func readingField(name string, k numberKind, at func(*Saturation) *Reading) field[Requirements] {
	const unknown = "unknown"
	number := saturationField(name, k, func(s *Saturation) *float64 { return &at(s).Value })
	get := func(r *Requirements) string {
		return ifElse(at(&r.Today.Saturation).Known, number.get(r), unknown)
	}
	return field[Requirements]{name: name, get: get, set: func(r *Requirements, s string) error {
		*at(&r.Today.Saturation) = Reading{Known: s != unknown}
		if s == unknown {
			return nil
		}
		return number.set(r, s)
	}}
}

func levelFields(name string, k numberKind, at func(*Saturation) *Level) []field[Requirements] {
	return []field[Requirements]{
		readingField(name, k, func(s *Saturation) *Reading { return &at(s).Used }),
		readingField(name+"-limit", k, func(s *Saturation) *Reading { return &at(s).Limit }),
		saturationField(name+"-growth-per-hour", k, func(s *Saturation) *float64 { return &at(s).Growth }),
	}
}

func eventFields(name string, at func(*Saturation) *Events) []field[Requirements] {
	return []field[Requirements]{
		readingField(name, kindPlain, func(s *Saturation) *Reading { return &at(s).Count }),
		saturationField(name+"-ago", kindSeconds, func(s *Saturation) *float64 { return &at(s).Ago }),
	}
}
