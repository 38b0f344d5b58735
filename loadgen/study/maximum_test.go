package study

import (
	"testing"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/workloads/expect"
)

func TestTheGeneratorLimitsAMaximumUnlessTheServerIsBusyToo(t *testing.T) {
	expect.Equal(t, "idle server", limitOfMaximum(experiment.Saturation{}, result.ByGenerator, 0.5), result.ByGenerator)
	expect.Equal(t, "busy server", limitOfMaximum(experiment.Saturation{}, result.ByGenerator, 0.9), "")
}

func TestAServersUtilizationCountsOnlyItsTimeUnderLoad(t *testing.T) {
	var m busyTimeMeter
	for second, pct := range []float64{100, 100, 25, 50} { // the first two samples cover the time before start
		if second == 1 {
			m.start()
		}
		m.OnSample(testbed.Sample{At: time.Unix(int64(second), 0), NodeSample: result.NodeSample{CPUBusyPct: &pct}})
	}
	expect.Equal(t, "utilization", m.utilization(time.Second), 0.75)
}
