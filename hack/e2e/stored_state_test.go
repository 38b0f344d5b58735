package e2e

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/node/client"
	"headroom/node/record"
	"headroom/workloads/expect"
)

// The archives of kind "state" hold the data directory and the devices of the first of two nodes.
// The second node has left, the cache has evicted some of cacheRecords records, the client "former"
// is revoked, and the revocation of "pardoned" was undone. The node was killed last.
const (
	cacheRecords = 600
	// cacheValueBytes makes the records fill 35 % of the device; eviction starts at 25 %.
	cacheValueBytes = 10_000
	evictionSetting = ", evict-used: 25"
	// cacheKeysFile lists the keys that the release still served.
	cacheKeysFile = "cache-keys.json"
)

// stateRegion configures two nodes in dir with a namespace "cache". They accept no XDR, so
// eviction leaves no tombstones.
func stateRegion(t *testing.T, tool, dir string) *region {
	t.Helper()
	r := newRegions(t, tool, dir, [2]int{1, 2})[1]
	for n := range r.addrs {
		r.edit(t, n, "xdr-accept:\n  - cluster-number: 1\n", "", namespacesKey,
			namespacesKey+"  - {name: cache, commit-to-device: true, device: cache#.dev, device-size: 16MiB, write-block-size: 128KiB}\n")
	}
	return r
}

func TestStoredCutoffsAbsencesAndRevocationsAreKept(t *testing.T) {
	forEachArchive(t, "state", writeState, func(t *testing.T, dir string) {
		r := stateRegion(t, program("node"), dir)
		times, revoked := filepath.Join(r.dir, "data1", "node.times"), filepath.Join(r.dir, "data1", "revoked")
		storedTimes, storedRevoked := readTimes(t, times), string(readFile(t, revoked))
		r.start(t, 0, program("node"))
		r.await(t, 0, outputContains(`"serving"`), "status", "--json")
		t.Run("cutoffs", func(t *testing.T) { checkCutoffs(t, r, filepath.Join(dir, cacheKeysFile)) })
		t.Run("absences", func(t *testing.T) { checkAbsences(t, times, storedTimes) })
		t.Run("revocations", func(t *testing.T) { checkRevocations(t, r, revoked, storedRevoked) })
	})
}

// checkCutoffs checks that the evicted records stay evicted. They are still on the device, and the
// node runs without evict-used, so only the stored cutoffs hide them.
func checkCutoffs(t *testing.T, r *region, keysFile string) {
	var want []int64
	if err := json.Unmarshal(readFile(t, keysFile), &want); err != nil {
		t.Fatal(err)
	}
	if len(want) == 0 || len(want) == cacheRecords {
		t.Fatalf("the release served %d of %d records, want some but not all", len(want), cacheRecords)
	}
	if got := cacheKeys(t, r); !slices.Equal(got, want) {
		dataError(t, "the cache has %d records, want the %d that the release served:\n got %v\nwant %v", len(got), len(want), got, want)
	}
}

