package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"headroom/node/linux"
)

// Check implements PresenceChecker. It verifies that the path still refers to the open file and that the file or block device
// has not shrunk. A deleted file would accept writes, and lose them at the next start.
func (d *osDevice) Check() error {
	size := d.Size() // before Stat, because the file may be growing
	st, err := d.f.Stat()
	if err != nil {
		return translateClosedError(err)
	}
	if d.info.Kind == "block" {
		return d.checkBlockDevice()
	}
	atPath, err := os.Stat(d.info.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s was removed or renamed: %w", d.info.Path, ErrGone)
	case err == nil && !os.SameFile(st, atPath):
		return fmt.Errorf("%s was replaced by another file: %w", d.info.Path, ErrGone)
	case st.Size() < size:
		return fmt.Errorf("%s was truncated from %d to %d bytes: %w", d.info.Path, size, st.Size(), ErrGone)
	}
	return nil // other errors of Stat will show at reads and writes
}

func (d *osDevice) checkBlockDevice() error {
	c, err := d.f.SyscallConn()
	if err != nil {
		return translateClosedError(err)
	}

	var size int
	var ioctlErr error
	err = c.Control(func(fd uintptr) { size, ioctlErr = unix.IoctlGetInt(int(fd), linux.BlkGetSize64) })
	if err != nil {
		return translateClosedError(err)
	}

	detached := ioctlErr == unix.ENXIO || ioctlErr == unix.ENODEV
	shrank := ioctlErr == nil && int64(size) < d.Size()
	if detached || shrank {
		return fmt.Errorf("%s was detached, or shrank from %d to %d bytes: %w", d.info.Path, d.Size(), size, ErrGone)
	}
	return nil
}

func translateClosedError(err error) error {
	if errors.Is(err, os.ErrClosed) {
		return ErrClosed
	}
	return err
}
