package plan

import (
	"fmt"
	"slices"
	"strings"

	"headroom/planner/model"
)

// modelErrors are the model's known errors, as factors with a median of 1. Each is one uncertain
// input, so that it moves all the costs that it covers together.
type modelErrors struct {
	cpu, latency, memory model.Triple
	// stalls has no value of its own. The device stalls in the samples whose deviate exceeds
	// stallDeviate.
	stalls model.Triple
}

// stallDeviate selects 2.3 % of the samples: the stalls of a profile lower the probability of a
// cluster that they would break, but decide its size only if the required probability is higher
// than that leaves.
const stallDeviate = 2

func newModelErrors(m *model.Model, t *latencyModel) modelErrors {
	one := model.Point(1)
	e := modelErrors{cpu: one.Widen(m.Errors.Throughput), latency: one, memory: one.Widen(m.Errors.Bytes)}
	if t != nil {
		e.latency = one.Widen(m.Errors.P99)
	}
	if t.hasStalls() {
		e.stalls.P90 = 1
	}
	return e
}

// uncertain lists the errors that are not zero.
func (e *modelErrors) uncertain() []model.Named {
	return slices.DeleteFunc([]model.Named{{Name: "model.cpu_error", Value: &e.cpu}, {Name: "model.p99_error", Value: &e.latency},
		{Name: "model.bytes_error", Value: &e.memory}, {Name: "model.device_stalls", Value: &e.stalls}},
		func(v model.Named) bool { return !v.Value.Uncertain() })
}

// conditions says what the plan's probabilities assume, and which errors they include.
func (m *maker) conditions() string {
	r, mo := m.in.req, m.in.model
	clients := "clients that batch as in the model's runs"
	if mo.Batching() {
		clients = fmt.Sprintf("%v connections per server, a pipeline depth of %v", r.Connections, r.Pipeline)
	}
	scaling := "linear scaling"
	if mo.ScaleNodes > 0 {
		scaling = "the measured scaling"
	}
	var known []string
	for _, e := range []struct {
		name   string
		factor model.Triple
	}{{"CPU time", m.in.errors.cpu}, {"p99", m.in.errors.latency}, {"memory", m.in.errors.memory}} {
		if e.factor.Uncertain() {
			known = append(known, percent(e.factor.P90-1)+" in "+e.name)
		}
	}
	included := ""
	if len(known) > 0 {
		included = " and the model's measured error (" + strings.Join(known, ", ") + ")"
	}
	if !m.in.errors.cpu.Uncertain() {
		included += "; the model's error in CPU time was not measured"
	}
	text := fmt.Sprintf("The probability is conditional on the stated load, %s and %s. It covers the ranges of the inputs%s.", clients, scaling, included)
	if m.assumesRoundTrip() {
		text += " Between zones, the p99 targets were evaluated with " + assumedRoundTrip + "."
	}
	return text
}
