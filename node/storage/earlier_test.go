package storage

import (
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	archive "headroom/hack/stored"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/record"
)

// remake is for new archives in testdata, which hack/e2e makes by a flag of the
// same name.
var remake = flag.Bool("remake", false, "write down what the archives in testdata hold")

// Every record keeps its version, including the node and the stamp, by which replicas
// are compared for as long as the data lives.
func TestRecordsOfAnEarlierReleaseKeepTheirVersions(t *testing.T) {
	if cluster.Partitions != 4096 {
		t.Skip("does not apply: the archives are of nodes with 4096 partitions")
	}
	for name, devices := range map[string]int{"node-ended": 1, "node-killed": 2} {
		dir := t.TempDir()
		if err := archive.Unpack(filepath.Join("testdata", name+".tar.zst"), dir); err != nil {
			t.Fatal(err)
		}
		got := contents(t, dir, devices)
		list := filepath.Join("testdata", name+".txt")
		if *remake {
			if err := os.WriteFile(list, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(list)
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(strings.Split(string(want), "\n"), strings.Split(got, "\n")); d != "" {
			t.Errorf("%s holds something else than was written:\n%s", name, d)
		}
	}
}

// Earlier versions wrote into a byte that is unused by how much a merge had raised
// the regime.
func TestAnUnusedByteOfARecordIsIgnored(t *testing.T) {
	want := storedRecord{digest: record.Digest{7}, meta: record.Meta{Version: record.Version{Regime: 12, Stamp: 9, Node: 3}, Generation: 1},
		body: []byte("body")}
	block := make([]byte, 1024)
	want.encode(block, recordAlignment, 5)
	b := block[recordAlignment:]
	b[3] = 4
	binary.LittleEndian.PutUint32(b[4:], recordChecksum(5, b, len(want.body), recordAlignment))
	var got storedRecord
	if !got.parse(block, 0, recordAlignment, 5) || got.meta != want.meta || string(got.body) != "body" {
		t.Errorf("%+v is read as %+v", want, got)
	}
}

// contents lists the records on a node's devices, one a line.
func contents(t *testing.T, dir string, devices int) string {
	t.Helper()
	log := &LogConfig{Name: "default", Node: 1, Dir: disk.OSDir(filepath.Join(dir, "data")), WriteBlock: 128 << 10, NewID: rand.Uint64}
	for i := range devices {
		d, err := disk.Open(filepath.Join(dir, fmt.Sprintf("device%d", i+1)), disk.Options{})
		if err != nil {
			t.Fatal(err)
		}
		log.Devices = append(log.Devices, d)
	}
	e, err := Open(Config{Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	if r := e.Recovery(); r.Clean && !r.WarmStart {
		t.Error("the index file was not loaded")
	}
	var lines []string
	for p := range cluster.Partitions {
		for c, done := Cursor(0), false; !done; {
			c, done = e.Scan(p, c, 100, func(d *record.Digest, m *record.Meta, body []byte) {
				lines = append(lines, fmt.Sprintf("%x version %d %d %d generation %d expiry %d tombstone %v unreadable %v body %.8x", d[:], m.Version.Regime, m.Version.Stamp,
					m.Version.Node, m.Generation, m.Expiry, m.Tombstone, m.Unreadable, sha256.Sum256(body)))
			})
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n") + "\n"
}
