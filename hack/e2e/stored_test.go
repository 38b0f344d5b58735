package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/node/client"
	"headroom/node/record"
)

// storedNodes describes the archived nodes of the first release, one stopped cleanly and one killed: the number of
// devices of each, and the flags that it needs in addition to those set by storedNode.
var storedNodes = map[string]struct {
	devices int
	flags   []string
}{
	"ended":  {1, nil},
	"killed": {2, []string{"--commit-to-device=true"}},
}

// storedDir holds the archives of storedNodes, which the tests of package storage also read.
var storedDir = filepath.Join("..", "..", "node", "storage", "testdata")

// storedNode starts a node on the data in dir. It returns a client, and a function that closes the client and
// stops the node with a signal.
func storedNode(t *testing.T, dir, kind string) (*client.Client, func(syscall.Signal)) {
	t.Helper()
	n, addr := storedNodes[kind], freeAddr(t)
	var devices []string
	for i := range n.devices {
		devices = append(devices, filepath.Join(dir, fmt.Sprintf("device%d", i+1)))
	}
	var log bytes.Buffer
	cmd := exec.Command(program("node"), append([]string{"run", "--node-id", "1", "--insecure", "--listen", addr, "--http", "off", "--replication-factor", "1",
		"--data-dir", filepath.Join(dir, "data"), "--device", strings.Join(devices, ","), "--device-size", "4MiB", "--write-block-size", "128KiB"}, n.flags...)...)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := false
	end := func(s syscall.Signal) {
		if !ended {
			ended = true
			cmd.Process.Signal(s)
			cmd.Wait()
		}
	}
	t.Cleanup(func() {
		end(syscall.SIGKILL)
		if t.Failed() {
			t.Logf("the node on %s:\n%s", dir, log.String())
		}
	})
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{addr}, Insecure: true, Timeout: settleLimit})
	if err != nil {
		end(syscall.SIGKILL)
		t.Fatalf("%v\n%s", err, log.String())
	}
	return c, func(s syscall.Signal) {
		c.Close()
		end(s)
	}
}

// storedRecord is the expected final state of a record.
type storedRecord struct {
	key     client.Key
	bins    []record.Bin
	writes  int // number of writes, and thus the expected generation
	expires bool
	deleted bool
}

// storedRecords returns records with every kind of key and value, and sizes of up to half a write block. Some
// are overwritten, have a TTL or are deleted.
func storedRecords() (out []storedRecord) {
	for i := range 200 {
		r := storedRecord{
			key:     client.Key{Set: []string{"", "users", "größe"}[i%3], Value: record.Int(int64(i))},
			writes:  1 + i%3,
			expires: i%10 == 1,
			deleted: i%17 == 3,
		}
		switch i % 4 {
		case 1:
			r.key.Value = record.String(fmt.Sprintf("key-%d", i))
		case 2:
			r.key.Value = record.Bytes([]byte{0, 0xff, byte(i)})
		}
		size := 10 + i
		if i%50 == 7 {
			size = 60_000
		}
		r.bins = []record.Bin{
			{Name: "n", Value: record.Int(-int64(i))},
			{Name: "f", Value: record.Float(float64(i) / 7)},
			{Name: "b", Value: record.Bool(i%2 == 0)},
			{Name: "s", Value: record.String(strings.Repeat(fmt.Sprintf("%d ü ", i), 1+i%5))},
			{Name: "raw", Value: record.Bytes(bytes.Repeat([]byte{byte(i), 0, 1}, size/3))},
		}
		out = append(out, r)
	}
	return out
}

// write performs the operations that produce the record's expected state.
func (r *storedRecord) write(ctx context.Context, c *client.Client) error {
	opts := []client.Option{client.WithStoredKey()}
	if r.expires {
		opts = append(opts, client.WithTTL(50*365*24*time.Hour))
	}
	for i := range r.writes {
		bins := r.bins
		if i < r.writes-1 {
			bins = r.bins[:1+i]
		}
		if err := c.Put(ctx, r.key, bins, opts...); err != nil {
			return err
		}
	}
	if r.deleted {
		return c.Delete(ctx, r.key)
	}
	return nil
}

// check reads the record and returns an error if it differs from the expected state.
func (r *storedRecord) check(ctx context.Context, c *client.Client) error {
	got, err := c.Get(ctx, r.key)
	switch {
	case r.deleted && errors.Is(err, client.ErrNotFound):
		return nil
	case r.deleted:
		return fmt.Errorf("%v is there and was deleted (%v)", r.key, err)
	case err != nil:
		return fmt.Errorf("%v: %w", r.key, err)
	case int(got.Generation) != r.writes || (got.Expiry != 0) != r.expires:
		return fmt.Errorf("%v: generation %d, expiry %d; want %d writes, expiry %v", r.key, got.Generation, got.Expiry, r.writes, r.expires)
	}
	for _, want := range r.bins {
		if v, ok := got.Get(want.Name); !ok || !v.Equal(want.Value) {
			return fmt.Errorf("%v: bin %s is %.40v, want %.40v", r.key, want.Name, v, want.Value)
		}
	}
	return nil
}

// checkStored reads all records, one by one and by a scan.
func checkStored(t *testing.T, c *client.Client) {
	t.Helper()
	want := 0
	for _, r := range storedRecords() {
		if err := r.check(t.Context(), c); err != nil {
			t.Error(err)
		}
		if !r.deleted {
			want++
		}
	}
	got := 0
	if err := c.Scan(t.Context(), "", func(client.Record) error { got++; return nil }); err != nil || got != want {
		t.Errorf("a scan finds %d records (%v), want %d", got, err, want)
	}
}

func TestStoredDevicesOfTheFirstReleaseOpen(t *testing.T) {
	for kind := range storedNodes {
		t.Run(kind, func(t *testing.T) {
			dir := unpackArchive(t, filepath.Join(storedDir, "node-"+kind+".tar.zst"))
			c, end := storedNode(t, dir, kind)
			checkStored(t, c)
			extra := client.Key{Value: record.String("written by today's node")}
			if err := c.Put(t.Context(), extra, []record.Bin{{Name: "a", Value: record.Int(1)}}); err != nil {
				t.Fatal(err)
			}
			end(syscall.SIGTERM)
			c, end = storedNode(t, dir, kind) // the data must also be intact after the current version has written to it
			if err := c.Delete(t.Context(), extra); err != nil {
				t.Errorf("the record written before the restart: %v", err)
			}
			checkStored(t, c)
			end(syscall.SIGTERM)
		})
	}
}
