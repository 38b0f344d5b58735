package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"headroom/node/cluster"
	"headroom/node/disk/emulate"
	"headroom/node/storage"
	"headroom/node/transport/certs"
	"headroom/workloads/loopback"
	"headroom/workloads/units"
)

// Check validates cfg as Start does, without changing anything. It rejects invalid settings, and
// settings that conflict with the node's stored data. The error wraps ErrConfig.
func Check(cfg Config) error {
	cfg = cfg.withDefaults()
	for _, check := range []func() error{cfg.Validate, cfg.checkFiles, cfg.checkIdentity, cfg.checkConsistency, cfg.checkStorage} {
		if err := check(); err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	return nil
}

// checkIdentity checks that the credentials load, and that node-id, the credentials and data-dir
// all name the same node.
func (c *Config) checkIdentity() error {
	id, err := c.ownID()
	if err != nil || c.DataDir == "" {
		return err
	}
	_, err = c.storedMeta(id)
	return err
}

// ownID returns the node ID from the configuration or the credentials, or zero if neither has
// one.
func (c *Config) ownID() (cluster.NodeID, error) {
	if c.Insecure || c.Credentials == "" {
		return c.Node, nil
	}
	if host, _, _ := net.SplitHostPort(c.Listen); !hasNode(c.Credentials) && loopback.Is(host) && certs.IsDev(c.Credentials) {
		return c.Node, nil
	}
	creds, err := certs.Load(c.Credentials)
	if err != nil {
		return 0, err
	}
	id := creds.Identity
	switch {
	case id.Role != certs.RoleNode:
		return 0,
			fmt.Errorf("the credentials in %s belong to %v and cannot run a node: create node credentials with `headroom-node certs node`", c.Credentials, id)
	case c.Node != 0 && c.Node != id.Node:
		return 0,
			fmt.Errorf("the credentials in %s belong to %v, but --node-id is %v: use that node's credentials, or omit --node-id", c.Credentials, id.Node, c.Node)
	}
	return id.Node, nil
}

// storedMeta loads the metadata that an earlier process of this node stored in data-dir. It returns
// nil if there is none.
func (c *Config) storedMeta(id cluster.NodeID) (*meta, error) {
	m, err := loadMeta(c.DataDir)
	if err == nil && m != nil && id != 0 && m.Node != id {
		err = fmt.Errorf("data-dir %s belongs to %v, but --node-id is %v: use another directory, or omit --node-id", c.DataDir, m.Node, id)
	}
	return m, err
}

// storagePlace describes a device before it is opened.
type storagePlace struct {
	path     string        // the path as configured
	file     string        // the backing file; empty for an emulated device in memory
	identity string        // equal for all paths that lead to the same device
	size     int64         // the current size in bytes
	block    bool          // whether it is a block device
	made     *storage.Made // the parameters with which it was formatted; nil if it is blank
}

// checkStorage checks that the devices of all namespaces fit the configuration, and
// that none is used twice. It changes nothing.
func (c *Config) checkStorage() error {
	taken := map[string]string{} // maps a device's identity to its path
	for i := range c.Namespaces {
		ns := &c.Namespaces[i]
		if ns.OpenDevice != nil {
			continue
		}
		started := c.hasDeviceState(ns.Name)
		if started && len(ns.Devices) == 0 {
			return fmt.Errorf("namespace %q has records on devices, but the configuration lists no device: add device: PATH, or, to start empty in memory, remove %s",
				ns.Name, filepath.Join(c.DataDir, storage.StateName(ns.Name)))
		}
		var broken error
		for _, path := range ns.Devices {
			p, err := ns.find(path)
			if err == nil {
				err = ns.fits(&p)
			}
			var gone *missingDevice
			if errors.As(err, &gone) {
				broken = err // the device counts as lost if another one works
				continue
			}
			if err != nil {
				return fmt.Errorf("namespace %s: %w", ns.Name, err)
			}
			if other, twice := taken[p.identity]; twice && p.identity != "" {
				return fmt.Errorf("namespace %s: device %s is listed twice (first as %s): list each device once", ns.Name, path, other)
			}
			taken[p.identity] = path
		}
		if broken != nil && (!started || len(ns.Devices) == 1) {
			return fmt.Errorf("namespace %s: %w", ns.Name, broken)
		}
	}
	return nil
}

// hasDeviceState reports whether a namespace was started on devices before.
func (c *Config) hasDeviceState(namespace string) bool {
	if c.DataDir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(c.DataDir, storage.StateName(namespace)))
	return err == nil
}

// missingDevice is the error of a device that cannot be opened.
type missingDevice struct{ err error }

