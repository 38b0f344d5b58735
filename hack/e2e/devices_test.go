package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
)

// startWithDevices starts three nodes under load, with two device files each. odd overrides the kind of device for
// individual files; see testbed.Config.DevicePrefixByFile.
func startWithDevices(t *testing.T, odd map[string]string, flags map[string]string) *rig.Rig {
	t.Helper()
	all := map[string]string{"replication-factor": "2", "device-size": "96MiB", "heartbeat-interval": slowHeartbeats}
	maps.Copy(all, flags)
	return startUnderLoad(t, rig.Config{Binary: program("node"), Nodes: 3, Device: new(string), Devices: 2, DeviceOverrides: odd, Flags: all,
		Rate: 1000, Seed: 1, WorkloadOverrides: []string{"records", "10k", "value-size", "1KiB"}})
}

// httpBody returns the body of an HTTP GET of path from a node. It fails the test unless the status is 200.
func httpBody(t *testing.T, r *rig.Rig, node, path string) string {
	t.Helper()
	b, code := httpGet(t, r, node, path)
	if code != http.StatusOK {
		t.Fatalf("%s%s: %d\n%s", node, path, code, b)
	}
	return b
}

// httpGet is like httpBody, but accepts any status code and returns it.
func httpGet(t *testing.T, r *rig.Rig, node, path string) (string, int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), settleLimit)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+r.Cluster.HTTPAddr(node)+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, 4<<20))
	if err != nil {
		t.Fatalf("%s%s: %v", node, path, err)
	}
	return string(b), resp.StatusCode
}

// deviceState is a device's entry in a node's status.
type deviceState struct {
	Path    string `json:"path"`
	State   string `json:"state"`
	Error   string `json:"error"`
	Corrupt int64  `json:"corrupt"`
}

func devicesOf(t *testing.T, r *rig.Rig, node string) []deviceState {
	t.Helper()
	var s struct {
		Devices []deviceState `json:"devices"`
	}
	if err := json.Unmarshal([]byte(httpBody(t, r, node, "/status")), &s); err != nil {
		t.Fatal(err)
	}
	return s.Devices
}

// pollUntil polls ok until it returns true. It fails the test after redundancyTimeout.
func pollUntil(t *testing.T, r *rig.Rig, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(redundancyTimeout); !ok(); {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s%s", redundancyTimeout, what, statusOfAll(t, r))
		}
		wait(t, 100*time.Millisecond)
	}
}

// awaitDeviceFailed waits until the device at path is marked failed, with an error that contains why. It checks that
// /readyz and /metrics name the device, and that the node stays ready and its other device healthy.
func awaitDeviceFailed(t *testing.T, r *rig.Rig, node, path, why string) {
	t.Helper()
	var d deviceState
	pollUntil(t, r, "the device is given up", func() bool {
		for _, d = range devicesOf(t, r, node) {
			if d.Path == path && d.State == "failed" {
				return true
			}
		}
		return false
	})
	t.Logf("status: %s %s: %s", d.Path, d.State, d.Error)
	if !strings.Contains(d.Error, why) {
		t.Errorf("the device failed with %q, want %q", d.Error, why)
	}
	pollUntil(t, r, "/readyz says ready and names the device", func() bool { // the view change briefly freezes the node
		ready, code := httpGet(t, r, node, "/readyz")
		return code == http.StatusOK && strings.HasPrefix(ready, "ready") && strings.Contains(ready, path)
	})
	if m := httpBody(t, r, node, "/metrics"); !strings.Contains(m, "headroom_device_failed{class=\"") || !strings.Contains(m, fmt.Sprintf("path=%q} 1\n", path)) {
		t.Errorf("no metric says that %s failed", path)
	}
	for _, other := range devicesOf(t, r, node) {
		if other.Path != path && other.State != "ok" {
			t.Errorf("the other device is %s: %s", other.State, other.Error)
		}
	}
}

func TestAFailedDeviceCostsItsOwnCopiesOnly(t *testing.T) {
	r := startWithDevices(t, nil, nil)
	f := injectFault(t, r, testbed.FailDevice, "node2")
	awaitDeviceFailed(t, r, "node2", r.Cluster.Devices("node2")[0], "truncated")
	awaitRedundancy(t, r)
	wait(t, 2*time.Second)
	finishLoad(t, r, []rig.Fault{f})
}

