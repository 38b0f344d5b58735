package disk

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// ErrAbandoned is wrapped by the error of an operation for which a DirGuard has stopped waiting.
// The operation may still take effect, and may still use its buffer.
var ErrAbandoned = errors.New("disk: the file system does not respond")

// maxUnsyncedBytes limits the bytes that a file of a DirGuard writes between two syncs. The sync of a
// large file would otherwise exceed the timeout on a healthy disk.
const maxUnsyncedBytes = 32 << 20

// DirGuard is a Dir that reports the operations which take longer than a limit.
//
// An overdue operation does not fail, because it could still complete and overwrite the result of a
// later one. Its caller keeps waiting, and continues when the file system responds. Only a caller
// that is shutting down stops waiting: see AbandonWhen.
type DirGuard struct {
	dir Dir
	*dirWatch
}

// dirWatch is the state that a DirGuard shares with its siblings.
type dirWatch struct {
	timeout  time.Duration
	onChange func(overdue []string)
	running  sync.WaitGroup // the operations in progress, including abandoned ones

	mu           sync.Mutex // guards all below
	overdueFiles []string   // the file names of the overdue operations, oldest first
	stop         <-chan struct{}
	abandoned    bool
}

// NewDirGuard returns a DirGuard for dir. It calls changed with the names of all overdue operations whenever that list
// changes. changed must not use the DirGuard or keep the slice.
func NewDirGuard(dir Dir, limit time.Duration, changed func(overdue []string)) *DirGuard {
	return &DirGuard{dir, &dirWatch{timeout: limit, onChange: changed}}
}

// Sibling returns a DirGuard for another directory, whose operations count as those of g.
func (g *DirGuard) Sibling(dir Dir) *DirGuard { return &DirGuard{dir, g.dirWatch} }

// AbandonWhen sets the stop channel for the operations that begin after this call. Once stop is closed, an overdue
// operation fails with ErrAbandoned, and so do all later operations.
func (g *DirGuard) AbandonWhen(stop <-chan struct{}) {
	if g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.stop = stop
	}
}

// RunWhenIdle calls f when all operations have ended. It waits for f, unless an operation was abandoned.
// No operation may begin afterwards.
func (g *DirGuard) RunWhenIdle(f func()) {
	// An empty operation fails if an earlier one was abandoned.
	if g.Do(".", func() error { return nil }) != nil {
		go func() {
			g.running.Wait()
			f()
		}()
		return
	}
	_ = g.Do(".", func() error { // if the wait is abandoned, f continues in the background
		f()
		return nil
	})
}

// Do runs f as an operation on the file called name. A nil DirGuard only calls f.
func (g *DirGuard) Do(name string, f func() error) error {
	_, err := RunGuarded(g, name, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

// RunGuarded is like DirGuard.Do, but for a function with a result.
func RunGuarded[T any](g *DirGuard, name string, f func() (T, error)) (T, error) {
	if g == nil {
		return f()
	}
	var result, zero T
	var err error
	g.mu.Lock()
	stop, abandoned := g.stop, g.abandoned
	g.mu.Unlock()
	if !abandoned {
		done := make(chan struct{})
		g.running.Go(func() {
			defer close(done)
			result, err = f()
		})
		if g.awaitOperation(name, done, stop) {
			return result, err
		}
	}
	return zero, fmt.Errorf("%s: %w", name, ErrAbandoned)
}

// awaitOperation waits for an operation, and reports whether it has ended. It counts the time in ticks, so
// that a pause of the process makes no operation overdue.
func (g *DirGuard) awaitOperation(name string, done, stop <-chan struct{}) bool {
	t := time.NewTicker(g.timeout / ticksPerTimeout)
	defer t.Stop()
	for range ticksPerTimeout {
		select {
		case <-done:
			return true
		case <-t.C:
		}
	}
	g.update(func() { g.overdueFiles = append(g.overdueFiles, name) })
	select {
	case <-done:
		g.update(func() {
			i := slices.Index(g.overdueFiles, name)
			g.overdueFiles = slices.Delete(g.overdueFiles, i, i+1)
		})
		return true
	case <-stop:
		g.update(func() { g.abandoned = true })
		return false
	}
}

func (g *DirGuard) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.onChange(g.overdueFiles)
}

// Create implements Dir.
func (g *DirGuard) Create(name string) (File, error) { return g.open(name, g.dir.Create) }

// Open implements Dir.
func (g *DirGuard) Open(name string) (File, error) { return g.open(name, g.dir.Open) }

func (g *DirGuard) open(name string, open func(string) (File, error)) (File, error) {
	return RunGuarded(g, name, func() (File, error) {
		f, err := open(name)
		if err != nil {
			return nil, err
		}
		return &guardedFile{file: f, guard: g, name: name, size: f.Size()}, nil
	})
}

// Rename implements Dir.
func (g *DirGuard) Rename(from, to string) error {
	return g.Do(to, func() error { return g.dir.Rename(from, to) })
}

// Remove implements Dir.
func (g *DirGuard) Remove(name string) error {
	return g.Do(name, func() error { return g.dir.Remove(name) })
}

// Sync implements Dir.
func (g *DirGuard) Sync() error { return g.Do(".", g.dir.Sync) }

// guardedFile is a File of a DirGuard.
type guardedFile struct {
	file          File
	guard         *DirGuard
	name          string
	size          int64
	unsyncedBytes int // bytes written since the last sync
}

func (f *guardedFile) Write(p []byte) (int, error) {
	n, err := RunGuarded(f.guard, f.name, func() (int, error) { return f.file.Write(p) })
	f.size += int64(n)
	f.unsyncedBytes += n
	if err == nil && f.unsyncedBytes >= maxUnsyncedBytes {
		err = f.Sync()
	}
	return n, err
}

func (f *guardedFile) ReadAt(p []byte, off int64) (int, error) {
	return RunGuarded(f.guard, f.name, func() (int, error) { return f.file.ReadAt(p, off) })
}

func (f *guardedFile) Size() int64 { return f.size }

func (f *guardedFile) Sync() error {
	f.unsyncedBytes = 0
	return f.guard.Do(f.name, f.file.Sync)
}

func (f *guardedFile) Close() error { return f.guard.Do(f.name, f.file.Close) }
