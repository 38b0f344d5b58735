package backup

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/disk/faulty"
	"headroom/node/internal/daemon"
	"headroom/node/record"
	"headroom/node/transport/certs"
)

// openWith starts a node with the named namespaces.
func openWith(t *testing.T, dir string, names ...string) *site {
	t.Helper()
	var namespaces []daemon.NamespaceConfig
	for _, name := range names {
		namespaces = append(namespaces, daemon.NamespaceConfig{Name: name})
	}
	s, _ := openOn(t, dir, namespaces...)
	return s
}

func (s *site) putIn(namespace string, key int64, value string) {
	s.Helper()
	s.put(key, record.String(value), client.WithNamespace(namespace))
}

// holds checks the values of all records of a namespace. want must be sorted.
func (s *site) holds(namespace string, want ...string) {
	s.Helper()
	var got []string
	err := s.db.Scan(s.Context(), "", func(r client.Record) error {
		v, _ := r.Get("v")
		value, _ := v.Str()
		got = append(got, value)
		return nil
	}, client.WithNamespace(namespace))
	if err != nil {
		s.Fatal(err)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.Errorf("namespace %s holds %q, want %q", namespace, got, want)
	}
}

func TestABackupIsPrivateUnderAnyUmask(t *testing.T) {
	testmark.Slow(t)
	s, dir := openWith(t, t.TempDir(), "default", "orders"), filepath.Join(t.TempDir(), "b")
	defer syscall.Umask(syscall.Umask(0)) // the test is not parallel
	s.call(0, "0 records", "backup", "-o", dir)

	modes := map[fs.FileMode]int{}
	err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			modes[info.Mode()&^fs.ModeSetgid]++
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if want := (map[fs.FileMode]int{fs.ModeDir | 0o700: 2, 0o600: 2 * (sliceCount + 1)}); !maps.Equal(modes, want) {
		t.Errorf("files by mode: %v, want %v", modes, want)
	}
}

func TestAllNamespacesAreBackedUpAndRestored(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	s, dir := openWith(t, t.TempDir(), "users", "orders"), t.TempDir()
	full, mon := filepath.Join(dir, "full"), filepath.Join(dir, "mon")
	s.putIn("orders", 1, "book")
	s.putIn("users", 1, "Ada")
	s.putIn("users", 2, "Grace")
	s.call(0, "namespace orders\n"+filepath.Join(full, "namespace-users")+": 2 records", "backup", "-o", full)
	s.putIn("users", 2, "Grace Hopper")
	s.call(0, "namespace users\n", "backup", "-o", mon, "--since", full)
	s.call(0, "is intact: 2 records of namespace users", "restore", full, mon, "--check")
	s.call(1, "add the base's directory", "restore", mon, "--from", "users")

	lacking := openWith(t, t.TempDir(), "orders")
	lacking.call(2, `the cluster has no namespace "users"`, "restore", full)
	lacking.holds("orders")

	other := openWith(t, t.TempDir(), "orders", "users")
	other.call(0, "namespace users: 2 records written", "restore", full)
	other.call(0, "namespace users: 1 records written, 1 already present", "restore", full, mon)
	other.holds("orders", "book")
	other.holds("users", "Ada", "Grace Hopper")

	// Damage to one namespace fails the whole backup, but the others can still be restored.
	if err := os.Remove(filepath.Join(namespaceDir(full, "users"), sliceFileName(9))); err != nil {
		t.Fatal(err)
	}
	s.call(1, "009.records", "restore", full, "--check")
	lacking.call(0, "1 records written", "restore", full, "--from", "orders")
}

func TestARestoreCanChooseItsNamespaces(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	s, dir := openWith(t, t.TempDir(), "default", "orders", "spare"), t.TempDir()
	one, two := filepath.Join(dir, "one"), filepath.Join(dir, "two")
	s.putIn("default", 1, "Ada")
	s.call(0, "1 records", "backup", "-o", one)
	s.putIn("orders", 2, "book")
	s.call(0, "1 records", "backup", "-o", two)

	other := openWith(t, t.TempDir(), "default", "orders", "spare")
	other.call(2, "with --from", "restore", two, "--namespace", "spare")
	other.call(2, `the backup has no namespace "users"`, "restore", two, "--from", "users")
	other.call(0, "namespace orders: 1 records written", "restore", two, "--namespace", "orders")
	other.call(0, "namespace default: 1 records written", "restore", one, "--namespace", "spare")
	other.call(0, "1 records written", "restore", two, "--from", "orders", "--namespace", "spare")
	other.holds("default")
	other.holds("orders", "book")
	other.holds("spare", "Ada", "book")
}

