package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/record"
	"headroom/node/status"
)

// startThreeNodes starts a cluster for a long scenario. The returned function runs a subcommand of
// headroom-node against node i.
func startThreeNodes(t *testing.T, cfg testbed.Config) (*testbed.Cluster, func(i int, args ...string) (string, int)) {
	t.Helper()
	cfg.Nodes, cfg.Binary, cfg.Dir = 3, program("node"), scratchDir(t)
	c, err := testbed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c, func(i int, args ...string) (string, int) {
		return runCommand(t, redundancyTimeout, program("node"), append(args, "--addr", c.Addrs()[i], "--credentials", filepath.Join(c.CredentialsDir(), "client"))...)
	}
}

func TestCommandsWarnThatANodeCannotBeAbsorbed(t *testing.T) {
	c, run := startThreeNodes(t, testbed.Config{Flags: map[string]string{"memory-limit": "8MiB"}})
	cl, value := dial(t.Context(), t, c), []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 7000))}}
	for n := range 1100 { // 70 % of the stop-writes limit
		if err := cl.Put(t.Context(), numberKey(t, n), value); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(code int, text string, i int, args ...string) {
		t.Helper()
		for end := time.Now().Add(redundancyTimeout); ; wait(t, 200*time.Millisecond) {
			out, got := run(i, args...)
			if got == code && strings.Contains(out, text) {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%v: exit code %d, want %d and %q:\n%s", args, got, code, text, out)
			}
		}
	}
	expect(3, "cannot absorb the loss of a node", 0, "diagnose", "--for", "1s")
	expect(0, "warning: namespace default will stay under-replicated", 2, "safe-to-stop")
	expect(0, "partitions do not fit", 2, "quiesce", "--wait", "10s")

	// With all nodes quiesced, as by the preStop hooks of a whole cluster, --wait has nothing to wait for.
	run(0, "quiesce")
	expect(3, "every node is quiesced", 1, "quiesce", "--wait", "1h")
}

func TestOverloadDoesNotOutgrowTheMemory(t *testing.T) {
	testmark.Exhaustive(t)
	c, run := startThreeNodes(t, testbed.Config{DevicePathPrefix: new(string), Flags: map[string]string{"memory-limit": "256MiB", "device-size": "512MiB"}})
	cl, value := dial(t.Context(), t, c), []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 500_000))}}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for i := range 512 {
		key := numberKey(t, i%50)
		wg.Go(func() {
			for ctx.Err() == nil {
				_, _ = cl.Get(ctx, key) // overload may fail any request
				if cl.Put(ctx, key, value) != nil {
					time.Sleep(50 * time.Millisecond)
				}
			}
		})
	}
	wg.Wait()
	var writes uint64
	for i := range 3 {
		var s status.Status
		if out, _ := run(i, "status", "--json"); json.Unmarshal([]byte(out), &s) != nil {
			t.Fatalf("status: %s", out)
		}
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.Process.PID))
		if err != nil {
			t.Fatal(err)
		}
		peakKiB, _ := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(b)[1]))
		t.Logf("%s: %d MiB resident at most; %d writes; in flight %+v", s.Node, peakKiB>>10, s.Namespaces[0].Writes, s.InFlight)
		if peakKiB>>10 > 640 {
			t.Errorf("%s grew to %d MiB with memory-limit 256MiB", s.Node, peakKiB>>10)
		}
		writes += s.Namespaces[0].Writes
	}
	if writes == 0 {
		t.Error("no write was executed")
	}
}
