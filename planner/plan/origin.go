package plan

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
)

// InputOrigin is one input of a plan and where its value comes from.
type InputOrigin struct {
	Input  string       `json:"input"` // the model's field, or "device" or "machine"
	Name   string       `json:"name"`  // the same in words
	Origin model.Origin `json:"origin"`
}

// Unevaluated is a target of the requirements that the plan could not evaluate. The
// recommended cluster may miss it.
type Unevaluated struct {
	Target string `json:"target"` // the key in the requirements
	Value  string `json:"value"`
	Reason string `json:"reason"`
}

// cpuInputs are the fields of the model that hold the CPU cost of operations.
var cpuInputs = []string{"read_cpu_us", "write_cpu_us", "replica_cpu_us", "per_kib_cpu_us"}

// origins lists the inputs behind a choice.
func (m *maker) origins(c *choice) []InputOrigin {
	mo := m.in.model
	list := []InputOrigin{
		{Input: "read_cpu_us", Name: "CPU per read"}, {Input: "write_cpu_us", Name: "CPU per write"},
		{Input: "replica_cpu_us", Name: "CPU per replica write"}, {Input: "per_kib_cpu_us", Name: "CPU per KiB"},
		{Input: "migrate_cpu_us", Name: "CPU per migrated record"}, {Input: "request_bytes", Name: "network bytes per request"},
		{Input: "migrate_bytes_per_s", Name: "rebuild rate"}, {Input: "failover_s", Name: "failover time"},
	}
	if mo.Batching() {
		list = slices.Insert(list, len(cpuInputs), InputOrigin{Input: "batch_cpu_us", Name: "CPU per batch"},
			InputOrigin{Input: "replica_batch_cpu_us", Name: "CPU per replica batch"}, InputOrigin{Input: "wake_cpu_us", Name: "CPU per wake-up"})
	}
	if mo.Latency() {
		list = append(list, InputOrigin{Input: "read_us", Name: "read latency"}, InputOrigin{Input: "write_us", Name: "write latency"})
	}
	for i := range list {
		list[i].Origin = model.Measured
		if mo.Rests(list[i].Input) {
			list[i].Origin = model.Default
		}
	}
	if d := m.deviceLimits(c.kind); d != nil {
		name := fmt.Sprintf("device limits (%s read IOPS per node, from the catalog)", thousands(d.ReadIOPS))
		if v := c.kind.Volume; v != nil {
			name = "device limits (" + volumeText(v) + " per node)"
		} else if d.LowerBound {
			name = fmt.Sprintf("device limits (at least %s read IOPS per node, from a disturbed benchmark of %s)", thousands(d.ReadIOPS), d.Profile)
		} else if d.Profile != "" {
			name = fmt.Sprintf("device limits (%s read IOPS per node, from profile %s)", thousands(d.ReadIOPS), d.Profile)
		}
		list = append(list, InputOrigin{"device", name, d.Origin})
	}
	if c.kind.Confidence == catalog.Measured && math.IsNaN(c.kind.NetBase) {
		return append(list, InputOrigin{"machine", "cores and memory of " + c.kind.Name, model.Measured}, InputOrigin{"network", "network bandwidth", model.Default})
	}
	return append(list, InputOrigin{"machine", "cores, memory and network bandwidth of " + c.kind.Name, catalogOrigin(c.kind)})
}

// unevaluated lists the latency targets whose result rests on a time that was not measured. Every
// other target is always evaluated.
func (m *maker) unevaluated() []Unevaluated {
	const noLatency = "the model has no latency measurements"
	const noDevice = "the model has no device profile, so only the latency without the device was checked"
	var read, write string // reasons
	device, _ := m.in.model.PlanDevice()
	switch mo := m.in.model; {
	case !mo.Latency():
		read, write = noLatency, noLatency
	default:
		if mo.Rests("read_us") {
			read = "the model has no read latency measurements"
		} else if device == "" && m.base.flashReads > 0 {
			read = noDevice
		}
		if mo.Rests("write_us") {
			write = "the model has no write latency measurements"
		} else if device == "" && m.base.syncWrites > 0 {
			write = noDevice
		}
	}
	var list []Unevaluated
	add := func(key string, seconds float64, reason string) {
		if seconds > 0 && reason != "" {
			list = append(list, Unevaluated{"targets." + key, shortTime(seconds), reason})
		}
	}
	t := &m.in.req.Targets
	add("read-p99", t.ReadP99, read)
	add("degraded-read-p99", t.DegradedReadP99, read)
	add("write-p99", t.WriteP99, write)
	add("degraded-write-p99", t.DegradedWriteP99, write)
	return list
}

