package partition

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/cluster"
)

// randomView returns a view and a replication factor. The views have racks, sites, witnesses and
// quiesced members in all combinations.
func randomView(rng *rand.Rand) (v *cluster.View, rf int) {
	n, racks, sites := 1+rng.IntN([]int{6, 20, 60, 160}[rng.IntN(4)]), 1+rng.IntN(6), max(rng.IntN(7)-3, 0)
	quiesced := []float64{0, 0, 0, 0.1, 0.9}[rng.IntN(5)]
	v = &cluster.View{}
	for range n {
		m := cluster.Member{Node: cluster.NodeID(rng.Uint64()), Rack: cluster.RackID(rng.IntN(racks)), Quiesced: rng.Float64() < quiesced}
		if sites > 0 {
			m.Rack = cluster.RackAtSite(cluster.SiteID(1+rng.IntN(sites)), m.Rack)
		}
		if sites > 0 && rng.IntN(10) == 0 {
			m.Rack, m.Quiesced = m.Rack.OfWitness(), true
		}
		v.Members = append(v.Members, m)
	}
	cluster.SortMembers(v.Members)
	return v, 1 + rng.IntN(5)
}

// hashRows returns a hash of the tables of n views.
func hashRows(n int, next func() (v *cluster.View, rf int)) uint64 {
	h := fnv.New64a()
	for range n {
		table := NewTable(next())
		var row []byte
		for p := range cluster.Partitions {
			row = row[:0]
			for _, m := range table.RankedMembers(p) {
				row = append(row, byte(m))
			}
			h.Write(row)
		}
	}
	return h.Sum64()
}

// Stored data and rolling upgrades depend on every release computing the same tables.
func TestTablesAreThoseOfEarlierReleases(t *testing.T) {
	testmark.Slow(t)
	rng := rand.New(rand.NewPCG(5, 6))
	got := hashRows(80, func() (*cluster.View, int) { return randomView(rng) })
	if want := uint64(0xe85aba0589fbd12f); got != want {
		t.Errorf("hash of the rows = %#x, want %#x: placement changed", got, want)
	}
}

func TestAssignmentAgreesWithTheTable(t *testing.T) {
	testmark.Slow(t)
	rng := rand.New(rand.NewPCG(7, 8))
	for range 15 {
		all, rf := randomView(rng)
		all.Members = slices.DeleteFunc(all.Members, func(m cluster.Member) bool { return m.Quiesced })
		v := &cluster.View{Members: slices.DeleteFunc(slices.Clone(all.Members), func(cluster.Member) bool { return rng.IntN(3) == 0 })}
		if len(v.Members) == 0 {
			continue
		}
		table, a := NewTable(v, rf), RankNodes(all).Assign(v, rf)
		for p := range cluster.Partitions {
			want := table.Replicas(p)
			if got := a.Replicas(p); !slices.Equal(got, want) {
				t.Fatalf("%v, RF %d: Replicas(%d) = %v, want %v", v.Members, rf, p, got, want)
			}
			row := table.RankedMembers(p)
			i, j := rng.IntN(len(row)), rng.IntN(len(row))
			if got, want := a.BestRanked(p, []uint16{row[i], row[j]}), row[min(i, j)]; got != want {
				t.Fatalf("%v, RF %d: the first of members %d and %d in row %v is %d, want %d", v.Members, rf, row[i], row[j], row, got, want)
			}
		}
	}
}
