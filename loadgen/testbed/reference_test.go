package testbed

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"headroom/node/linux"
)

func TestTheReferenceLoadHasATimeOnlyIfItRan(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("does not apply: only Linux has a clock for threads")
	}
	before := linux.Affinity()

	// A busy machine may start the load late, so the wait grows.
	for wait := 2 * referenceInterval; ; wait *= 2 {
		stop := TimeReferenceLoad()
		<-time.After(wait)
		if got := stop(); got.ComputeUS > 0 && got.KernelUS > 0 {
			break
		} else if got.ComputeUS != 0 || wait > time.Minute {
			t.Fatalf("after %v, the times are %+v", wait, got)
		}
	}
	if after := linux.Affinity(); !slices.Equal(after, before) {
		t.Errorf("the caller runs on CPUs %v, want %v", after, before)
	}
}

// BenchmarkReferenceLoad reports the lowest times of the reference load, which are those of a whole core. On the catalog's
// reference processor, they are the constants in planner/model/model.go.
func BenchmarkReferenceLoad(b *testing.B) {
	var compute, kernel []float64
	for b.Loop() {
		stop := TimeReferenceLoad()
		for began := time.Now(); time.Since(began) < 150*time.Millisecond; { // keeps the machine awake, as a slice does
		}
		t := stop()
		compute, kernel = append(compute, t.ComputeUS), append(kernel, t.KernelUS)
	}
	b.ReportMetric(slices.Min(compute), "compute-us")
	b.ReportMetric(slices.Min(kernel), "kernel-us")
}
