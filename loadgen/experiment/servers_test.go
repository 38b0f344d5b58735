package experiment

import (
	"slices"
	"testing"

	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/loadgen/summary"
)

func TestTheCPUOfARemoteServerIsTheBottleneckOnlyIfItsCapacityIsKnown(t *testing.T) {
	servers := []result.Server{{Name: "redis", Cores: 1}, {Name: "aerospike"}}
	run := &result.Run{Nodes: map[string][]result.NodeSample{}, Summary: result.Summary{DurationSec: 3, Servers: servers}}
	for name, busy := range map[string]*float64{"redis": new(96.0), "aerospike": nil} {
		s := result.UnknownSample()
		s.TSec, s.CPUPct, s.CPUBusyPct = 2, 3200, busy
		run.Nodes[name] = []result.NodeSample{s}
	}
	(&summary.Raw{Run: run, Totals: runstats.NewTotals()}).Summarize()

	use := run.Summary.ResourceUse
	if got := Bottleneck(use); got.Resource != "node-cpu" || got.Node != "redis" {
		t.Errorf("bottleneck %+v, want the CPU of redis", got)
	}
	if slices.ContainsFunc(use, func(u result.ResourceUse) bool { return u.Node == "aerospike" }) {
		t.Errorf("a utilization of a server whose cores are unknown: %+v", use)
	}
}
