package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"headroom/node/disk"
	"headroom/node/storage"
	"headroom/node/transport/certs"
)

// findDevices inspects the devices of all namespaces, and checks that none is listed twice.
func (c *Config) findDevices() error {
	taken := map[string]string{} // maps a device's identity to its path
	for i := range c.Namespaces {
		ns := &c.Namespaces[i]
		if ns.OpenDevice != nil {
			continue
		}
		if c.hasDeviceState(ns.Name) && len(ns.Devices) == 0 {
			return fmt.Errorf("namespace %q has records on devices, but the configuration lists no device: "+
				"add device: PATH, or, to start empty in memory, rename %s, without which those records cannot be read",
				ns.Name, filepath.Join(c.DataDir, storage.StateFileName(ns.Name)))
		}

		for _, path := range ns.Devices {
			d := ns.findDevice(path)
			if other, twice := taken[d.identity]; twice && d.identity != "" {
				return fmt.Errorf("namespace %s: device %s is listed twice (first as %s): list each device once", ns.Name, path, other)
			}
			taken[d.identity] = path
			ns.inspected = append(ns.inspected, d)
		}
	}

	c.arrangeDevices()
	return nil
}

// arrangeDevices moves each device to the namespace and slot that its superblock names, because the names of drives
// can change at every boot. Empty and missing devices get the remaining slots.
func (c *Config) arrangeDevices() {
	// homeOf returns the element of a namespace's list in which d belongs. That is d itself if there is no other.
	homeOf := func(d *inspectedDevice) *inspectedDevice {
		for _, ns := range c.Namespaces {
			if g := d.geometry; g != nil && g.Namespace == ns.Name && g.Slot < len(ns.inspected) {
				return &ns.inspected[g.Slot]
			}
		}
		return d
	}

	for _, ns := range c.Namespaces {
		for slot := range ns.inspected {
			// Each swap brings one device home. Of two devices with the same home, one stays, and the engine rejects it.
			d := &ns.inspected[slot]
			for home := homeOf(d); home != d && !home.hasSameSlot(d); home = homeOf(d) {
				*d, *home = *home, *d
			}
		}
	}

	for i := range c.Namespaces {
		ns := &c.Namespaces[i]
		ns.Devices = slices.Clone(ns.Devices)
		for slot, d := range ns.inspected {
			ns.Devices[slot] = d.path
		}
	}
}

// checkDevices checks that each device fits the settings of its namespace.
func (c *Config) checkDevices() error {
	for _, ns := range c.Namespaces {
		for slot := range ns.inspected {
			d := &ns.inspected[slot]
			err := ns.checkDevice(d)
			if c.mayLackDevice(&ns) && err == nil && d.backingFile != "" {
				d.err = checkWritable(d.backingFile)
			}

			isTolerated := c.mayLackDevice(&ns) && errors.Is(err, ErrDeviceMissing)
			if err != nil && !isTolerated {
				return fmt.Errorf("namespace %s: %w", ns.Name, err)
			}
		}
	}
	return nil
}

// mayLackDevice reports whether a namespace starts even if one of its devices cannot be opened.
func (c *Config) mayLackDevice(ns *NamespaceConfig) bool {
	return len(ns.Devices) > 1 && c.hasDeviceState(ns.Name)
}

// hasDeviceState reports whether a namespace was started on devices before.
func (c *Config) hasDeviceState(namespace string) bool {
	if c.DataDir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(c.DataDir, storage.StateFileName(namespace)))
	return err == nil
}

// checkEngines lets each namespace's engine compare its devices with its files in the data-dir.
func (c *Config) checkEngines() error {
	for _, ns := range c.Namespaces {
		if len(ns.inspected) == 0 {
			continue
		}

		log := ns.logConfig(readOnlyDir{disk.OSDir(c.DataDir)})
		for _, d := range ns.inspected {
			log.Devices = append(log.Devices, d.preview(ns.DeviceSize))
		}
		if err := storage.Check(*log); err != nil && c.isDataDirUnused() {
			return fmt.Errorf("namespace %s: %w%s", ns.Name, err, c.usedDevicesAdvice())
		} else if err != nil {
			return fmt.Errorf("namespace %s: %w", ns.Name, err)
		}
	}
	return nil
}

// isDataDirUnused reports whether no node has run in the data-dir.
func (c *Config) isDataDirUnused() bool {
	_, err := os.Stat(filepath.Join(c.DataDir, metaFileName))
	return err != nil || c.DataDir == ""
}

// usedDevicesAdvice continues an error with all devices that a node has used, so that one wipe prepares a reused server.
func (c *Config) usedDevicesAdvice() string {
	var used []string
	for _, ns := range c.Namespaces {
		for _, path := range ns.Devices {
			if ns.OpenDevice == nil && ns.findDevice(path).geometry != nil {
				used = append(used, path)
			}
		}
	}
	if used == nil {
		return ""
	}
	return "; if the old records are not needed, a new node also needs these devices erased (blkdiscard --zeroout, or delete a file): " +
		strings.Join(used, " ")
}

// checkStateFiles opens the namespaces as Start does, but with empty engines and a read-only data-dir.
func (c *Config) checkStateFiles() error {
	if c.isDataDirUnused() {
		return nil
	}

	if err := certs.CheckKeptRevocations(c.DataDir); err != nil && !c.Insecure {
		return err
	}

	empty, err := storage.Open(storage.Config{})
	if err != nil {
		return err
	}
	defer empty.Close()

	n := newNode(*c)
	n.log = slog.New(slog.DiscardHandler)
	n.cfg.wrapDir = func(d disk.Dir) disk.Dir { return readOnlyDir{d} }
	n.dir.startGuard()
	n.createCore()
	for _, ns := range c.Namespaces {
		if err := n.addNamespace(&namespace{cfg: ns, store: empty}); err != nil && !errors.Is(err, syscall.EROFS) {
			return fmt.Errorf("namespace %s: %w", ns.Name, err)
		}
	}
	return nil
}

// readOnlyDir is a disk.Dir that rejects all changes.
type readOnlyDir struct{ disk.Dir }

func (readOnlyDir) Create(string) (disk.File, error) { return nil, syscall.EROFS }
func (readOnlyDir) Rename(_, _ string) error         { return syscall.EROFS }
func (readOnlyDir) Remove(string) error              { return syscall.EROFS }