func TestAnIncrementalBackupAddsTheNamespacesThatItsBaseLacks(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	s, dir := openWith(t, t.TempDir(), "default", "orders"), t.TempDir()
	full, mon := filepath.Join(dir, "full"), filepath.Join(dir, "mon")
	s.putIn("default", 1, "Ada")
	s.putIn("orders", 1, "book")
	s.call(0, "namespace orders", "backup", "-o", full, "--namespace", "orders")
	s.call(2, "is a backup of namespace orders, not of default", "backup", "-o", mon, "--since", full, "--namespace", "default")
	s.call(0, "namespace default", "backup", "-o", mon, "--since", full)
	m, err := openFinishedBackup(namespaceDir(mon, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	if m.Unchanged != 1 {
		t.Errorf("%d unchanged orders, want 1", m.Unchanged)
	}

	other := openWith(t, t.TempDir(), "default", "orders")
	other.call(0, "1 records written", "restore", full, mon)
	other.holds("default", "Ada")
	other.holds("orders", "book")
}

func TestABackupIsIncompleteUntilItHasEveryNamespace(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	data, dir, limited := t.TempDir(), filepath.Join(t.TempDir(), "b"), filepath.Join(t.TempDir(), "limited")
	s := openWith(t, data, "default", "orders", "users")
	s.putIn("users", 1, "Ada")
	limits, err := certs.NewLimits(true, []string{"default", "orders"})
	if err != nil {
		t.Fatal(err)
	}
	if err := certs.IssueLimitedClient(filepath.Join(data, "certs", "ca"), limited, "report", limits); err != nil {
		t.Fatal(err)
	}
	restricted := *s
	restricted.tail = append(slices.Clone(s.tail), "--credentials", limited)
	restricted.call(1, "namespace users: scan", "backup", "-o", dir)
	s.call(1, "is incomplete", "restore", dir, "--check")

	// The next run fails at its last manifest but one, after it has finished "users".
	obstacle := filepath.Join(namespaceDir(dir, "orders"), manifestName+".tmp")
	if err := os.Mkdir(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	s.call(1, "is incomplete", "backup", "-o", dir)
	s.call(1, "is incomplete", "restore", dir, "--check")

	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	s.call(0, "namespace users", "backup", "-o", dir)
	s.call(0, "is intact: 1 records of namespace users", "restore", dir, "--check")

	// A subdirectory must hold the namespace that it is named for.
	orders, users := namespaceDir(dir, "orders"), namespaceDir(dir, "users")
	if err := errors.Join(os.RemoveAll(orders), os.Rename(users, orders)); err != nil {
		t.Fatal(err)
	}
	s.call(1, `holds namespace "users", expected "orders"`, "restore", dir, "--check")
}

func TestACorruptRecordInAnyNamespaceIsReported(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	data := t.TempDir()
	device := filepath.Join(data, "a.dev")
	namespaces := []daemon.NamespaceConfig{{Name: "default"}, {Name: "orders", Devices: []string{device}, DeviceSize: 64 << 20}}
	s, stop := openOn(t, data, namespaces...)
	s.putIn("orders", 1, text(1, "first"))
	stop()
	if err := faulty.FlipBits(device, text(1, "first")); err != nil {
		t.Fatal(err)
	}
	s, _ = openOn(t, data, namespaces...)
	s.call(3, "namespace orders: 1 records were skipped", "backup", "-o", filepath.Join(t.TempDir(), "b"))
}

func TestEachNamespaceHasItsOwnDirectoryInsideTheBackup(t *testing.T) {
	taken := map[string]bool{filepath.Join("b", manifestName): true}
	for _, name := range []string{".", "..", "../../x", "/etc", "a/b", "a%2Fb", "a/../b", "b", manifestName} {
		dir := namespaceDir("b", name)
		if filepath.Dir(dir) != "b" {
			t.Errorf("namespace %q is in %s, want a subdirectory of b", name, dir)
		}
		if taken[dir] {
			t.Errorf("namespace %q is in %s, which is taken", name, dir)
		}
		taken[dir] = true
	}
}
