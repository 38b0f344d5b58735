package sim

import (
	"errors"
	"time"
)

// hungConnections stalls the connections between two nodes, while heartbeats pass. Writes that involve
// both nodes must continue once the connections are replaced. If a firewall blocks new connections, one
// of the two nodes leaves the view until the fault ends.
func hungConnections(seed uint64, how pathFault) error {
	d := NewDataPlane(Config{Nodes: 4, Seed: seed},
		DataConfig{Keys: 64, UsedPartitions: 16, Namespaces: []NamespaceConfig{{RF: 2, Available: true}}})
	defer d.Close()
	if err := errors.Join(d.startTwoClients(), d.WriteAllKeysRecorded(d.Clients[0]),
		d.Await("redundancy", 5*time.Second, d.IsConverged)); err != nil {
		return err
	}
	w := d.World
	before := w.commits()
	w.Net.startPathFault(1, 2, how)
	limit := 2 * time.Second
	if how.blocksDials {
		limit = 8 * time.Second
	}
	at := w.now
	if err := d.WriteAllKeysRecorded(d.Clients[0]); err != nil {
		return err
	}
	if took := w.now.Sub(at); took < time.Second || took > limit {
		w.fail("writing all keys took %v after the connections stalled, want more than 1s and at most %v", took, limit)
	}
	_ = w.Run(20 * time.Second)
	if n := w.commits() - before; !how.blocksDials && n > 0 || n > 4 {
		w.fail("stalled connections caused %d view commits, want none if they can be replaced and otherwise at most 4", n)
	}
	w.Net.endPathFault(w.Node(1), w.Node(2))
	if err := d.Await("redundancy when connections work again", 5*time.Second, d.IsConverged); err != nil {
		return err
	}
	return d.stopAndCheckOperations()
}
