package deployment

import (
	"cmp"
	_ "embed" // for the script
	"fmt"
	"net"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"headroom/workloads/hostlist"
)

// maxSeeds is the number of seeds. A new node can join while two of them are down.
const maxSeeds = 3

// The paths on a server on which the package is installed.
const (
	PackagedDir         = "/etc/headroom"
	PackagedConfig      = PackagedDir + "/node.yaml"
	PackagedCredentials = PackagedDir + "/credentials"
	PackagedDataDir     = "/var/lib/headroom"
)

// serverFiles returns the files in the directory of a server, apart from its credentials.
func (d *deployment) serverFiles(h *host) ([]file, error) {
	config := d.serverConfig(h).String()
	if err := d.Validate(config); err != nil {
		return nil, d.hosts.ErrorAt(cmp.Or(h.configAt, d.hosts.shared.configAt, h.at), "the configuration of %s: %v", h.address, err)
	}
	script, err := d.installScript(h)
	if err != nil {
		return nil, err
	}

	const header = "# Written by `headroom-node init`. To change it, edit the list of hosts, and repeat init and install.sh.\n"
	files := []file{
		{path.Join(h.address, "node.yaml"), header + config, publicMode},
		{path.Join(h.address, scriptFile), script, scriptMode},
	}
	if d.hosts.hasLogins() {
		files = append(files, file{path.Join(h.address, usersFile), d.users, secretMode})
	}
	return files, nil
}

// serverConfig returns the complete configuration of a server's node.
func (d *deployment) serverConfig(h *host) block {
	ports := d.hosts.ports

	// On the server, its own name often resolves to a loopback address.
	listenHost := h.address
	if net.ParseIP(h.address) == nil {
		listenHost = "0.0.0.0"
	}
	listenHost = cmp.Or(h.listen, listenHost)

	b := block{
		{"node-id", h.id.String()},
		{"cluster-name", d.state.ClusterName},
		{"listen", net.JoinHostPort(listenHost, ports["node"])},
	}
	if listenHost != h.address {
		b = b.with("advertise", net.JoinHostPort(h.address, ports["node"]))
	}
	b = b.with("seeds", d.seeds())
	if h.zone != "" {
		b = b.with("rack", strconv.Itoa(slices.Index(d.state.Zones, h.zone)+1))
	}
	b = b.with("http", net.JoinHostPort(listenHost, ports["http"]))
	b = b.with("data-dir", PackagedDataDir)
	b = b.with("credentials", PackagedCredentials)

	if port := ports["redis"]; port != "" {
		b = b.with("redis-protocol", net.JoinHostPort(listenHost, port))
	}
	if port := ports["aerospike"]; port != "" {
		b = b.with("client-protocol", net.JoinHostPort(listenHost, port))
	}
	if d.hosts.hasLogins() {
		b = b.with("client-protocol-tls", "true")
		b = b.with("client-protocol-users", path.Join(PackagedDir, usersFile))
	}

	b = append(b, d.withRedisKeys(d.plan.serverConfig)...)
	if h.isWitness() {
		b = withoutStorage(b)
	}
	return d.withDevices(b, h).overlay(d.hosts.shared.config).overlay(h.config)
}

// withoutStorage returns a plan's configuration for a witness, which has neither the devices nor the memory of the servers.
func withoutStorage(config block) block {
	namespaces := config.namespaces()
	for i, ns := range namespaces {
		namespaces[i] = ns.without("device", "write-block-size", "commit-to-device", "stop-writes-used", "memory-limit")
	}
	return config.with("namespaces", namespaces)
}

// withRedisKeys returns a plan's configuration with the keys that Redis clients need, or without any if they are not served.
func (d *deployment) withRedisKeys(config block) block {
	if d.hosts.ports["redis"] == "" {
		return config.without("redis-namespace", "redis-cluster", "redis-multi")
	}
	if names := d.plan.namespaceNames(); len(names) > 1 && config.get("redis-namespace") == nil {
		return append(block{{"redis-namespace", names[0]}}, config...)
	}
	return config
}

