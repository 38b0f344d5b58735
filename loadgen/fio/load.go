package fio

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/node/disk/profile"
	"headroom/workloads/text"
)

const (
	maxFileBytes = 1 << 26 // fio writes up to 100 KB for each job
	maxFiles     = 4096    // a sweep over patterns, sizes and depths has a few hundred results
)

// LoadProfile returns the profile of a drive. ref is a shipped profile, a profile file, an output folder of
// `headroom-loadgen device`, a result of fio, or a folder of such results.
func LoadProfile(ref string) (*profile.Profile, error) {
	if _, err := os.Stat(ref); err != nil || slices.Contains(profile.ShippedNames(), ref) {
		return profile.Load(ref)
	}
	if measured := filepath.Join(ref, result.ProfileFile); isFile(measured) {
		return profile.Load(measured)
	}

	// A profile may have any name, and may be a pipe, which can be read only once.
	if !isFolder(ref) && !hasResults(ref) {
		return profile.Load(ref)
	}

	run, err := Load(ref)
	if err != nil {
		return nil, err
	}
	p, err := run.Profile()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ref, err)
	}
	return p, nil
}

// IsOtherFolder reports whether ref is a folder in which LoadProfile finds nothing to read.
func IsOtherFolder(ref string) bool {
	_, err := resultFiles(ref)
	return err != nil && !isFile(filepath.Join(ref, result.ProfileFile)) && !slices.Contains(profile.ShippedNames(), ref)
}

// Load reads the results of one drive from files and folders, and combines them as if their jobs had run in sequence.
// The first path names the drive.
func Load(paths ...string) (*Run, error) {
	var files []string
	for _, path := range paths {
		found, err := resultFiles(path)
		if err != nil {
			return nil, err
		}
		files = append(files, found...)
	}

	all := &Run{Name: DriveName(paths[0])}
	for _, file := range files {
		output, err := text.Read(file, maxFileBytes)
		if err != nil {
			return nil, err
		}
		run, err := Parse(output)
		if err == nil {
			err = all.append(run)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return all, nil
}

// append adds the rows and notes of a later run on the same drive.
func (r *Run) append(next *Run) error {
	// The highest rates of two drives would describe neither.
	r.blockDevice = cmp.Or(r.blockDevice, next.blockDevice)
	if next.blockDevice != "" && next.blockDevice != r.blockDevice {
		return fmt.Errorf("it measured %q, but an earlier result measured %q; give each drive its own folder", next.blockDevice, r.blockDevice)
	}

	firstGroup := 0
	if len(r.Rows) > 0 {
		firstGroup = r.Rows[len(r.Rows)-1].Group + 1
	}
	for _, row := range next.Rows {
		row.Group += firstGroup
		row.writtenBefore += r.written
		r.Rows = append(r.Rows, row)
	}

	r.written += next.written
	r.driveBytes = max(r.driveBytes, next.driveBytes)
	r.isNVMe = r.isNVMe || next.isNVMe
	r.Version = cmp.Or(r.Version, next.Version)
	for _, note := range next.Notes {
		r.addNote("%s", note)
	}
	return nil
}

// resultFiles returns the files in a folder that hold output of fio, and skips job files, logs and notes. For any other
// path, it returns that path.
func resultFiles(path string) ([]string, error) {
	if !isFolder(path) {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	if len(entries) > maxFiles {
		return nil, fmt.Errorf("%s: %d files, want at most %d", path, len(entries), maxFiles)
	}

	var files []string
	for _, e := range entries {
		if file := filepath.Join(path, e.Name()); hasResults(file) {
			files = append(files, file)
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no results of fio; save them there with --output-format=json+ --output=FILE", path)
	}
	return files, nil
}

// hasResults reports whether path is a regular file with output of fio, which may be incomplete.
func hasResults(path string) bool {
	if !isFile(path) {
		return false
	}
	output, err := text.Read(path, maxFileBytes)
	return err == nil && containsAny(output, string(versionMarker), textMarker)
}

// DriveName returns the name of the drive whose results are at path: that of the folder, or of the file without its extension.
func DriveName(path string) string {
	const maxLen = 64
	if path == text.Stdin {
		return unnamedDrive
	}

	absolute, _ := filepath.Abs(path) // gives "." a name
	name := filepath.Base(absolute)
	if !isFolder(path) {
		name = strings.TrimSuffix(name, filepath.Ext(name))
	}
	return cmp.Or(text.Truncate(name, maxLen), unnamedDrive)
}

func isFolder(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
