package plan

import (
	"cmp"
	"math"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/store"
)

// Model.CPUScalingError is the error that remains when CPU times are scaled by the speeds of two different processors. These
// exponents derive the errors of the other cases from Model.CPUScalingError.
// The comment of catalog.KernelFactorSource has the measurements.
const (
	sameProcessorExponent    = 0.4
	unknownProcessorExponent = 1.55
)

// hostSpeed returns the speed of the machine on which the model was measured, in the catalog's units. That is the speed of the
// type that the user named, or else that of the reference load. A model without either has only the processor's model or ID,
// and each of its vCPUs counts as a whole core.
func hostSpeed(m *model.Model, types []catalog.MachineType, s store.Store) model.Speed {
	t, found := catalog.Find(types, m.Host.Type)
	if !found && m.Host.CPU == "" && m.Host.CPUID == "" && m.UsesDefault("read_cpu_us") {
		return model.Speed{} // the model has default costs, so no machine was measured
	}
	if speed, kernelTime := m.Host.ReferenceSpeed(); !t.KnownSpeed() && speed > 0 {
		kernelTime *= catalog.FindProcessor(catalog.ReferenceProcessor).KernelTimeFactor
		return model.Speed{VCPU: speed, KernelTimeFactor: kernelTime * speed}
	}
	if !t.KnownSpeed() {
		t.SetProcessor(m.Host.CPU)
	}
	if !t.KnownSpeed() && catalog.FindProcessor(m.Host.CPUID) != nil {
		t.SetProcessor(m.Host.CPUID)
	}
	return model.Speed{
		VCPU:             serverModelOf(s).measuredSpeed(&t),
		KernelTimeFactor: t.KernelFactor(),
		Processor:        t.Processor,
		Unknown:          !t.KnownSpeed(),
		InCatalog:        found && t.Confidence != catalog.Measured,
	}
}

// CPUScalingFactor returns the factor that converts the model's CPU times to a vCPU of type t. The factor's range is the
// uncertainty of the costs per batch; cpuScaling narrows the range for the costs per operation.
func CPUScalingFactor(m *model.Model, t *catalog.MachineType) model.Estimate {
	if t.MachineName() == m.Host.Type {
		return model.Exact(1).Widen(m.Host.Drift)
	}
	host, e := m.Host.Speed, m.CPUScalingError
	widen := func(power float64) model.Estimate {
		return model.Estimate{P10: e.P50 * math.Pow(e.P10/e.P50, power), P50: e.P50, P90: e.P50 * math.Pow(e.P90/e.P50, power)}
	}
	switch {
	case host.CalibratedOn != nil && *host.CalibratedOn == t.Processor:
		e = model.Exact(e.P50)
	case host.Unknown || !t.KnownSpeed():
		e = widen(unknownProcessorExponent)
	case host.InCatalog && host.Processor != "" && host.Processor == t.Processor:
		e = widen(sameProcessorExponent)
	}
	return e.Times(cmp.Or(host.VCPU, 1) / t.VCPUSpeed())
}

// KernelScalingFactor returns the further factor on the costs per batch, which are mostly kernel time. A type with an
// unknown processor is never taken to be faster in the kernel than the measured machine or the median processor.
func KernelScalingFactor(m *model.Model, t *catalog.MachineType) float64 {
	if t.MachineName() == m.Host.Type || !m.HasBatchCosts() {
		return 1
	}
	host := cmp.Or(m.Host.Speed.KernelTimeFactor, 1)
	return cmp.Or(t.KernelFactor(), max(host, 1)) / host
}

// cpuScaling converts the model's CPU times to a machine type.
type cpuScaling struct {
	factor model.Estimate // see CPUScalingFactor
	kernel float64        // see KernelScalingFactor
	// narrows reports that the costs per operation have a narrower range than factor. Their deviation from its median is
	// the square root of the deviation of the costs per batch, which processor benchmark scores predict less well.
	narrows bool
}

func cpuScalingOf(m *model.Model, t *catalog.MachineType) cpuScaling {
	narrows := m.HasBatchCosts() && !m.Host.Speed.Unknown && t.KnownSpeed()
	return cpuScaling{factor: CPUScalingFactor(m, t), kernel: KernelScalingFactor(m, t), narrows: narrows}
}

// factors returns the factors on the model's costs per operation and per batch, at the standard normal deviate z.
func (s *cpuScaling) factors(z float64) (op, batch float64) {
	op = s.factor.AtDeviate(z)
	batch = op * s.kernel
	if s.narrows {
		op = s.factor.P50 * math.Sqrt(op/s.factor.P50)
	}
	return op, batch
}
