package daemon

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/node/disk"
	"headroom/node/storage"
)

// indexHookDir is a data directory that calls hook before an index file is renamed or removed. Those are the last
// steps of saving and of loading it.
type indexHookDir struct {
	disk.Dir
	hook func() error
}

func (d indexHookDir) Rename(from, to string) error {
	if strings.HasSuffix(to, ".index") {
		if err := d.hook(); err != nil {
			return err
		}
	}
	return d.Dir.Rename(from, to)
}

func (d indexHookDir) Remove(name string) error {
	if strings.HasSuffix(name, ".index") {
		_ = d.hook() // only saving fails
	}
	return d.Dir.Remove(name)
}

// restartWithIndexHook fills and restarts a node. It returns the node's log, and the error of closing it.
func restartWithIndexHook(t *testing.T, hook func() error) (log string, closeErr error) {
	logFile, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer logFile.Close()

	onDevices := onMemoryDevices(t, 4<<20)
	inBubbleWith(t, 1, func(id byte, c *Config) {
		onDevices(id, c)
		c.Namespaces[0].DeviceTimeout = time.Minute
		c.Log = slog.New(slog.NewTextHandler(logFile, nil))
		c.wrapDir = func(d disk.Dir) disk.Dir { return indexHookDir{d, hook} }
	}, func(b *bubble) {
		b.fill(50)
		b.nodes[1].Leave(b.t.Context())
		closeErr = b.nodes[1].Close()

		b.start(1, 11, 0)
		if got := b.nodes[1].Status().Namespaces[0].Records; got != 50 {
			t.Errorf("%d records after the restart, want 50", got)
		}
	})

	text, _ := os.ReadFile(logFile.Name())
	return string(text), closeErr
}

func TestASlowRestartLogsItsProgress(t *testing.T) {
	log, err := restartWithIndexHook(t, func() error {
		time.Sleep(progressLogInterval + time.Second) // of the bubble
		return nil
	})
	for _, want := range []string{"stopping: saving the index of namespace default: ", "starting: loading the index of namespace default: "} {
		if err != nil || !strings.Contains(log, want) {
			t.Errorf("Close = %v, want nil and %q in the log:\n%s", err, want, log)
		}
	}
}

func TestAnIndexThatCannotBeSavedIsReportedAndLosesNothing(t *testing.T) {
	log, err := restartWithIndexHook(t, func() error { return syscall.ENOSPC })
	if !errors.Is(err, storage.ErrIndexNotSaved) || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Close = %v, want that the index was not saved for lack of space", err)
	}
	for _, want := range []string{"cannot save the index", "clean=true warm=false", "the saved index is unusable"} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
}
