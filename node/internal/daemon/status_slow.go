package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"headroom/node/internal/member"
	"headroom/node/status"
)

// statusSlowMembers returns the value of Status.SlowMembers.
func statusSlowMembers(core *member.Node) (list []status.SlowMember) {
	for _, s := range core.SlowMembers() {
		m := status.SlowMember{Node: s.Node.String(), Cause: s.Cause.String(), State: status.SlowKept, DelayMS: s.Delay.Milliseconds()}
		switch {
		case s.Excluded:
			m.State, m.ReturnsInS = status.SlowExcluded, s.ReturnsIn.Seconds()
		case s.AllAreSlow:
			m.State = status.SlowAll
		}
		list = append(list, m)
	}
	return list
}

// slownessProblem returns a message if the others exclude this node as slow, and otherwise "".
func slownessProblem(core *member.Node) string {
	for _, m := range statusSlowMembers(core) {
		if m.Node == core.ID().String() && m.State == status.SlowExcluded {
			return "the other nodes exclude this node until its " + m.Cause + " is fast again"
		}
	}
	return ""
}

func collectSlowMembers(ch chan<- prometheus.Metric, s *status.Status) {
	for _, m := range s.SlowMembers {
		addGauge(ch, "headroom_member_slow",
			"1 for each member that this node finds slow, by cause (network, disk or cpu) and state (excluded, kept, or all if all are slow).",
			1, "member", m.Node, "cause", m.Cause, "state", m.State)
	}
}
