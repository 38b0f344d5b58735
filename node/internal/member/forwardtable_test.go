package member

import (
	"math"
	"math/rand/v2"
	"testing"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
)

// The table must behave like a map, while its rings grow and their sequence numbers wrap around.
func TestEachForwardedRequestIsTakenOnce(t *testing.T) {
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 1))
		var table forwardTable
		for i := range table {
			table[i].lastSequence = math.MaxUint32 - 100
		}

		want := map[uint32]uint64{} // the origin's ID of each request in flight
		var ids []uint32
		for step := range uint64(5000) {
			if len(ids) == 0 || r.IntN(2) == 0 {
				id, ok := table.add(&forwardedRequest{origin: txn.RequestSource{ID: step}, stripe: uint8(r.IntN(3))})
				if _, isTaken := want[id]; !ok || isTaken {
					t.Fatalf("seed %d: add = %d, %v, want an unused ID", seed, id, ok)
				}
				want[id] = step
				ids = append(ids, id)
				continue
			}

			id := ids[len(ids)-1-r.IntN(min(len(ids), 200))]
			origin, inFlight := want[id]
			if got, ok := table.take(id); ok != inFlight || got.origin.ID != origin {
				t.Fatalf("seed %d: take(%d) = request %d, %v, want %d, %v", seed, id, got.origin.ID, ok, origin, inFlight)
			}
			delete(want, id)
		}

		if got := table.takeFailed(0, func(*forwardedRequest) bool { return true }); len(got) != len(want) || table.len() != 0 {
			t.Errorf("seed %d: took %d requests and left %d, want %d and none", seed, len(got), table.len(), len(want))
		}
	}
}

func TestAForwardedRequestFailsAtItsDeadline(t *testing.T) {
	var table forwardTable
	f := func(now cluster.Instant, want int) {
		t.Helper()
		if got := len(table.takeFailed(now, nil)); got != want {
			t.Errorf("%d requests fail at %d, want %d", got, now, want)
		}
	}
	table.add(&forwardedRequest{deadline: 30})
	f(5, 0)
	table.add(&forwardedRequest{deadline: 10})
	f(9, 0)
	f(10, 1)
	f(29, 0)
	f(30, 1)
}

func TestOneClientCanFillTheForwardTable(t *testing.T) {
	var table forwardTable
	for range maxForwards + 1 {
		table.add(&forwardedRequest{})
	}
	if got := table.len(); got != maxForwards {
		t.Errorf("%d requests are in flight, want %d", got, maxForwards)
	}
}

func TestALostStripeFailsOnlyItsForwardedRequests(t *testing.T) {
	n := New(Config{Host: &isolatedHost{}})
	add := func(node cluster.NodeID, stripe uint8) uint32 {
		id, _ := n.forwards.add(&forwardedRequest{node: node, gate: new(gate), stripe: stripe, deadline: cluster.Never})
		return id
	}
	lost := add(2, 1)
	kept := []uint32{add(2, 0), add(2, 2), add(3, 1)}

	n.StripeLost(2, 1)
	n.StripeLost(2, 0)
	if _, ok := n.forwards.take(lost); ok {
		t.Error("the request on the lost stripe is still in flight")
	}
	if got := n.ForwardsInFlight(); got != len(kept) {
		t.Errorf("%d other requests are in flight, want %d", got, len(kept))
	}
}
