package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"headroom/node/client"
	"headroom/node/hlc"
	"headroom/node/record"
)

// The archives of kind "lru" hold a cache that has turned over several times: in "killed" after a crash, and in "ended"
// with a saved index. Each record was written once, in the order of the keys.
const (
	lruRecords    = 5000 // at 4 KB each, they would fill the device 2.4 times
	lruHotRecords = 20   // the first records, which were read throughout

	// lruVersionsFile has the lruVersion of each record that the release served before the crash, by key.
	lruVersionsFile = "versions.json"
)

// lruVersion identifies the stored version of a record.
type lruVersion struct {
	Stamp      hlc.Stamp
	Generation uint16
	Expiry     uint32
}

func lruRecord(i int64) storedRecord {
	return storedRecord{
		key:     client.Key{Value: record.Int(i)},
		bins:    []record.Bin{{Name: "v", Value: record.String(strings.Repeat(fmt.Sprintf("%04d", i), 1000))}},
		writes:  1,
		expires: i%2 == 0,
	}
}

func TestStoredLRUCachesKeepTheirRenewalsAndEvictions(t *testing.T) {
	forEachArchive(t, "lru", writeLRU, func(t *testing.T, dir string) {
		var want map[int64]lruVersion
		if err := json.Unmarshal(readFile(t, filepath.Join(dir, lruVersionsFile)), &want); err != nil {
			t.Fatal(err)
		}
		checkTurnedOver(t, want)

		for name, wantWarm := range map[string]bool{"killed": false, "ended": true} {
			t.Run(name, func(t *testing.T) {
				// The first start evicts nothing, so only the stored cutoff hides the evicted records on the device.
				log := checkStoredLRU(t, startSingleNode(t, program("node"), filepath.Join(dir, name), "--consistency", "available"), want)
				wantTexts(t, log, fmt.Sprint("warm=", wantWarm))

				checkStoredLRU(t, startLRUNode(t, program("node"), filepath.Join(dir, name)), want)
			})
		}
	})
}

func startLRUNode(t *testing.T, program, dir string) *singleNode {
	return startSingleNode(t, program, dir, "--evict-policy", "lru")
}

// checkTurnedOver checks that of the older half of the records, exactly the hot ones remain, with the mark of a renewal.
func checkTurnedOver(t *testing.T, versions map[int64]lruVersion) {
	for key := range int64(lruRecords / 2) {
		if _, remains := versions[key]; remains != (key < lruHotRecords) {
			t.Fatalf("record %d remains: %v", key, remains)
		}
	}

	for key, v := range versions {
		if isRenewed := v.Stamp.IsRenewal(); isRenewed != (key < lruHotRecords) {
			t.Fatalf("record %d with the stamp %#x counts as renewed: %v", key, uint64(v.Stamp), isRenewed)
		}
	}
}

// checkStoredLRU checks that a node has exactly the given versions. It stops the node, and returns its log.
func checkStoredLRU(t *testing.T, n *singleNode, want map[int64]lruVersion) (log string) {
	if diff := cmp.Diff(want, n.lruVersions(t)); diff != "" {
		dataError(t, "the records differ (-release +current):\n%.2000s", diff)
	}

	n.stop(syscall.SIGTERM)
	return n.log.String()
}

// lruVersions returns the versions of all records, and checks their values. It scans, because reads would renew records.
func (n *singleNode) lruVersions(t *testing.T) map[int64]lruVersion {
	versions := map[int64]lruVersion{}
	err := n.Scan(t.Context(), "", func(r client.Record) error {
		key, _ := r.Key.Int()
		if v, _ := r.Get("v"); !v.Equal(lruRecord(key).bins[0].Value) {
			return fmt.Errorf("record %d has the value %.40v", key, v)
		}
		versions[key] = lruVersion{Stamp: hlc.Stamp(r.Stamp), Generation: r.Generation, Expiry: r.Expiry}
		return nil
	}, client.WithStamps())
	if err != nil {
		t.Fatal(err)
	}
	return versions
}

// writeLRU makes a released node write an archive of kind "lru" to dir.
func writeLRU(t *testing.T, dir string) {
	old := previousProgram(t, "node")
	killed, ended := filepath.Join(dir, "killed"), filepath.Join(dir, "ended")
	if err := os.Mkdir(killed, 0o700); err != nil {
		t.Fatal(err)
	}
	n := startLRUNode(t, old, killed)

	for i := range int64(lruRecords) {
		next, hot := lruRecord(i), lruRecord(i%lruHotRecords)
		if err := errors.Join(next.write(t.Context(), n.Client), hot.check(t.Context(), n.Client)); err != nil {
			t.Fatal(err)
		}
		wait(t, 5*time.Millisecond) // renewals run in the background
	}

	wait(t, 10*time.Second) // for the last eviction
	versions := n.lruVersions(t)
	n.stop(syscall.SIGKILL)

	text, err := json.Marshal(versions)
	err = errors.Join(err, os.WriteFile(filepath.Join(dir, lruVersionsFile), text, 0o600), os.CopyFS(ended, os.DirFS(killed)))
	if err != nil {
		t.Fatal(err)
	}
	checkStoredLRU(t, startLRUNode(t, old, ended), versions)
}
