package daemon

import (
	"headroom/node/status"

	"github.com/prometheus/client_golang/prometheus"

	"headroom/node/internal/member"
	"headroom/node/internal/member/nodetime"
)

func statusClock(core *member.Node) status.Clock {
	c := core.Clock.State()
	return status.Clock{State: c.Verdict.String(), OffsetS: c.Offset.Seconds(), Agree: c.Agree, Disagree: c.Disagree,
		IgnoredStepS: c.IgnoredStep.Seconds(), ExpiryHeld: c.LeadOverSafeTime > 0}
}

// clockProblem returns a message if the node's clock keeps it out of service, and otherwise "".
func clockProblem(core *member.Node) string {
	c := core.Clock.State()
	return nodetime.DescribeClockProblem(&c)
}

func collectClock(ch chan<- prometheus.Metric, c *status.Clock, state string) {
	addGauge(ch, "headroom_clock_wrong", "1 if this node is out of service because of its clock.", boolToInt(state == "wrong-clock"))
	addGauge(ch, "headroom_clock_offset_seconds", "This node's time minus the median of the other nodes' times.", c.OffsetS)
	addGauge(ch, "headroom_clock_ignored_step_seconds", "Step of the machine's clock that this node has not followed.", c.IgnoredStepS)
}
