package result

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// These texts are part of the run folder format: readers recognize stored runs by them, so they
// must not be reworded.
const (
	// PhaseMeasured is the Event.What text of the EventPhase at which the measured phase starts.
	PhaseMeasured = "measured phase"
	// ReasonRateScheduled is the SteadyState.Reason of a run whose rate is meant to change.
	ReasonRateScheduled = "the offered rate changes by the schedule"
	// NoLinkSpeedPrefix is the prefix of the Server.NotMeasured entry that reports an unknown link speed.
	NoLinkSpeedPrefix = "network utilization"
	// NoStatisticsPrefix is the prefix of the only Server.NotMeasured entry of a server that did not respond.
	NoStatisticsPrefix = "all statistics: "
	// InvalidPrefix is the prefix of the text of a verdict that invalidates a run.
	InvalidPrefix = "INVALID: "
	// AspectHitRatio is the DeliveredProperty.Aspect of the share of reads that found a record.
	AspectHitRatio = "hit ratio"
)

// The functions below write and parse the What column of events.csv. Their texts are part of the
// run folder format, too.

// SettledState is a state that the cluster reaches after a fault.
type SettledState string

// The states that an EventSettled reports.
const (
	ViewAgreed     SettledState = "one view"
	FullRedundancy SettledState = "full redundancy"
)

// SettledText returns the Event.What text that reports that the cluster reached state after a fault. fault is an index
// into Summary.Faults.
func SettledText(state SettledState, fault int, action string, nodes []string) string {
	return fmt.Sprintf("%s %s %s", settledPrefix(state, fault), action, strings.Join(nodes, " "))
}

func settledPrefix(state SettledState, fault int) string {
	return fmt.Sprintf("%s after fault %d,", state, fault+1)
}

// MarksSettled reports whether e marks the moment at which the cluster reached a state after
// Summary.Faults[fault].
func (e *Event) MarksSettled(state SettledState, fault int) bool {
	return e.Kind == EventSettled && strings.HasPrefix(e.What, settledPrefix(state, fault))
}

// MarksFault reports whether e marks the injection of a fault with the given action, such as "kill".
func (e *Event) MarksFault(action string) bool {
	return e.Kind == EventFault && strings.HasPrefix(e.What, action)
}

// ViewText returns the Event.What text that reports that a node has committed a view.
func ViewText(key string, members []string) string {
	return "view " + key + ": " + strings.Join(members, " ")
}

// MigrationStartText returns the Event.What text that reports that a node has started to migrate partitions.
func MigrationStartText(partitions, bytes int64) string {
	return fmt.Sprintf("began: %d partitions, %d bytes", partitions, bytes)
}

// ConflictText returns the part of an EventAudit's What that reports discarded versions.
func ConflictText(c Conflict) string {
	return fmt.Sprintf("%d acknowledged versions of namespace %s discarded after a split (%s)", c.Discarded, c.Namespace, c.Cause)
}

var conflictPattern = regexp.MustCompile(`(\d+) acknowledged versions of namespace (\S+) discarded after a split \((\w+)\)`)

// Conflicts returns the discarded versions that e reports.
func (e *Event) Conflicts() (list []Conflict) {
	if e.Kind != EventAudit {
		return nil
	}
	for _, m := range conflictPattern.FindAllStringSubmatch(e.What, -1) {
		n, _ := strconv.ParseInt(m[1], 10, 64) // m[1] has only digits, and an overflow yields the maximum
		list = append(list, Conflict{Namespace: m[2], Cause: m[3], Discarded: n})
	}
	return list
}

// LinkSpeedUnknown reports whether the server's network utilization was not measured because the
// speed of its link is unknown.
func (s *Server) LinkSpeedUnknown() bool {
	return slices.ContainsFunc(s.NotMeasured, func(text string) bool { return strings.HasPrefix(text, NoLinkSpeedPrefix) })
}

// HasNoStatistics reports whether the server returned no statistics at all.
func (s *Server) HasNoStatistics() bool {
	return len(s.NotMeasured) > 0 && strings.HasPrefix(s.NotMeasured[0], NoStatisticsPrefix)
}
