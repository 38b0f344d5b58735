package faulty

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"headroom/node/disk"
)

// Dir is a directory in memory. It knows which names and contents of its files were
// synced.
type Dir struct {
	*files
	schedule *Schedule
}

type files struct {
	mu      sync.Mutex // guards all below, and the fields of each file
	current map[string]*file
	durable map[string]*file
}

type file struct {
	data        []byte
	syncedBytes int // how many bytes of data are durable
}

// NewDir returns an empty directory without faults.
func NewDir() *Dir {
	return &Dir{&files{current: map[string]*file{}, durable: map[string]*file{}}, New(nil)}
}

// WrapDir returns a view of d whose operations fail as the schedule decides.
func (s *Schedule) WrapDir(d *Dir) *Dir { return &Dir{d.files, s} }

// CloneAfterCrash returns the directory as it may be found after a crash at this moment. keep decides whether
// unsynced changes survive. It is called once for the names, and then, in the order of names, for the
// contents of each file. nil keeps none.
func (d *Dir) CloneAfterCrash(keep func() bool) *Dir {
	d.mu.Lock()
	defer d.mu.Unlock()
	from := d.durable
	if keep != nil && keep() {
		from = d.current
	}
	c := NewDir()
	for _, name := range slices.Sorted(maps.Keys(from)) {
		f := from[name]
		n := f.syncedBytes
		if n < len(f.data) && keep != nil && keep() {
			n = len(f.data)
		}
		g := &file{data: slices.Clone(f.data[:n]), syncedBytes: n}
		c.current[name], c.durable[name] = g, g
	}
	return c
}

// changeEntries applies a change to the directory's entries, subject to the schedule.
func (d *Dir) changeEntries(name string, do func() error) error {
	return d.schedule.runWithFault(OpDirEntry, name, func() error {
		d.mu.Lock()
		defer d.mu.Unlock()
		return do()
	}, nil)
}

// Create implements disk.Dir.
func (d *Dir) Create(name string) (disk.File, error) {
	h := &fileHandle{dir: d, name: name, file: &file{}}
	err := d.changeEntries(name, func() error {
		d.current[name] = h.file
		return nil
	})
	if err != nil {
		return nil, err
	}
	return h, nil
}

// Open implements disk.Dir.
func (d *Dir) Open(name string) (disk.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.current[name]
	if f == nil {
		return nil, fmt.Errorf("open %s: %w", name, fs.ErrNotExist)
	}
	return &fileHandle{dir: d, name: name, file: f}, nil
}

// Rename implements disk.Dir.
func (d *Dir) Rename(from, to string) error {
	return d.changeEntries(to, func() error {
		f := d.current[from]
		if f == nil {
			return fmt.Errorf("rename %s: %w", from, fs.ErrNotExist)
		}
		delete(d.current, from)
		d.current[to] = f
		return nil
	})
}

// Remove implements disk.Dir.
func (d *Dir) Remove(name string) error {
	return d.changeEntries(name, func() error {
		if d.current[name] == nil {
			return fmt.Errorf("remove %s: %w", name, fs.ErrNotExist)
		}
		delete(d.current, name)
		return nil
	})
}

// Sync implements disk.Dir.
func (d *Dir) Sync() error {
	return d.changeEntries("names", func() error {
		d.durable = maps.Clone(d.current)
		return nil
	})
}

// fileHandle is an open disk.File.
type fileHandle struct {
	dir  *Dir
	name string
	file *file
}

func (h *fileHandle) Write(p []byte) (int, error) {
	add := func(n int) func() error {
		return func() error {
			h.dir.mu.Lock()
			defer h.dir.mu.Unlock()
			h.file.data = append(h.file.data, p[:n]...)
			return nil
		}
	}
	if err := h.dir.schedule.runWithFault(OpWrite, h.name, add(len(p)), add(len(p)/2)); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (h *fileHandle) ReadAt(p []byte, off int64) (int, error) {
	h.dir.mu.Lock()
	defer h.dir.mu.Unlock()
	return bytes.NewReader(h.file.data).ReadAt(p, off)
}

func (h *fileHandle) Size() int64 {
	h.dir.mu.Lock()
	defer h.dir.mu.Unlock()
	return int64(len(h.file.data))
}

func (h *fileHandle) Sync() error {
	return h.dir.schedule.runWithFault(OpSync, h.name, func() error {
		h.dir.mu.Lock()
		defer h.dir.mu.Unlock()
		h.file.syncedBytes = len(h.file.data)
		return nil
	}, nil)
}

func (h *fileHandle) Close() error { return nil }
