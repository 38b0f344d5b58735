package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"headroom/node/disk/emulate"
	"headroom/node/storage"
	"headroom/workloads/units"
)

// defaultDeviceSize is the size in bytes of a new device file for which none is configured.
const defaultDeviceSize = 1 << 30

// deviceSettings holds the settings that a device must match. Zero means the default.
type deviceSettings struct {
	Size       int64 // the device size in bytes
	WriteBlock int   // the size of a write block in bytes
}

// check returns an error if the device at path does not match ds. The error is a *missingDeviceError if
// the device cannot be opened. The identity is equal for all paths that lead to the same device,
// and empty for an emulated device in memory. It never creates or changes a file.
func (ds deviceSettings) check(path string) (identity string, err error) {
	d, err := ds.findDevice(path)
	if err != nil {
		return "", err
	}
	return d.identity, ds.checkSizes(&d)
}

// inspectedDevice describes a device before it is opened.
type inspectedDevice struct {
	path          string            // the path as configured
	backingFile   string            // the backing file; empty for an emulated device in memory
	identity      string            // equal for all paths that lead to the same device
	size          int64             // the current size in bytes
	isBlockDevice bool              // whether it is a block device
	geometry      *storage.Geometry // the parameters with which it was formatted; nil if it is blank
}

// ErrDeviceMissing matches the error of Start or Check for a device that cannot be opened.
var ErrDeviceMissing = errors.New("device is missing")

// missingDeviceError is the error of a device that cannot be opened.
type missingDeviceError struct{ err error }

// Error implements error.
func (e *missingDeviceError) Error() string { return e.err.Error() }

// Is makes the error match ErrDeviceMissing.
func (e *missingDeviceError) Is(target error) bool { return target == ErrDeviceMissing }

// Unwrap returns the cause.
func (e *missingDeviceError) Unwrap() error { return e.err }

// findDevice resolves a device's path and inspects the device.
func (ds deviceSettings) findDevice(path string) (inspectedDevice, error) {
	d := inspectedDevice{path: path, backingFile: path}
	if strings.HasPrefix(path, emulate.PathPrefix) {
		s, err := emulate.ParseSpec(path)
		if err != nil {
			return d, err
		}
		if _, d.size, err = s.LoadProfile(ds.Size); err != nil || d.size > 0 {
			d.backingFile = ""
			return d, err
		}
		d.backingFile = s.Backing
	}
	return d, d.inspect()
}

// inspect reads the identity, size and format of the backing file.
func (d *inspectedDevice) inspect() error {
	info, err := os.Stat(d.backingFile)
	if errors.Is(err, fs.ErrNotExist) {
		return d.identifyMissingFile()
	}
	if err != nil {
		return &missingDeviceError{err}
	}
	st, _ := info.Sys().(*syscall.Stat_t) // present on all Unix systems
	switch mode := info.Mode(); {
	case mode.IsRegular():
		d.identity = fmt.Sprintf("file %d:%d", st.Dev, st.Ino)
	case mode&os.ModeDevice != 0 && mode&os.ModeCharDevice == 0:
		d.identity, d.isBlockDevice = fmt.Sprintf("block %d", st.Rdev), true
	default:
		return fmt.Errorf("device %s is neither a file nor a block device", d.backingFile)
	}
	f, err := os.Open(d.backingFile)
	if err != nil {
		return &missingDeviceError{err}
	}
	defer f.Close()
	if d.size, err = f.Seek(0, io.SeekEnd); err != nil {
		return &missingDeviceError{err}
	}
	d.geometry, err = storage.ReadGeometry(d.backingFile, func(b []byte, off int64) error {
		_, err := f.ReadAt(b, off)
		if err != nil && !errors.Is(err, io.EOF) { // bytes beyond the end count as zeros
			return &missingDeviceError{err}
		}
		return nil
	})
	return err
}

// identifyMissingFile sets the identity of a file that does not exist yet. Its path may be a symbolic link.
func (d *inspectedDevice) identifyMissingFile() error {
	file := d.backingFile
	if to, err := os.Readlink(file); err == nil {
		if !filepath.IsAbs(to) {
			to = filepath.Join(filepath.Dir(file), to)
		}
		file = to
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(file))
	if err != nil {
		return &missingDeviceError{fmt.Errorf("device %s: directory %s does not exist", d.path, filepath.Dir(file))}
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return &missingDeviceError{err}
	}
	d.identity = "new " + filepath.Join(dir, filepath.Base(file))
	return nil
}

// checkSizes checks a device's size and write block size against the configuration and its stored
// values.
func (ds deviceSettings) checkSizes(d *inspectedDevice) error {
	const block = 4096 // sizes are whole blocks
	want, have := ds.Size/block*block, d.size/block*block
	size := max(want, have)
	if size == 0 {
		size = defaultDeviceSize
	}
	if d.isBlockDevice {
		size = cmp.Or(want, have)
	}
	writeBlock := cmp.Or(ds.WriteBlock, storage.DefaultWriteBlock)
	minSize := storage.MinDeviceSize(writeBlock)
	switch m := d.geometry; {
	case m != nil && m.Size > have:
		return fmt.Errorf("device %s is truncated: it has %s of at least %s, perhaps after an incomplete copy: restore the whole device, or %s",
			d.path, units.Bytes(have).Human(), units.Bytes(m.Size).Human(), storage.SetDeviceAsideAdvice)
	case m != nil && m.WriteBlock != int64(writeBlock):
		return fmt.Errorf("device %s was created with write-block-size %v, but the configuration has %v: set write-block-size: %v, or %s",
			d.path, units.Bytes(m.WriteBlock), units.Bytes(writeBlock), units.Bytes(m.WriteBlock), storage.SetDeviceAsideAdvice)
	case d.backingFile != "" && !d.isBlockDevice && want > 0 && want < have, m != nil && want > 0 && want < m.Size:
		return fmt.Errorf("device %s has %v, but device-size is %v, and a device cannot shrink: set device-size: %v, or %s",
			d.path, units.Bytes(have), units.Bytes(want), units.Bytes(have), storage.SetDeviceAsideAdvice)
	case d.isBlockDevice && want > have:
		return fmt.Errorf("device %s has %v, but device-size is %v: omit device-size to use all of it",
			d.path, units.Bytes(have), units.Bytes(want))
	case size < minSize:
		return fmt.Errorf("device %s: %v is too small; the minimum is %v with write blocks of %v: set a larger device-size, or a smaller write-block-size",
			d.path, units.Bytes(size), units.Bytes(minSize), units.Bytes(writeBlock))
	}
	return nil
}
