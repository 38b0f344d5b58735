package plan

import (
	"fmt"
	"math"
	"strings"

	"headroom/planner/model"
	"headroom/workloads/units"
)

// MigrateRateMargin is the configured migrate-rate as a multiple of the rate that the plan assumes.
// A node that is busy for a moment does not make up for the lost time.
const MigrateRateMargin = 1.1

const migrateRateKey = "migrate-rate: "

// MigrateRate returns the migrate-rate of the plan's node configuration in bytes per second, or
// zero if it leaves the rate to the node's adaptive throttle.
func (p *Plan) MigrateRate() float64 {
	for line := range strings.Lines(p.NodeConfig) {
		if rest, ok := strings.CutPrefix(line, migrateRateKey); ok {
			text, _, _ := strings.Cut(rest, "#")
			rate, _ := units.ParseByteRateOrZero(strings.TrimSpace(text)) // zero after a wrong edit
			return float64(rate)
		}
	}
	return 0
}

// migrateRateConfig returns the line of the node configuration that makes the plan's rebuild times
// hold under load, where the adaptive throttle would yield to clients. If latency has a target and
// nothing that depends on the rebuild time has one, the line is a comment.
func (m *maker) migrateRateConfig(c *choice) string {
	rate, t := m.rebuildRate(c), &m.in.req.Targets
	if rate == 0 {
		return ""
	}
	line := fmt.Sprintf("%s%.0fKiB", migrateRateKey, math.Ceil(MigrateRateMargin*rate/1024))
	if t.Percentiles() && max(t.Rebuild, t.Durability, t.Unavailable) == 0 {
		return "# The default throttle protects latency, so a rebuild under load takes longer than planned.\n" +
			fmt.Sprintf("# %-27s # for the planned rebuild time instead\n", line)
	}
	return fmt.Sprintf("%-29s # for the planned rebuild time; without it, a rebuild yields to clients and takes longer\n", line)
}

// rebuildRate returns the highest rate, in bytes per second, at which a node must send in any
// state to achieve the planned rebuild time and the target.
func (m *maker) rebuildRate(c *choice) (rate float64) {
	failover := m.in.pick(m.in.median())(&m.in.model.Failover)
	target := m.in.req.Targets.Rebuild - failover - m.base.fillWait(c.layout.Copies)
	s := m.shapes.Of(c.layout)
	for i := range s.States {
		seconds := c.loads.rebuild[i] - failover
		if target > 0 {
			seconds = min(seconds, target)
		}
		if seconds > 0 {
			rate = max(rate, s.States[i].Send*(m.base.body+m.base.records*model.MigratedBytes)/seconds)
		}
	}
	return rate
}
