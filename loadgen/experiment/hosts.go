package experiment

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"headroom/loadgen/address"
	"headroom/loadgen/host"
	"headroom/loadgen/testbed"
	"headroom/workloads/units"
)

// Hosts are the machines on which an experiment runs its nodes and generators.
type Hosts struct {
	Inventory *host.Inventory
	Programs  *host.Programs
	Keep      bool // leave the cluster running when the session is closed
}

// LoadHosts reads a hosts file. loadgen is the path of headroom-loadgen.
func LoadHosts(file, loadgen string) (*Hosts, error) {
	inv, err := host.Load(file)
	if err != nil {
		return nil, err
	}
	return NewHosts(inv, loadgen)
}

// NewHosts returns the hosts of an inventory. loadgen is the path of headroom-loadgen.
func NewHosts(inv *host.Inventory, loadgen string) (*Hosts, error) {
	h := &Hosts{Inventory: inv, Programs: &host.Programs{Paths: map[string]string{host.LoadgenProgram: loadgen}}}
	if len(inv.Nodes) > 0 {
		node, err := testbed.FindNode()
		if err != nil {
			return nil, err
		}
		if h.Programs.Paths[host.NodeProgram], err = filepath.Abs(node); err != nil {
			return nil, err
		}
	}
	return h, nil
}

// WithUniformNodes returns a copy of h whose node hosts have no rack and at most one device each, as the planner's measurements
// require.
func (h *Hosts) WithUniformNodes() *Hosts {
	inv := *h.Inventory
	inv.Nodes = slices.Clone(inv.Nodes)
	for i := range inv.Nodes {
		e := &inv.Nodes[i]
		e.Rack, e.Devices = "", e.Devices[:min(1, len(e.Devices))]
	}
	return &Hosts{Inventory: &inv, Programs: h.Programs}
}

// RunPreflight connects to the hosts, runs the preflight check and disconnects. The returned agents of the node hosts are
// already closed, and only carry the results of the check.
func (h *Hosts) RunPreflight(ctx context.Context, needs host.Needs) (nodes []*host.Agent, warnings []string, err error) {
	f := host.Connect(ctx, h.Inventory.WithVolumes(needs), h.Programs)
	warnings, err = f.Preflight(ctx, needs)
	return f.Nodes, warnings, errors.Join(err, f.Close())
}

// UseNodes calls UseHosts, or UseLocalNodes if h is nil. The nodes keep their records in memory.
func (sp *Spec) UseNodes(h *Hosts, n int) error {
	if h == nil {
		return sp.UseLocalNodes(n, "dram")
	}
	return sp.UseHosts(h, n, "dram")
}

// UseHosts is like UseLocalNodes, but runs the nodes on the first n node hosts of h, and the load on
// its generator hosts. If n is zero, it starts no node, and the caller sets the target.
func (sp *Spec) UseHosts(h *Hosts, n int, device string) error {
	inv := *h.Inventory
	if n > len(inv.Nodes) {
		return fmt.Errorf("%s, want %d", inv.DescribeNodes(), n)
	}
	inv.Nodes = slices.Clone(inv.Nodes[:n])
	sp.Hosts = &Hosts{Inventory: &inv, Programs: h.Programs, Keep: h.Keep}
	if n == 0 {
		return nil
	}
	sp.Nodes, sp.Address = n, address.New(fmt.Sprintf("hosts:%d", n))
	return sp.useStore(device)
}

// CheckHosts returns an error if the Spec uses remote hosts together with an option that they do not support.
func (sp *Spec) CheckHosts() error {
	if sp.Hosts == nil {
		return nil
	}

	generators := len(sp.Hosts.Inventory.Generators)
	flag := sp.Hosts.Inventory.Flag()
	switch {
	case sp.Clusters > 1 || sp.Sites != nil || sp.Shard != nil:
		return errors.New(flag + " cannot be combined with --clusters, --sites or --shard")
	case sp.NodeFlags["device"] != "":
		return fmt.Errorf("--set device: with %s, give --device file", flag)
	case sp.Target.TLS != nil || sp.Target.Scheme == "device":
		return errors.New(flag + " supports neither a device target nor TLS to Redis, memcached or Aerospike")
	case sp.Nodes == 0 && sp.Target.Scheme == "quic" && sp.Credentials == "" && !sp.Insecure:
		return errors.New(flag + " copies a client's private key to the generators only if you name it: give --credentials DIR, or --insecure")
	case sp.Closed > 0 && sp.Closed < generators:
		return fmt.Errorf("--closed %d: want a client for each of the %d generators", sp.Closed, generators)
	case sp.Trace != nil && len(sp.Trace) < generators:
		return fmt.Errorf("--trace: want an arrival for each of the %d generators", generators)
	}
	return nil
}

// NumLocalNodes returns the number of nodes that run on this machine, beside the generator.
func (sp *Spec) NumLocalNodes() int {
	if sp.Hosts != nil {
		return 0
	}
	return sp.Nodes
}

// hostRequirements returns the requirements that the preflight check verifies on the node hosts.
func (sp *Spec) hostRequirements() host.Needs {
	const defaultDeviceSize = 1 << 30
	n := host.Needs{Devices: sp.Storage.Prefix != nil, DeviceBytes: defaultDeviceSize,
		Firewall: slices.ContainsFunc(sp.Faults, func(f testbed.Fault) bool { return f.Action == testbed.Cut })}
	if sp.Nodes > 0 {
		n.Server = sp.store().HostNeeds(sp.clusterConfig())
	} else {
		n.TCPOnly = sp.Target.ThirdParty
	}
	if size, err := units.ParseBytes(sp.NodeFlags["device-size"]); err == nil {
		n.DeviceBytes = int64(size)
	}
	return n
}
