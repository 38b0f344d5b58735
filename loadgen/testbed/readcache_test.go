package testbed

import (
	"slices"
	"strings"
	"testing"
)

func TestNodesOnDevicesHaveNoReadCacheUnlessAskedTo(t *testing.T) {
	f := func(name string, cfg Config, want ...string) {
		t.Helper()
		cfg.Nodes = 1
		cfg.Binary = "never-started"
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
	f("a file", Config{DevicePathPrefix: file}, "--read-cache-size=0")
	f("a device in the flags", Config{Flags: map[string]string{"device": "d"}}, "--read-cache-size=0")
	f("a stated size", Config{DevicePathPrefix: file, Flags: map[string]string{"read-cache-size": "8MiB"}},
		"--read-cache-size=8MiB")
	f("KeepReadCache", Config{DevicePathPrefix: file, KeepReadCache: true})
	f("memory", Config{})
}
