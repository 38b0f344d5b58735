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

// See hack/docs/releasing.md.
var remake = flag.Bool("remake", false, "write the newest release's archives of the selected TestStored tests, with its programs")

// archiveOf returns the path of a release's archive of one kind.
func archiveOf(number, kind string) string {
	return filepath.Join(sourceRoot, "hack", "e2e", "testdata", number+"-"+kind+".tar.zst")
}

// forEachArchive unpacks each archive of one kind, and calls check in a subtest that is named after the release. The
// newest release must have an archive. With -remake, it is first replaced by the files that write leaves in an empty
// directory.
func forEachArchive(t *testing.T, kind string, write, check func(t *testing.T, dir string)) {
	if *remake {
		t.Run(release.NewestNumber+" is written", func(t *testing.T) {
			dir := scratchDir(t)
			write(t, dir)
			pack(t, archiveOf(release.NewestNumber, kind), dir)
		})
	}
	if _, err := os.Stat(archiveOf(release.NewestNumber, kind)); err != nil {
		t.Errorf("%v; see hack/docs/releasing.md", err)
	}

	archives, err := filepath.Glob(archiveOf("*", kind))
	if err != nil {
		t.Fatal(err)
	}
	for _, archive := range archives {
		number, _, _ := strings.Cut(filepath.Base(archive), "-")
		t.Run(number, func(t *testing.T) { check(t, unpackArchive(t, archive)) })
	}
}

// unpackArchive returns a new directory with the files of an archive.
func unpackArchive(t *testing.T, archive string) (dir string) {
	t.Helper()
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
