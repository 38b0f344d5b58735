package daemon

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/disk"
)

// hooked is a device that calls read before each read.
type hooked struct {
	reusable
	read func(off int64, n int) error
}

func (h hooked) ReadAt(p []byte, off int64) error {
	if err := h.read(off, len(p)); err != nil {
		return err
	}
	return h.Device.ReadAt(p, off)
}

func httpGet(t *testing.T, addr, path, host string) (status int, body string) {
	t.Helper()
	req, _ := http.NewRequest("GET", "http://"+addr+path, nil)
	req.Host, req.Close = host, true
	resp, err := new(http.Transport).RoundTrip(req)
	if err != nil {
		t.Errorf("GET %s: %v", path, err)
		return 0, ""
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b)
}

func TestProbesAreServedDuringTheDeviceScan(t *testing.T) {
	addrs, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	defer free()
	addr := addrs[0]
	dev := hooked{reusable{disk.NewMemory("dev", 32<<20, 4096)}, func(int64, int) error { return nil }}
	cfg := Config{Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, DataDir: t.TempDir(),
		Namespaces: []NamespaceConfig{{Name: "orders", Devices: []string{"dev"},
			InMemory: true, WriteBlock: 128 << 10,
			OpenDevice: func(string, int64) (disk.Device, error) { return dev, nil }}}} // data-in-memory scans at every start
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	n.Close()

	probed := false
	cfg.HTTP, dev.read = addr, func(off int64, _ int) error {
		if off != 128<<10+16<<20 || probed { // a block in the middle
			return nil
		}
		probed = true
		if status, _ := httpGet(t, addr, "/healthz", addr); status != 200 {
			t.Errorf("/healthz during the scan: status %d, want 200", status)
		}
		status, body := httpGet(t, addr, "/readyz", addr)
		if status != 503 || !strings.Contains(body, "scanning the devices of namespace orders") || strings.Contains(body, ": 0 %") {
			t.Errorf("/readyz during the scan: %d %q, want 503 and the progress", status, body)
		}
		return nil
	}
	if n, err = Start(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if status, _ := httpGet(t, addr, "/status", addr); !probed || status != 200 {
		t.Errorf("probed during the scan: %v; /status afterwards: %d", probed, status)
	}
}

func TestTheConsoleOnLoopbackRejectsOtherHostNames(t *testing.T) {
	n, err := Start(t.Context(), Config{Listen: "127.0.0.1:0", Insecure: true, Pages: func(*Node) http.Handler {
		return http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	for path, want := range map[string]int{"/": 403, "/cluster": 403, "/status": 403, "/healthz": 200, "/metrics": 200} {
		if got, _ := httpGet(t, n.HTTPAddr(), path, "rebound.example"); got != want {
			t.Errorf("%s under a foreign name: status %d, want %d", path, got, want)
		}
		if got, _ := httpGet(t, n.HTTPAddr(), path, "localhost:1"); got != 200 {
			t.Errorf("%s under localhost: status %d, want 200", path, got)
		}
	}
}

// badSectors returns a read hook that fails in [from, to).
func badSectors(from, to int64) func(int64, int) error {
	return func(off int64, n int) error {
		if off < to && from < off+int64(n) {
			return fmt.Errorf("at %d: %w", off, syscall.EIO)
		}
		return nil
	}
}

// scannedDevices gives each node a device that is scanned at every start. *read hooks those of
// node 3.
func scannedDevices(t *testing.T, rf int, read *func(int64, int) error) func(byte, *Config) {
	dir, devices := t.TempDir(), map[byte]disk.Device{}
	return func(id byte, c *Config) {
		if devices[id] == nil {
			devices[id] = disk.NewMemory("dev", 8<<20, 4096)
		}
		dev := disk.Device(reusable{devices[id]})
		if id == 3 && *read != nil {
			dev = hooked{reusable{devices[id]}, *read}
		}
		c.DataDir = filepath.Join(dir, fmt.Sprint(id))
		c.Namespaces = []NamespaceConfig{{Name: "default", ReplicationFactor: rf, Devices: []string{"dev"}, WriteBlock: 128 << 10, InMemory: true,
			OpenDevice: func(string, int64) (disk.Device, error) { return dev, nil }}}
	}
}

func TestReplicasRepairASectorThatTheScanCannotRead(t *testing.T) {
	testmark.Slow(t)
	const blocks = 128 << 10 // offset of the first write block
	for name, at := range map[string]int64{"block header": blocks, "records": blocks + 8192, "free block": blocks + 4<<20, "superblock": 0} {
		t.Run(name, func(t *testing.T) {
			var read func(int64, int) error
			inBubbleWith(t, 3, scannedDevices(t, 2, &read), func(b *bubble) {
				b.fill(400)
				held := b.nodes[3].Status().Namespaces[0].Records
				b.nodes[3].Close()
				read = badSectors(at, at+4096)
				b.start(3, 13, 3)
				b.await("full redundancy", b.redundant)
				if got := b.nodes[3].Status().Namespaces[0].Records; got != held {
					t.Errorf("node 3 holds %d records after the repair, want %d", got, held)
				}
				b.nodes[1].Close()
				delete(b.nodes, 1)
				b.check(400, same)
			})
		})
	}
}

func TestAStartFailsIfUnreadableDataCannotBeRepaired(t *testing.T) {
	f := func(rf int, from, to int64, want string) {
		t.Helper()
		var read func(int64, int) error
		with, cfg := scannedDevices(t, rf, &read), Config{Listen: "127.0.0.1:0", HTTP: "off", Insecure: true}
		with(3, &cfg)
		n, err := Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		n.Close()
		read = badSectors(from, to)
		with(3, &cfg)
		if n, err = Start(t.Context(), cfg); err == nil {
			n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Start = %v, want an error with %q", err, want)
		}
	}
	f(1, 128<<10, 132<<10, "no replica can repair")
	f(2, 128<<10, 8<<20, "repair it, or start with an empty device")
}
