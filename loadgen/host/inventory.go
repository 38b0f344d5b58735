package host

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/workloads/hostlist"
	"headroom/workloads/strict"
)

const (
	// LocalName in a hosts file means the controller's machine, without SSH.
	LocalName = hostlist.Local
	// maxHosts bounds each list of a hosts file.
	maxHosts = 64
)

// Inventory is a hosts file, or the pods of Kubernetes.Inventory.
type Inventory struct {
	Path              string
	Nodes, Generators []Entry
	SSHConfig         string   // the absolute path of the ssh configuration; empty means the user's own
	Nft               []string // the command that runs nft on a node host
	// HasRawDevices is set if the devices are those of a deployment: block devices or files, not directories.
	HasRawDevices bool
	// Kubernetes, if not nil, provides a pod for each entry.
	Kubernetes *Kubernetes
}

// Entry is one host of an Inventory.
type Entry struct {
	Name    string   // the destination for ssh, or LocalName
	Address string   // the address at which other hosts reach it; Fleet.Preflight resolves it to an IP address
	Port    int      // a node's port; the next port is its HTTP port on loopback
	Rack    string   // empty if none is named
	Type    string   // the machine type, as a label
	Dir     string   // the agent's working directory
	Devices []string // the directories for device files, one file in each
}

// Load reads a hosts file.
func Load(path string) (*Inventory, error) {
	f, err := hostlist.Load(path)
	if err != nil {
		return nil, err
	}
	return newInventory(f)
}

// newInventory takes from a list of servers the keys that measurements need.
func newInventory(f *hostlist.File) (_ *Inventory, err error) {
	inv := &Inventory{Path: f.Name, Nft: []string{"nft"}}
	common := Entry{Port: 4300, Dir: ".headroom"}
	for _, s := range f.Settings {
		switch s.Key.Value {
		case "ssh-config":
			inv.SSHConfig, err = hostlist.Scalar(f, s, inv.parseLocalPath)
		case "nft":
			var command string
			command, err = hostlist.Scalar(f, s, hostlist.Line)
			inv.Nft = strings.Fields(command)
		default:
			err = common.set(f, s)
		}
		if err != nil {
			return nil, err
		}
	}

	if inv.Nodes, err = newEntries(f, f.Nodes, common); err != nil {
		return nil, err
	}
	if inv.Generators, err = newEntries(f, f.Generators, common); err != nil {
		return nil, err
	}
	if len(inv.Generators) == 0 {
		return nil, f.ErrorAt(nil, "no generators: add `generators: [HOST]`, or `generators: [local]` for this machine")
	}

	isDeviceSize := func(s hostlist.Setting) bool { return s.Key.Value == "device-size" }
	for i, e := range inv.Nodes {
		hasDeviceSize := slices.ContainsFunc(slices.Concat(f.Settings, f.Nodes[i].Settings), isDeviceSize)
		inv.HasRawDevices = inv.HasRawDevices || hasDeviceSize || slices.ContainsFunc(e.Devices, hostlist.IsBlockDevice)

		// A node uses its port and the next one.
		sharesPort := func(o Entry) bool { return o.Name == e.Name && max(o.Port-e.Port, e.Port-o.Port) < 2 }
		if slices.ContainsFunc(inv.Nodes[:i], sharesPort) {
			return nil, f.ErrorAt(f.Nodes[i].At, "node host %s is listed twice: give its nodes ports that are at least 2 apart", e.Name)
		}
	}
	return inv, nil
}

// parseLocalPath resolves a path relative to the hosts file or, after ~/, to the home directory.
func (inv *Inventory) parseLocalPath(path string) (string, error) {
	if _, err := hostlist.Line(path); err != nil || filepath.IsAbs(path) {
		return path, err
	}
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		home, err := os.UserHomeDir()
		return filepath.Join(home, rest), err
	}
	return filepath.Abs(filepath.Join(filepath.Dir(inv.Path), path))
}

// newEntries returns an entry for each server, whose own settings replace the common ones.
func newEntries(f *hostlist.File, servers []hostlist.Server, common Entry) (list []Entry, err error) {
	for i, server := range servers {
		if i == maxHosts {
			return nil, f.ErrorAt(server.At, "a measurement takes a list of at most %d hosts", maxHosts)
		}

		e := common
		e.Name, e.Address, e.Rack = server.Host, server.Address, server.Zone
		for _, s := range server.Settings {
			if err := e.set(f, s); err != nil {
				return nil, err
			}
		}
		e.Dir = strings.TrimPrefix(e.Dir, "~/")
		list = append(list, e)
	}
	return list, nil
}

// set applies a setting of one host or of all. It skips the keys that only a deployment needs.
func (e *Entry) set(f *hostlist.File, s hostlist.Setting) (err error) {
	switch s.Key.Value {
	case "port":
		e.Port, err = hostlist.Scalar(f, s, parsePort)
	case "type":
		e.Type, err = hostlist.Scalar(f, s, hostlist.Line)
	case "dir":
		e.Dir, err = hostlist.Scalar(f, s, hostlist.Line)
	case "devices":
		var devices []string
		if devices, err = parseDevices(f, s); len(devices) > 0 {
			e.Devices = devices
		}
	}
	return err
}

func parsePort(s string) (int, error) {
	port, err := strconv.Atoi(s)
	if err != nil || port < 1 || port > 65534 {
		return 0, fmt.Errorf("%q: want 1 to 65534", s)
	}
	return port, nil
}

// parseDevices returns all paths of a setting, which a deployment may group by namespace.
func parseDevices(f *hostlist.File, s hostlist.Setting) (all []string, err error) {
	if _, isByNamespace := s.Value.(ast.MapNode); !isByNamespace {
		return hostlist.List(f, s, hostlist.Line)
	}
	err = f.ReadBlock(s.Value, strict.ErrorPrefixes{}, func(namespace *token.Token, v ast.Node) error {
		paths, err := hostlist.List(f, hostlist.Setting{Key: namespace, Value: v}, hostlist.Line)
		all = append(all, paths...)
		return err
	})
	return all, err
}

// DescribeNodes states the number of nodes and where it is set, for an error message.
func (inv *Inventory) DescribeNodes() string {
	if inv.Kubernetes != nil {
		return fmt.Sprintf("--pods nodes=%d allows %[1]d nodes", len(inv.Nodes))
	}
	return fmt.Sprintf("%s lists %d node hosts", inv.Path, len(inv.Nodes))
}

// Flag returns the command-line flag that selects this kind of inventory.
func (inv *Inventory) Flag() string {
	if inv.Kubernetes != nil {
		return "--kubernetes"
	}
	return "--hosts"
}

// Racks returns the names of the racks in the order of their first node. Rack i has the number i+1.
func (inv *Inventory) Racks() (names []string) {
	for _, e := range inv.Nodes {
		if e.Rack != "" && !slices.Contains(names, e.Rack) {
			names = append(names, e.Rack)
		}
	}
	return names
}

func (inv *Inventory) host(e *Entry) (Host, error) {
	if e.Name != LocalName {
		return SSH{Destination: e.Name, Config: inv.SSHConfig, Dir: e.Dir}, nil
	}
	if filepath.IsAbs(e.Dir) {
		return LocalHost{e.Dir}, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return nil, fmt.Errorf("%w; set dir to an absolute path", err)
	}
	return LocalHost{filepath.Join(home, e.Dir)}, nil
}
