package explain

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// cpuInputs are the fields of the model that hold the CPU cost of operations.
var cpuInputs = []string{"read_cpu_us", "write_cpu_us", "replica_cpu_us", "per_kib_cpu_us"}

// InputOrigins lists the inputs from which a candidate was computed, each with its origin.
func InputOrigins(pl *plan.Planner, c *plan.Candidate) []planfile.InputOrigin {
	var list []planfile.InputOrigin
	add := func(applies bool, input, name string) {
		origin := model.Measured
		if pl.Model.UsesDefault(input) {
			origin = model.Default
		}
		if applies {
			list = append(list, planfile.InputOrigin{Input: input, Name: name, Origin: origin})
		}
	}

	replicates, batches := pl.Replicates(), pl.Model.HasBatchCosts()
	add(true, "read_cpu_us", "CPU per read")
	add(true, "write_cpu_us", "CPU per write")
	add(replicates, "replica_cpu_us", "CPU per replica write")
	add(true, "per_kib_cpu_us", "CPU per KiB")
	add(batches, "batch_cpu_us", "CPU per batch")
	add(batches && replicates, "replica_batch_cpu_us", "CPU per replica batch")
	add(batches, "wake_cpu_us", "CPU per wake-up")
	add(replicates, "migrate_cpu_us", "CPU per migrated record")
	add(true, "request_bytes", "network bytes per request")
	add(replicates, "migrate_bytes_per_s", "rebuild rate")
	add(true, "failover_s", "failover time")

	list = append(list, latencyOrigins(pl)...)
	if d := pl.DeviceLimits(c.MachineType); d != nil {
		name := "device limits (" + describeDeviceLimits(c, d) + ")"
		list = append(list, planfile.InputOrigin{Input: "device", Name: name, Origin: d.Origin})
		if d.ReadWriteContention > 0 {
			list = append(list, mixedLoadOrigin(c.MachineType))
		}
	}

	t, known := c.MachineType, []string{"cores", "memory"}
	var assumed []planfile.InputOrigin
	if t.Assumes(catalog.FactCores) {
		known = []string{"memory"}
		assumed = append(assumed, planfile.InputOrigin{Input: "cores", Name: "cores", Origin: model.Default})
	}
	if math.IsNaN(t.BaselineBandwidth) {
		assumed = append(assumed, planfile.InputOrigin{Input: "network", Name: "network bandwidth", Origin: model.Default})
	} else {
		known = append(known, "network bandwidth")
	}
	list = append(list, planfile.InputOrigin{Input: "machine", Name: display.List(known, "and") + " of " + t.Name, Origin: plan.CatalogOrigin(t)})
	return append(list, assumed...)
}

// describeDeviceLimits describes the candidate's network disks, or else its read IOPS and their source.
func describeDeviceLimits(c *plan.Candidate, d *planfile.DeviceLimits) string {
	iops := display.Thousands(d.ReadIOPS) + " read IOPS per server"
	switch {
	case c.MachineType.Volume != nil:
		return DescribeVolume(c.MachineType.Volume) + " per server"
	case len(d.LowerBounds)+len(d.UpperBounds) > 0:
		return iops + "; the benchmark gave only bounds of some rates, which are combined with the class of the drives"
	case slices.Contains(d.Assumed, catalog.FactDriveReads):
		return iops + ", assumed from the class of the drives"
	case len(d.Assumed) > 0:
		return iops + "; writes are assumed from the class of the drives"
	case d.LowerBound:
		return fmt.Sprintf("at least %s, from a disturbed benchmark of %s", iops, d.Profile)
	case d.Profile != "":
		return iops + ", from profile " + d.Profile
	case c.MachineType.Drives.Count > 0:
		return iops + ", as described"
	}
	return iops + ", from the catalog"
}

