package backup

import (
	"maps"
	"path/filepath"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

// stamps returns the write time of every record.
func (s *site) stamps() map[record.Digest]uint64 {
	s.Helper()
	all := map[record.Digest]uint64{}
	if err := s.db.Scan(s.Context(), "",
		func(r client.Record) error { all[r.Digest] = r.Stamp; return nil }, client.WithStamps()); err != nil {
		s.Fatal(err)
	}
	return all
}

// twoBackups makes a full backup of 20 records, and an incremental one in which record 1 is
// changed, records 2 and 3 are deleted, record 4 has a TTL and record 20 is new.
func twoBackups(s *site) (one, two string) {
	dir := s.TempDir()
	one, two = filepath.Join(dir, "one"), filepath.Join(dir, "two")
	for i := range int64(20) {
		s.put(i, record.String("first"))
	}
	s.call(0, "20 records", "backup", "-o", one)
	s.put(1, record.String("second"))
	s.delete(2)
	s.delete(3)
	s.put(4, record.String("first"), client.WithTTL(time.Hour))
	s.put(20, record.String("second"))
	s.call(0, "19 records", "backup", "-o", two, "--since", one)
	return one, two
}

func TestALaterBackupAppliesOnTopOfAnEarlierRestore(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	source, target := open1(t), open1(t)
	one, two := twoBackups(source)
	target.call(0, "20 records written", "restore", one)
	target.call(0, "3 records written, 16 already present, 0 newer ones kept, 0 had expired, 2 deleted\n", "restore", two, one)
	target.same(source.all())
	if !maps.Equal(target.stamps(), source.stamps()) {
		t.Error("the restored records have other write times than the originals")
	}
	target.call(0, "0 records written, 19 already present, 0 newer ones kept, 0 had expired\n", "restore", two, one)
}

func TestALaterBackupKeepsWhatApplicationsWroteSince(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	source, target := open1(t), open1(t)
	one, two := twoBackups(source)
	target.call(0, "20 records written", "restore", one)
	for _, key := range []int64{1, 2, 99} {
		target.put(key, record.String("own"))
	}
	own := target.all()
	target.call(0, "2 newer ones kept, 0 had expired, 1 deleted; --replace", "restore", two, one)
	want := source.all()
	for _, key := range []int64{1, 2, 99} {
		want[digestOf(t, key)] = own[digestOf(t, key)]
	}
	target.same(want)

	target.call(0, "19 records written, 0 already present, 0 newer ones kept, 0 had expired, 1 deleted\n", "restore", two, one, "--replace")
	want = source.all()
	want[digestOf(t, 99)] = own[digestOf(t, 99)] // no backup has ever known it
	target.same(want)
}

// Tombstones are newer than both backups, so the restored records cannot have their own stamps.
func TestBackupsApplyInOrderAfterAllRecordsWereDeleted(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	s := open1(t)
	one, two := twoBackups(s)
	want := s.all()
	for key := range int64(21) {
		if key != 2 && key != 3 {
			s.delete(key)
		}
	}
	s.call(0, "20 records written", "restore", one)
	s.call(0, "3 records written, 16 already present, 0 newer ones kept, 0 had expired, 2 deleted\n", "restore", two, one)
	s.same(want)
}

func TestARecordThatExpiredInALaterBackupRemovesItsOlderVersion(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	source, target, dir := open1(t), open1(t), t.TempDir()
	one, two := filepath.Join(dir, "one"), filepath.Join(dir, "two")
	source.put(1, record.String("for ever"))
	source.call(0, "1 records", "backup", "-o", one)
	source.put(1, record.String("briefly"), client.WithTTL(3*time.Second))
	source.call(0, "records", "backup", "-o", two, "--since", one) // on a slow machine it has expired already
	target.call(0, "1 records written", "restore", one)
	for len(source.all()) > 0 {
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(100 * time.Millisecond) // the node's clock and the tool's may differ by a moment
	target.call(0, "1 deleted", "restore", two, one)
	target.same(map[record.Digest]string{})
}

func TestARecordThatWasCorruptInALaterBackupIsNotDeleted(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	w, target, dir := newWorn(t), open1(t), t.TempDir()
	one, two := filepath.Join(dir, "one"), filepath.Join(dir, "two")
	w.put(1, record.String(text(1, "first")))
	w.call(0, "1 records", "backup", "-o", one)
	want := w.all()
	w.put(1, record.String(text(1, "second")))
	w.flip(text(1, "second"))
	w.call(3, "0 records", "backup", "-o", two, "--since", one)
	target.call(0, "1 records written", "restore", one)
	target.call(0, "0 had expired; 1 more were skipped", "restore", two, one)
	target.same(want)
}

func TestBackupAndRestoreWorkAtTheDefaultRate(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	source, target, dir := open1(t), open1(t), filepath.Join(t.TempDir(), "b")
	source.tail, target.tail = source.tail[:6], target.tail[:6] // without --rate
	for i := range int64(100) {
		source.put(i, record.Int(i))
	}
	source.call(0, "100 records", "backup", "-o", dir)
	target.call(0, "100 records written", "restore", dir)
	target.same(source.all())
}
