package daemon

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"headroom/node/cgroup"
	"headroom/node/sizing"
	"headroom/workloads/units"
)

// IndexSpaceWarning returns a warning if the data-dir lacks space for the largest indexes that a clean shutdown may
// have to save, and otherwise "". The shortage is not an error, because the index of a node with large records never
// reaches that size. cfg must have passed Check.
func IndexSpaceWarning(cfg Config) string {
	cfg = cfg.withDefaults()
	fileSystem, free := findFileSystem(cfg.DataDir)
	sharedMemory := memoryForRecords(cgroup.Usable().Memory)

	var withLimit, withoutLimit int64 // the index bytes of the namespaces with and without a memory-limit
	for i := range cfg.Namespaces {
		ns := &cfg.Namespaces[i]
		deviceBytes, growth := ns.deviceSpace(fileSystem)
		free -= growth
		if saved, err := os.Stat(filepath.Join(cfg.DataDir, ns.Name+".index")); err == nil {
			free += saved.Size() // the next start deletes it
		}

		// A record takes at least twice as much on a device as in the index.
		switch {
		case ns.InMemory: // saves no index
		case ns.MemoryLimit > 0:
			withLimit += min(deviceBytes/2, ns.MemoryLimit)
		default:
			withoutLimit += deviceBytes / 2
		}
	}

	needed := withLimit + min(withoutLimit, sharedMemory)
	free = max(free, 0)
	if free >= needed {
		return ""
	}
	return fmt.Sprintf("data-dir %s has %s free for the saved index, which is enough for %d records, but the index can grow to %s; "+
		"a node that cannot save its index scans its devices at the next start",
		cfg.DataDir, units.Bytes(free).Human(), free/sizing.SavedIndexBytesPerRecord, units.Bytes(needed).Human())
}

// deviceSpace returns the total size of a namespace's devices, and the space that their files have yet to take
// from a file system.
func (c *NamespaceConfig) deviceSpace(fileSystem uint64) (total, growth int64) {
	for _, path := range c.Devices {
		d := c.findDevice(path)
		if d.err != nil {
			continue // the node runs without this device
		}

		size := d.sizeWhenOpen(c.DeviceSize)
		total += size
		isFile := d.backingFile != "" && !d.isBlockDevice
		if id, _ := findFileSystem(d.backingFile); isFile && id == fileSystem {
			growth += size - d.size
		}
	}
	return total, growth
}

// findFileSystem returns the ID and the free bytes of the file system that holds path, or would hold it if it existed.
func findFileSystem(path string) (id uint64, free int64) {
	var file syscall.Stat_t
	var fs syscall.Statfs_t
	for syscall.Stat(path, &file) != nil || syscall.Statfs(path, &fs) != nil {
		if path == filepath.Dir(path) {
			return 0, 0
		}
		path = filepath.Dir(path)
	}

	if fs.Blocks == 0 { // the file system has no limit
		return uint64(file.Dev), math.MaxInt64 / 2 // half, so that callers can add to it without overflow
	}
	if os.Geteuid() == 0 { // root may use the reserved blocks
		fs.Bavail = fs.Bfree
	}
	return uint64(file.Dev), int64(fs.Bavail) * int64(fs.Bsize)
}
