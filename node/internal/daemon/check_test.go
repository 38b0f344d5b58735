package daemon

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/node/disk"
	"headroom/node/storage"
	"headroom/node/transport/certs"
)

// used makes a data-dir and a device on which a namespace "default" has been.
func used(t *testing.T, size int64) (dir, device string) {
	t.Helper()
	dir = t.TempDir()
	device = filepath.Join(dir, "a.dev")
	d, err := disk.Open(device, disk.Options{Size: size})
	if err != nil {
		t.Fatal(err)
	}
	e, err := storage.Open(storage.Config{Log: &storage.LogConfig{Name: "default",
		Node: 1, Dir: disk.OSDir(dir), Devices: []disk.Device{d}, NewID: rand.Uint64}})
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Shutdown(); err != nil {
		t.Fatal(err)
	}
	return dir, device
}

// on is a node whose one namespace is on devices.
func on(dir string, size int64, devices ...string) Config {
	return Config{DataDir: dir, Insecure: true, Namespaces: []NamespaceConfig{{Name: "default", Devices: devices, DeviceSize: size}}}
}

const mib = 1 << 20

// says demands that a configuration is refused with all of these words, and that
// nothing was touched.
func says(t *testing.T, name string, cfg Config, words ...string) {
	t.Helper()
	err := Check(cfg)
	if !errors.Is(err, ErrConfig) {
		t.Errorf("%s: error %v, want an ErrConfig", name, err)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%s: %q does not say %q", name, err, w)
		}
	}
	if _, started := Start(t.Context(), cfg); started == nil || started.Error() != err.Error() {
		t.Errorf("%s: check says %q, run %v", name, err, started)
	}
}

func accepted(t *testing.T, name string, cfg Config) {
	t.Helper()
	if err := Check(cfg); err != nil {
		t.Errorf("%s is refused: %v", name, err)
	}
}

func TestAChangeThatDataCannotFollowIsRefused(t *testing.T) {
	dir, dev := used(t, 32*mib)
	accepted(t, "the same", on(dir, 32*mib, dev))
	accepted(t, "no size", on(dir, 0, dev))
	accepted(t, "a larger size", on(dir, 64*mib, dev))
	says(t, "a smaller size", on(dir, 24*mib, dev), "32MiB", "24MiB", "cannot shrink", "keep this one")
	blocks := on(dir, 0, dev)
	blocks.Namespaces[0].WriteBlock = 128 << 10
	says(t, "other write blocks", blocks, "1MiB", "128KiB")
	says(t, "no device any more", Config{DataDir: dir, Insecure: true}, "add device", "default.volume")
	if st, err := os.Stat(dev); err != nil || st.Size() != 32*mib {
		t.Errorf("the device was changed: %v, %v", st.Size(), err)
	}
	if err := os.Truncate(dev, 20*mib); err != nil {
		t.Fatal(err)
	}
	says(t, "a file cut short", on(dir, 32*mib, dev), "is truncated", "20 MiB", "31.1 MiB")
	says(t, "a file cut short, no size", on(dir, 0, dev), "is truncated")
	if st, err := os.Stat(dev); err != nil || st.Size() != 20*mib {
		t.Errorf("a device that is too short was filled up to %d: %v", st.Size(), err)
	}
}

func TestADeviceIsGivenOnce(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	if err := os.WriteFile(at("there"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for link, to := range map[string]string{"soft": "there", "later": "new", "folder": "."} {
		if err := os.Symlink(to, at(link)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Link(at("there"), at("hard")); err != nil {
		t.Fatal(err)
	}
	accepted(t, "two devices", on(at("data"), 0, at("there"), at("new")))
	for _, pair := range [][2]string{{"there", "there"}, {"there", "soft"}, {"there", "hard"}, {"new", "new"}, {"new", "later"}, {"new", "folder/new"}} {
		says(t, pair[0]+" and "+pair[1], on(at("data"), 0, at(pair[0]), at(pair[1])), "listed twice", at(pair[0]), at(pair[1]))
	}
	two := on(at("data"), 0, at("new"))
	two.Namespaces = append(two.Namespaces, NamespaceConfig{Name: "other", Devices: []string{"emulated:nvme:" + at("new")}})
	says(t, "in two namespaces", two, "listed twice", "namespace other")
}

func TestCheckRefusesWhatRunRefuses(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	if err := os.WriteFile(at("photo.jpg"), []byte(strings.Repeat("no device ", 1000)), 0o600); err != nil {
		t.Fatal(err)
	}
	says(t, "no HTTP address", Config{HTTP: "nonsense", Insecure: true}, "http", "HOST:PORT", "off")
	says(t, "no port", Config{HTTP: "127.0.0.1:99999", Insecure: true}, "http")
	says(t, "nobody can call", Config{Advertise: "0.0.0.0:4300", Insecure: true}, "advertise 0.0.0.0:4300")
	says(t, "port 0", Config{Advertise: "10.0.0.1:0", Insecure: true}, "port 0")
	says(t, "little memory", Config{Insecure: true, Namespaces: []NamespaceConfig{{Name: "x", MemoryLimit: 1024}}}, "memory-limit 1KiB", "1MiB")
	says(t, "profile", on(dir, 0, "emulated:nosuch:"+at("d")), "no device profile", "nvme")
	says(t, "beyond the profile", on(dir, 1<<50, "emulated:nvme:"+at("d")), "exceeds the capacity")
	says(t, "small device", on(dir, 1*mib, at("d")), "1MiB is too small")
	says(t, "no directory", on(dir, 0, at("none/d")), "does not exist")
	says(t, "a directory", on(dir, 0, dir), "neither a file nor a block device")
	says(t, "something else", on(dir, 64*mib, at("photo.jpg")), "not a headroom device")
	if st, err := os.Stat(at("photo.jpg")); err != nil || st.Size() != 10000 {
		t.Errorf("a file that is no device was made longer: %v", err)
	}
	accepted(t, "a device in memory", on(dir, 0, "emulated:nvme:memory:64MiB"))
}

func TestAMistypedFolderIsNoNewAuthority(t *testing.T) {
	dir := t.TempDir()
	typo := filepath.Join(dir, "credentails")
	says(t, "a folder that is not there", Config{Credentials: typo}, typo, "no credentials")
	if _, err := os.Stat(typo); err == nil {
		t.Error("the folder was made")
	}
	dev := filepath.Join(dir, "dev")
	if err := certs.InitDevCA(dev); err != nil {
		t.Fatal(err)
	}
	accepted(t, "the directory of a development cluster", Config{Credentials: dev})
	if _, err := certs.EnsureDevCredentials(dev, 3); err != nil {
		t.Fatal(err)
	}
	accepted(t, "a node's", Config{Credentials: filepath.Join(dev, "node3")})
	says(t, "another node's", Config{Credentials: filepath.Join(dev, "node3"), Node: 4}, "node3", "node4")
	says(t, "a client's", Config{Credentials: certs.DevClientDir(dev)}, "cannot run a node")
	key := filepath.Join(dev, "node3", "node.key")
	if err := os.WriteFile(key, []byte("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	says(t, "a damaged key", Config{Credentials: filepath.Join(dev, "node3")}, key+" is corrupt")
}
