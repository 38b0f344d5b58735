// Package stored packs a program's data directory into a compressed archive, and unpacks it again. Tests use
// the archives to check that the current code opens data written by earlier versions.
//
// Invariant: Unpack restores the name, size and contents of every file. Pages of zeros become holes in a
// sparse file.
//
// Start reading at Unpack.
package stored

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"
)

// These limits guard against a corrupt archive.
const (
	maxFiles     = 1000
	maxFileBytes = 64 << 20 // bytes per file
	pageSize     = 4096
)

// Unpack writes the files of an archive into dir, which must exist.
func Unpack(archive, dir string) error {
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := zstd.NewReader(f)
	if err != nil {
		return err
	}
	defer z.Close()
	in := tar.NewReader(z)
	for range maxFiles {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s: %w", archive, err)
		}
		if !filepath.IsLocal(h.Name) || h.Size > maxFileBytes {
			return fmt.Errorf("%s: %q of %d bytes is no file of an archive", archive, h.Name, h.Size)
		}
		if err := unpack(in, filepath.Join(dir, h.Name), h.Size); err != nil {
			return err
		}
	}
	return fmt.Errorf("%s: more than %d files", archive, maxFiles)
}

func unpack(in io.Reader, path string, size int64) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer out.Close()
	buf, zeros := make([]byte, pageSize), make([]byte, pageSize)
	for at := int64(0); at < size; at += pageSize {
		b := buf[:min(pageSize, size-at)]
		if _, err := io.ReadFull(in, b); err != nil {
			return err
		}
		if bytes.Equal(b, zeros[:len(b)]) {
			continue
		}
		if _, err := out.WriteAt(b, at); err != nil {
			return err
		}
	}
	return errors.Join(out.Truncate(size), out.Close())
}

// Pack makes an archive of all files below dir.
func Pack(archive, dir string) error {
	f, err := os.Create(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := zstd.NewWriter(f, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		return err
	}
	out := tar.NewWriter(z)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if err := out.WriteHeader(&tar.Header{Name: filepath.ToSlash(name), Mode: 0o600, Size: int64(len(text))}); err != nil {
			return err
		}
		_, err = out.Write(text)
		return err
	})
	return errors.Join(err, out.Close(), z.Close(), f.Close())
}
