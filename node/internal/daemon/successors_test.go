package daemon

import (
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"headroom/node/cluster"
	"headroom/node/disk"
)

// crampedDir is a directory whose file system can fill up. It then has space only for one block of each existing file.
type crampedDir struct {
	disk.Dir
	full    *atomic.Bool
	created *sync.Map // the names of the files that have been created
}

func (d crampedDir) Create(name string) (disk.File, error) {
	if _, exists := d.created.Load(name); d.full.Load() && !exists {
		return nil, syscall.ENOSPC
	}
	d.created.Store(name, true)
	f, err := d.Dir.Create(name)
	return &crampedFile{File: f, full: d.full}, err
}

type crampedFile struct {
	disk.File
	full    *atomic.Bool
	written int
}

func (f *crampedFile) Write(p []byte) (int, error) {
	f.written += len(p)
	if f.full.Load() && f.written > 4096 {
		return 0, syscall.ENOSPC
	}
	return f.File.Write(p)
}

func TestANodeThatStopsOnAFullDiskWaitsForTheNodesThatContinued(t *testing.T) {
	var full atomic.Bool
	var created sync.Map
	devices := asAP(onMemoryDevices(t, 4<<20))
	inBubbleWith(t, 2, func(id byte, c *Config) {
		devices(id, c)
		if filepath.Base(c.DataDir) == "node1" {
			c.wrapDir = func(d disk.Dir) disk.Dir { return crampedDir{d, &full, &created} }
		}
	}, func(b *bubble) {
		b.fill(20)
		full.Store(true)
		b.leave(1)
		b.await("a view of node2", func() bool { return b.agreed(1) })
		if err := b.put(7, -7); err != nil {
			t.Fatal(err)
		}
		b.leave(2)

		full.Store(false)
		b.start(1, 11, 0)
		b.await("a view of node1", func() bool { return b.agreed(1) })
		ns := b.nodes[1].Status().Namespaces[0]
		if ns.Unavailable != cluster.Partitions || !slices.Equal(ns.Awaited, []string{"node2"}) {
			t.Errorf("node1 alone has %d unavailable partitions, and awaits %v; want all, and node2", ns.Unavailable, ns.Awaited)
		}

		b.with = withSeed(b.with, b.nodes[1].Addr())
		b.start(2, 12, 0)
		b.await("full redundancy", b.allReady("?check=redundant"))
	})
}
