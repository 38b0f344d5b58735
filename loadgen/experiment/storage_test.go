package experiment

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
)

// nodeWith is a program that lists flags as headroom-node does.
func nodeWith(t *testing.T, flags string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "headroom-node")
	if err := os.WriteFile(path, []byte("#!/bin/sh\necho '"+flags+"'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestParseStorageReturnsTheDeviceAndItsTimeDilation(t *testing.T) {
	node := nodeWith(t, "  --device PATH,…  where records live")
	s, err := ParseStorage("emulated:nvme@20", node)
	if err != nil || *s.Prefix != "emulated:nvme@20:" || s.Dilation != 20 || s.Class != "nvme" || s.Profile != "nvme" {
		t.Errorf("%+v, %v", s, err)
	}
	if v := s.verdict(); len(v) != 1 || v[0].Level != result.Warn || !strings.Contains(v[0].Text, "time-dilated 20 times") {
		t.Errorf("verdict %+v", v)
	}
	s, err = ParseStorage("emulated:nvme", node)
	if err != nil || s.Dilation < 10 || !strings.Contains(*s.Prefix, "@") || s.Spec+":" != *s.Prefix {
		t.Errorf("calibrated: %+v, %v", s, err)
	}
	s, err = ParseStorage("file:/dev/shm", node)
	if err != nil || *s.Prefix != "" || s.Dir != "/dev/shm" || s.Class != "tmpfs" || s.verdict() != nil {
		t.Errorf("%+v, %v", s, err)
	}
	if s, err = ParseStorage("dram", node); err != nil || s.Prefix != nil || s.Class != "dram" {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestInvalidStorageIsRejected(t *testing.T) {
	node := nodeWith(t, "  --device PATH,…  where records live")
	fails := func(text, binary, want string) {
		t.Helper()
		if s, err := ParseStorage(text, binary); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--device %s: %+v, %v, want %q", text, s, err, want)
		}
	}
	fails("floppy", node, "want dram, file")
	fails("emulated:floppy", node, "no device profile")
	fails("emulated:nvme@0", node, "dilation")
	fails("emulated:nvme:/x", node, "without a path")
	fails("file:/no/such/dir", node, "not a directory")
	fails("emulated:nvme", nodeWith(t, "  --rack NUMBER"), "in memory only")
}

func TestTheDeviceSettingDeterminesTheReportedStorage(t *testing.T) {
	f := func(nodes int, path, spec, class, flag string) {
		t.Helper()
		o := &Spec{Nodes: nodes, Binary: nodeWith(t, "  --device PATH,…  where records live"), NodeFlags: map[string]string{}}
		err := o.ApplySettings([]string{"device=" + path})
		if got := o.NodeFlags["device"]; got != flag || o.Storage.Spec != spec || o.Storage.Class != class || (err != nil) != (spec == "") {
			t.Errorf("%d nodes, %s: %s, %+v, %v", nodes, path, got, o.Storage, err)
		}
		if got, want := len(o.Storage.verdict()) == 1, strings.Contains(spec, "@2"); got != want {
			t.Errorf("%s: a verdict says that times are dilated: %v, want %v", path, got, want)
		}
	}
	f(1, "/dev/shm/a", "file:/dev/shm", "tmpfs", "/dev/shm/a")
	f(1, "/dev/shm/a,/dev/shm/b", "file:/dev/shm", "tmpfs", "/dev/shm/a,/dev/shm/b")
	f(1, "emulated:hdd@2:/dev/shm/a", "emulated:hdd@2", "hdd", "emulated:hdd@2:/dev/shm/a")
	f(2, "/dev/shm/a", "", "", "/dev/shm/a")
	f(2, "emulated:hdd@2:memory:64MiB", "emulated:hdd@2", "hdd", "emulated:hdd@2:memory:64MiB")
}

func TestARunSaysWhenAnEmulationWasOffItsSchedule(t *testing.T) {
	documents := map[string][]byte{
		"node1": []byte(`{"devices":[{"emulation":{"profile":"nvme","dilation":20,"operations":[{"op":"read","judged":true,"p99_error":0.3}]}}]}`),
		"node2": []byte(`{"devices":[{"emulation":{"profile":"nvme","dilation":20,"operations":[{"op":"read","judged":true,"p99_error":0.05}]}}]}`),
		"node3": []byte(`{"devices":[{"path":"memory:default"}]}`),
	}
	var statuses []*testbed.Status
	for node, text := range documents {
		s := new(testbed.Status)
		if err := json.Unmarshal(text, s); err != nil {
			t.Fatal(err)
		}
		s.Node = node
		statuses = append(statuses, s)
	}
	if v := emulationWarnings(statuses); len(v) != 1 || !strings.Contains(v[0].Text, "node1: emulated nvme") {
		t.Errorf("verdicts %+v, want one of node1", v)
	}
}

func TestAVerdictReportsTheNumberOfEvictedRecords(t *testing.T) {
	r := &recorder{}
	trial := &Trial{Session: &Session{Spec: &Spec{Nodes: 2}}, recorder: r}
	if v := trial.evictionVerdicts(""); v != nil {
		t.Errorf("none evicted: %v", v)
	}
	for _, x := range []struct {
		node string
		n    int64
	}{{"node1", 5}, {"node2", 7}, {"node1", 9}, {"node2", 0}} {
		s := testbed.Sample{Node: x.node}
		s.Up, s.Evicted = true, x.n
		r.OnSample(s)
	}
	if v := trial.evictionVerdicts(""); len(v) != 1 || v[0].Rule != "EVICTED" || !strings.Contains(v[0].Text, "evicted 16 records") {
		t.Errorf("9 and 7 evicted: %+v", v)
	}
	if n := r.countEvictions(false); n != 4 {
		t.Errorf("%d evicted since the first samples, want 4", n)
	}
}
