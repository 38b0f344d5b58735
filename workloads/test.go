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

func (t *RunDefaults) fields() []field {
	return []field{
		// The connections to each server, unless --connections is given.
		{"connections", setter(&t.Connections, parseInt)},
		// Replaces connections: the connections to all servers together.
		{"total-connections", setter(&t.TotalConnections, parseInt)},
		// The requests in flight on each connection, unless --pipeline is given.
		{"pipeline", setter(&t.Pipeline, parseInt)},
		// The rate of the run, unless --rate is given.
		{"rate", setter(&t.Rate, units.ParseRateOrZero)},
		// The length of the measured phase, unless --duration is given.
		{"duration", setter(&t.Duration, units.ParseDuration)},
		// Replaces duration: the number of operations after which the run ends.
		{"requests", setter(&t.Requests, units.ParseCount)},
	}
}

// HasPacedStages reports whether a stage changes the rate of the run.
func (w *Workload) HasPacedStages() bool {
	return slices.ContainsFunc(w.Stages, func(s Stage) bool { return s.Factor != 1 || s.RampTo >= 0 || s.RampToFactor >= 0 })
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

func (t *RunDefaults) writeYAML(b *strings.Builder) {
	for i, v := range []any{t.Connections, t.TotalConnections, t.Pipeline, formatNumber(float64(t.Rate)) + "/s", t.Duration, t.Requests} {
		if text := fmt.Sprint(v); !slices.Contains([]string{"0", "0/s", "0s"}, text) {
			fmt.Fprintf(b, "%s: %s\n", t.fields()[i].name, text)
		}
	}
}
