package e2e

import (
	"path/filepath"
	"testing"

	"headroom/node/client"
	"headroom/node/record"
)

// regionRecords are storedRecords with a list, a map, GeoJSON and a HyperLogLog sketch.
func regionRecords() []storedRecord {
	list := storedRecords()
	for i := range list {
		list[i].bins = append(list[i].bins,
			record.Bin{Name: "list", Value: record.Packed(record.KindList, []byte{0x92, byte(i % 128), 0xc3})},
			record.Bin{Name: "map", Value: record.Packed(record.KindMap, []byte{0x81, 0xa2, 3, 'k', byte(i % 128)})},
			record.Bin{Name: "geo", Value: record.Packed(record.KindGeoJSON, []byte("\x00\x00\x00"+`{"type":"Point","coordinates":[1,2]}`))},
			record.Bin{Name: "hll", Value: record.Packed(record.KindSketch, []byte{0, 4, 0, byte(i)})})
	}
	return list
}

// checkRecords compares a namespace with regionRecords. Pass false for generations after a restore, which
// assigns new ones.
func checkRecords(t *testing.T, where string, c *client.Client, generations bool) {
	t.Helper()
	for _, r := range regionRecords() {
		if got, err := c.Get(t.Context(), r.key); err == nil && !generations {
			r.writes = int(got.Generation)
		}
		if err := r.check(t.Context(), c); err != nil {
			t.Errorf("%s: %v", where, err)
		}
	}
}

// TestStoredRegionsAndBackupsOpen reads the archives of kind "regions". They hold the data
// directories and devices of two single-node regions, with a roster and XDR state, and a full and
// an incremental backup. Region 1 made its last changes while region 2 was down.
func TestStoredRegionsAndBackupsOpen(t *testing.T) {
	forEachArchive(t, "regions", writeRegions, checkStoredRegions)
}

func checkStoredRegions(t *testing.T, dir string) {
	regions := newRegions(t, program("node"), dir, [2]int{1, 1})
	a, b := regions[0], regions[1]
	for range 2 { // the second start opens what the current version has written
		a.start(t, 0, program("node"))
		b.start(t, 0, program("node"))
		a.awaitSettled(t)
		b.awaitSettled(t)
		checkRecords(t, "the strong namespace", a.dial(t, "bank"), true) // it serves only if the roster was read
		checkRecords(t, "region 1", a.dial(t, "orders"), true)
		a.awaitShipped(t)
		checkRecords(t, "region 2", b.dial(t, "orders"), false)
		a.stop(t, 0)
		b.stop(t, 0)
	}
	checkRecords(t, "the restored cluster", restoreAlone(t, filepath.Join(dir, "full"), filepath.Join(dir, "incremental")), false)
}

// writeRegions makes a released node write an archive of kind "regions" to dir. All deletes
// are shipped before the link is cut, because tombstones expire as the archive ages.
func writeRegions(t *testing.T, dir string) {
	old := previousProgram(t, "node")
	regions := newRegions(t, old, dir, [2]int{1, 1})
	a, b := regions[0], regions[1]
	for _, r := range regions {
		r.start(t, 0, old)
		r.awaitSettled(t)
	}
	a.mustRun(t, old, "roster", "set", "--nodes", "all")
	write := func(c *client.Client, list []storedRecord, deleted bool) {
		for _, r := range list {
			if r.deleted == deleted {
				if err := r.write(t.Context(), c); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	list, bank, orders := regionRecords(), a.dial(t, "bank"), a.dial(t, "orders")
	write(bank, list, false)
	write(bank, list, true)
	write(orders, list[:150], false)
	for _, r := range list { // these are in the full backup, and deleted by the incremental one
		if r.deleted {
			r.deleted = false
			write(orders, []storedRecord{r}, false)
		}
	}
	a.mustRun(t, old, "backup", "--namespace", "orders", "--rate", "0", "--out", filepath.Join(dir, "full"))
	write(orders, list, true)
	a.awaitShipped(t)
	b.stop(t, 0)
	write(orders, list[150:], false)
	a.mustRun(t, old, "backup", "--namespace", "orders", "--rate", "0", "--out", filepath.Join(dir, "incremental"), "--since", filepath.Join(dir, "full"))
	a.stop(t, 0)
	keepOnly(t, dir, "data1", "bank1.dev", "orders1.dev")
}
