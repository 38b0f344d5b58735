package backup

import (
	"path/filepath"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/internal/daemon"
	"headroom/node/record"
)

// The emulated device takes 25 ms for a read, so that the machine's speed hardly matters.
func TestABackupKeepsManyDeviceReadsInFlight(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	device := filepath.Join(dir, "a.dev")
	namespace := daemon.NamespaceConfig{Name: client.DefaultNamespace, Devices: []string{device}, DeviceSize: 64 << 20}

	// All records are in one partition, so only one worker of the backup reads them.
	digests := make([]record.Digest, 3000)
	for i := range digests {
		digests[i] = digestAt(uint32(i)<<20, 0)
	}
	s, stop := openOn(t, dir, namespace)
	s.putDigests(digests, record.Bytes(make([]byte, 2000))) // defragmentation would move a sparse block into memory
	stop()

	namespace.Devices = []string{"emulated:nvme@200:" + device}
	s, _ = openOn(t, dir, namespace)

	// The reads in flight are the read time per elapsed time. Only the best second counts, because the backup also
	// spends time on the empty partitions.
	done, peak := make(chan struct{}), make(chan float64, 1)
	go func() {
		best := 0.0
		for {
			began, before := time.Now(), s.node.Status().Devices[0].Load.ReadUS
			select {
			case <-time.After(time.Second):
				readUS := s.node.Status().Devices[0].Load.ReadUS - before
				best = max(best, float64(readUS)/float64(time.Since(began).Microseconds()))
			case <-done:
				peak <- best
				return
			}
		}
	}()
	defer func() {
		close(done)
		if got := <-peak; got < 4 {
			t.Errorf("%.1f reads in flight, want at least 4", got)
		}
	}()
	s.call(0, "3000 records", "backup", "-o", filepath.Join(dir, "backup"))
}
