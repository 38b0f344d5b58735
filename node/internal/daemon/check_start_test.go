package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/hack/testmark"
	"headroom/node/record"
	"headroom/node/storage"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// twoNamespaces returns a node in a new working directory, whose namespaces differ in their geometry.
func twoNamespaces(t *testing.T) Config {
	t.Chdir(t.TempDir())
	return Config{Node: 1, DataDir: ".", Insecure: true, Listen: "127.0.0.1:0", Namespaces: []NamespaceConfig{
		{Name: "a", Devices: []string{"d0", "d1"}, DeviceSize: 3 * mib, WriteBlock: 128 << 10},
		{Name: "b", Devices: []string{"d2", "d3"}, DeviceSize: 5 * mib, WriteBlock: 256 << 10},
	}}
}

// storeRecords starts a node, adds count records to each namespace and stops it. It returns the number of all records.
func storeRecords(t *testing.T, cfg Config, count int) (total int) {
	t.Helper()
	n, err := Start(t.Context(), cfg)
	noError(t, err)
	if count > 0 {
		waitUntil(t, "service", func() bool { return isReady(n, "?check=redundant") })
	}
	for _, ns := range n.namespaces {
		for i := range count {
			d := record.Digest{byte(i), byte(i), 1}
			noError(t, ns.store.Put(&d, record.Meta{Version: record.Version{Stamp: 1, Node: 1}}, nil))
		}
		total += int(ns.store.Stats().Records)
	}
	noError(t, n.Close())
	return total
}

func fileSums() map[string]uint32 {
	sums := map[string]uint32{}
	names, _ := filepath.Glob("*")
	for _, name := range names {
		b, _ := os.ReadFile(name)
		sums[name] = crc32.ChecksumIEEE(b)
	}
	return sums
}

// wantRejected requires that Check changes nothing, and that it fails with the same words as Start.
func wantRejected(t *testing.T, cfg Config, words string) (startErr error) {
	t.Helper()
	before := fileSums()
	err := Check(cfg)
	if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), words) {
		t.Fatalf("Check = %v, want an ErrConfig with %q", err, words)
	}
	if diff := cmp.Diff(before, fileSums()); diff != "" {
		t.Errorf("Check changed files:\n%s", diff)
	}
	if _, startErr = Start(t.Context(), cfg); startErr == nil || !strings.HasSuffix(err.Error(), startErr.Error()) {
		t.Fatalf("Start = %v, but Check = %v", startErr, err)
	}
	return startErr
}

func TestDrivesMayChangeTheirNamesAtEveryStart(t *testing.T) {
	testmark.Slow(t)
	cfg := twoNamespaces(t)
	storeRecords(t, cfg, 50)

	r := rand.New(rand.NewPCG(1, 1))
	for round := range 6 {
		if round == 3 {
			cfg.Namespaces[0].Devices = []string{"d4", "d0", "d1"}
			noError(t, os.WriteFile("d4", nil, 0o600))
		}
		names, _ := filepath.Glob("d?")
		r.Shuffle(len(names), func(i, j int) {
			if i != j {
				noError(t, errors.Join(os.Rename(names[i], "x"), os.Rename(names[j], names[i]), os.Rename("x", names[j])))
			}
		})

		accepted(t, "renamed drives", cfg)
		if got := storeRecords(t, cfg, 0); got != 100 {
			t.Fatalf("round %d: %d records, want 100", round, got)
		}
	}
}

func TestEveryFormattedDeviceGetsItsSlot(t *testing.T) {
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		all := make([]inspectedDevice, 9)
		for i := range all {
			all[i].path = fmt.Sprint(i)
			if r.IntN(4) > 0 {
				all[i].geometry = &storage.Geometry{Namespace: fmt.Sprint(i / 3), Slot: i % 3}
			}
		}
		r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })

		var c Config
		for list := range slices.Chunk(all, 3) {
			c.Namespaces = append(c.Namespaces,
				NamespaceConfig{Name: fmt.Sprint(len(c.Namespaces)), Devices: make([]string, 3), inspected: list})
		}
		c.arrangeDevices()
		for i, d := range all {
			if got := c.Namespaces[i/3].Devices[i%3]; d.geometry != nil && got != fmt.Sprint(i) {
				t.Fatalf("seed %d: place %d has device %s", seed, i, got)
			}
		}
	}
}

