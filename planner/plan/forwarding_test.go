package plan

import (
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

func TestForwardingFollowsTheNodesThatAreUp(t *testing.T) {
	d := &Demand{Reads: 1000, forwards: true, forwardCPU: 2, clients: model.Clients{PipelineDepth: 1, ExclusiveConnections: true}}
	k := &Machine{VCPU: 4}
	k.ReadCPU = 1e-3

	f := func(liveNodes int, wantCores, wantBatches float64) {
		t.Helper()
		var c CPUUse
		c.compute(d, &Layout{Nodes: 4, Copies: 2}, liveNodes, 1, 1, k)
		equal(t, "cores", c.Forwarding, wantCores)
		equal(t, "batches", c.BatchRates.Forward, wantBatches)
	}
	// A batch also holds the requests for its peer within the next 200 µs.
	f(4, 1.5, 750/(1+250*200e-6))
	f(2, 1, 500/(1+500*200e-6))
	f(1, 0, 0)
}

func TestAForwardedRequestWaitsForASecondNode(t *testing.T) {
	r := new(requirements.Defaults())
	sample := &latencySample{latencyModel: newLatencyModel(r, model.Priors()), errorFactor: 1}
	latency := func(forwardCPU float64, liveNodes int) (read, write float64) {
		d := &Demand{Req: r, traits: &store.Traits{}, forwards: forwardCPU > 0, forwardCPU: forwardCPU}
		return d.latencyAt(Layout{Nodes: 3, Copies: 1}, planfile.Healthy, liveNodes, model.P99, sample, nodeLoad{})
	}
	directRead, directWrite := latency(0, 3)

	read, write := latency(2, 3)
	equal(t, "forwarded read", read, 2*directRead)
	equal(t, "forwarded write", write, directWrite+directRead)

	read, _ = latency(2, 1)
	equal(t, "read on the only node", read, directRead)
}
