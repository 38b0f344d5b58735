package daemon

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"headroom/node/transport"
	"headroom/workloads/units"
)

// ErrMachine is wrapped by the error of Check or Start if the configuration and the stored data are valid, but this
// machine lacks an address, a free port, space or a permission.
var ErrMachine = errors.New("cannot start on this machine")

func (c *Config) checkMachine() error {
	err := errors.Join(c.checkAddresses(), c.checkDeviceSpace(), c.checkLogSpace())
	if err == nil && c.DataDir != "" {
		err = c.checkDataDirPath()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMachine, err)
	}
	return nil
}

// checkDataDirPath checks that the node can create or write its data-dir.
func (c *Config) checkDataDirPath() error {
	dir := filepath.Clean(c.DataDir)
	for at := dir; at != filepath.Dir(at); at = filepath.Dir(at) {
		_, err := os.Stat(at)
		if target, linkErr := os.Readlink(at); linkErr == nil && os.IsNotExist(err) {
			return fmt.Errorf("data-dir: %s links to %s, which does not exist: mount or create it", at, target)
		}
	}

	for _, ns := range c.Namespaces {
		if slices.ContainsFunc(ns.Devices, func(path string) bool { return filepath.Clean(path) == dir }) {
			return fmt.Errorf("%s is both the data-dir and a device", dir)
		}
	}
	return checkWritable(c.DataDir)
}

// socket is an address on which a node listens, and the key that sets it.
type socket struct{ key, network, addr string }

// port returns the port in the notation of the lock file, such as 4300/udp.
func (s socket) port() string {
	_, port, _ := net.SplitHostPort(s.addr)
	return port + "/" + s.network
}

func (c *Config) sockets() []socket {
	list := []socket{{"http", "tcp", c.HTTP}, {"client-protocol", "tcp", c.ClientProtocol}, {"redis-protocol", "tcp", c.RedisProtocol}}
	if c.PacketConn == nil {
		list = append([]socket{{"listen", "udp", c.Listen}, {"listen", "tcp", c.Listen}}, list...)
	}
	return slices.DeleteFunc(list, func(s socket) bool { return s.addr == "" || s.addr == "off" })
}

// checkAddresses opens all sockets for a moment. It accepts ports that the running node of the data-dir holds.
func (c *Config) checkAddresses() error {
	// A child that is forked meanwhile would keep the ports until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	var reused []string // the running node's ports that a socket has claimed; a second claim is a conflict
	for _, s := range c.sockets() {
		var listener io.Closer
		var err error
		switch {
		case s.network == "udp":
			listener, err = transport.OpenUDP(s.addr)
		case s.key == "listen" && c.Transport != transport.TCP:
			continue // the node can do without this port
		default:
			listener, err = net.Listen(s.network, s.addr)
		}

		switch {
		case err == nil:
			defer listener.Close() // stays open, so that a second key with the same port fails
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			return fmt.Errorf("%s %s: %w: no interface has this address; behind NAT, listen on 0.0.0.0 and set advertise "+
				"(with init, add listen: 0.0.0.0 to the hosts file)", s.key, s.addr, syscall.EADDRNOTAVAIL)
		case errors.Is(err, syscall.EADDRINUSE) && !slices.Contains(reused, s.port()) && runningNodeHolds(c.DataDir, s):
			reused = append(reused, s.port())
		default:
			return fmt.Errorf("%w: choose another port or address with --%s, or in the configuration", err, s.key)
		}
	}
	return nil
}

// checkDeviceSpace checks that the node can write its devices, and create or enlarge their files.
func (c *Config) checkDeviceSpace() error {
	needed := map[uint64]int64{} // by file system
	for _, ns := range c.Namespaces {
		for _, d := range ns.inspected {
			isDispensable := c.mayLackDevice(&ns) && (d.err != nil || d.size == 0)
			if d.backingFile == "" || isDispensable {
				continue
			}
			if err := checkWritable(d.backingFile); err != nil {
				return err
			}

			fileSystem, free := findFileSystem(d.backingFile)
			needed[fileSystem] += max(d.sizeWhenOpen(ns.DeviceSize)-d.size, 0)
			if needed[fileSystem] > free {
				return fmt.Errorf("device %s: its file system has %s free, but the devices need %s: free some space, or lower device-size",
					d.path, units.Bytes(free).Human(), units.Bytes(needed[fileSystem]).Human())
			}
		}
	}
	return nil
}

// checkWritable returns an *fs.PathError unless this thread can write or create path.
func checkWritable(path string) error {
	for at := path; ; at = filepath.Dir(at) {
		err := unix.Faccessat(unix.AT_FDCWD, at, unix.W_OK, unix.AT_EACCESS)
		if err == nil {
			return nil
		}
		if !os.IsNotExist(err) || at == filepath.Dir(at) {
			return &fs.PathError{Op: "write", Path: path, Err: err}
		}
	}
}