// latencyOrigins lists the origins of the latency of reads and writes, and of its growth with the load.
func latencyOrigins(pl *plan.Planner) (list []planfile.InputOrigin) {
	read, write := pl.LatencySources()
	_, device := pl.Model.PlanDevice()
	for i, source := range []plan.LatencySource{read, write} {
		op := []string{"read", "write"}[i]
		in := planfile.InputOrigin{Input: op + "_us", Name: op + " latency", Origin: model.Measured}
		if !isLatencyMeasured(pl, op, source) {
			in.Origin = model.Default
		} else if source == plan.DeviceCurve && device.Origin != model.Measured {
			in.Origin = model.Emulated
		}
		list = append(list, in)
	}
	if read == plan.IdleLatency || write == plan.IdleLatency {
		list = append(list, planfile.InputOrigin{Input: "latency_curves", Name: "growth of latency with load", Origin: model.Default})
	}
	return list
}

// isLatencyMeasured reports whether the latency of op, which is "read" or "write", was measured on such operations.
// The sources above plan.IdleLatency are curves that were measured at several loads.
func isLatencyMeasured(pl *plan.Planner, op string, source plan.LatencySource) bool {
	return source > plan.IdleLatency || source == plan.IdleLatency && !pl.Model.UsesDefault(op+"_us")
}

// UnevaluatedTargets lists the latency targets whose result depends on a time that was not measured, and those that
// lie within the measured interval of c. Every other target is always evaluated.
func UnevaluatedTargets(pl *plan.Planner, c *plan.Candidate) []planfile.UnevaluatedTarget {
	device, _ := pl.Model.PlanDevice()
	whyNot := func(op string, source plan.LatencySource, deviceOps float64) string {
		switch {
		case !pl.Model.HasLatency():
			return "the model has no latency measurements"
		case !isLatencyMeasured(pl, op, source):
			return "the model has no " + op + " latency measurements"
		case device == "" && deviceOps > 0:
			return "the model has no device profile, so only the latency without the device was checked"
		}
		return ""
	}
	readSource, writeSource := pl.LatencySources()
	readReason := whyNot("read", readSource, pl.MedianDemand.FlashReads)
	writeReason := whyNot("write", writeSource, pl.MedianDemand.SyncWrites)
	var list []planfile.UnevaluatedTarget

	// seconds is the target, or zero if there is none. high is the high end of the measured p99, also in seconds.
	add := func(key string, seconds float64, reason string, high float64) {
		u := planfile.UnevaluatedTarget{Target: "targets." + key, Value: formatShortDuration(seconds), Reason: reason}
		if reason == "" && seconds < high {
			u.Undecided = true
			u.Reason = "the measurement cannot decide: its interval reaches " + display.Millis(high*1e3)
		}
		if seconds > 0 && u.Reason != "" {
			list = append(list, u)
		}
	}

	targets := &pl.Req.Targets
	normal, worst := highestMeasuredP99(pl, c)
	add("read-p99", targets.ReadP99, readReason, normal.read)
	add("degraded-read-p99", targets.DegradedReadP99, readReason, worst.read)
	add("write-p99", targets.WriteP99, writeReason, normal.write)
	add("degraded-write-p99", targets.DegradedWriteP99, writeReason, worst.write)
	list = append(list, unevaluatedHitRatio(pl.Req)...)
	return list
}

// p99Seconds holds a p99 of reads and of writes.
type p99Seconds struct{ read, write float64 }

// ReadP99RangeMS returns the range of the read p99 of c, or nil if no measured curve limits it. Its high end is the one
// that UnevaluatedTargets compares with targets.read-p99.
func ReadP99RangeMS(pl *plan.Planner, c *plan.Candidate) *[2]float64 {
	healthy, _ := pl.P99Ranges(c, planfile.Healthy)
	highest, _ := highestMeasuredP99(pl, c)
	if highest.read == 0 || math.IsInf(highest.read, 1) {
		return nil
	}
	return &[2]float64{1e3 * healthy[0], 1e3 * highest.read}
}

