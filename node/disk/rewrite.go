package disk

import (
	"errors"
	"io"
	"os"

	"headroom/node/linux"
)

// minSpareSize is the minimum space allocated to a spare file, so that a small file can be rewritten on a full file
// system even after it has grown.
const minSpareSize = 64 << 10

// RewriteFile is like ReplaceFile, but for a small file that is written often, and must be writable even when
// the file system is full. In an OSDir, the blocks of the previous contents are kept in the spare file
// NAME.new for the next call.
func RewriteFile(d Dir, name string, b []byte) error {
	switch d := d.(type) {
	case OSDir:
		return d.rewrite(name, b)
	case *DirGuard:
		return d.Do(name, func() error { return RewriteFile(d.dir, name, b) })
	}
	return ReplaceFile(d, name, func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	})
}

// KeepsSpareFiles reports whether RewriteFile keeps spare files in d.
func KeepsSpareFiles(d Dir) bool {
	if g, ok := d.(*DirGuard); ok {
		d = g.dir
	}
	_, ok := d.(OSDir)
	return ok
}

// rewrite overwrites the spare file, and exchanges the names of the two files. Neither step needs free space.
func (d OSDir) rewrite(name string, b []byte) error {
	spare := name + ".new"
	if err := d.writeSpare(spare, b); err != nil {
		return err // the spare file is kept for the next call
	}
	err := linux.Exchange(d.path(spare), d.path(name))
	if err == nil {
		return d.Sync()
	}
	// The exchange fails on the first call, when only the spare file exists, and on file systems that do not support
	// it.
	if err := d.Rename(spare, name); err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		return err
	}
	_ = d.writeSpare(spare, nil) // if this fails, the next call needs free space to create the spare file
	return nil
}

func (d OSDir) writeSpare(name string, b []byte) error {
	f, err := os.OpenFile(d.path(name), os.O_CREATE|os.O_RDWR, 0o600) // no O_TRUNC, which would free the file's blocks
	if err != nil {
		return err
	}
	st, err := f.Stat()
	if err == nil {
		_, err = f.WriteAt(b, 0)
	}
	if err == nil && st.Size() > int64(len(b)) {
		err = f.Truncate(int64(len(b)))
	}
	if err == nil {
		// The error is ignored, because some file systems do not support fallocate.
		_ = linux.Fallocate(int(f.Fd()), linux.FallocKeepSize, max(minSpareSize, 2*int64(len(b))))
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
