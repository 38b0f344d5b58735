package daemon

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

	"headroom/node/disk"
	"headroom/node/disk/emulate"
	"headroom/node/storage"
	"headroom/workloads/units"
)

// defaultDeviceSize is the size in bytes of a new device file for which none is configured.
const defaultDeviceSize = 1 << 30

// deviceBlockSize is the unit to which the sizes of devices are rounded down.
const deviceBlockSize = 4096

// inspectedDevice describes a device before it is opened.
type inspectedDevice struct {
	path          string            // the path as configured
	backingFile   string            // the backing file; empty for an emulated device in memory
	identity      string            // equal for all paths that lead to the same device
	size          int64             // the current size in bytes
	isBlockDevice bool              // whether it is a block device
	geometry      *storage.Geometry // the parameters with which it was formatted; nil if it is blank
	needsClaim    bool              // its contents are unknown, and claim-devices may overwrite them
	err           error             // why it cannot be used
}

// hasSameSlot reports whether d was formatted for the same slot as other, which must have a geometry.
func (d *inspectedDevice) hasSameSlot(other *inspectedDevice) bool {
	return d.geometry != nil && d.geometry.Namespace == other.geometry.Namespace && d.geometry.Slot == other.geometry.Slot
}

// sizeWhenOpen returns the size that the node will use, given the setting device-size.
func (d *inspectedDevice) sizeWhenOpen(configured int64) int64 {
	if d.backingFile == "" {
		return d.size
	}
	return cmp.Or(configured, d.size, defaultDeviceSize)
}

// preview returns the device as the engine will find it, or nil if the node cannot open it.
func (d *inspectedDevice) preview(configuredSize int64) disk.Device {
	blank := disk.NewMemory(d.path, d.sizeWhenOpen(configuredSize), deviceBlockSize)
	switch {
	case d.err != nil:
		return nil
	case d.geometry == nil:
		return blank
	}
	return devicePreview{blank, d.backingFile}
}

// devicePreview reads from a file without locking it. No write reaches the file.
type devicePreview struct {
	*disk.Memory
	file string
}

func (p devicePreview) ReadAt(b []byte, off int64) error {
	f, err := os.Open(p.file)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.ReadAt(b, off)
	return err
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
func (c *NamespaceConfig) findDevice(path string) inspectedDevice {
	d := inspectedDevice{path: path, backingFile: path}
	if strings.HasPrefix(path, emulate.PathPrefix) {
		s, err := emulate.ParseSpec(path)
		if err == nil {
			_, d.size, err = s.LoadProfile(c.DeviceSize)
		}
		if err != nil || d.size > 0 {
			return inspectedDevice{path: path, size: d.size, err: err}
		}
		d.backingFile = s.Backing
	}
	d.err = d.inspect()
	return d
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
	isUnknown := errors.Is(err, storage.ErrUnknownContents)
	if d.geometry != nil || (err != nil && !isUnknown) {
		return err
	}

	// Some formats have zeros in the places of the superblocks.
	if name := disk.FindSignature(f, d.size); name != "" {
		return fmt.Errorf("device %s is not a headroom device: it holds %s; list the right drive by its name in /dev/disk/by-id, "+
			"or, if these data are not needed, erase them with wipefs --all and set claim-devices: true", d.path, name)
	}
	if !isUnknown {
		return nil
	}

	isOurs, err := storage.HasRemnants(f, d.size)
	if isOurs {
		return fmt.Errorf("device %s was used by a node, but its superblocks are destroyed: %s", d.path, storage.SetDeviceAsideAdvice)
	}
	d.needsClaim = err == nil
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

// checkDevice returns an error if a device is unusable, or does not fit the namespace's settings.
func (c *NamespaceConfig) checkDevice(d *inspectedDevice) error {
	want := c.DeviceSize / deviceBlockSize * deviceBlockSize // zero if device-size is not set
	have := d.size / deviceBlockSize * deviceBlockSize
	size := d.sizeWhenOpen(want)
	writeBlock := cmp.Or(c.WriteBlock, storage.DefaultWriteBlock)
	minSize := storage.MinDeviceSize(writeBlock)

	format := d.geometry
	isFile := d.backingFile != "" && !d.isBlockDevice
	shrinksFile := isFile && want < have
	shrinksFormatted := format != nil && want < format.Size

	switch {
	case d.err != nil:
		return d.err
	case d.needsClaim && !c.ClaimDevices:
		return fmt.Errorf("device %s is not a headroom device, and is not empty: if it is a new encrypted volume, or its contents "+
			"are not needed, set claim-devices: true in the namespace to overwrite it", d.path)
	case format != nil && format.Size > have:
		return fmt.Errorf("device %s is truncated: it has %s of at least %s, perhaps after an incomplete copy: restore the whole device, or %s",
			d.path, units.Bytes(have).Human(), units.Bytes(format.Size).Human(), storage.SetDeviceAsideAdvice)
	case format != nil && format.WriteBlock != int64(writeBlock):
		return fmt.Errorf("device %s was created with write-block-size %v, but the configuration has %v: set write-block-size: %v, or %s",
			d.path, units.Bytes(format.WriteBlock), units.Bytes(writeBlock), units.Bytes(format.WriteBlock), storage.SetDeviceAsideAdvice)
	case want > 0 && (shrinksFile || shrinksFormatted):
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
