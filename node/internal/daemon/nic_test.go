package daemon

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyTheSpeedOfACardIsBelieved(t *testing.T) {
	dir := t.TempDir()
	put := func(name, speed, driver string, below ...string) {
		t.Helper()
		for _, d := range append([]string{"device"}, below...) {
			if d == "device" && driver == "" {
				continue
			}
			if err := os.MkdirAll(filepath.Join(dir, name, d), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if driver != "" {
			at := filepath.Join(dir, "drivers", driver)
			if err := os.MkdirAll(at, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.Symlink(at, filepath.Join(dir, name, "device", "driver")); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name, "speed"), []byte(speed+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	put("eth0", "25000", "mlx5_core")
	put("eth1", "25000", "mlx5_core")
	put("eth2", "-1", "igb") // no cable
	put("ens3", "10000", "virtio_net")
	put("veth1", "10000", "")
	put("tun0", "10", "")
	put("bond0", "50000", "", "lower_eth0", "lower_eth1")
	put("bond0.7", "50000", "", "lower_bond0")
	put("br0", "10000", "", "lower_eth0", "lower_veth1")
	put("loop", "10000", "", "lower_loop")
	for name, want := range map[string]int64{"eth0": 25e9, "eth2": 0, "ens3": 0, "veth1": 0, "tun0": 0, "bond0": 50e9, "bond0.7": 50e9, "br0": 0, "loop": 0, "none": 0} {
		if got := linkSpeed(dir, name); got != want {
			t.Errorf("%s: %d bits/s, want %d", name, got, want)
		}
	}
}
