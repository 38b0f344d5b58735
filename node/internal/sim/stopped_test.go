package sim

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// putAll puts or deletes every key once, a few at a time, and returns how many writes were rejected for
// lack of space.
func putAll(t *testing.T, d *DataPlane, kind wire.Kind, keys []*testKey) (refused int) {
	t.Helper()
	before := d.Stats.StopWritesRejections
	next, running := 0, 0
	var more func()
	more = func() {
		for running < 4 && next < len(keys) {
			k := keys[next]
			next, running = next+1, running+1
			d.Clients[0].Do(kind, k, func() {
				running--
				d.World.After(time.Millisecond, more)
			})
		}
	}
	more()
	if err := d.Await("every write has ended", time.Minute, func() bool { return running == 0 && next == len(keys) }); err != nil {
		t.Fatal(err)
	}
	return d.Stats.StopWritesRejections - before
}

// One node has half of the space that its load needs. Once it reports that it is full, masters reject
// the writes that it would have to store. No write may end in doubt, and no replica may miss one. Writes
// resume after records are deleted.
func TestMastersRejectWritesWhileAReplicaIsFull(t *testing.T) {
	const small = cluster.NodeID(1)
	d := NewDataPlane(Config{Nodes: 3, Seed: 5},
		DataConfig{Namespaces: availableInMemory(), Keys: 4500, DeletableKeys: 4500, PaddingBytes: 4000,
			MemoryLimits: map[cluster.NodeID]int64{small: 8 << 20}})
	defer d.Close()
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	d.NewClient(8)
	if err := d.Await("the client has a map", 3*time.Second, func() bool { return d.Clients[0].partitionMaps.Map() != nil }); err != nil {
		t.Fatal(err)
	}
	refused := putAll(t, d, wire.KindPut, d.keys)
	var elsewhere uint64
	for _, n := range d.World.Nodes {
		n.proc.namespaces[0].EachShardStats(func(s txn.Stats) { elsewhere += s.StopWritesRejections })
	}
	if refused < 300 || elsewhere < 100 || d.Stats.InDoubt > 0 || d.Stats.Acked < 1500 {
		t.Errorf("%d writes rejected, %d of them by masters with free space, %d in doubt, %d acknowledged", refused, elsewhere, d.Stats.InDoubt, d.Stats.Acked)
	}
	t.Logf("%d writes rejected, %d of them by masters with free space, %d acknowledged", refused, elsewhere, d.Stats.Acked)
	_ = d.World.Run(time.Second)
	if err := d.CheckReplicas(); err != nil {
		t.Fatal(err)
	}
	if n := putAll(t, d, wire.KindDelete, d.keys[:1500]); n > 0 || d.Stats.InDoubt > 0 {
		t.Errorf("%d deletes were rejected and %d are in doubt, want none", n, d.Stats.InDoubt)
	}
	_ = d.World.Run(time.Second)
	if n := putAll(t, d, wire.KindPut, d.keys[:200]); n > 0 || d.Stats.InDoubt > 0 {
		t.Errorf("after the deletes, %d writes were rejected and %d are in doubt, want none", n, d.Stats.InDoubt)
	}
}
