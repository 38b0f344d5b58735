package backup

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/internal/daemon"
	"headroom/node/record"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// site is a node with a client, and the commands against it.
type site struct {
	*testing.T
	node *daemon.Node
	db   *client.Client
	tail []string
}

func open1(t *testing.T) *site {
	t.Helper()
	s, _ := openOn(t, t.TempDir())
	return s
}

// openOn starts a node on a data directory. stop may be called twice.
func openOn(t *testing.T, dir string, namespaces ...daemon.NamespaceConfig) (s *site, stop func()) {
	t.Helper()
	n, err := daemon.Start(t.Context(), daemon.Config{Node: 3, Listen: "127.0.0.1:0", HTTP: "off", DataDir: dir, Namespaces: namespaces})
	if err != nil {
		t.Fatal(err)
	}
	stop = func() { n.Close() }
	t.Cleanup(stop)
	db, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Credentials: dir + "/certs/client",
		Timeout: time.Minute, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return &site{t, n, db, []string{"--addr", n.Addr(), "--credentials", dir + "/certs", "--timeout", "1m", "--rate", "0"}}, stop
}

// call runs a command line; want is part of what it prints.
func (s *site) call(code int, want string, args ...string) {
	s.Helper()
	var out, errs bytes.Buffer
	p := command.Program{Name: "headroom-node", Subcommands: Commands()}
	got := p.Main(context.Background(), expect.LastFlags(append(append([]string{"headroom-node"}, args...), s.tail...)), &out, &errs)
	if text := out.String() + errs.String(); got != code || !strings.Contains(text, want) {
		s.Fatalf("%q: exit %d, %s; want %d and %q", args, got, text, code, want)
	}
}

func (s *site) put(key int64, v record.Value, opts ...client.Option) {
	s.Helper()
	if err := s.db.Put(s.Context(), client.Key{Set: "s", Value: record.Int(key)}, []record.Bin{{Name: "v", Value: v}}, opts...); err != nil {
		s.Fatal(err)
	}
}

func (s *site) delete(key int64) {
	s.Helper()
	if err := s.db.Delete(s.Context(), client.Key{Set: "s", Value: record.Int(key)}); err != nil {
		s.Fatal(err)
	}
}