// highestMeasuredP99 returns the high end of the p99 of c in the states to which the normal targets apply, and in its
// worst state. It is zero for an operation that has no load or no measured curve.
func highestMeasuredP99(pl *plan.Planner, c *plan.Candidate) (normal, worst p99Seconds) {
	readSource, writeSource := pl.LatencySources()
	for state := range planfile.NumStates {
		if !pl.Shapes.Of(c.Layout).States[state].IsRequiredState {
			continue
		}
		read, write := pl.P99Ranges(c, state)
		if readSource > plan.IdleLatency && pl.MedianDemand.Reads > 0 {
			worst.read = max(worst.read, read[1])
		}
		if writeSource > plan.IdleLatency && pl.MedianDemand.Writes > 0 {
			worst.write = max(worst.write, write[1])
		}
		if state == planfile.Healthy { // the first state
			normal = worst
		}
	}

	// Without a target of their own, the states with a failure have that of the healthy state.
	if pl.Req.Targets.DegradedReadP99 == 0 {
		normal.read = worst.read
	}
	if pl.Req.Targets.DegradedWriteP99 == 0 {
		normal.write = worst.write
	}
	return normal, worst
}

// formatShortDuration formats seconds as the requirements file does: "1us", "2.5ms".
func formatShortDuration(s float64) string {
	switch {
	case s < 1e-3:
		return fmt.Sprintf("%.4gus", s*1e6)
	case s < 1:
		return fmt.Sprintf("%.4gms", s*1e3)
	}
	return fmt.Sprintf("%.4gs", s)
}

// UnevaluatedTargetTexts names the targets that were not evaluated, with one text for each reason.
func UnevaluatedTargetTexts(list []planfile.UnevaluatedTarget) []string {
	var lines, targets sentences
	for i, u := range list {
		targets = append(targets, u.Target+"="+u.Value)
		if i+1 < len(list) && list[i+1].Reason == u.Reason {
			continue
		}
		these := "this target"
		if len(targets) > 1 {
			these = "these targets"
		}
		lines.addf("%s, because %s. The cluster may miss %s.", strings.Join(targets, ", "), u.Reason, these)
		targets = nil
	}
	return lines
}

// calibrationText warns that some or all CPU costs are default estimates. It returns "" if all were measured.
func calibrationText(pl *plan.Planner) string {
	mo, storeAdvice := pl.Model, pl.Store.Caveats(pl.Req).CalibrationAdvice
	moreRuns := cmp.Or(storeAdvice, "Run `size` or `fit` with more varied runs to calibrate them.")
	isMeasured := func(field string) bool { return !mo.UsesDefault(field) }
	switch {
	case mo.IsDefaultEstimate:
		return "No benchmark was run: the plan uses default performance estimates. " +
			cmp.Or(storeAdvice, "Run `size` or `fit` to calibrate them.")
	case !slices.ContainsFunc(cpuInputs, isMeasured):
		return "No CPU cost was measured: the model was fitted, but all its costs are still default estimates. " + moreRuns
	case mo.UsesDefaultCPU():
		return "Some CPU costs are still default estimates. " + moreRuns
	}
	return ""
}

// writeOrigins lists the inputs by origin, and then the extrapolations.
func writeOrigins(pl *plan.Planner, s *summaryBuilder, p *planfile.Plan) {
	for _, origin := range []model.Origin{model.Measured, model.Emulated, model.Published, model.Default} {
		label := display.Capitalize(string(origin))
		if origin == model.Default {
			label += " estimates"
		}

		var names []string
		for _, in := range p.Origins {
			if in.Origin == origin {
				names = append(names, in.Name)
			}
		}
		if len(names) > 0 {
			s.addf("%s: %s.", label, strings.Join(names, "; "))
		} else if origin == model.Measured && pl.CurrentCluster.DataUsed+pl.CurrentCluster.CPUUsed > 0 {
			s.addf("Measured: only the observations in the requirements.")
		} else if origin == model.Measured {
			s.addf("Measured: nothing.")
		}
	}
	best := p.Best()
	isFromModel := func(in planfile.InputOrigin) bool { return in.Input != "machine" && in.Origin == model.Measured }
	if best.CPUCostsScaled && !pl.Model.IsDefaultEstimate && slices.ContainsFunc(p.Origins, isFromModel) {
		s.addf("Extrapolated: the measurements were not made on %s.", best.Type)
	}
}
