package experiment

import (
	"slices"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
)

func TestTheCPUOfARemoteServerIsTheBottleneckOnlyIfItsCapacityIsKnown(t *testing.T) {
	r, zero := &recorder{}, time.Now()
	for second := 1; second <= 3; second++ {
		for name, busy := range map[string]*float64{"redis": new(96.0), "aerospike": nil} {
			s := testbed.Sample{At: zero.Add(time.Duration(second) * time.Second), Node: name, NodeSample: result.UnknownSample()}
			s.CPUPct, s.CPUBusyPct = 3200, busy
			r.OnSample(s)
		}
	}
	servers := []result.Server{{Name: "redis", Cores: 1}, {Name: "aerospike"}}
	use := r.utilization(zero, 3*time.Second, &result.Summary{Servers: servers}, nil)
	if got := Bottleneck(use); got.Resource != "node-cpu" || got.Node != "redis" {
		t.Errorf("bottleneck %+v, want the CPU of redis", got)
	}
	if slices.ContainsFunc(use, func(u result.ResourceUse) bool { return u.Node == "aerospike" }) {
		t.Errorf("a utilization of a server whose cores are unknown: %+v", use)
	}
}
