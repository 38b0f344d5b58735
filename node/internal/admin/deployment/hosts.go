package deployment

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/node/cluster"
	"headroom/workloads/hostlist"
	"headroom/workloads/strict"
	"headroom/workloads/units"
)

// hostsFile has the keys of the user's list of servers that a deployment needs.
type hostsFile struct {
	*hostlist.File
	plan        *plan
	checkConfig func(*strict.File, ast.Node) error

	clusterName   string
	clusterNameAt *token.Token
	ports         map[string]string // by protocol; a protocol that is off has no entry
	zones         []string
	shared        hostSettings // the keys at the top of the file
	hosts         []*host

	claimsDevices     bool     // the nodes may take devices that do not read as zeros
	droppedNamespaces []string // namespaces of the cluster that the plan may lack
}

// host is one server of the list.
type host struct {
	at      *token.Token // the position for errors
	address string       // an IP address in its canonical form, or a host name in lower case
	zone    string
	id      cluster.NodeID // zero until the state assigns one, unless the list has it
	hostSettings
}

// isWitness reports whether the server's node only votes.
func (h *host) isWitness() bool {
	return slices.Contains([]string{"true", "yes", "on"}, strings.ToLower(h.config.text("witness")))
}

// hostSettings holds the keys that the list may give for one server or for all.
type hostSettings struct {
	listen     string                 // the IP address to listen on, if it is not the server's address
	names      []string               // further names in the certificate
	devices    map[string][]string    // by namespace
	deviceSize map[string]units.Bytes // by namespace
	config     block                  // further keys of the node's configuration
	configAt   *token.Token
}

var (
	protocols = []string{"node", "http", "redis", "aerospike"}

	// generatedKeys are the keys of a node's configuration that must agree with the other files of the deployment.
	generatedKeys = []string{
		"node-id", "cluster-name", "rack", "listen", "advertise", "http", "redis-protocol", "client-protocol",
		"credentials", "insecure", "client-protocol-users", "device", "device-size",
	}
)

// readHosts reads the list at path. An empty path is a list without servers.
func readHosts(path string, p *plan, checkConfig func(*strict.File, ast.Node) error) (*hostsFile, error) {
	f := &hostsFile{plan: p, checkConfig: checkConfig, ports: map[string]string{"node": "4300", "http": "9300", "redis": "6379"}}
	if path == "" {
		return f, nil
	}
	var err error
	if f.File, err = hostlist.Load(path); err != nil {
		return nil, err
	}
	if f.Body == nil {
		return nil, f.ErrorAt(nil, "want \"nodes:\", followed by lines such as \"- {address: 10.0.0.1, zone: a}\"")
	}

	for _, s := range f.Settings {
		if err := f.set(s); err != nil {
			return nil, err
		}
	}
	for _, server := range f.Nodes {
		h, err := f.readHost(server)
		if err != nil {
			return nil, err
		}
		h.inherit(&f.shared)
		if err := f.checkHost(h); err != nil {
			return nil, f.ErrorAt(h.at, "%s %v", h.address, err)
		}
		f.hosts = append(f.hosts, h)
	}
	return f, nil
}

// set applies a key at the top of the file.
func (f *hostsFile) set(s hostlist.Setting) (err error) {
	switch s.Key.Value {
	case "nodes":
		if len(f.Nodes) == 0 {
			return f.ErrorAt(s.Key, "nodes: want a list, such as \"- {address: 10.0.0.1, zone: a}\"")
		}
		if len(f.Nodes) > cluster.MaxMembers {
			return f.ErrorAt(s.Key, "nodes: %d servers exceed the limit of %d", len(f.Nodes), cluster.MaxMembers)
		}
	case "cluster-name":
		f.clusterNameAt = s.Key
		f.clusterName, err = hostlist.Scalar(f.File, s, parseLabel)
	case "zones":
		f.zones, err = hostlist.List(f.File, s, parseLabel)
	case "claim-devices":
		f.claimsDevices, err = hostlist.Scalar(f.File, s, strconv.ParseBool)
	case "drop-namespaces":
		f.droppedNamespaces, err = hostlist.List(f.File, s, func(name string) (string, error) { return name, nil })
	case "ports":
		err = f.setPorts(s)
	default:
		err = f.setShared(&f.shared, s)
	}
	return err
}

func (f *hostsFile) setPorts(ports hostlist.Setting) error {
	list, err := f.ReadSettings(ports.Value, protocols)
	if err != nil {
		return err
	}
	for _, s := range list {
		protocol := s.Key.Value
		isOptional := protocol == "redis" || protocol == "aerospike"
		if text, _ := strict.Scalar(s.Value); text == "off" && isOptional {
			delete(f.ports, protocol)
		} else if f.ports[protocol], err = hostlist.Scalar(f.File, s, parsePort); err != nil {
			return err
		}
	}

	for i, protocol := range protocols {
		port := f.ports[protocol]
		if port != "" && slices.ContainsFunc(protocols[:i], func(other string) bool { return f.ports[other] == port }) {
			return f.ErrorAt(ports.Key, "ports: %s is used twice", port)
		}
	}
	return nil
}

