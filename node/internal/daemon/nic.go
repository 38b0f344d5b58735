package daemon

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"headroom/node/transport"
)

// netInterface is a network interface.
type netInterface struct {
	Name     string // empty if unknown
	BitsPerS int64  // the link speed; 0 if it is unknown or the link is virtual
}

// sysfsNetDir is where Linux describes network interfaces.
const sysfsNetDir = "/sys/class/net"

// findInterface returns the interface that has the IP address of host:port, or the zero value.
func findInterface(addr string) netInterface {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return netInterface{}
	}

	i, _ := transport.InterfaceOf(net.ParseIP(host)) // i is nil after an error
	if i == nil {
		return netInterface{}
	}
	return netInterface{i.Name, linkSpeed(sysfsNetDir, i.Name)}
}

// Traffic returns the bytes that the whole interface has sent and received, or zeros if it is unknown.
func (i netInterface) Traffic() (sent, received uint64) {
	if i.Name == "" {
		return 0, 0
	}
	return uint64(readAttribute(sysfsNetDir, i.Name, "statistics/tx_bytes")), uint64(readAttribute(sysfsNetDir, i.Name, "statistics/rx_bytes"))
}

// virtualDrivers lists the drivers of virtual interfaces. They report a nominal speed that is unrelated
// to the hardware.
var virtualDrivers = []string{"virtio_net", "vmxnet3", "xen_netfront", "vif", "hv_netvsc", "e1000", "8139cp", "ena", "gve"}

// maxInterfaceNesting limits the depth of stacked interfaces. A VLAN on a bond of cards has depth three.
const maxInterfaceNesting = 8

// linkSpeed returns the speed of an interface in bits per second, or 0 if no network card backs it. Virtual links
// report meaningless speeds: 10 Gbit/s for a veth pair, and 10 Mbit/s for a tunnel. dir is sysfsNetDir, except in
// tests.
func linkSpeed(dir, name string) int64 {
	if !hasNetworkCard(dir, name, maxInterfaceNesting) {
		return 0
	}
	return max(0, readAttribute(dir, name, "speed")) * 1e6 // the attribute is in Mbit/s, and -1 if unknown
}

// hasNetworkCard reports whether an interface is a network card, or is built only on cards, like a bond
// or a VLAN.
func hasNetworkCard(dir, name string, depth int) bool {
	if driver, err := filepath.EvalSymlinks(filepath.Join(dir, name, "device", "driver")); err == nil {
		return !slices.Contains(virtualDrivers, filepath.Base(driver))
	}
	below, _ := filepath.Glob(filepath.Join(dir, name, "lower_*")) // fails for a malformed pattern only
	for _, l := range below {
		if depth == 0 || !hasNetworkCard(dir, strings.TrimPrefix(filepath.Base(l), "lower_"), depth-1) {
			return false
		}
	}
	return len(below) > 0
}

// readAttribute reads a numeric attribute of an interface. It returns 0 if there is none.
func readAttribute(dir, name, file string) int64 {
	text, err := os.ReadFile(filepath.Join(dir, name, file))
	if err != nil {
		return 0
	}
	v, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return v
}
