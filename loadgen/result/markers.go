package result

import (
	"slices"
	"strings"
)

// These texts are part of the run folder format: readers recognize stored runs by them, so they
// must not be reworded.
const (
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

// LinkSpeedUnknown reports whether the server's network utilization was not measured because the
// speed of its link is unknown.
func (s *Server) LinkSpeedUnknown() bool {
	return slices.ContainsFunc(s.NotMeasured, func(text string) bool { return strings.HasPrefix(text, NoLinkSpeedPrefix) })
}

// HasNoStatistics reports whether the server returned no statistics at all.
func (s *Server) HasNoStatistics() bool {
	return len(s.NotMeasured) > 0 && strings.HasPrefix(s.NotMeasured[0], NoStatisticsPrefix)
}
