package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"headroom/node/internal/member/nodetime"
)

// StatusClock describes how the node's clock compares with those of the other nodes.
type StatusClock struct {
	// State is confirmed or unconfirmed if the node may serve. Otherwise it is comparing, disputed,
	// outvoted or rewound.
	State    string  `json:"state"`
	OffsetS  float64 `json:"offset_s"` // this node's time minus the median of the other nodes' times; 0 if there are no other nodes
	Agree    int     `json:"agree"`    // other nodes whose clocks agree
	Disagree int     `json:"disagree"` // other nodes whose clocks disagree
	// IgnoredStepS is the size, in seconds, of a jump of the machine's clock that the node has ignored.
	IgnoredStepS float64 `json:"ignored_step_s"`
	// ExpiryHeld is set while the node does not trust its clock enough to remove all expired records.
	ExpiryHeld bool `json:"expiry_held"`
}

func (n *Node) statusClock() StatusClock {
	c := n.core.Clock.State()
	return StatusClock{State: c.Verdict.String(), OffsetS: c.Offset.Seconds(), Agree: c.Agree, Disagree: c.Disagree,
		IgnoredStepS: c.IgnoredStep.Seconds(), ExpiryHeld: c.LeadOverSafeTime > 0}
}

// clockProblem returns a message if the node's clock keeps it out of service, and otherwise "".
func (n *Node) clockProblem() string {
	c := n.core.Clock.State()
	return nodetime.DescribeClockProblem(&c)
}

func (c *StatusClock) collect(ch chan<- prometheus.Metric, state string) {
	addGauge(ch, "headroom_clock_wrong", "1 if this node is out of service because of its clock.", boolToInt(state == "wrong-clock"))
	addGauge(ch, "headroom_clock_offset_seconds", "This node's time minus the median of the other nodes' times.", c.OffsetS)
	addGauge(ch, "headroom_clock_ignored_step_seconds", "Step of the machine's clock that this node has not followed.", c.IgnoredStepS)
}
