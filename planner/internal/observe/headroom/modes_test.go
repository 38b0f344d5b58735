package headroom

import (
	"testing"

	"headroom/node/status"
	"headroom/planner/internal/observe"
	"headroom/workloads/expect"
)

func TestTheWeakestPersistenceOfAnyNodeIsObserved(t *testing.T) {
	type modes struct{ syncs, buffers, memoryOnly bool }
	f := func(ns observe.Namespace, want modes, reported ...string) {
		t.Helper()
		for _, loses := range reported {
			recordPersistence(&observe.Observation{}, &ns, loses)
		}
		expect.Equal(t, "modes", modes{ns.SyncWrite, ns.Buffered, ns.MemoryOnly}, want)
	}
	inMemory, onFlash := observe.Namespace{}, observe.Namespace{Flash: true}
	const release10 = ""
	f(inMemory, modes{syncs: true}, status.LosesNothing)
	f(inMemory, modes{memoryOnly: true}, status.LosesAllRecords, status.LosesNothing)
	f(inMemory, modes{memoryOnly: true}, release10)
	f(onFlash, modes{buffers: true}, status.LosesLastWrites, status.LosesNothing)
	f(onFlash, modes{}, release10)
}