func TestARemovedDeviceIsGivenUp(t *testing.T) {
	testmark.Exhaustive(t)
	r := startWithDevices(t, nil, nil)
	path := r.Cluster.Devices("node3")[1]
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	awaitDeviceFailed(t, r, "node3", path, "removed")
	wait(t, 5*time.Second)
	finishLoad(t, r, nil)
}

// writeProfile writes the profile of a fast device with one additional line, and returns the path prefix that
// emulates a device with that profile.
func writeProfile(t *testing.T, line string) string {
	t.Helper()
	path := filepath.Join(scratchDir(t), "odd.yaml")
	text := "version: 1\nname: odd\nclass: ssd\nchannels: 8\nservice: [{op: read, size: 4KiB, p50: 500us}, {op: write, size: 4KiB, p50: 500us}, {op: sync, p50: 1ms}]\n" + line + "\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return "emulated:" + path + "@1:"
}

func TestADeviceThatHangsIsGivenUp(t *testing.T) {
	testmark.Exhaustive(t)
	prefix := writeProfile(t, "hang-after: 25s")
	r := startWithDevices(t, map[string]string{"node2.device2": prefix}, map[string]string{"device-timeout": "6s"})
	awaitDeviceFailed(t, r, "node2", prefix+r.Cluster.Devices("node2")[1], "longer than 6s")
	wait(t, 5*time.Second)
	finishLoad(t, r, nil)
}

func TestADeviceThatDiesIsGivenUp(t *testing.T) {
	testmark.Exhaustive(t)
	prefix := writeProfile(t, "die-after: 25s")
	r := startWithDevices(t, map[string]string{"node1.device": prefix}, nil)
	awaitDeviceFailed(t, r, "node1", prefix+r.Cluster.Devices("node1")[0], "as its profile specifies")
	wait(t, 5*time.Second)
	finishLoad(t, r, nil)
}

// A node whose devices have all failed holds no replicas, and other nodes take over the partitions that it
// was master of.
func TestANodeWithoutADeviceHandsOver(t *testing.T) {
	testmark.Exhaustive(t)
	r := startWithDevices(t, nil, nil)
	f := injectFault(t, r, testbed.FailDevice, "node2")
	if err := os.Truncate(r.Cluster.Devices("node2")[1], 0); err != nil {
		t.Fatal(err)
	}
	awaitRedundancy(t, r)
	pollUntil(t, r, "the node is quiesced and holds nothing", func() bool {
		s, ok := r.Samples.Node("node2")
		return ok && s.Up && s.Masters == 0 && s.Copies == 0 && s.DevicesFailed == 2
	})
	finishLoad(t, r, []rig.Fault{f})
}

func TestFlippedBytesAreCountedAndRepaired(t *testing.T) {
	testmark.Exhaustive(t)
	r := startWithDevices(t, nil, nil)
	injectFault(t, r, testbed.CorruptDevice, "node1")
	path := r.Cluster.Devices("node1")[0]
	pollUntil(t, r, "damage is counted", func() bool {
		for _, d := range devicesOf(t, r, "node1") {
			if d.Path == path && d.Corrupt > 0 {
				t.Logf("status: %s: %d damaged", d.Path, d.Corrupt)
				return true
			}
		}
		return false
	})
	if m := httpBody(t, r, "node1", "/metrics"); !strings.Contains(m, "headroom_device_damaged_total{class=") {
		t.Error("no metric counts damage")
	}
	wait(t, 3*time.Second)
	finishLoad(t, r, nil)
}

// Every third round kills one random node, and the others kill all nodes at once.
func TestKilledNodesKeepWhatTheyAcknowledged(t *testing.T) {
	r := startWithDevices(t, nil, map[string]string{"commit-to-device": "true"})
	var faults []rig.Fault
	rounds := 10
	if !testmark.IsExhaustive {
		rounds = 3
	}
	for i := range rounds {
		wait(t, 2*time.Second)
		node := "all"
		if i%3 == 0 {
			node = "random"
		}
		kill := injectFault(t, r, testbed.Kill, node)
		if node == "random" {
			node = kill.Node
		}
		start := injectFault(t, r, testbed.Restart, node)
		awaitRedundancy(t, r)
		faults = append(faults, kill, start)
	}
	wait(t, time.Second)
	finishLoad(t, r, faults)
}