// all is every record as stored: set, key and bins.
func (s *site) all() map[record.Digest]string {
	s.Helper()
	all := map[record.Digest]string{}
	err := s.db.Scan(s.Context(), "", func(r client.Record) error {
		b, err := record.AppendBody(nil, r.Set, r.Key, binsOf(&r))
		all[r.Digest] = string(b)
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	return all
}

func (s *site) same(want map[record.Digest]string) {
	s.Helper()
	if got := s.all(); !maps.Equal(got, want) {
		s.Errorf("%d records, want %d, or their contents differ", len(got), len(want))
	}
}

func TestRestoredIsWhatWasBackedUp(t *testing.T) {
	s, dir := open1(t), filepath.Join(t.TempDir(), "full")
	for i := range int64(300) {
		s.put(i, record.Int(i), client.WithStoredKey())
	}
	s.put(300, record.Bytes(make([]byte, record.MaxSize-100)))
	s.put(301, record.Float(1.5), client.WithTTL(time.Hour))
	before := s.all()
	s.call(0, "full: 302 records", "backup", "-o", dir)
	s.call(2, "holds a finished backup", "backup", "-o", dir)
	s.call(0, "full is intact: 302 records", "restore", dir, "--check")

	other := open1(t)
	other.call(0, "302 records written, 0 already present", "restore", dir)
	other.same(before)
	if r, err := other.db.Get(t.Context(), client.Key{Set: "s", Value: record.Int(301)}); err != nil ||
		r.Expiry < uint32(time.Now().Unix())+3500 || r.Expiry > uint32(time.Now().Unix())+3601 {
		t.Errorf("expires at %d: %v", r.Expiry, err)
	}
	other.call(0, "0 records written, 302 already present", "restore", dir)

	// Newer records stay, deleted ones come back.
	s.put(1, record.String("newer"))
	s.delete(2)
	s.call(0, "1 records written, 300 already present, 1 newer ones kept", "restore", dir)
	s.call(0, "302 records written", "restore", dir, "--replace")
	s.same(before)
	s.call(2, `no namespace "orders"`, "restore", dir, "--namespace", "orders")
}

func TestABackupOfChangesNeedsTheOneBefore(t *testing.T) {
	testmark.Slow(t)
	s, dir := open1(t), t.TempDir()
	full, mon, tue := filepath.Join(dir, "full"), filepath.Join(dir, "mon"), filepath.Join(dir, "tue")
	for i := range int64(100) {
		s.put(i, record.Int(i))
	}
	s.call(0, "100 records", "backup", "-o", full)
	s.put(1, record.Int(1000))
	s.delete(2)
	s.call(0, "99 records", "backup", "-o", mon, "--since", full)
	s.put(3, record.Int(3000))
	s.put(2, record.Int(2))
	want := s.all()
	s.call(0, "100 records", "backup", "-o", tue, "--since", mon)
	m, err := openFinishedBackup(tue)
	if err != nil || m.Unchanged != 98 {
		t.Fatalf("%+v, %v", m, err)
	}
	other := open1(t)
	other.call(1, "add the base's directory", "restore", tue, mon)
	other.call(1, "tue is an incremental backup, and its base (id "+m.BaseID+") is missing", "restore", full, tue)
	other.call(1, "list it once", "restore", full, full+"/../full", "--check")
	other.call(1, "do not form one chain", "restore", full, emptyBackup(s))
	other.call(0, "100 records written", "restore", full, tue, mon)
	other.same(want)
	older := open1(t)
	older.call(0, "99 records written", "restore", mon, full)
}

// Several large records of one partition fit no frame together.
func TestLargeRecordsOfOnePartitionAreBackedUp(t *testing.T) {
	testmark.Slow(t)
	s, dir := open1(t), filepath.Join(t.TempDir(), "big")
	for i, put := int64(0), 0; put < 7; i++ {
		if d, _ := (client.Key{Set: "s", Value: record.Int(i)}).Digest(); d.Partition() == 7 {
			s.put(i, record.Bytes(bytes.Repeat([]byte{byte(i)}, 900<<10)))
			put++
		}
	}
	before := s.all()
	if len(before) != 7 {
		t.Fatalf("a scan finds %d records, want 7", len(before))
	}
	s.call(0, "7 records", "backup", "-o", dir)
	other := open1(t)
	other.call(0, "7 records written", "restore", dir)
	other.same(before)
}

func TestAnUnfinishedBackupGoesOn(t *testing.T) {
	testmark.Slow(t)
	s, dir := open1(t), filepath.Join(t.TempDir(), "b")
	for i := range int64(100) {
		s.put(i, record.Int(i))
	}
	// As if it had been interrupted while it began.
	tmp := filepath.Join(dir, unfinishedManifestName+".tmp")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(tmp, []byte("{"), 0o600)); err != nil {
		t.Fatal(err)
	}
	s.call(0, "100 records", "backup", "-o", dir)
	// As if it had been interrupted later: three files are not there yet.
	m, err := openFinishedBackup(dir)
	if err != nil {
		t.Fatal(err)
	}
	whole := *m
	m.Files, m.Records, m.Bytes, m.Ended = nil, 0, 0, nil
	for _, f := range whole.Files[3:] {
		m.addFile(f)
	}
	for _, name := range []string{manifestName, sliceFileName(0), sliceFileName(1), sliceFileName(2)} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.save(dir, unfinishedManifestName); err != nil {
		t.Fatal(err)
	}
	s.call(1, "is incomplete", "restore", dir)
	s.call(2, "a different, unfinished backup", "backup", "-o", dir, "--namespace", "default", "--since", emptyBackup(s))

	// It fails at the last of them, and lists those before. A throttled backup of one node writes them in order.
	s.tail = append(s.tail, "--rate", "1GiB")
	last := filepath.Join(dir, sliceFileName(2)+".tmp")
	if err := os.Mkdir(last, 0o700); err != nil {
		t.Fatal(err)
	}
	s.call(1, "is incomplete", "backup", "-o", dir)
	if m, err = loadManifest(dir, unfinishedManifestName); err != nil || len(m.Files) != sliceCount-1 {
		t.Errorf("%d files are listed, want all but one (%v)", len(m.Files), err)
	}
	if err := os.Remove(last); err != nil {
		t.Fatal(err)
	}
	s.call(0, "100 records", "backup", "-o", dir)
	s.call(0, "is intact: 100", "restore", dir, "--check")
}

func emptyBackup(s *site) string {
	s.Helper()
	other, dir := open1(s.T), filepath.Join(s.TempDir(), "empty")
	other.call(0, "empty: 0 records", "backup", "-o", dir)
	return dir
}

func TestDamageIsNamed(t *testing.T) {
	testmark.Slow(t)
	s, dir := open1(t), filepath.Join(t.TempDir(), "b")
	for i := range int64(100) {
		s.put(i, record.Int(i))
	}
	s.call(0, "100 records", "backup", "-o", dir)
	path := filepath.Join(dir, sliceFileName(9))
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	write := func(b []byte) {
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for i := 0; i < len(b); i += 5 {
		b[i] ^= 1
		write(b)
		s.call(1, "corrupt", "restore", dir, "--check")
		b[i] ^= 1
	}
	write(b[:len(b)-1])
	s.call(1, "009.records has", "restore", dir)
	other, err := os.ReadFile(filepath.Join(dir, sliceFileName(10)))
	if err != nil {
		t.Fatal(err)
	}
	write(other)
	s.call(1, "corrupt", "restore", dir)
	os.Remove(path)
	s.call(1, "no such file", "restore", dir)
	s.call(1, "there is no backup in", "restore", t.TempDir())
	s.call(2, "is not empty and holds no backup", "backup", "-o", filepath.Dir(filepath.Dir(dir)))
}

func TestALinkAtTheTemporaryNameIsNotFollowed(t *testing.T) {
	path := filepath.Join(t.TempDir(), manifestName)
	other := filepath.Join(t.TempDir(), "other")
	if err := errors.Join(os.WriteFile(other, []byte("kept"), 0o600), os.Symlink(other, path+".tmp")); err != nil {
		t.Fatal(err)
	}

	if err := replaceFile(path, []byte("{}")); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(other); string(got) != "kept" {
		t.Errorf("the link's target holds %q, %v", got, err)
	}
}