func TestCheckFailsWhereTheStartFails(t *testing.T) {
	testmark.Slow(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer taken.Close()

	for words, change := range map[string]func(*Config){
		"keep the name b":  func(c *Config) { c.Namespaces[1].Name = "c" },
		"it has 2 devices": func(c *Config) { c.Namespaces[1].Devices = []string{"d3"} },
		"none of its":      func(c *Config) { c.Namespaces[1].Devices = []string{"no/1", "no/2"} },
		"the new device":   func(c *Config) { c.Namespaces[1].Devices = []string{"d2", "d3", "no/1"} },
		"does not list it": func(c *Config) { c.DataDir = "unmounted" },
		"behind NAT":       func(c *Config) { c.Listen = "192.0.2.1:4300" },
		"already in use":   func(c *Config) { c.HTTP = taken.Addr().String() },
		"free some space":  func(c *Config) { c.Namespaces[0].DeviceSize = 1 << 50 },
		"older copy": func(c *Config) {
			old, _ := os.ReadFile("d1")
			storeRecords(t, *c, 0)
			os.WriteFile("d1", old, 0o600)
		},
		"another device has that place": func(*Config) {
			clone, _ := os.ReadFile("d1")
			os.WriteFile("d0", clone, 0o600)
		},
	} {
		t.Run(words, func(t *testing.T) {
			cfg := twoNamespaces(t)
			storeRecords(t, cfg, 0)
			change(&cfg)
			if errors.Is(wantRejected(t, cfg, words), ErrConfig) {
				t.Error("Start returns an ErrConfig, after which systemd does not retry")
			}
		})
	}
}

func TestTheFirstErrorOfAReusedServerNamesAllThatMustBeErased(t *testing.T) {
	for _, isDataDirEmptied := range []bool{false, true} {
		cfg := twoNamespaces(t)
		storeRecords(t, cfg, 0)
		cfg.Node = 77
		if isDataDirEmptied {
			cfg.DataDir = "emptied"
		}

		_, devices, _ := strings.Cut(wantRejected(t, cfg, "erased").Error(), "file): ")
		for device := range strings.FieldsSeq(devices) {
			noError(t, os.Remove(device))
		}
		cfg.DataDir = "emptied"
		accepted(t, "one wipe", cfg)
	}
}

func TestCheckAndStartAgreeAboutEveryCorruptFile(t *testing.T) {
	testmark.Slow(t)
	cfg := twoNamespaces(t)
	cfg.Namespaces[1].Strong = true
	storeRecords(t, cfg, 0)

	original, _ := os.Getwd()
	names, _ := filepath.Glob("*.*")
	for _, name := range append(names, "node.cluster", "a.truncations", "revoked") {
		if strings.HasSuffix(name, ".new") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			noError(t, os.CopyFS(".", os.DirFS(original)))
			noError(t, os.WriteFile(name, []byte("not what a node would write"), 0o600))

			cfg.Insecure = name != "revoked"
			checkErr := Check(cfg)
			n, err := Start(t.Context(), cfg)
			if err == nil {
				n.Close()
			}
			if (checkErr == nil) != (err == nil) {
				t.Errorf("Check = %v, but Start = %v", checkErr, err)
			}
		})
	}
}

func TestCheckAcceptsOnlyThePortsOfTheRunningNode(t *testing.T) {
	own, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer own.Close()
	other, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer other.Close()

	cfg := twoNamespaces(t)
	cfg.HTTP = own.Addr().String()
	lock, err := cfg.lockDataDir()
	noError(t, err)
	defer lock.Close()
	accepted(t, "its own port", cfg)

	for _, cfg.ClientProtocol = range []string{other.Addr().String(), cfg.HTTP} {
		_ = wantRejected(t, cfg, "--client-protocol")
	}
}

func writeNoise(t *testing.T, path string, size int) {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(b)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	noError(t, err)
	_, err = f.Write(b)
	noError(t, errors.Join(err, f.Close()))
}

func TestNoiseIsClaimedOnlyOnRequest(t *testing.T) {
	testmark.Slow(t)
	cfg := twoNamespaces(t)
	writeNoise(t, "d0", 3*mib)
	_ = wantRejected(t, cfg, "claim-devices: true")

	cfg.Namespaces[0].ClaimDevices = true
	before := fileSums()
	accepted(t, "with claim-devices", cfg)
	if diff := cmp.Diff(before, fileSums()); diff != "" {
		t.Errorf("Check changed files:\n%s", diff)
	}
	storeRecords(t, cfg, 50)

	// A scan must not take the remaining noise for corruption.
	noError(t, os.Remove("a.index"))
	n, err := Start(t.Context(), cfg)
	noError(t, err)
	accepted(t, "while the node runs", cfg)
	if r := n.namespaces[0].store.Recovery(); r.Records != 50 || r.CorruptRegions != 0 {
		t.Errorf("the scan found %d records and %d corrupt regions, want 50 and 0", r.Records, r.CorruptRegions)
	}
	noError(t, n.Close())

	writeNoise(t, "d0", 128<<10)
	_ = wantRejected(t, cfg, "superblocks are destroyed")
}

func TestAFileSystemIsNeverClaimed(t *testing.T) {
	for _, tool := range []string{"/sbin/mkfs.ext4", "/sbin/mkswap"} {
		t.Run(filepath.Base(tool), func(t *testing.T) {
			if _, err := os.Stat(tool); err != nil {
				t.Skip(err)
			}
			cfg := twoNamespaces(t)
			cfg.Namespaces[0].ClaimDevices = true
			writeNoise(t, "d0", 3*mib)
			noError(t, exec.Command(tool, "d0").Run())

			before, _ := os.ReadFile("d0")
			_ = wantRejected(t, cfg, "it holds")
			if after, _ := os.ReadFile("d0"); !bytes.Equal(before, after) {
				t.Error("the device was changed")
			}
		})
	}
}

func TestCheckRejectsADataDirThatCannotBeCreated(t *testing.T) {
	cfg := twoNamespaces(t)
	noError(t, os.Symlink("unmounted/data", "link"))

	cfg.DataDir = "link/node"
	_ = wantRejected(t, cfg, "which does not exist")
	cfg.DataDir = "d0"
	_ = wantRejected(t, cfg, "both the data-dir and a device")
}
