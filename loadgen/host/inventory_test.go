package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func loadText(t *testing.T, dir, text string) (*Inventory, error) {
	path := filepath.Join(dir, "hosts.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return Load(path)
}

func TestHostsInheritTheDefaultsOfTheFile(t *testing.T) {
	dir := t.TempDir()
	inv, err := loadText(t, dir, `nodes:
  - {host: db1, zone: b, port: 5000}
  - {host: me@db2, rack: a, devices: [/a b], dir: /srv}
generators: [load1]
devices: [/mnt]
dir: ~/bench
ssh-config: config
`)
	if err != nil {
		t.Fatal(err)
	}
	want := &Inventory{Path: dir + "/hosts.yaml", SSHConfig: dir + "/config", Nft: []string{"nft"},
		Nodes: []Entry{{Name: "db1", Port: 5000, Rack: "b", Dir: "bench", Devices: []string{"/mnt"}},
			{Name: "me@db2", Port: 4300, Rack: "a", Dir: "/srv", Devices: []string{"/a b"}}},
		Generators: []Entry{{Name: "load1", Port: 4300, Dir: "bench", Devices: []string{"/mnt"}}}}
	if diff := cmp.Diff(want, inv) + cmp.Diff([]string{"b", "a"}, inv.Racks()); diff != "" {
		t.Error(diff)
	}
}

func TestTheListOfADeploymentCanBeMeasured(t *testing.T) {
	inv, err := loadText(t, t.TempDir(), `cluster-name: shop
ports: {node: 5000}
devices: {a: /dev/a, b: [/dev/b]}
nodes:
  - {address: 10.0.0.1, zone: a, node-id: 7}
  - {address: 10.0.0.2, zone: b, host: root@db2, devices: /dev/c, config: {drain-timeout: 1s}}
generators: [local]
`)
	if err != nil {
		t.Fatal(err)
	}
	want := []Entry{
		{Name: "10.0.0.1", Address: "10.0.0.1", Port: 4300, Rack: "a", Dir: ".headroom", Devices: []string{"/dev/a", "/dev/b"}},
		{Name: "root@db2", Address: "10.0.0.2", Port: 4300, Rack: "b", Dir: ".headroom", Devices: []string{"/dev/c"}},
	}
	if diff := cmp.Diff(want, inv.Nodes); diff != "" {
		t.Error(diff)
	}
}

func TestTheDevicesOfADeploymentAreRecognized(t *testing.T) {
	for keys, want := range map[string]bool{
		"nodes: [a]\ndevices: [/dev/nvme1n1]":                         true,
		"nodes: [a]\ndevices: [/mnt/a.dev]\ndevice-size: 1GB":         true,
		"nodes: [{host: a, devices: [/mnt/a.dev], device-size: 1GB}]": true,
		"nodes: [a]\ndevices: [/mnt, /dev/shm]":                       false,
	} {
		if inv, err := loadText(t, t.TempDir(), "generators: [b]\n"+keys); err != nil || inv.HasRawDevices != want {
			t.Errorf("%q: %+v, %v; want raw devices: %t", keys, inv, err, want)
		}
	}
}

func TestMistakesInAHostsFileAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"nodes: [a]":                                       "no generators",
		"generator: [a]":                                   `did you mean "generators"`,
		"generators: a":                                    "want a list",
		"generators: [-v]":                                 "want a destination",
		"generators: [{dir: x}]":                           "no address and no host",
		"generators: [{address: -v}]":                      "want a destination",
		"generators: [{host: a, rack: b}]":                 `unknown key "rack"`,
		"generators: [a]\nport: 0":                         "want 1 to 65534",
		"generators: [a]\ndir: \"a\\nb\"":                  "one line",
		"generators: [a]\nnodes: [b, b]":                   "listed twice",
		"generators: [a]\nnodes: [b, {host: c, rack: r1}]": "must both have a zone",
	} {
		if _, err := loadText(t, t.TempDir(), text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Load(%q) = %v, want %q", text, err, want)
		}
	}
}

func TestFilesStayInTheirDirectory(t *testing.T) {
	if err := WriteFiles(t.TempDir()+"/in", map[string][]byte{"../out": nil}); err == nil {
		t.Error("WriteFiles accepted ../out")
	}
}
