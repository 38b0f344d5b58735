package sim

import (
	"testing"
	"time"

	"headroom/node/cluster"
)

const (
	roomyLimit    = 8 * cacheMemory
	limitsRecords = 3600 // they fill a little over half of roomyLimit on each of three nodes
)

// newHalfFullCache returns a cache of three nodes that is below its threshold.
func newHalfFullCache(t *testing.T) *cacheRun {
	r := newCacheRun(t, 3, NamespaceConfig{RF: 2, Available: true, MemoryLimit: roomyLimit}, 80, 400)
	r.insert(0, limitsRecords, func(key int) { r.put(key, cacheDay) })
	return r
}

func (r *cacheRun) namespaceOf(id cluster.NodeID) *namespace {
	return r.d.World.Node(id).proc.namespaces[0]
}

func TestAMistypedLimitOnSomeNodesEvictsNothing(t *testing.T) {
	for name, mistype := range map[string]func(r *cacheRun){
		"memory-limit": func(r *cacheRun) { r.namespaceOf(2).store.SetMemoryLimit(roomyLimit / 4) },
		"on two nodes": func(r *cacheRun) {
			r.namespaceOf(1).store.SetMemoryLimit(roomyLimit / 8)
			r.namespaceOf(2).store.SetMemoryLimit(roomyLimit / 8)
		},
		"evict-used": func(r *cacheRun) { r.thresholdOf = map[cluster.NodeID]int{2: 8} },
		"the others have no threshold": func(r *cacheRun) {
			r.threshold, r.thresholdOf = 0, map[cluster.NodeID]int{2: 8}
		},
		"the others have stopped": func(r *cacheRun) {
			r.d.eachNamespace(func(s *namespace) { s.store.SetMemoryLimit(2 * roomyLimit) }) // space for all records
			r.thresholdOf = map[cluster.NodeID]int{2: 4}
			r.restartOthers(2, 3*time.Second)
		},
		"restart": func(r *cacheRun) {
			r.d.cfg.MemoryLimits = map[cluster.NodeID]int64{2: roomyLimit / 8}
			r.d.World.Node(2).Crash(false)
			r.d.World.Node(2).Start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newHalfFullCache(t)
			mistype(r)
			r.run(6 * time.Second)
			e := r.namespaceOf(2).Eviction
			if n := len(r.live()); n != limitsRecords || !e.IsSuspended() || !e.Stalled() {
				t.Fatalf("%d of %d records are left; holds back: %v, stalled: %v", n, limitsRecords, e.IsSuspended(), e.Stalled())
			}
			r.thresholdOf = nil
			r.d.eachNamespace(func(s *namespace) { s.store.SetMemoryLimit(roomyLimit) })
			r.run(time.Second)
			if n := len(r.live()); n != limitsRecords || e.IsSuspended() || e.Stalled() {
				t.Errorf("after the correction: %d records; holds back: %v, stalled: %v", n, e.IsSuspended(), e.Stalled())
			}
		})
	}
}

// restartOthers crashes all nodes but one, one at a time so that no record is lost, and starts them after down.
func (r *cacheRun) restartOthers(id cluster.NodeID, down time.Duration) {
	for _, n := range r.d.World.Nodes {
		if n.ID != id {
			n.Crash(false)
			r.run(down)
			defer n.Start()
		}
	}
}

func TestALimitThatIsLoweredEverywhereTakesEffect(t *testing.T) {
	r := newHalfFullCache(t)
	for _, n := range r.d.World.Nodes {
		if left := len(r.live()); left != limitsRecords {
			t.Fatalf("%d records are left before node%d has the limit, want all", left, n.ID)
		}
		r.namespaceOf(n.ID).store.SetMemoryLimit(roomyLimit / 4)
		r.run(500 * time.Millisecond)
	}
	r.insert(limitsRecords, limitsRecords+1000, func(key int) { r.put(key, cacheDay) })
	if n := len(r.live()); n < 1000 || n > 1500 || len(r.failed) > 0 {
		t.Errorf("%d records are left, and writes failed with %v; want about 1,250 and no failures", n, r.failed)
	}
}

func TestTheSmallestNodeLimitsAGrowingCache(t *testing.T) {
	r := newCacheRun(t, 3, NamespaceConfig{RF: 2, Available: true, MemoryLimit: 4 * roomyLimit}, 50, 400)
	r.namespaceOf(2).store.SetMemoryLimit(roomyLimit / 2)
	r.insert(0, 3000, func(key int) { r.put(key, cacheDay) })
	if n := len(r.live()); n < 1650 || n > 2350 || len(r.failed) > 0 { // node 2 holds 56 % of them, at about 465 bytes each
		t.Errorf("%d records are left, and writes failed with %v; want about 2,000 and no failures", n, r.failed)
	}
}
