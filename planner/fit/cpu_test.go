package fit

import (
	"testing"

	"headroom/planner/model"
)

// The replication costs of memcached have no range, because it does not replicate.
func TestCostsWithoutARangeKeepTheirValue(t *testing.T) {
	s := openStore(t, "memcached")
	o := &observation{store: s, nodes: 1, copies: 1, readRate: 2000, clientRate: 2000, usedCores: 0.04,
		clients: model.Clients{PipelineDepth: 1}}
	g := regressRobust([]*observation{o}, defaultRelativeNoise)
	wantNear(t, "predicted cores", g.predict(o), o.usedCores, defaultRelativeNoise)
	if got, want := g.mean[replicaTerm], s.Defaults().ReplicaCPU.P50; got != want {
		t.Errorf("cost of a replica write = %g, want %g", got, want)
	}
}