func (f *hostsFile) readHost(server hostlist.Server) (h *host, err error) {
	h = &host{at: server.At}

	// Without an address, other machines reach the server under the name that ssh uses.
	// In a list for measurements, one name stands for whichever machine reads the file.
	if server.Address == "" && server.Host == hostlist.Local && len(f.Generators) > 0 {
		return nil, f.ErrorAt(h.at, "the host %s needs an address", hostlist.Local)
	}
	hostWithoutUser := server.Host[strings.LastIndex(server.Host, "@")+1:]
	if h.address, err = parseAddress(cmp.Or(server.Address, hostWithoutUser)); err != nil {
		return nil, f.ErrorAt(server.ValueAt("address"), "address: %v", err)
	}
	if server.Zone != "" {
		if h.zone, err = parseLabel(server.Zone); err != nil {
			return nil, f.ErrorAt(server.ValueAt("zone"), "zone: %v", err)
		}
	}

	for _, s := range server.Settings {
		if s.Key.Value == "node-id" {
			h.id, err = hostlist.Scalar(f.File, s, cluster.ParseNodeID)
		} else {
			err = f.setShared(&h.hostSettings, s)
		}
		if err != nil {
			return nil, err
		}
	}
	return h, nil
}

// setShared applies a key of one server or of all. It skips the keys that only measurements need.
func (f *hostsFile) setShared(h *hostSettings, s hostlist.Setting) (err error) {
	switch s.Key.Value {
	case "listen":
		h.listen, err = hostlist.Scalar(f.File, s, parseListen)
	case "names":
		h.names, err = hostlist.List(f.File, s, parseCertificateName)
	case "devices":
		h.devices, err = parseByNamespace(f, s, func(s hostlist.Setting) ([]string, error) {
			return hostlist.List(f.File, s, parseDevice)
		})
	case "device-size":
		h.deviceSize, err = parseByNamespace(f, s, func(s hostlist.Setting) (units.Bytes, error) {
			return hostlist.Scalar(f.File, s, units.ParseBytes)
		})
	case "config":
		h.configAt = s.Key
		h.config, err = f.readConfig(s.Key, s.Value)
	case "port", "dir":
		if len(f.Generators) == 0 { // no measurement can use this file, so the key was meant for the deployment
			err = f.ErrorAt(s.Key, `%s is only for measurements, which need generators; a deployment has the keys "ports" and "config"`, s.Key.Value)
		}
	}
	return err
}

// readConfig reads keys of a node's configuration that replace those of the plan.
func (f *hostsFile) readConfig(key *token.Token, v ast.Node) (block, error) {
	if err := f.checkConfig(f.File.File, v); err != nil {
		return nil, err
	}
	config, err := readBlock(f.File.File, v)
	if err != nil {
		return nil, err
	}

	for _, e := range slices.Concat(append(config.namespaces(), config)...) {
		if slices.Contains(generatedKeys, e.key) {
			return nil, f.ErrorAt(key, "config: init derives %s from the other keys of this file", e.key)
		}
	}
	for _, ns := range config.namespaces() {
		if name := ns.text("name"); !slices.Contains(f.plan.namespaceNames(), name) {
			return nil, f.ErrorAt(key, "config: the plan has no namespace %q; it has %s", name, strings.Join(f.plan.namespaceNames(), ", "))
		}
	}
	return config, nil
}

// inherit adds the settings for all servers. A server's own devices and size replace them.
func (h *host) inherit(shared *hostSettings) {
	h.listen = cmp.Or(h.listen, shared.listen)
	h.names = slices.Concat(h.names, shared.names)
	if h.devices == nil {
		h.devices = shared.devices
	}
	if h.deviceSize == nil {
		h.deviceSize = shared.deviceSize
	}
}

// checkHost compares a server with the plan and with the servers before it. The error continues a sentence that
// starts with the address.
func (f *hostsFile) checkHost(h *host) error {
	for _, other := range f.hosts {
		if other.address == h.address {
			return fmt.Errorf("is already on line %d", other.at.Position.Line)
		}
	}
	if len(f.zones) > 0 && !slices.Contains(f.zones, h.zone) {
		return fmt.Errorf("has the zone %q, want one of %s", h.zone, strings.Join(f.zones, ", "))
	}

	var seen []string
	for _, ns := range f.plan.namespacesOnDevices(h) {
		if len(h.devices[ns]) == 0 {
			return fmt.Errorf("has no devices for namespace %q, which the plan stores on flash: add a key such as devices: [/dev/nvme1n1]", ns)
		}
		for _, device := range h.devices[ns] {
			if slices.Contains(seen, device) {
				return fmt.Errorf("lists the device %s twice", device)
			}
			if !hostlist.IsBlockDevice(device) && h.deviceSize[ns] == 0 {
				return fmt.Errorf("stores records in the file %s, which needs a device-size", device)
			}
			seen = append(seen, device)
		}
	}
	return nil
}

// dataHosts returns the servers that store records.
func (f *hostsFile) dataHosts() []*host {
	return slices.DeleteFunc(slices.Clone(f.hosts), (*host).isWitness)
}

// zonesInUse returns the zones of the servers that store records, or the key zones if the file lists no servers.
func (f *hostsFile) zonesInUse() (zones []string) {
	if len(f.hosts) == 0 {
		return f.zones
	}
	for _, h := range f.dataHosts() {
		if h.zone != "" && !slices.Contains(zones, h.zone) {
			zones = append(zones, h.zone)
		}
	}
	return zones
}

// hasLogins reports whether the nodes serve a protocol whose clients log in with a password.
func (f *hostsFile) hasLogins() bool { return f.ports["redis"] != "" || f.ports["aerospike"] != "" }
