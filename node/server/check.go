package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"headroom/node/cluster"
	"headroom/node/storage"
	"headroom/node/transport/certs"
	"headroom/workloads/loopback"
)

// Check validates cfg as Start does, without changing anything. It rejects invalid settings, and
// settings that conflict with the node's stored data. The error wraps ErrConfig.
func Check(cfg Config) error {
	cfg = cfg.withDefaults()
	checks := []func() error{
		cfg.checkPlaceholders, cfg.Validate, cfg.checkFileLimit, cfg.checkIdentity, cfg.checkConsistency, cfg.checkStorage,
	}
	for _, check := range checks {
		if err := check(); err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	return nil
}

// CheckSettings is the part of Check that needs no files, for a node that will run on another machine. It leaves out
// the logins and the XDR links. The error wraps ErrConfig.
func CheckSettings(cfg Config) error {
	cfg = cfg.withDefaults()
	cfg.Links = nil

	// On a loopback address, a gateway needs no logins.
	cfg.ClientProtocolUsers = ""
	for _, addr := range []*string{&cfg.ClientProtocol, &cfg.RedisProtocol} {
		if _, port, err := net.SplitHostPort(*addr); err == nil {
			*addr = net.JoinHostPort("127.0.0.1", port)
		}
	}

	if err := cmp.Or(cfg.checkPlaceholders(), cfg.Validate()); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

// checkIdentity checks that the credentials load, and that node-id, the credentials and data-dir
// all name the same node.
func (c *Config) checkIdentity() error {
	id, err := c.configuredID()
	if err != nil || c.DataDir == "" {
		return err
	}
	_, err = c.storedMeta(id)
	return err
}

// configuredID returns the node ID from the configuration or the credentials, or zero if neither has
// one.
func (c *Config) configuredID() (cluster.NodeID, error) {
	if c.Insecure || c.Credentials == "" {
		return c.Node, nil
	}
	if host, _, _ := net.SplitHostPort(c.Listen); !hasNodeCertificate(c.Credentials) && loopback.Is(host) && certs.IsDevDir(c.Credentials) {
		return c.Node, nil
	}
	creds, err := certs.Load(c.Credentials)
	if err != nil {
		return 0, err
	}
	id := creds.Identity
	switch {
	case id.Role != certs.RoleNode:
		return 0, fmt.Errorf("the credentials in %s belong to %v and cannot run a node: create node credentials with `headroom-node certs node`",
			c.Credentials, id)
	case c.Node != 0 && c.Node != id.Node:
		return 0, fmt.Errorf("the credentials in %s belong to %v, but node-id is %v: use that node's credentials, or omit node-id",
			c.Credentials, id.Node, c.Node)
	}
	return id.Node, nil
}

// storedMeta loads the metadata that an earlier process of this node stored in data-dir. It returns
// nil if there is none.
func (c *Config) storedMeta(id cluster.NodeID) (*nodeMeta, error) {
	m, err := loadMeta(c.DataDir)
	if err != nil || m == nil || id == 0 || m.Node == id {
		return m, err
	}

	if !c.Insecure && c.Credentials != "" && hasNodeCertificate(c.Credentials) {
		return nil, fmt.Errorf("data-dir %s belongs to %v, but the credentials are those of %v: if the directory is left from a trial start, "+
			"stop that node and empty it; otherwise use the credentials of %[2]v", c.DataDir, m.Node, id)
	}
	return nil, fmt.Errorf("data-dir %s belongs to %v, but node-id is %v: use another directory, or omit node-id", c.DataDir, m.Node, id)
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
			return fmt.Errorf("namespace %q has records on devices, but the configuration lists no device: "+
				"add device: PATH, or, to start empty in memory, rename %s, without which those records cannot be read",
				ns.Name, filepath.Join(c.DataDir, storage.StateFileName(ns.Name)))
		}

		var missingErr error
		for _, path := range ns.Devices {
			identity, err := deviceSettings{Size: ns.DeviceSize, WriteBlock: ns.WriteBlock}.check(path)
			var gone *missingDeviceError
			if errors.As(err, &gone) {
				missingErr = err // not fatal if another device of the namespace works
				continue
			}
			if err != nil {
				return fmt.Errorf("namespace %s: %w", ns.Name, err)
			}

			if other, twice := taken[identity]; twice && identity != "" {
				return fmt.Errorf("namespace %s: device %s is listed twice (first as %s): list each device once", ns.Name, path, other)
			}
			taken[identity] = path
		}

		mayLackDevice := started && len(ns.Devices) > 1
		if missingErr != nil && !mayLackDevice {
			return fmt.Errorf("namespace %s: %w", ns.Name, missingErr)
		}
	}
	return nil
}

// hasDeviceState reports whether a namespace was started on devices before.
func (c *Config) hasDeviceState(namespace string) bool {
	if c.DataDir == "" {
		return false
	}
	_, err := os.Stat(filepath.Join(c.DataDir, storage.StateFileName(namespace)))
	return err == nil
}
