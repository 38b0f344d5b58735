// Package release gives tests and benchmarks the source and the programs of a commit, such as the newest release.
// Both are kept in the user's cache directory, so that each commit is extracted and built once.
//
// Invariant: an entry of the cache appears by a rename, so it is complete or absent.
//
// Start reading at ProgramPath.
package release

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// Commit is the full hash of a commit.
type Commit string

// NewestNumber is the number of the most recent release.
const NewestNumber = "0.10"

// Newest returns the commit of the most recent release.
func Newest() Commit { return "bd8676bf7ff53f7a9acd0fbacec6da478d10759a" }

// String returns the abbreviated hash.
func (c Commit) String() string { return string(c[:7]) }

// ErrNoHistory is wrapped by the error for a release that the clone does not contain.
var ErrNoHistory = errors.New("this clone lacks the commit; run git fetch --unshallow")

// SourceDir returns a directory with the files of the release. Callers must not change it.
func (c Commit) SourceDir() (string, error) {
	return c.cachePath("source", func(dir string) error {
		if _, err := runCommand("", "git", "cat-file", "-e", string(c)+"^{commit}"); err != nil {
			return fmt.Errorf("release %v: %w (%w)", c, ErrNoHistory, err)
		}
		root, err := runCommand("", "git", "rev-parse", "--show-toplevel")
		if err != nil {
			return err
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		archive := dir + ".tar"
		defer os.Remove(archive)
		if _, err := runCommand(root, "git", "archive", "-o", archive, string(c)); err != nil {
			return err
		}
		_, err = runCommand(dir, "tar", "-xf", archive)
		return err
	})
}

// ProgramPath returns the path of one program of the release: node, loadgen, planner or reports.
func (c Commit) ProgramPath(name string) (string, error) {
	source, err := c.SourceDir()
	if err != nil {
		return "", err
	}
	return c.cachePath("headroom-"+name, func(path string) error {
		_, err := runCommand(source, "go", "build", "-buildvcs=false", "-trimpath", "-o", path, "./"+name)
		return err
	})
}

// cachePath returns the path of a cache entry. If the entry is absent, cachePath calls create to write it to a
// temporary path, and then renames it. Other processes that need the entry wait on a file lock meanwhile.
func (c Commit) cachePath(name string, create func(path string) error) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	path := filepath.Join(cache, "headroom-releases", string(c), name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	lock, err := os.Create(path + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	partial := path + ".partial"
	if err := os.RemoveAll(partial); err != nil {
		return "", err
	}
	if err := create(partial); err != nil {
		return "", err
	}
	return path, os.Rename(partial, path)
}

// runCommand runs a command in dir and returns its output.
func runCommand(dir string, args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
