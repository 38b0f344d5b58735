package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"headroom/node/cluster"
)

// Format is the format identifier of the manifest, backup.json.
const Format = "headroom-backup/1"

// A backup directory holds the manifest under one of these names.
const (
	manifestName           = "backup.json"
	unfinishedManifestName = "unfinished.json" // the name until all files are complete
)

const (
	// sliceCount is the number of record files. Each holds a slice of partitionsPerSlice consecutive partitions.
	sliceCount         = 256
	partitionsPerSlice = cluster.Partitions / sliceCount
	// maxManifestSize limits the size of a manifest that is read. The entries of 256 files take 40 KB.
	maxManifestSize = 1 << 20
)

// manifest describes the backup of one namespace.
type manifest struct {
	Format     string      `json:"format"`
	ID         string      `json:"id"`
	Cluster    string      `json:"cluster"`
	Namespace  string      `json:"namespace"`
	Began      time.Time   `json:"began"`
	Ended      *time.Time  `json:"ended"`           // null while the backup is unfinished
	BaseID     string      `json:"since,omitempty"` // ID of the base backup, which has the unchanged records
	Records    int64       `json:"records"`         // all records, including unchanged ones
	Unchanged  int64       `json:"unchanged"`       // records whose bodies are in an earlier backup
	Unreadable int64       `json:"unreadable"`      // records skipped because all their replicas are corrupt
	Bytes      int64       `json:"bytes"`           // total size of the files
	Files      []sliceFile `json:"files"`           // the complete files

	// The backup's other namespaces. Each has a subdirectory with its own backup.json; the totals above exclude them.
	OtherNamespaces []string `json:"other_namespaces,omitempty"`

	dir string // the directory that the manifest was read from
}

// sliceFile is one file of records.
type sliceFile struct {
	Name              string   `json:"name"`
	Slice             int      `json:"slice"` // the file holds 16 partitions, starting at 16*Slice
	Records           int64    `json:"records"`
	Unchanged         int64    `json:"unchanged"`
	Unreadable        int64    `json:"unreadable,omitempty"`
	UnreadableDigests []string `json:"unreadable_digests,omitempty"` // the digests of the first 64 unreadable records
	Bytes             int64    `json:"bytes"`
	CRC32C            uint32   `json:"crc32c"` // the checksum of the whole file
}

// maxListedDigests bounds sliceFile.UnreadableDigests, so that a manifest stays below maxManifestSize.
const maxListedDigests = 64

func sliceFileName(i int) string { return fmt.Sprintf("%03d.records", i) }

// namespaceDir returns the subdirectory for one of a backup's other namespaces. A name may contain any byte, so it is
// escaped. The prefix makes ".." and "backup.json" ordinary names.
func namespaceDir(dir, namespace string) string {
	return filepath.Join(dir, "namespace-"+url.PathEscape(namespace))
}

// hasSlice reports whether the file of a slice is complete.
func (m *manifest) hasSlice(slice int) bool {
	return slices.ContainsFunc(m.Files, func(f sliceFile) bool { return f.Slice == slice })
}

func (m *manifest) addFile(f sliceFile) {
	m.Files = append(m.Files, f)
	slices.SortFunc(m.Files, func(a, b sliceFile) int { return a.Slice - b.Slice })
	m.Records += f.Records
	m.Unchanged += f.Unchanged
	m.Unreadable += f.Unreadable
	m.Bytes += f.Bytes
}

// dropSlices takes the files of some slices off the list, so that they are written again.
func (m *manifest) dropSlices(slice map[int]bool) {
	all := m.Files
	m.Files = []sliceFile{}
	m.Records = 0
	m.Unchanged = 0
	m.Unreadable = 0
	m.Bytes = 0

	// addFile rebuilds the totals.
	for _, f := range all {
		if !slice[f.Slice] {
			m.addFile(f)
		}
	}
}

// save writes the manifest atomically.
func (m *manifest) save(dir, name string) error {
	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(dir, name), append(b, '\n'))
}

// replaceFile writes a file atomically: a crash leaves either the old or the new contents.
func replaceFile(path string, b []byte) error {
	f, err := createNewFile(path + ".tmp")
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		os.Remove(path + ".tmp")
		return err
	}
	return os.Rename(path+".tmp", path)
}

// syncDir makes the renames in a directory durable.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// loadManifest reads a manifest and checks it.
func loadManifest(dir, name string) (*manifest, error) {
	path := filepath.Join(dir, name)
	st, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if st.Size() > maxManifestSize {
		return nil, fmt.Errorf("%w: %s has %d bytes", ErrCorrupt, path, st.Size())
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	m := &manifest{dir: dir}
	if err := json.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrCorrupt, path, err)
	}
	if m.Format != Format {
		return nil, fmt.Errorf("%s has the format %q, but this program reads %s", path, m.Format, Format)
	}

	// The names become paths, so only those that a backup writes are accepted.
	seen := map[int]bool{}
	for _, f := range m.Files {
		if f.Slice < 0 || f.Slice >= sliceCount || f.Name != sliceFileName(f.Slice) || seen[f.Slice] {
			return nil, fmt.Errorf("%w: %s lists an invalid file %q", ErrCorrupt, path, f.Name)
		}
		seen[f.Slice] = true
	}
	return m, nil
}

// openFinishedBackup reads the manifest of a finished backup, and checks that its files exist and have the sizes that
// the manifest lists.
func openFinishedBackup(dir string) (*manifest, error) {
	m, err := loadManifest(dir, manifestName)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dir, unfinishedManifestName)); err == nil {
			return nil, fmt.Errorf("the backup in %s is incomplete: run headroom-node backup again with the same directory", dir)
		}
		return nil, fmt.Errorf("there is no backup in %s: it has no %s", dir, manifestName)
	}
	if err != nil {
		return nil, err
	}

	if len(m.Files) != sliceCount {
		return nil, fmt.Errorf("%w: %s lists %d files, expected %d", ErrCorrupt, filepath.Join(dir, manifestName), len(m.Files), sliceCount)
	}
	for _, f := range m.Files {
		st, err := os.Stat(filepath.Join(dir, f.Name))
		if err != nil {
			return nil, err
		}
		if st.Size() != f.Bytes {
			return nil, fmt.Errorf("%w: %s has %d bytes, expected %d", ErrCorrupt, filepath.Join(dir, f.Name), st.Size(), f.Bytes)
		}
	}
	return m, nil
}

// openBackups opens finished backups, and returns their manifests by namespace. If only is not empty, the result has no
// other namespace, and damage to the subdirectory of another does not matter.
func openBackups(dirs []string, only string) (map[string][]*manifest, error) {
	byNamespace := map[string][]*manifest{}
	for _, dir := range dirs {
		top, err := openFinishedBackup(dir)
		if err != nil {
			return nil, err
		}
		for _, name := range append([]string{top.Namespace}, top.OtherNamespaces...) {
			if only != "" && name != only {
				continue
			}
			m := top
			if name != top.Namespace {
				if m, err = openFinishedBackup(namespaceDir(dir, name)); err != nil {
					return nil, err
				}
			}
			if m.Namespace != name {
				return nil, fmt.Errorf("%w: %s holds namespace %q, expected %q", ErrCorrupt, m.dir, m.Namespace, name)
			}
			byNamespace[name] = append(byNamespace[name], m)
		}
	}
	return byNamespace, nil
}

// createNewFile is like os.Create, but replaces a link at path instead of following it. Like a device,
// the file is accessible only to its owner.
func createNewFile(path string) (*os.File, error) {
	_ = syscall.Unlink(path) // if it remains, OpenFile fails
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}