// cacheKeys returns the sorted keys of the namespace "cache", and checks the size of each value.
func cacheKeys(t *testing.T, r *region) (keys []int64) {
	t.Helper()
	err := r.dial(t, "cache").Scan(t.Context(), "", func(rec client.Record) error {
		key, _ := rec.Key.Int()
		if v, _ := rec.Get("v"); !v.Equal(record.Bytes(make([]byte, cacheValueBytes))) {
			return fmt.Errorf("record %d has the value %.40v", key, v)
		}
		keys = append(keys, key)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(keys)
	return keys
}

// checkAbsences checks that the node preserves two values when it rewrites node.times: the start of node 2's
// absence, and the cluster's time in service. It reads the file because no status reports them, and they
// affect the node's behavior only after 24 hours.
func checkAbsences(t *testing.T, path string, stored nodeTimes) {
	if stored.departedMS[2] == 0 {
		t.Fatalf("the release stored the absences %v, want that of node 2", stored.departedMS)
	}
	var got nodeTimes
	poll(t, "the node rewrites node.times", func() error {
		if got = readTimes(t, path); got.service == stored.service {
			return errors.New("the time in service is unchanged")
		}
		return nil
	})
	if got.service < stored.service {
		t.Errorf("the time in service fell from %v to %v", stored.service, got.service)
	}
	// Each view change rounds the age of an absence down to whole seconds.
	const roundingMS = 3000
	if moved := got.departedMS[2] - stored.departedMS[2]; moved < -roundingMS || moved > roundingMS {
		t.Errorf("the absences began at %v, want %v", got.departedMS, stored.departedMS)
	}
}

// nodeTimes is a part of the file node.times.
type nodeTimes struct {
	service    time.Duration
	departedMS map[uint64]int64 // the Unix time at which each absence began, by node ID

	tombstonePurgeView uint64 // at most 1 if no view has purged tombstones
}

// readTimes decodes format 1 of node.times, without using the node's code.
func readTimes(t *testing.T, path string) nodeTimes {
	t.Helper()
	b, ok := strings.CutPrefix(string(readFile(t, path)), "HDRMTIM1")
	if !ok {
		t.Fatalf("%s is not in format 1", path)
	}
	take := func(n int) []byte {
		if len(b) < n {
			t.Fatalf("%s is truncated", path)
		}
		head := b[:n]
		b = b[n:]
		return []byte(head)
	}
	number := func() uint64 { return binary.LittleEndian.Uint64(take(8)) }
	count := func() int { return int(take(1)[0]) } // a varint below 128

	take(4 + 8) // checksum and safe time
	times := nodeTimes{service: time.Duration(number()), departedMS: map[uint64]int64{}}
	take(8 + 16 + 8)          // this node's own absence
	take(count() * 8)         // awaited nodes
	take(count() * 8)         // members
	take(count() * (24 + 16)) // earlier views
	for range count() {
		id := number()
		times.departedMS[id] = int64(number())
		take(8) // grace period
	}

	if b != "" { // since 0.5
		take(8)                  // rollback view
		take(count() * (24 + 8)) // times at which views were served
		take(count() * 24)       // last views of the nodes
	}
	if b != "" { // since 0.6
		times.tombstonePurgeView = number()
	}
	return times
}

// checkRevocations checks that the stored revocations apply to new certificates, and that their version
// numbers survive a change of the list. Without the versions, another node could reinstate a revocation that
// was undone.
func checkRevocations(t *testing.T, r *region, path, stored string) {
	for name, want := range map[string]string{"former": "does not accept the certificates", "pardoned": "node1 in cluster"} {
		r.runCerts(t, program("node"), "client", "--name", name, "--out", name)
		status := expect.LastFlags(slices.Concat([]string{"status"}, r.flags(0), []string{"--credentials", filepath.Join(r.dir, name)}))
		out, _ := runCommand(t, regionTimeout, program("node"), status...)
		if !strings.Contains(out, want) {
			t.Errorf("the status for the client %s lacks %q:\n%s", name, want, out)
		}
	}
	if !strings.Contains(stored, " undone client pardoned\n") {
		t.Fatalf("the release stored no undone revocation:\n%s", stored)
	}
	r.mustRun(t, program("node"), "certs", "revoke", "--name", "another")
	got := slices.Collect(strings.Lines(string(readFile(t, path))))
	for line := range strings.Lines(stored + "client another\n") {
		if !slices.Contains(got, line) {
			t.Errorf("the list %q lacks %q", got, line)
		}
	}
}

// writeState makes a released node write an archive of kind "state" to dir.
func writeState(t *testing.T, dir string) {
	old := previousProgram(t, "node")
	r := stateRegion(t, old, dir)
	r.start(t, 0, old)
	r.start(t, 1, old)
	r.awaitSettled(t)
	r.mustRun(t, old, "certs", "revoke", "--name", "former")
	r.mustRun(t, old, "certs", "revoke", "--name", "pardoned")
	r.mustRun(t, old, "certs", "revoke", "--name", "pardoned", "--undo")
	r.stop(t, 1)
	r.addrs = r.addrs[:1]
	poll(t, "the absence of node 2 is stored", func() error {
		if departed := readTimes(t, filepath.Join(r.dir, "data1", "node.times")).departedMS; departed[2] == 0 {
			return fmt.Errorf("the absent nodes are %v", slices.Collect(maps.Keys(departed)))
		}
		return nil
	})
	c := r.dial(t, "cache")
	for i := range cacheRecords {
		key, bins := client.Key{Value: record.Int(int64(i))}, []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, cacheValueBytes))}}
		if err := c.Put(t.Context(), key, bins, client.WithStoredKey(), client.WithTTL(50*365*24*time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	restart := func(from, to string) {
		r.stop(t, 0)
		r.edit(t, 0, from, to)
		r.start(t, 0, old)
		r.awaitSettled(t)
	}
	restart("name: cache", "name: cache"+evictionSetting) // no write follows, so no evicted record is overwritten
	r.await(t, 0, func(out string) bool {
		var s cacheStatus
		return json.Unmarshal([]byte(out), &s) == nil && s.Namespaces[0].UsedPct < 25
	}, "status", "--json")
	restart(evictionSetting, "")
	keys, err := json.Marshal(cacheKeys(t, r))
	if err = errors.Join(err, os.WriteFile(filepath.Join(dir, cacheKeysFile), keys, 0o600)); err != nil {
		t.Fatal(err)
	}
	r.kill()
	keepOnly(t, dir, "data1", "cache1.dev", "orders1.dev")
}
