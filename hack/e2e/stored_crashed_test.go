package e2e

import (
	"testing"
	"time"

	"headroom/node/record"
)

// The archives of kind "crashed" hold the data directories and the devices of three nodes that were killed together.
// Both namespaces have storedRecords. They state as few settings as possible, so that the test notices if a new default
// does not fit the stored data.
var crashedNamespaces = []string{
	"{name: default, device: default#.dev, device-size: 32MiB}",
	"{name: bank, consistency: strong, commit-to-device: true, device: bank#.dev, device-size: 32MiB}", // or it would need revive
}

func TestStoredClustersRecoverFromACrashOfAllNodes(t *testing.T) {
	forEachArchive(t, "crashed", writeCrashed, func(t *testing.T, dir string) {
		r := newPlainRegion(t, program("node"), dir, "127.0.0.1", crashedNamespaces...)
		r.startAll(t, program("node"))
		checkStored(t, r.dial(t, "default"))
		checkStored(t, r.dial(t, "bank"))
	})
}

// writeCrashed makes released nodes write an archive of kind "crashed" to dir.
func writeCrashed(t *testing.T, dir string) {
	const flushTime = 10 * time.Second // without commit-to-device, a crash can lose the last two seconds of writes

	old := previousProgram(t, "node")
	r := newPlainRegion(t, old, dir, "127.0.0.2", crashedNamespaces...) // no later run gives a node this address
	r.startAll(t, old)
	r.await(t, 0, nil, "roster", "set", "--namespace", "bank", "--nodes", "all")
	r.awaitSettled(t)

	// The first version of an overwritten record has another value, and reaches the devices before the later ones.
	var first, later []storedRecord
	for _, stored := range storedRecords() {
		if stored.writes > 1 {
			first = append(first, storedRecord{key: stored.key, writes: 1, bins: []record.Bin{{Name: "n", Value: record.String("outdated")}}})
			stored.writes--
		}
		later = append(later, stored)
	}

	for _, list := range [][]storedRecord{first, later} {
		for _, namespace := range []string{"default", "bank"} {
			c := r.dial(t, namespace)
			for _, stored := range list {
				if err := stored.write(t.Context(), c); err != nil {
					t.Fatal(err)
				}
			}
		}
		wait(t, flushTime)
	}

	r.kill()
	keepOnly(t, dir, "data1", "data2", "data3", "default1.dev", "default2.dev", "default3.dev", "bank1.dev", "bank2.dev", "bank3.dev")
}