func (e *missingDevice) Error() string { return e.err.Error() }
func (e *missingDevice) Unwrap() error { return e.err }

// find resolves a device's path and inspects the device.
func (n *NamespaceConfig) find(path string) (storagePlace, error) {
	p := storagePlace{path: path, file: path}
	if strings.HasPrefix(path, emulate.Prefix) {
		s, err := emulate.ParseSpec(path)
		if err != nil {
			return p, err
		}
		if _, p.size, err = s.Look(n.DeviceSize); err != nil || p.size > 0 {
			p.file = ""
			return p, err
		}
		p.file = s.Backing
	}
	return p, p.inspect()
}

// inspect reads the identity, size and format of the backing file.
func (p *storagePlace) inspect() error {
	info, err := os.Stat(p.file)
	if errors.Is(err, fs.ErrNotExist) {
		return p.identifyNew()
	}
	if err != nil {
		return &missingDevice{err}
	}
	st, _ := info.Sys().(*syscall.Stat_t) // present on all Unix systems
	switch mode := info.Mode(); {
	case mode.IsRegular():
		p.identity = fmt.Sprintf("file %d:%d", st.Dev, st.Ino)
	case mode&os.ModeDevice != 0 && mode&os.ModeCharDevice == 0:
		p.identity, p.block = fmt.Sprintf("block %d", st.Rdev), true
	default:
		return fmt.Errorf("device %s is neither a file nor a block device", p.file)
	}
	f, err := os.Open(p.file)
	if err != nil {
		return &missingDevice{err}
	}
	defer f.Close()
	if p.size, err = f.Seek(0, io.SeekEnd); err != nil {
		return &missingDevice{err}
	}
	p.made, err = storage.ReadMade(p.file, func(b []byte, off int64) error {
		_, err := f.ReadAt(b, off)
		if err != nil && !errors.Is(err, io.EOF) { // bytes beyond the end count as zeros
			return &missingDevice{err}
		}
		return nil
	})
	return err
}

// identifyNew sets the identity of a file that does not exist yet. Its path may be a symbolic link.
func (p *storagePlace) identifyNew() error {
	file := p.file
	if to, err := os.Readlink(file); err == nil {
		if !filepath.IsAbs(to) {
			to = filepath.Join(filepath.Dir(file), to)
		}
		file = to
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(file))
	if err != nil {
		return &missingDevice{fmt.Errorf("device %s: directory %s does not exist", p.path, filepath.Dir(file))}
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return &missingDevice{err}
	}
	p.identity = "new " + filepath.Join(dir, filepath.Base(file))
	return nil
}

// replaceIt is the advice for a device that cannot be used as it is.
const replaceIt = "remove the file to start empty and be refilled by the other nodes"

// fits checks a device's size and write block size against the configuration and its stored
// values.
func (n *NamespaceConfig) fits(p *storagePlace) error {
	const block = 4096 // sizes are whole blocks
	want, have := n.DeviceSize/block*block, p.size/block*block
	size := max(want, have)
	if size == 0 {
		size = defaultDeviceSize
	}
	if p.block {
		size = cmp.Or(want, have)
	}
	writeBlock := cmp.Or(n.WriteBlock, storage.DefaultWriteBlock)
	minSize := storage.MinSize(writeBlock)
	switch m := p.made; {
	case m != nil && m.Size > have:
		return fmt.Errorf("device %s is truncated: it has %s of at least %s, perhaps after an incomplete copy: restore the whole device, or %s",
			p.path, units.Bytes(have).Human(), units.Bytes(m.Size).Human(), replaceIt)
	case m != nil && m.WriteBlock != int64(writeBlock):
		return fmt.Errorf("device %s was created with write-block-size %v, but the configuration has %v: set write-block-size: %v, or %s",
			p.path, units.Bytes(m.WriteBlock), units.Bytes(writeBlock), units.Bytes(m.WriteBlock), replaceIt)
	case p.file != "" && !p.block && want > 0 && want < have, m != nil && want > 0 && want < m.Size:
		return fmt.Errorf("device %s has %v, but device-size is %v, and a device cannot shrink: set device-size: %v, or %s",
			p.path, units.Bytes(have), units.Bytes(want), units.Bytes(have), replaceIt)
	case p.block && want > have:
		return fmt.Errorf("device %s has %v, but device-size is %v: omit device-size to use all of it",
			p.path, units.Bytes(have), units.Bytes(want))
	case size < minSize:
		return fmt.Errorf("device %s: %v is too small; the minimum is %v with write blocks of %v: set a larger device-size, or a smaller write-block-size",
			p.path, units.Bytes(size), units.Bytes(minSize), units.Bytes(writeBlock))
	}
	return nil
}
