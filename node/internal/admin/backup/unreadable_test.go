package backup

import (
	"fmt"
	"path/filepath"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/disk/faulty"
	"headroom/node/internal/daemon"
	"headroom/node/record"
)

// worn is a node whose records are on a device, which loses some.
type worn struct {
	*site
	dir, device string
	stop        func()
}

func newWorn(t *testing.T) *worn {
	t.Helper()
	w := &worn{dir: t.TempDir()}
	w.device = filepath.Join(w.dir, "a.dev")
	w.start(t)
	return w
}

func (w *worn) start(t *testing.T) {
	t.Helper()
	w.site, w.stop = openOn(t, w.dir,
		daemon.NamespaceConfig{Name: client.DefaultNamespace, Devices: []string{w.device}, DeviceSize: 64 << 20})
}

func text(key int64, round string) string { return fmt.Sprintf("record %04d, %s", key, round) }

// flip stops the node, changes a byte of each of the texts on its device, and starts it.
func (w *worn) flip(texts ...string) {
	w.Helper()
	w.stop()
	if err := faulty.FlipBits(w.device, texts...); err != nil {
		w.Fatal(err)
	}
	w.start(w.T)
}

func digestOf(t *testing.T, key int64) record.Digest {
	t.Helper()
	d, err := client.Key{Set: "s", Value: record.Int(key)}.Digest()
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestDamagedRecordsAreNamedAndAllOthersBackedUp(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	w, dir := newWorn(t), filepath.Join(t.TempDir(), "b")
	for i := range int64(500) {
		w.put(i, record.String(text(i, "first")))
	}
	want := w.all()
	w.flip(text(7, "first"), text(8, "first"), text(499, "first"))
	w.call(3, "b: 497 records", "backup", "-o", dir)
	m, err := openFinishedBackup(dir)
	if err != nil || m.Unreadable != 3 || m.Records != 497 {
		t.Fatalf("%+v, %v", m, err)
	}
	list, err := m.skippedDigests()
	if err != nil || len(list) != 3 {
		t.Fatalf("%x, %v", list, err)
	}
	for _, d := range list {
		delete(want, d)
	}
	if len(want) != 497 {
		t.Errorf("the manifest names %x", list)
	}
	other := open1(t)
	other.call(0, "497 records written, 0 already present, 0 newer ones kept, 0 had expired; 3 more were skipped", "restore", dir)
	other.same(want)
}

func TestAnEarlierBackupHasWhatIsDamagedSince(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	w, dir := newWorn(t), t.TempDir()
	full, mon, tue := filepath.Join(dir, "full"), filepath.Join(dir, "mon"), filepath.Join(dir, "tue")
	for i := range int64(200) {
		w.put(i, record.String(text(i, "first")))
	}
	w.call(0, "200 records", "backup", "-o", full)
	w.put(5, record.String(text(5, "second")))
	want := w.all()
	lost := digestOf(t, 5)
	delete(want, lost)
	w.flip(text(5, "second"), text(6, "first"), text(7, "first"))
	w.call(3, fmt.Sprintf("skipped: digest:%x\n", lost[:]), "backup", "-o", mon, "--since", full)
	other := open1(t)
	other.call(0, "199 records written", "restore", mon, full)
	other.same(want)

	// The backup repairs what it has as it was, and replaces nothing newer unasked.
	w.call(0, "2 records written, 197 already present, 1 newer ones kept, 0 had expired; 1 of those kept are corrupt", "restore", full)
	w.call(0, "200 records written", "restore", full, "--replace")
	w.call(0, "200 records", "backup", "-o", tue)
	if got := w.all(); len(got) != 200 || got[digestOf(t, 6)] != want[digestOf(t, 6)] {
		t.Errorf("%d records, or record 6 is another", len(got))
	}
}
