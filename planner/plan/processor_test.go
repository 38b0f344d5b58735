package plan

import (
	"testing"

	"headroom/planner/catalog"
	"headroom/planner/model"
)

func TestAProcessorWithAGenericNameIsIdentifiedByItsCPUID(t *testing.T) {
	check := func(name, id, want string, unknown bool) {
		t.Helper()
		f := aerospikeFixture(t)
		f.Model.Host = model.Host{CPU: name, CPUID: id}
		if got := f.planner().Model.Host.Speed; got.Processor != want || got.Unknown != unknown {
			t.Errorf("%q with ID %q is %+v, want %s", name, id, got, want)
		}
	}
	check("AMD EPYC", "AuthenticAMD-25-1", "Milan", false)
	check("AMD EPYC", "AuthenticAMD-25-17", "Genoa", false)
	check("Intel(R) Xeon(R) CPU @ 2.80GHz", "GenuineIntel-6-85", "Skylake", false)
	check("", "arm-0x41-0xd49", "Cobalt 100", false)
	check("AMD EPYC 9R14", "AuthenticAMD-25-1", "Genoa", false)
	check("AMD EPYC", "AuthenticAMD-25-10", "AMD EPYC", true)
	check("AMD EPYC", "", "AMD EPYC", true)
}

func TestKernelFactorScalesOnlyTheCostsPerBatch(t *testing.T) {
	check := func(host model.Host, processor string, want float64) {
		t.Helper()
		f := aerospikeFixture(t)
		f.Model.Host, f.Model.BatchCPU = host, model.Exact(10)
		f.machineType().SetProcessor(processor) // the row's speed of 1 still applies
		_, k := f.medians()
		equal(t, "read", k.ReadCPU, 2e-6)
		equal(t, "batch", k.Batch.Client, 10e-6*want)
	}
	check(model.Host{CPU: "Milan"}, "Ice Lake", 0.75/1.59)
	check(model.Host{CPU: "Milan"}, "Milan", 1)
	check(model.Host{CPU: "Milan"}, "unlisted", 1)
	check(model.Host{CPU: "unlisted"}, "Milan", 1.59)
	check(model.Host{Type: "box"}, "Genoa", 1)
}

func TestTheReferenceLoadDecidesTheSpeedOfAMachineWithoutAType(t *testing.T) {
	costs := func(host model.Host, slowdown float64) (read, batch float64) {
		t.Helper()
		f := aerospikeFixture(t)
		f.Model.BatchCPU = model.Exact(10)
		f.Model = f.Model.ScaleCPU(slowdown)
		f.Model.Host = host
		f.Model.Host.ReferenceComputeUS, f.Model.Host.ReferenceKernelUS = 4.2*slowdown, 6.3*slowdown
		f.machineType().SetProcessor("Milan")
		_, k := f.medians()
		return k.ReadCPU, k.Batch.Client
	}
	for _, id := range []string{"", "AuthenticAMD-26-2", "GenuineIntel-6-79"} {
		for _, slowdown := range []float64{0.5, 1, 3} {
			read, batch := costs(model.Host{CPU: "a processor", CPUID: id}, slowdown)
			equal(t, "read", read, 2e-6)
			equal(t, "batch", batch, 10e-6)
		}
	}
}

func TestTheDriftOfAMachineWidensOnlyItsOwnCosts(t *testing.T) {
	m := model.Priors()
	m.Host = model.Host{Type: "own", Drift: 0.5}
	equal(t, "the measured type", CPUScalingFactor(m, &catalog.MachineType{Name: "own"}).P90, 1.5)

	other := &catalog.MachineType{Name: "other"}
	drifting := CPUScalingFactor(m, other)
	m.Host.Drift = 0
	equal(t, "another type", drifting.P90, CPUScalingFactor(m, other).P90)
}

func TestTheModelOfAStoredPlanGivesTheSameCosts(t *testing.T) {
	f := aerospikeFixture(t)
	f.Model.Host = model.Host{CPU: "a slow processor", ReferenceComputeUS: 8.4, ReferenceKernelUS: 20}
	pl := f.planner()
	want := pl.MedianMachine(f.machineType())

	again, err := New(Input{Requirements: pl.Req, Types: pl.CatalogTypes, Model: pl.VerificationBasis(f.machineType()).Model, ModelFromPlan: true})
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "read", again.MedianMachine(f.machineType()).ReadCPU, want.ReadCPU)
}