// withDevices replaces the placeholders of a plan's configuration with the devices of a server.
func (d *deployment) withDevices(config block, h *host) block {
	namespaces := config.namespaces()
	for i, ns := range namespaces {
		if ns.get("device") == nil {
			continue
		}
		name := ns.text("name")
		namespaces[i] = d.withDevicePaths(ns, h.devices[name])
		if size := h.deviceSize[name]; size > 0 {
			namespaces[i] = namespaces[i].with("device-size", size.String())
		}
	}
	return config.with("namespaces", namespaces)
}

// withDevicePaths returns a namespace of a server or a pod with its devices.
func (d *deployment) withDevicePaths(ns block, paths []string) block {
	if d.hosts.claimsDevices && ns.get("claim-devices") == nil {
		ns = ns.with("claim-devices", "true")
	}
	return ns.with("device", paths)
}

// seeds returns the addresses of the oldest servers, from different zones if possible. Nodes without records form a
// new cluster only if all seeds are among them. With seeds in several zones, the failure of one zone cannot cause
// that. Adding servers to these zones does not change the seeds.
func (d *deployment) seeds() (addrs []string) {
	var firstInZone, others []*host
	for _, h := range d.hostsByID() {
		if slices.ContainsFunc(firstInZone, func(first *host) bool { return first.zone == h.zone }) {
			others = append(others, h)
		} else {
			firstInZone = append(firstInZone, h)
		}
	}

	candidates := slices.Concat(firstInZone, others)
	for _, h := range candidates[:min(maxSeeds, len(candidates))] {
		addrs = append(addrs, net.JoinHostPort(h.address, d.hosts.ports["node"]))
	}
	return addrs
}

func (d *deployment) hostsByID() []*host {
	return slices.SortedFunc(slices.Values(d.hosts.hosts), func(a, b *host) int { return cmp.Compare(a.id, b.id) })
}

// protectedDirPattern matches the directories that the unit's ProtectHome, ProtectSystem and PrivateTmp cover.
var protectedDirPattern = regexp.MustCompile(`^/(home|root|run/user|usr|boot|efi|etc|tmp|var/tmp)/`)

// CheckServicePath returns an error if the packaged node cannot keep data at an absolute path.
func CheckServicePath(name string) error {
	if dir := protectedDirPattern.FindString(path.Clean(name) + "/"); dir != "" {
		return fmt.Errorf("%s: the systemd unit keeps the node out of %s; use a path under /mnt or %s", name, dir, PackagedDataDir)
	}
	return nil
}

//go:embed install.sh.tmpl
var installTemplate string

// installScript returns the script that puts a server's files in place. Device paths need no quotes; see devicePattern.
func (d *deployment) installScript(h *host) (string, error) {
	// A device that an earlier run accepted stays valid, because the operator may have changed the unit.
	earlierConfig, _ := os.ReadFile(filepath.Join(d.Dir, h.address, "node.yaml"))

	var deviceFiles []string
	for _, ns := range d.plan.namespacesOnDevices(h) {
		for _, device := range h.devices[ns] {
			if err := CheckServicePath(device); err != nil && !strings.Contains(string(earlierConfig), strconv.Quote(device)) {
				return "", d.hosts.ErrorAt(h.at, "a device of %s: %v", h.address, err)
			}
			if !hostlist.IsBlockDevice(device) {
				deviceFiles = append(deviceFiles, device)
			}
		}
	}

	var script strings.Builder
	err := template.Must(template.New("").Parse(installTemplate)).Execute(&script, map[string]any{
		"Address":     h.address,
		"Dir":         PackagedDir,
		"HasLogins":   d.hosts.hasLogins(),
		"HTTPPort":    d.hosts.ports["http"],
		"DeviceFiles": deviceFiles,
	})
	return script.String(), err
}