// shortTime formats seconds as the requirements file does: "1us", "2.5ms".
func shortTime(s float64) string {
	switch {
	case s < 1e-3:
		return fmt.Sprintf("%.4gus", s*1e6)
	case s < 1:
		return fmt.Sprintf("%.4gms", s*1e3)
	}
	return fmt.Sprintf("%.4gs", s)
}

// UnevaluatedText returns one sentence for each reason why targets were not evaluated.
func UnevaluatedText(list []Unevaluated) []string {
	var lines, targets []string
	for i, u := range list {
		if targets = append(targets, u.Target+"="+u.Value); i+1 < len(list) && list[i+1].Reason == u.Reason {
			continue
		}
		these := "this target"
		if len(targets) > 1 {
			these = "these targets"
		}
		lines = append(lines, fmt.Sprintf("Not evaluated: %s, because %s. The cluster may miss %s.", strings.Join(targets, ", "), u.Reason, these))
		targets = nil
	}
	return lines
}

// calibrationText says how far the CPU costs were measured. It is empty if all were.
func (m *maker) calibrationText() string {
	mo := m.in.model
	switch allDefaults := !slices.ContainsFunc(cpuInputs, func(f string) bool { return !mo.Rests(f) }); {
	case mo.Prior:
		return "No benchmark was run: the plan uses default performance estimates. Run `size` or `fit` to calibrate them."
	case allDefaults:
		return "No CPU cost was measured: the model was fitted, but all its costs are still default estimates. Run `size` or `fit` with more varied runs to calibrate them."
	case mo.RestsCPU():
		return "Some CPU costs are still default estimates. Run `size` or `fit` with more varied runs to calibrate them."
	}
	return ""
}

// sayOrigins lists the inputs by origin, and then the extrapolations.
func (m *maker) sayOrigins(say func(string, ...any), p *Plan) {
	labels := map[model.Origin]string{model.Measured: "Measured", model.Emulated: "Emulated", model.Published: "Published", model.Default: "Default estimates"}
	for _, origin := range []model.Origin{model.Measured, model.Emulated, model.Published, model.Default} {
		var names []string
		for _, in := range p.Origins {
			if in.Origin == origin {
				names = append(names, in.Name)
			}
		}
		if len(names) > 0 {
			say("%s: %s.", labels[origin], strings.Join(names, "; "))
		} else if origin == model.Measured && m.today.DataUsed+m.today.CPUUsed > 0 {
			say("Measured: only the observations in the requirements.")
		} else if origin == model.Measured {
			say("Measured: nothing.")
		}
	}
	best := p.Best()
	if best.Transferred && slices.ContainsFunc(p.Origins, func(in InputOrigin) bool { return in.Input != "machine" && in.Origin == model.Measured }) {
		say("Extrapolated: the measurements were not made on %s.", best.Type)
	}
	if d := best.Device; d != nil && d.Extrapolated {
		i := slices.IndexFunc(m.listed, func(t catalog.Type) bool { return t.Name == best.Type })
		if i >= 0 && m.listed[i].ReadIOPS < d.ReadIOPS {
			say("The catalog lists only %s read IOPS for %s. The plan assumes that its devices perform like profile %s; name the measured machine with `fit --type` to keep lower catalog figures.",
				thousands(m.listed[i].ReadIOPS), best.Type, d.Profile)
		}
	}
}
