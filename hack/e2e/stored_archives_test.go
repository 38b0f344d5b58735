package e2e

import (
	"bytes"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/hack/release"
	"headroom/hack/stored"
)

// remake makes the selected TestStored tests write their archives before they read them. See
// hack/docs/releasing.md.
var remake = flag.Bool("remake", false, "write the archives of the selected tests with the programs of their releases")

// archivedReleases returns the releases that have an archive of one kind: the given ones, and all
// from 0.4 on.
func archivedReleases(earlier ...release.Commit) []release.Commit {
	return slices.Concat(earlier, releasesSince(release.Fourth))
}

// archiveOf returns the path of a release's archive of one kind.
func archiveOf(c release.Commit, kind string) string {
	return filepath.Join(sourceRoot, "hack", "e2e", "testdata", c.Number()+"-"+kind+".tar.zst")
}

// unpackArchive returns a new directory with the files of an archive. With -remake, it first replaces
// the archive by the files that write leaves in an empty directory.
func unpackArchive(t *testing.T, archive string, write func(dir string)) (dir string) {
	t.Helper()
	if *remake {
		from := scratchDir(t)
		write(from)
		pack(t, archive, from)
	}
	dir = scratchDir(t)
	if err := stored.Unpack(archive, dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// pack writes the files in dir to an archive. It fails if a file names a directory of this machine.
func pack(t *testing.T, archive, dir string) {
	t.Helper()
	home, err := os.UserHomeDir()
	if err != nil {
		t.Fatal(err)
	}
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if strings.HasPrefix(d.Name(), ".headroom-probe-") { // left by a node that was killed while it timed its device
			return os.Remove(path)
		}
		content := readFile(t, path)
		for _, local := range []string{os.TempDir(), home, sourceRoot} {
			if bytes.Contains(content, []byte(local+"/")) {
				t.Errorf("%s names the directory %s", path, local)
			}
		}
		return nil
	})
	if err != nil || t.Failed() {
		t.Fatalf("%s was not written (%v)", archive, err)
	}
	if err := stored.Pack(archive, dir); err != nil {
		t.Fatal(err)
	}
}

// keepOnly removes the files in the regions below dir, except those with the given names.
// Certificates expire, and configurations and logs contain paths of this machine.
func keepOnly(t *testing.T, dir string, names ...string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "region?", "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		if slices.Contains(names, filepath.Base(path)) {
			continue
		}
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}
