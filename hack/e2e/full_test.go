package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/client"
	"headroom/node/record"
)

func TestAFullFileSystemStopsWritesAndNothingElse(t *testing.T) {
	testmark.Exhaustive(t)
	dir := mountSmallDisk(t, "72m") // space for one node and little else
	c := startOne(t, dir)
	defer c.Close()
	fillFileSystem(t, filepath.Join(dir, "ballast"))

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cl := dial(ctx, t, c)
	value := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 60<<10))}}
	stored := putUntilStopped(ctx, t, cl, value)
	for n := range stored { // reads still work
		if _, err := cl.Get(ctx, numberKey(t, n)); err != nil {
			t.Fatalf("read %d of %d on the full device: %v", n, stored, err)
		}
	}
	// A restart writes metadata, for which only the reserved space is left.
	if _, err := c.Inject(ctx, testbed.Fault{Action: testbed.Kill, Node: "node1"}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Inject(ctx, testbed.Fault{Action: testbed.Restart, Node: "node1"}, nil); err != nil {
		t.Fatal(err)
	}
	for n := range stored {
		if _, err := cl.Get(ctx, numberKey(t, n)); err != nil {
			s, serr := testbed.FetchStatus(ctx, c.HTTPAddr("node1"))
			t.Fatalf("read %d of %d after a restart on the full file system: %v; status %+v %v", n, stored, err, s, serr)
		}
	}
	for n := range stored { // deletes still work, and defragmentation frees space
		if n%2 == 0 {
			if err := cl.Delete(ctx, numberKey(t, n)); err != nil {
				t.Fatalf("delete %d: %v", n, err)
			}
		}
	}
	writing := false
	for try := 0; try < 3000 && !writing; try++ {
		err := cl.Put(ctx, numberKey(t, 1_000_000+try), value)
		writing = err == nil
		if err != nil && !errors.Is(err, client.ErrStopWrites) && !errors.Is(err, client.ErrBusy) {
			t.Fatalf("while room is made: %v", err)
		}
		wait(t, 20*time.Millisecond)
	}
	if !writing {
		t.Error("writing did not resume although half of the records were deleted")
	}
	for n := range stored {
		if _, err := cl.Get(ctx, numberKey(t, n)); n%2 == 0 && !errors.Is(err, client.ErrNotFound) || n%2 == 1 && err != nil {
			t.Errorf("record %d at the end: %v", n, err)
		}
	}
	t.Logf("%d records of 60 KiB until writes stopped; half deleted; writing again", stored)
}

// startOne starts one node whose device and data directory are in dir.
func startOne(t *testing.T, dir string) *testbed.Cluster {
	t.Helper()
	c, err := testbed.Start(t.Context(), testbed.Config{Nodes: 1, Binary: program("node"), Dir: dir, DevicePathPrefix: new(string),
		Flags: map[string]string{"device-size": "64MiB", "commit-to-device": "true"}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// fillFileSystem writes to path until the file system is full.
func fillFileSystem(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

func numberKey(t *testing.T, n int) client.Key {
	t.Helper()
	k, err := client.NewKey("", record.Int(int64(n)))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// putUntilStopped writes records until the node rejects a write, checks the error, and returns the number of
// records stored.
func putUntilStopped(ctx context.Context, t *testing.T, cl *client.Client, value []record.Bin) (stored int) {
	t.Helper()
	for n := 0; n < 5000; {
		err := cl.Put(ctx, numberKey(t, n), value)
		switch {
		case err == nil:
			n++
		case errors.Is(err, client.ErrStopWrites):
			if !strings.Contains(err.Error(), "out of space") {
				t.Errorf("the error does not say what is the matter: %v", err)
			}
			if n < 100 {
				t.Errorf("writes stopped after %d records of 60 KiB on 64 MiB", n)
			}
			return n
		case errors.Is(err, client.ErrBusy):
			wait(t, 10*time.Millisecond)
		default:
			t.Fatal(fmt.Errorf("write %d: %w", n, err))
		}
	}
	t.Fatal("writes never stopped")
	return 0
}
