package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/protocol/membership"
)

// cutOff isolates node 1 for the given time, during which the other nodes remove half of the keys
// without tombstones. It returns how many keys any node holds after node 1 has returned, and how many
// replicas node 1 has dropped as too old.
func cutOff(t *testing.T, away time.Duration) (held, forgotten int) {
	d := NewDataPlane(Config{Nodes: 3, Seed: 1},
		DataConfig{Namespaces: availableInMemory(), MaxAbsence: 5 * time.Second})
	defer d.Close()
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	c := d.NewClient(1)
	_ = d.World.Run(200 * time.Millisecond) // a later call returns any error
	if err := d.WriteAllKeys(c); err != nil {
		t.Fatal(err)
	}
	for _, id := range []cluster.NodeID{2, 3} {
		d.World.Net.Cut(1, id)
		d.World.Net.Cut(id, 1)
	}
	if err := d.World.Run(away); err != nil {
		t.Fatal(err)
	}
	if v := d.World.Node(2).View(); len(v.Members) != 2 {
		t.Fatalf("node2 has view %v, want one without node1", v)
	}
	for i, k := range d.keys {
		for _, id := range []cluster.NodeID{2, 3} {
			store := d.World.Node(id).proc.namespaces[k.namespaceIndex].store
			if m, _, ok := store.Get(&k.digest, nil); ok && i%2 == 0 {
				store.Remove(&k.digest, m.Version)
			}
		}
	}
	d.World.Net.HealAll()
	_ = d.World.Run(time.Second)
	if err := d.Await("redundancy", 10*time.Second, d.IsConverged); err != nil {
		t.Fatal(err)
	}
	for _, k := range d.keys {
		for _, n := range d.World.Nodes {
			if _, _, ok := n.proc.namespaces[k.namespaceIndex].store.Get(&k.digest, nil); ok {
				held++
				break
			}
		}
	}
	return held, int(d.World.Node(1).proc.namespaces[0].MigrationProgress().DroppedAsTooOld)
}

func TestHistoryLengthMatchesPackagePartition(t *testing.T) {
	if membership.HistoryLen != 32 {
		t.Errorf("membership.HistoryLen is %d: update partition.fullHistoryLen to match", membership.HistoryLen)
	}
}

func TestANodeAbsentForTooLongRestoresNoDeletedRecord(t *testing.T) {
	held, forgotten := cutOff(t, 10*time.Second)
	t.Logf("%d keys held, %d replicas dropped", held, forgotten)
	if held != 80 || forgotten < 5 {
		t.Errorf("%d keys are held and %d replicas were dropped, want the 80 undeleted keys and node1's non-empty replicas dropped", held, forgotten)
	}
	// After a short absence, node 1's records are merged. That is why tombstones must be kept.
	held, forgotten = cutOff(t, 3*time.Second)
	t.Logf("after a short absence %d keys held", held)
	if held <= 80 || forgotten != 0 {
		t.Errorf("after a short absence, %d keys are held and %d replicas were dropped, want more than 80 and none", held, forgotten)
	}
}

// absences pauses one node at a time, for less or more than MaxAbsence, while clients delete records and
// old tombstones are removed. No deleted record may return.
func absences(seed uint64, log func(string)) (*DataPlane, int, error) {
	const most = 6 * time.Second
	r := rand.New(rand.NewPCG(seed, 11))
	d := NewDataPlane(Config{Nodes: 3 + r.IntN(3), Seed: seed, Log: log, Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{Namespaces: []NamespaceConfig{{RF: 2 + r.IntN(2), Available: true}},
			Keys: 400, UsedPartitions: 8, DeletableKeys: 400, MaxClockSkew: 200 * time.Millisecond,
			MaxAbsence: most, TombstoneRetention: most + 2*time.Second,
			ReapEvery: 300 * time.Millisecond})
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	for _, c := range d.Clients {
		c.Workload = Workload{Writes: 0.1, Deletes: 0.1, ThinkTime: 100 * time.Millisecond}
	}
	faults := 0
	for end := d.World.now.Add(2 * minRunTime); d.World.now < end; faults++ {
		n := d.World.Nodes[r.IntN(len(d.World.Nodes))]
		d.World.countFault(FaultPause)
		n.Pause()
		_ = d.World.Run(time.Duration(float64(most) / 8 * approxPow10(r.Float64()*1.3))) // up to 2.5 times MaxAbsence
		n.Resume()
		_ = d.World.Run(time.Second)
		if err := d.Await("redundancy after the absence", 20*time.Second, d.IsConverged); err != nil {
			return d, faults, err
		}
	}
	if err := d.StopLoad(); err != nil {
		return d, faults, err
	}
	_ = d.World.Run(most + 4*time.Second) // replicas do not reap at the same moment
	if err := d.stopAndCheck(); err != nil {
		return d, faults, err
	}
	return d, faults, d.checkLinear()
}

func TestDeletedRecordsStayDeletedAcrossPauses(t *testing.T) {
	testmark.Slow(t)
	reaped, forgotten := 0, uint64(0)
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			d, _, err := absences(seed, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			reaped += d.Stats.Reaped
			for _, n := range d.World.Nodes {
				forgotten += n.proc.namespaces[0].MigrationProgress().DroppedAsTooOld
			}
		})
	}
	if reaped < 200 || forgotten < 20 {
		t.Errorf("proves nothing: only %d records were reaped and %d replicas dropped", reaped, forgotten)
	}
	t.Logf("%d records reaped, %d replicas dropped", reaped, forgotten)
}
