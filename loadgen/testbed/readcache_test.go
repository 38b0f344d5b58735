package testbed

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/host"
)

// nodeWithFlags returns a program whose help lists the given flags.
func nodeWithFlags(t *testing.T, flags ...string) string {
	path := filepath.Join(t.TempDir(), "node")
	script := "#!/bin/sh\nprintf '  --%s X\\n' " + strings.Join(flags, " ") + "\n"
	if err := os.WriteFile(path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

// fleetWith returns a fleet whose only host is this machine, and has the given node program.
func fleetWith(t *testing.T, node string) *host.Fleet {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	inv := &host.Inventory{Nodes: []host.Entry{{Name: host.LocalName, Address: "127.0.0.1", Dir: t.TempDir()}}}
	fleet := host.Connect(t.Context(), inv, &host.Programs{Paths: map[string]string{host.LoadgenProgram: self, host.NodeProgram: node}})
	t.Cleanup(func() { fleet.Close() })
	if len(fleet.Nodes) == 0 {
		t.Fatal(fleet.Close())
	}
	return fleet
}

func TestNodesOnDevicesHaveNoReadCacheUnlessAskedTo(t *testing.T) {
	current, earlier := nodeWithFlags(t, "device", "read-cache-size"), nodeWithFlags(t, "device")
	f := func(name string, cfg Config, want ...string) {
		t.Helper()
		cfg.Nodes = 1
		numFlags := len(cfg.Flags)
		c, err := prepareCluster(t.Context(), cfg)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		defer c.Close()

		got := slices.DeleteFunc(c.nodes[0].args, func(arg string) bool { return !strings.HasPrefix(arg, "--read-cache-size") })
		if !slices.Equal(got, want) {
			t.Errorf("%s: the node gets %q, want %q", name, got, want)
		}
		if len(cfg.Flags) != numFlags {
			t.Errorf("%s: the caller's flags became %v", name, cfg.Flags)
		}
	}

	file := new(string)
	f("a file", Config{Binary: current, DevicePathPrefix: file}, "--read-cache-size=0")
	f("a device in the flags", Config{Binary: current, Flags: map[string]string{"device": "d"}}, "--read-cache-size=0")
	f("a stated size", Config{Binary: current, DevicePathPrefix: file, Flags: map[string]string{"read-cache-size": "8MiB"}},
		"--read-cache-size=8MiB")
	f("KeepReadCache", Config{Binary: current, DevicePathPrefix: file, KeepReadCache: true})
	f("memory", Config{Binary: current})
	f("an earlier release", Config{Binary: earlier, DevicePathPrefix: file})
	f("a host with an earlier release", Config{Binary: current, Fleet: fleetWith(t, earlier), DevicePathPrefix: file})
	f("a host with a later release", Config{Binary: earlier, Fleet: fleetWith(t, current), DevicePathPrefix: file}, "--read-cache-size=0")
}
