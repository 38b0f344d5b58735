package storage

import (
	"strings"
	"testing"
	"time"

	"headroom/node/disk"
	"headroom/node/disk/faulty"
)

func TestADeviceThatWasRolledBackWithinARunIsRejected(t *testing.T) {
	all := func() bool { return true }
	open := func(dir disk.Dir, first, second *disk.Memory) (*Engine, error) {
		c := crashConfig(first, dir, false)
		c.Log.Devices = append(c.Log.Devices, second)
		return Open(c)
	}
	const size = volumeHeaderSize + 2*minBlocks*crashBlock
	dir, first, second := faulty.NewDir(), disk.NewMemory("first", size, 512), disk.NewMemory("second", size, 512)
	e, err := open(dir, first, second)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	// Snapshots are taken at the start, and after one and after two days.
	var dirs []*faulty.Dir
	var seconds []*disk.Memory
	for _, d := range []time.Duration{24 * time.Hour, 24 * time.Hour, UptimeInterval} {
		dirs, seconds = append(dirs, dir.CloneAfterCrash(all)), append(seconds, second.CloneAfterCrash(all))
		if err := e.AddUptime(d); err != nil {
			t.Fatal(err)
		}
	}
	f := func(dir *faulty.Dir, second *disk.Memory, want string) {
		t.Helper()
		e, err := open(dir.CloneAfterCrash(nil), first.CloneAfterCrash(nil), second.CloneAfterCrash(nil))
		if err == nil {
			e.Close()
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("Open: %v, want %q", err, want)
		}
	}
	f(dir, second, "")
	f(dir, seconds[0], "device second is an older copy (about 48h10m0s")
	f(dir, seconds[1], "device second is an older copy (about 24h10m0s")
	f(dir, seconds[2], "")                          // the snapshots were taken around one update
	f(dirs[1], second, "")                          // the directory is older
	f(dir, disk.NewMemory("second", size, 512), "") // the device was replaced
	corrupt, garbage := second.CloneAfterCrash(all), disk.AlignedBuffer(512)
	garbage[0] = 1
	if err := corrupt.WriteAt(garbage, uptimeOffset); err != nil {
		t.Fatal(err)
	}
	f(dir, corrupt.CloneAfterCrash(all), "")
}
