package workloads

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/workloads/units"
)

// RunDefaults holds the clients, the rate and the length of a load test. They are defaults for the flags of the load
// generator, and zero means that the workload does not state a value.
type RunDefaults struct {
	Connections      int // the connections to each server
	TotalConnections int // the connections to all servers together, in place of Connections
	Pipeline         int // the requests in flight on each connection
	Rate             units.Rate
	Duration         time.Duration
	// Requests is the number of operations after which the test ends, in place of Duration. Stages share
	// them in proportion to their durations.
	Requests int64
}

func (d *RunDefaults) fields() []field {
	return []field{
		// The connections to each server, unless --connections is given.
		{"connections", setter(&d.Connections, parseInt)},
		// Replaces connections: the connections to all servers together.
		{"total-connections", setter(&d.TotalConnections, parseInt)},
		// The requests in flight on each connection, unless --pipeline is given.
		{"pipeline", setter(&d.Pipeline, parseInt)},
		// The rate of the run, unless --rate is given.
		{"rate", setter(&d.Rate, units.ParseRateOrZero)},
		// The length of the measured phase, unless --duration is given.
		{"duration", setter(&d.Duration, units.ParseDuration)},
		// Replaces duration: the number of operations after which the run ends.
		{"requests", setter(&d.Requests, units.ParseCount)},
	}
}

// HasPacedStages reports whether a stage changes the rate of the run.
func (w *Workload) HasPacedStages() bool {
	return slices.ContainsFunc(w.Stages, func(s Stage) bool { return s.Factor != 1 || s.rampsToRate() || s.rampsToFactor() })
}

// FollowsRunRate reports whether the rate of the run has an effect. It has none if each stage states its own rate.
func (w *Workload) FollowsRunRate() bool {
	return len(w.Stages) == 0 || slices.ContainsFunc(w.Stages, func(s Stage) bool { return s.Factor > 0 || s.RampToFactor > 0 })
}

func (w *Workload) validateRunDefaults() error {
	switch t := &w.Test; {
	case t.Connections > 0 && t.TotalConnections > 0:
		return errors.New("connections and total-connections are mutually exclusive")
	case t.Requests > 0 && t.Duration > 0:
		return errors.New("requests and duration are mutually exclusive")
	case t.Requests > 0 && w.HasPacedStages():
		return errors.New("requests: stages with rates or pauses need a duration instead")
	}
	return nil
}

func (d *RunDefaults) writeYAML(b *strings.Builder) {
	// The values are in the order of d.fields.
	for i, v := range []any{d.Connections, d.TotalConnections, d.Pipeline, formatNumber(float64(d.Rate)) + "/s", d.Duration, d.Requests} {
		if text := fmt.Sprint(v); !slices.Contains([]string{"0", "0/s", "0s"}, text) {
			fmt.Fprintf(b, "%s: %s\n", d.fields()[i].name, text)
		}
	}
}
