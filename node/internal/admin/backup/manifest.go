package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"headroom/node/cluster"
)

// Format names the document backup.json.
const Format = "headroom-backup/1"

// A backup directory holds the manifest under one of these names.
const (
	wholeName = "backup.json"
	partName  = "unfinished.json" // until all files are there
)

const (
	// slices is the number of files of records; each has the same number of partitions.
	sliceCount = 256
	perSlice   = cluster.Partitions / sliceCount
	// maxManifest bounds what is read: 256 files take 40 KB.
	maxManifest = 1 << 20
)

// manifest describes a backup.
type manifest struct {
	Format     string     `json:"format"`
	ID         string     `json:"id"`
	Cluster    string     `json:"cluster"`
	Namespace  string     `json:"namespace"`
	Began      time.Time  `json:"began"`
	Ended      *time.Time `json:"ended"`           // null: unfinished
	Since      string     `json:"since,omitempty"` // id of the earlier backup that has what did not change
	Records    int64      `json:"records"`         // all that there were
	Unchanged  int64      `json:"unchanged"`       // of them, in the earlier backup
	Unreadable int64      `json:"unreadable"`      // that are missing, as all their copies are damaged
	Bytes      int64      `json:"bytes"`           // of all files
	Files      []file     `json:"files"`           // that are whole
}

// file is one file of records.
type file struct {
	Name       string   `json:"name"`
	Slice      int      `json:"slice"` // partitions 16 x slice and the 15 behind it
	Records    int64    `json:"records"`
	Unchanged  int64    `json:"unchanged"`
	Unreadable int64    `json:"unreadable,omitempty"`
	Digests    []string `json:"unreadable_digests,omitempty"` // of the first of them
	Bytes      int64    `json:"bytes"`
	CRC32C     uint32   `json:"crc32c"`
}

// digestsMost bounds file.Digests, so that a manifest stays below maxManifest.
const digestsMost = 64

func sliceName(i int) string { return fmt.Sprintf("%03d.records", i) }

// has reports whether the file of a slice is there.
func (m *manifest) has(slice int) bool {
	return slices.ContainsFunc(m.Files, func(f file) bool { return f.Slice == slice })
}

func (m *manifest) add(f file) {
	m.Files = append(m.Files, f)
	slices.SortFunc(m.Files, func(a, b file) int { return a.Slice - b.Slice })
	m.Records += f.Records
	m.Unchanged += f.Unchanged
	m.Unreadable += f.Unreadable
	m.Bytes += f.Bytes
}

// drop takes the files of some slices off the list, so that they are written again.
func (m *manifest) drop(slice map[int]bool) {
	all := m.Files
	m.Files, m.Records, m.Unchanged, m.Unreadable, m.Bytes = []file{}, 0, 0, 0, 0
	for _, f := range all {
		if !slice[f.Slice] {
			m.add(f)
		}
	}
}

// save writes the manifest whole, or not at all.
func (m *manifest) save(dir, name string) error {
	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(dir, name), append(b, '\n'))
}

// replaceFile writes a file that is there whole after a crash, or not at all.
func replaceFile(path string, b []byte) error {
	f, err := os.Create(path + ".tmp")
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

// syncDir makes renames in a directory last.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// load reads a manifest and checks it.
func load(dir, name string) (*manifest, error) {
	path := filepath.Join(dir, name)
	if st, err := os.Stat(path); err != nil {
		return nil, err
	} else if st.Size() > maxManifest {
		return nil, fmt.Errorf("%w: %s has %d bytes", ErrDamaged, path, st.Size())
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	m := &manifest{}
	if err := json.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
	}
	if m.Format != Format {
		return nil, fmt.Errorf("%s has the format %q, but this program reads %s", path, m.Format, Format)
	}
	seen := map[int]bool{}
	for _, f := range m.Files {
		if f.Slice < 0 || f.Slice >= sliceCount || f.Name != sliceName(f.Slice) || seen[f.Slice] {
			return nil, fmt.Errorf("%w: %s lists an invalid file %q", ErrDamaged, path, f.Name)
		}
		seen[f.Slice] = true
	}
	return m, nil
}

// open reads the manifest of a finished backup and looks whether its files are there.
func open(dir string) (*manifest, error) {
	m, err := load(dir, wholeName)
	if errors.Is(err, fs.ErrNotExist) {
		if _, part := os.Stat(filepath.Join(dir, partName)); part == nil {
			return nil, fmt.Errorf("the backup in %s is incomplete: run headroom-node backup again with the same directory", dir)
		}
		return nil, fmt.Errorf("there is no backup in %s: it has no %s", dir, wholeName)
	}
	if err != nil {
		return nil, err
	}
	if len(m.Files) != sliceCount {
		return nil, fmt.Errorf("%w: %s lists %d files, expected %d", ErrDamaged, filepath.Join(dir, wholeName), len(m.Files), sliceCount)
	}
	for _, f := range m.Files {
		st, err := os.Stat(filepath.Join(dir, f.Name))
		if err != nil {
			return nil, err
		}
		if st.Size() != f.Bytes {
			return nil, fmt.Errorf("%w: %s has %d bytes, expected %d", ErrDamaged, filepath.Join(dir, f.Name), st.Size(), f.Bytes)
		}
	}
	return m, nil
}
