package sim

import (
	"testing"
	"time"

	"headroom/node/cluster"
)

// Two sites have three nodes each, and a third has a witness. After the loss of any one site, all
// partitions must be served, and no acknowledged write may be missing.
func TestTheLossOfASiteCostsNoAcknowledgedWrite(t *testing.T) {
	sites := [][]cluster.NodeID{{1, 2, 3}, {4, 5, 6}, {7}}
	for lost := range sites {
		cfg := Config{Nodes: 7, Seed: uint64(lost) + 1, SkipInvariants: true, Witness: 7}
		for i, site := range sites {
			for range site {
				cfg.Racks = append(cfg.Racks, cluster.RackAtSite(cluster.SiteID(i+1), 0))
			}
		}
		d := NewDataPlane(cfg, DataConfig{Namespaces: []NamespaceConfig{{RF: 2}}})
		if err := d.startTwoClients(); err != nil {
			t.Fatal(err)
		}
		if err := d.WriteAllKeysRecorded(d.Clients[0]); err != nil {
			t.Fatal(err)
		}
		if n := d.World.Node(7).proc.namespaces[0].store.Stats().Records; n != 0 {
			t.Errorf("the witness holds %d records", n)
		}
		for _, c := range d.Clients {
			c.Workload = Workload{ThinkTime: 20 * time.Millisecond, Mix: &Mix{Put: 0.3, Add: 0.1}}
		}
		_ = d.World.Run(time.Second) // a later call returns any error
		for _, id := range sites[lost] {
			d.World.Node(id).Crash(true)
		}
		at := d.World.now
		if err := d.Await("the other sites serve all partitions", 5*time.Second, func() bool {
			s := d.principal().Namespaces()[0]
			return d.World.AllServeOneView() && s.QuorumStatus().Open && s.MigrationProgress().Unavailable == 0
		}); err != nil {
			t.Fatal(err)
		}
		t.Logf("without site %d, all partitions are served after %v", lost+1, d.World.now.Sub(at))
		_ = d.World.Run(2 * time.Second)
		d.World.startAll(d.World.Nodes...)
		if err := d.healAndCheck(); err != nil {
			t.Errorf("site %d lost: %v", lost+1, err)
		}
		d.Close()
	}
}
