package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// The archives of kind "offline" hold a node with storedRecords on two devices. During its last run, the second device
// was in the file unmountedDevice, so the data directory lists an absent device and offline replicas.
const unmountedDevice = "device2.unmounted"

func TestStoredOfflineReplicasReturnWithTheirDevice(t *testing.T) {
	forEachArchive(t, "offline", writeOffline, func(t *testing.T, dir string) {
		if _, err := os.Stat(filepath.Join(dir, "data", "default.absent")); err != nil {
			t.Fatal(err)
		}
		runWithoutDevice(t, program("node"), dir)

		if err := os.Rename(filepath.Join(dir, unmountedDevice), filepath.Join(dir, "device2")); err != nil {
			t.Fatal(err)
		}
		checkStored(t, startWithTwoDevices(t, program("node"), dir).Client)
	})
}

func startWithTwoDevices(t *testing.T, program, dir string) *singleNode {
	return startSingleNode(t, program, dir, "--device", "device2")
}

// runWithoutDevice starts a node, waits until it reports offline replicas, and stops it.
func runWithoutDevice(t *testing.T, program, dir string) {
	n := startWithTwoDevices(t, program, dir)
	awaitStatusWith(t, `"offline_replicas"`, program, "--insecure", "--addr", n.addr)
	n.stop(syscall.SIGTERM)
}

// writeOffline makes a released node write an archive of kind "offline" to dir.
func writeOffline(t *testing.T, dir string) {
	old := previousProgram(t, "node")
	n := startWithTwoDevices(t, old, dir)
	for _, r := range storedRecords() {
		if err := r.write(t.Context(), n.Client); err != nil {
			t.Fatal(err)
		}
	}
	n.stop(syscall.SIGTERM)

	if err := os.Rename(filepath.Join(dir, "device2"), filepath.Join(dir, unmountedDevice)); err != nil {
		t.Fatal(err)
	}
	runWithoutDevice(t, old, dir)
}
