package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/release"
	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

func orderRecord(i int) (client.Key, record.Value) {
	text := fmt.Sprintf(`{"customer_number":%d,"payment_status":"authorized","shipping_method":"standard ground"}`, i)
	return client.Key{Set: "orders", Value: record.Int(int64(i))}, record.String(text)
}

// putOrders writes the orders with the numbers from first up to end.
func (n *singleNode) putOrders(t *testing.T, first, end int) {
	for i := first; i < end; i++ {
		key, v := orderRecord(i)
		if err := n.Put(t.Context(), key, []record.Bin{{Name: "v", Value: v}}); err != nil {
			t.Fatal(err)
		}
	}
}

func (n *singleNode) checkOrders(t *testing.T, end int) {
	t.Helper()
	for i := range end {
		key, want := orderRecord(i)
		r, err := n.Get(t.Context(), key)
		if got, _ := r.Get("v"); err != nil || got != want {
			t.Fatalf("order %d = %v, %v", i, got, err)
		}
	}
}

func TestAnOlderReleaseRejectsOnlyDevicesWithCompressedRecords(t *testing.T) {
	testmark.Slow(t)
	dir, older := scratchDir(t), releasedProgram(t, release.Fourth, "node")
	const few, many = 100, 1100 // too few for a dictionary, and enough

	n := startSingleNode(t, program("node"), dir, "--compression=true")
	n.putOrders(t, 0, few)
	n.stop(syscall.SIGTERM)
	n = startSingleNode(t, older, dir)
	n.checkOrders(t, few)
	n.stop(syscall.SIGTERM)

	n = startSingleNode(t, program("node"), dir, "--compression=true")
	n.putOrders(t, few, many)
	for deadline := time.Now().Add(settleLimit); ; wait(t, 100*time.Millisecond) {
		if _, err := os.Stat(filepath.Join(dir, "data", "default.dictionaries-copy")); err == nil {
			break
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	n.putOrders(t, many, many+few)
	n.stop(syscall.SIGKILL)

	ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
	defer cancel()
	old := exec.CommandContext(ctx, older, append(slices.Clone(singleNodeArgs), "--listen", freeAddr(t))...)
	old.Dir = dir
	if out, err := old.CombinedOutput(); err == nil || !strings.Contains(string(out), "state file has format 2") {
		t.Errorf("the older release ended with %v:\n%s", err, out)
	}
	startSingleNode(t, program("node"), dir).checkOrders(t, many+few)
}
