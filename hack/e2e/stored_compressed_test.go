package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/node/client"
	"headroom/node/record"
)

// The archives of kind "compressed" hold the data directory and the device of a node twice: in "killed" after a run
// of over 20 minutes, and in "ended" after a restart and a clean shutdown. The node has storedRecords, orders and
// visits, which need two dictionaries. compressionFile has the compressionStatus that the release reported.
const (
	storedOrders, storedVisits = 1200, 2400
	compressionFile            = "compression.json"
)

// compressionStatus is the part of a namespace's status that describes its compression.
type compressionStatus struct {
	Ratio        float64 `json:"compression_ratio"`
	Compressing  bool    `json:"compressing"`
	Dictionaries int     `json:"dictionaries"`
}

func (n *singleNode) compression(t *testing.T, tool string) compressionStatus {
	t.Helper()
	out, _ := runCommand(t, time.Minute, tool, "status", "--json", "--insecure", "--addr", n.addr, "--timeout", "1m")
	var s struct{ Namespaces []compressionStatus }
	if err := json.Unmarshal([]byte(out), &s); err != nil || len(s.Namespaces) != 1 {
		t.Fatalf("status: %v\n%s", err, out)
	}
	return s.Namespaces[0]
}

func orderRecord(i int) (client.Key, record.Value) {
	text := fmt.Sprintf(`{"customer_number":%d,"payment_status":"authorized","shipping_method":"standard ground"}`, i)
	return client.Key{Set: "orders", Value: record.Int(int64(i))}, record.String(text)
}

// putOrders writes storedOrders orders.
func (n *singleNode) putOrders(t *testing.T) {
	for i := range storedOrders {
		key, v := orderRecord(i)
		if err := n.Put(t.Context(), key, []record.Bin{{Name: "v", Value: v}}); err != nil {
			t.Fatal(err)
		}
	}
}

func (n *singleNode) checkOrders(t *testing.T) {
	t.Helper()
	for i := range storedOrders {
		key, want := orderRecord(i)
		r, err := n.Get(t.Context(), key)
		if got, _ := r.Get("v"); err != nil || got != want {
			t.Fatalf("order %d = %v, %v", i, got, err)
		}
	}
}

func visitRecord(i int) storedRecord {
	text := fmt.Sprintf("GET /catalog/item/%d HTTP/1.1|Mozilla/5.0 (X11; Linux x86_64)|Accept-Language: en-GB|Cache-Control: no-cache", i)
	return storedRecord{key: client.Key{Set: "visits", Value: record.Int(int64(i))}, writes: 1,
		bins: []record.Bin{{Name: "request", Value: record.String(text)}}}
}

func TestStoredCompressedRecordsOpen(t *testing.T) {
	forEachArchive(t, "compressed", writeCompressed, func(t *testing.T, dir string) {
		var want compressionStatus
		if err := json.Unmarshal(readFile(t, filepath.Join(dir, compressionFile)), &want); err != nil {
			t.Fatal(err)
		}
		t.Run("uptime", func(t *testing.T) { checkStoredUptime(t, filepath.Join(dir, "killed")) })
		for _, name := range []string{"killed", "ended"} {
			t.Run(name, func(t *testing.T) { checkStoredCompressed(t, filepath.Join(dir, name), want) })
		}
	})
}

func checkStoredCompressed(t *testing.T, dir string, want compressionStatus) {
	identity := func() (files [][]byte) {
		for _, name := range []string{"node.cluster", "default.origin", "default.provenance"} {
			files = append(files, readFile(t, filepath.Join(dir, "data", name)))
		}
		return files
	}
	stored := identity()
	// Compression is off, so the node trains no dictionary. The second start opens what the first has written.
	// A conversion to strong consistency would be recorded in the origin.
	for range 2 {
		n := startSingleNode(t, program("node"), dir, "--consistency", "available")
		n.checkOrders(t)
		list := storedRecords()
		for i := range storedVisits {
			list = append(list, visitRecord(i))
		}
		for _, r := range list {
			if err := r.check(t.Context(), n.Client); err != nil {
				dataError(t, "%v", err)
			}
		}
		if got := n.compression(t, program("node")); got.Dictionaries != want.Dictionaries || got.Ratio < 0.95*want.Ratio {
			t.Errorf("the node reports %+v, and the release reported %+v", got, want)
		}
		n.stop(syscall.SIGTERM)
	}
	if got := identity(); !slices.EqualFunc(got, stored, bytes.Equal) {
		t.Errorf("the IDs or the provenance changed from %x to %x", stored, got)
	}
}

// checkStoredUptime checks that the stored uptime reveals a device that is as it was at the start of the run.
func checkStoredUptime(t *testing.T, from string) {
	const uptimeOffset, uptimeBytes = 32 << 10, 4 << 10
	dir := t.TempDir()
	device := readFile(t, filepath.Join(from, "device1"))
	clear(device[uptimeOffset:][:uptimeBytes])
	if err := errors.Join(os.CopyFS(dir, os.DirFS(from)), os.WriteFile(filepath.Join(dir, "device1"), device, 0o600)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, program("node"), append(slices.Clone(singleNodeArgs), "--listen", freeAddr(t))...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "is an older copy (about 20m") {
		t.Errorf("the node ended with %v:\n%s", err, out)
	}
}

// writeCompressed makes a released node write an archive of kind "compressed" to dir.
func writeCompressed(t *testing.T, dir string) {
	old := previousProgram(t, "node")
	killed, ended := filepath.Join(dir, "killed"), filepath.Join(dir, "ended")
	if err := os.Mkdir(killed, 0o700); err != nil {
		t.Fatal(err)
	}
	n := startSingleNode(t, old, killed, "--compression=true")
	write := func(r storedRecord) {
		if err := r.write(t.Context(), n.Client); err != nil {
			t.Fatal(err)
		}
	}
	awaitDictionaries := func(want int) {
		poll(t, "the records are compressed", func() error {
			if s := n.compression(t, old); s.Dictionaries < want || s.Compressing {
				return fmt.Errorf("%+v, want %d dictionaries", s, want)
			}
			return nil
		})
	}
	n.putOrders(t)
	awaitDictionaries(1)
	for i := range storedVisits {
		write(visitRecord(i))
	}
	awaitDictionaries(2)
	for _, r := range storedRecords() {
		write(r)
	}
	wait(t, 21*time.Minute) // for two updates of the uptime
	status, err := json.Marshal(n.compression(t, old))
	n.stop(syscall.SIGKILL)
	err = errors.Join(err, os.WriteFile(filepath.Join(dir, compressionFile), status, 0o600), os.CopyFS(ended, os.DirFS(killed)))
	if err != nil {
		t.Fatal(err)
	}
	n = startSingleNode(t, old, ended)
	n.checkOrders(t)
	n.stop(syscall.SIGTERM)
}
