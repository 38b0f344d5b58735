package size

import (
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/model"
)

func TestASizingSaysWhatMeasuringChangedAndWhy(t *testing.T) {
	testmark.Slow(t)
	f := func(namespace string, cpuFactor float64, want string) {
		t.Helper()
		cfg := config(t, "dram")
		j := plannedJob(t, cfg, model.Priors().ScaleCPU(cpuFactor), "- {name: a, "+namespace+"}\ncatalog: {types: [i4i.xlarge]}")
		j.compareWithEstimate(t.Context())
		if got := j.recommended.plan.Sizing.Effect.String(); !strings.Contains(got, want) {
			t.Errorf("%s, CPU costs times %g: %q, want %q", namespace, cpuFactor, got, want)
		}
	}
	const boundByMemory, boundByCPU = "storage: dram, records: 100M, value-size: 1KiB, reads: 1k/s", "storage: dram, records: 1M, reads: 1000k/s"
	f(boundByMemory, 2, "The estimate holds: memory decides.")
	f(boundByCPU, 2, "the estimate's cluster would exceed its limit of CPU")
	f(boundByCPU, 0.1, "CPU allows more than estimated")
	f("records: 2G, value-size: 1KiB, reads: 1k/s", 1, "the estimate's device type was not measured")
}
