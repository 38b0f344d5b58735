package plan

import (
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// ForwardCPU is the CPU time that forwarding adds to a request, on both nodes together, as a multiple of the time of a
// direct get from memory. It is a ratio, so that it scales with a measured model. No model contains it, because models
// are fitted only to runs with a store's own clients.
//
// The range covers GETs of 100 B in AP mode, with and without a pipeline and TLS, as in `hack/figures.sh commands --memory-only`.
// Two in three are forwarded there, so each row gives 1.5 * (time through one of three nodes / time on one node - 1).
//
// The CPU use of today's cluster includes its forwarding, so the plan for cluster clients subtracts it. In the
// latency, the hop counts as a second read from memory.
var ForwardCPU = model.Estimate{P10: 1.4, P50: 2.9, P90: 3.2}

// Forwards reports whether the clients send requests to any node, which forwards them to the master.
func Forwards(s store.Store, r *requirements.Requirements) bool {
	return r.Application.Protocol == requirements.RedisProtocol && store.UsesRedisGateway(s, r)
}

// uncertainForwarding lists the cost of forwarding as an uncertain input, if it applies.
func uncertainForwarding(r *requirements.Requirements, s store.Store) []model.UncertainInput {
	if !Forwards(s, r) && !store.ChecksVersions(s, r) {
		return nil
	}
	return []model.UncertainInput{{Name: "model.forward_cpu", Value: &ForwardCPU}}
}

// ForwardedShare returns the share of the requests that arrive at another node than their master. The clients are
// spread evenly over the nodes that are up.
func (d *Demand) ForwardedShare(liveNodes int) float64 {
	if !d.forwards {
		return 0
	}
	return 1 - 1/float64(max(liveNodes, 1))
}
