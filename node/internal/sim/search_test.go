package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/membership"
)

// destroy kills a node and deletes all its files and devices.
func (d *DataPlane) destroy(n *Node) {
	n.Crash(false)
	if n.proc != nil {
		d.cleanUpProcess(n.proc)
		n.proc = nil
	}
	for nsIndex := range d.cfg.Namespaces {
		if c := &d.cfg.Namespaces[nsIndex].DeviceConfig; c.Devices > 0 {
			d.setMedia(n.ID, nsIndex, newMedia(c))
		}
		delete(d.stateDirs, nodeNamespace{n.ID, nsIndex})
	}
	delete(d.stateDirs, nodeNamespace{n.ID, nodeFilesNamespaceIndex})
	n.Disk, n.newestCommitted = membership.State{}, cluster.ViewKey{}
}

// servesAny reports whether the node is the master of a partition of the namespace.
func servesAny(n *Node, nsIndex int) bool {
	for pid := range cluster.Partitions {
		if n.Up && n.proc.namespaces[nsIndex].Routes.Serves(pid) {
			return true
		}
	}
	return false
}

func (w *World) addrsOf(ids ...cluster.NodeID) []string {
	addrs := []string{} // not nil, which would select the seeds of the World
	for _, id := range ids {
		addrs = append(addrs, w.Node(id).addr())
	}
	return addrs
}

// Nodes 1 and 2 keep running with the records. The others start again, with the given seeds.
func TestNodesWithoutRecordsServeOnlyOnceTheyHaveFoundTheirCluster(t *testing.T) {
	type seeds map[cluster.NodeID][]cluster.NodeID
	inMemory, onDevices := NamespaceConfig{RF: 3, Available: true}, NamespaceConfig{RF: 3, Available: true, DeviceConfig: onOneDevice}
	for name, c := range map[string]struct {
		seeds      seeds
		namespaces []NamespaceConfig
		keepFiles  bool
		reachable  bool
		restarts   int // the further restarts while the nodes are cut off
	}{
		"new node":                     {seeds: seeds{3: {1}}, namespaces: []NamespaceConfig{onDevices}},
		"its own first seed":           {seeds: seeds{3: {3, 1}}, namespaces: []NamespaceConfig{onDevices}},
		"its own only seed":            {seeds: seeds{3: {3}}, namespaces: []NamespaceConfig{onDevices}, reachable: true},
		"most of the seeds":            {seeds: seeds{3: {3, 4, 1}, 4: {3, 4, 1}}, namespaces: []NamespaceConfig{inMemory}},
		"a seed that is new too":       {seeds: seeds{3: {1}, 4: {3}}, namespaces: []NamespaceConfig{inMemory}},
		"restarted in memory":          {seeds: seeds{3: {3}}, namespaces: []NamespaceConfig{inMemory}, keepFiles: true},
		"two restarted in memory":      {seeds: seeds{3: {}, 4: {}}, namespaces: []NamespaceConfig{inMemory}, keepFiles: true},
		"restarted in memory again":    {seeds: seeds{3: {3}}, namespaces: []NamespaceConfig{inMemory}, keepFiles: true, restarts: 2},
		"in memory, beside its device": {seeds: seeds{3: {3}}, namespaces: []NamespaceConfig{inMemory, onDevices}, keepFiles: true},
	} {
		t.Run(name, func(t *testing.T) {
			x := startOperatorRun(t, 4, c.namespaces...)
			w := x.World
			var starting []*Node
			for _, n := range w.Nodes {
				if ids, ok := c.seeds[n.ID]; ok {
					starting = append(starting, n)
					n.Seeds = w.addrsOf(ids...)
					n.Crash(false)
				}
			}
			x.must(w.Run(10*time.Second + 250*time.Millisecond)) // the others have just tried to contact the nodes

			const search = 20 * time.Second
			if !c.reachable {
				others := slices.DeleteFunc(slices.Clone(w.Nodes), func(n *Node) bool { return c.seeds[n.ID] != nil })
				w.cutLinksFor(search*time.Duration(1+c.restarts), starting, others, true)
			}
			for _, n := range starting {
				if !c.keepFiles {
					x.destroy(n)
				}
				n.Start()
			}
			servesApart := func(n *Node) bool { return servesAny(n, 0) && n.View().Index(1) < 0 }
			for restart := range 1 + c.restarts {
				if restart > 0 {
					starting[0].Crash(false)
					starting[0].Start()
				}
				if w.RunUntil(w.now.Add(search), func() bool { return slices.ContainsFunc(starting, servesApart) }) {
					t.Fatalf("a node serves without its cluster: %s", w.describeNodes())
				}
			}
			if len(c.namespaces) > 1 && !servesAny(starting[0], 1) {
				t.Error("the namespace on devices is not served")
			}

			x.must(x.Await("one cluster", 20*time.Second, x.IsConverged))
			x.must(x.stopAndCheck())
		})
	}
}

func TestANewClusterFormsInAnyOrderWithAnySeedsThatConnectIt(t *testing.T) {
	for seed := range uint64(24) {
		r := rand.New(rand.NewPCG(seed, 0))
		var dc DataConfig
		if seed < 12 {
			dc.Namespaces = availableInMemory()
		}
		d := NewDataPlane(Config{Nodes: 1 + r.IntN(4), Seed: seed, Multicast: seed%4 == 0}, dc)
		w := d.World
		for i, n := range w.Nodes {
			next := w.Nodes[(i+1)%len(w.Nodes)].ID
			n.Seeds = [][]string{w.addrsOf(), nil, w.addrsOf(1), w.addrsOf(next)}[seed%4]
			w.After(time.Duration(r.IntN(3))*time.Second, n.Start)
		}
		_ = w.Run(3 * time.Second) // Await returns the error

		if err := d.Await("a new cluster", 5*time.Second, d.IsConverged); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		d.Close()
	}
}

// A closed port does not show that a node's memory is gone, because a firewall may reject packets in its place.
func TestARestartedClusterInMemoryWaitsForItsFormerMembers(t *testing.T) {
	for name, c := range map[string]struct{ hostDown, fresh, waits bool }{
		"closed port":           {waits: true},
		"silent host":           {hostDown: true, waits: true},
		"missing-copies: fresh": {hostDown: true, fresh: true},
	} {
		t.Run(name, func(t *testing.T) {
			x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true})
			x.cfg.AutoRevive = c.fresh
			for _, n := range x.World.Nodes {
				n.Crash(c.hostDown)
			}
			x.start(2, 3)
			if waits := !x.IsConverged(); waits != c.waits {
				t.Fatalf("the nodes wait: %v, want %v", waits, c.waits)
			}

			x.Revive(x.World.Node(3))
			x.must(x.Await("service", 2*time.Second, x.IsConverged))
		})
	}
}

func TestARevivedClusterInMemoryStopsWaitingForGood(t *testing.T) {
	x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true})
	for _, n := range x.World.Nodes {
		n.Seeds = x.World.addrsOf(2, 3)
		n.Crash(true)
	}
	x.start(2, 3)
	x.Revive(x.World.Node(3))
	x.must(x.Await("service", 2*time.Second, x.IsConverged))

	x.World.Node(2).Crash(false)
	x.World.Node(3).Crash(false)
	x.start(2, 3)
	x.must(x.Await("service after a restart", 2*time.Second, x.IsConverged))
}
