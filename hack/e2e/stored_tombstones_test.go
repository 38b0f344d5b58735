package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"headroom/node/client"
	"headroom/node/record"
)

// TestStoredTombstonePurgesAndIndexesOpen reads the archives of kind "tombstones". They hold a node with
// storedRecords that has purged the tombstones of many other records: in "killed" after a crash, and in "ended"
// with the index file of a clean shutdown.
func TestStoredTombstonePurgesAndIndexesOpen(t *testing.T) {
	forEachArchive(t, "tombstones", writeTombstones, func(t *testing.T, dir string) {
		if _, err := os.Stat(filepath.Join(dir, "ended", "data", "default.index")); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"killed", "ended"} {
			t.Run(name, func(t *testing.T) { checkStoredTombstones(t, filepath.Join(dir, name)) })
		}
	})
}

// checkStoredTombstones checks that no deleted record returns, and that the node remembers the purge, by which it
// recognizes replicas that are too old to merge.
func checkStoredTombstones(t *testing.T, dir string) {
	stored := tombstonePurgeView(t, dir)
	if stored <= 1 {
		t.Fatal("the archive has no purge of tombstones")
	}

	for range 2 { // the second start opens what the first has written
		n := startSingleNode(t, program("node"), dir)
		checkStored(t, n.Client)
		n.stop(syscall.SIGTERM)
		if got := tombstonePurgeView(t, dir); got < stored {
			t.Errorf("the view of the last purge fell from %d to %d", stored, got)
		}
	}
}

func tombstonePurgeView(t *testing.T, dir string) uint64 {
	return readTimes(t, filepath.Join(dir, "data", "node.times")).tombstonePurgeView
}

// writeTombstones makes a released node write an archive of kind "tombstones" to dir.
func writeTombstones(t *testing.T, dir string) {
	old := previousProgram(t, "node")
	killed, ended := filepath.Join(dir, "killed"), filepath.Join(dir, "ended")
	if err := os.Mkdir(killed, 0o700); err != nil {
		t.Fatal(err)
	}
	n := startSingleNode(t, old, killed, "--commit-to-device", "false")

	// A node purges tombstones when they take a sixteenth of its free space.
	for i := range 6000 {
		r := storedRecord{key: client.Key{Set: "deleted", Value: record.Int(int64(i))}, writes: 1, deleted: true,
			bins: []record.Bin{{Name: "v", Value: record.Int(1)}}}
		if err := r.write(t.Context(), n.Client); err != nil {
			t.Fatal(err)
		}
	}
	poll(t, "the tombstones are purged", func() error {
		if tombstonePurgeView(t, killed) <= 1 {
			return errors.New("node.times has no purge")
		}
		return nil
	})
	n.stop(syscall.SIGTERM)

	n = startSingleNode(t, old, killed)
	for _, r := range storedRecords() {
		if err := r.write(t.Context(), n.Client); err != nil {
			t.Fatal(err)
		}
	}
	n.stop(syscall.SIGKILL)

	if err := os.CopyFS(ended, os.DirFS(killed)); err != nil {
		t.Fatal(err)
	}
	n = startSingleNode(t, old, ended)
	checkStored(t, n.Client)
	n.stop(syscall.SIGTERM)
}
