package testbed

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/host"
	"headroom/loadgen/result"
	"headroom/node/cluster"
	"headroom/node/transport/certs"
)

var headroomStore = &Store{
	Name:         result.ProductHeadroom,
	Faults:       []Action{Kill, Term, Stop, Cont, Restart, Cut, Heal, FailDevice, CorruptDevice, Fill, DeleteFill},
	Features:     []Feature{FeatureDevices, FeatureMultiSite, FeatureKubernetes},
	EvictionNote: "to free space (evict-used), counting all replicas as one; the audit counts them as not found and lost",
	Server:       headroom{},
}

// headroom implements Server and storeCluster for headroom-node, which runs one process for each node.
type headroom struct{}

func (headroom) Find() (string, error)              { return FindNode() }
func (headroom) HostNeeds(*Config) *host.Server     { return nil }
func (headroom) checkLayout(*Config, []Fault) error { return nil }
func (headroom) newStoreCluster() storeCluster      { return headroom{} }

// managedFlags are the node's flags that the testbed sets itself.
var managedFlags = []string{"node-id", "cluster-name", "listen", "seed", "http", "data-dir", "credentials", "config", "help",
	"advertise", "insecure", "namespace"}

var flagNamePattern = regexp.MustCompile(`(?m)^\s+(?:-\w, )?--([a-z0-9-]+)`)

// SettingKeys reads the flags from the binary's help, because the binary may be of another release.
func (headroom) SettingKeys(binary string) (keys []string, err error) {
	help, err := exec.Command(binary, "run", "--help", "--all").CombinedOutput()
	for _, m := range flagNamePattern.FindAllStringSubmatch(string(help), -1) {
		if !slices.Contains(managedFlags, m[1]) {
			keys = append(keys, m[1])
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s run --help lists no flags: %v", binary, err)
	}
	return keys, nil
}

// CheckSettings runs the binary's check command.
func (headroom) CheckSettings(binary string, settings map[string]string) error {
	out, err := exec.Command(binary, append([]string{"check"}, flagArgs(settings)...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("the nodes refuse this: %s", strings.TrimPrefix(strings.TrimSpace(string(out)), "headroom-node: "))
	}
	return nil
}

// flagArgs returns settings as the arguments of a command.
func flagArgs(settings map[string]string) (args []string) {
	for _, key := range sortedKeys(settings) {
		args = append(args, "--"+key+"="+settings[key])
	}
	return args
}

func (headroom) DescribeReady(cfg *Config) string {
	if cfg.Nodes == 1 {
		return "1 node agrees on one view"
	}
	return fmt.Sprintf("%d nodes agree on one view", cfg.Nodes)
}

func (headroom) DescribeDurability(cfg *Config, device string) string {
	return fmt.Sprintf("replication-factor %s, commit %s, device %s",
		cmp.Or(cfg.Flags["replication-factor"], fmt.Sprint(min(2, cfg.Nodes), " (default)")),
		cmp.Or(cfg.Flags["commit"], "all (default)"), device)
}

func (headroom) createNodes(ctx context.Context, c *Cluster) (err error) {
	c.cfg.Flags = c.cfg.flagsWithoutReadCache()
	if c.cfg.Fleet != nil {
		return c.createHostNodes(ctx)
	}

	// Several clusters may use DeviceDir at once, and its files may hold the records of any other.
	if c.cfg.DeviceDir != "" {
		if c.ownDeviceDir, err = os.MkdirTemp(c.cfg.DeviceDir, "nodes.devices-"); err != nil {
			return err
		}
	}

	// Each node needs two ports. The first half of addrs is for requests, and the second half for HTTP.
	addrs, free, err := FreeAddrs(2 * c.cfg.Nodes)
	if err != nil {
		return err
	}
	c.freePorts = free
	for i := range c.cfg.Nodes {
		id := i + max(c.cfg.FirstNodeNumber, 1)
		n := &node{name: fmt.Sprint("node", id), addr: addrs[i], listenAddr: addrs[i], httpAddr: addrs[c.cfg.Nodes+i]}
		if c.siteNet != nil {
			n.site = c.siteNet.SiteOfNode(i + 1)
			n.listenAddr = siteListenAddr(n.addr, n.site, i+1)
		}

		dir := filepath.Join(c.cfg.Dir, n.name)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		for d := 0; c.cfg.DevicePathPrefix != nil && d < max(c.cfg.DevicesPerNode, 1); d++ {
			file := filepath.Join(cmp.Or(c.ownDeviceDir, c.cfg.Dir), n.name+".device")
			if d > 0 {
				file += strconv.Itoa(d + 1)
			}
			n.devicePaths = append(n.devicePaths, file)
		}

		n.logPath = dir + ".log"
		c.addNode(n, nodeSetup{id: id, seeds: addrs[:c.cfg.Nodes], devices: n.devicePaths, dataDir: dir, credentials: c.CredentialsDir()})
		if c.cfg.RedisAddrs != nil {
			n.args = append(n.args, "--redis-protocol", c.cfg.RedisAddrs[i])
		}
		if c.cfg.Advertise != nil {
			addr, err := c.cfg.Advertise(n.listenAddr)
			if err != nil {
				return err
			}
			n.args = append(n.args, "--advertise", addr)
		}
	}
	return certs.InitDevCA(c.CredentialsDir())
}

// flagsWithoutReadCache returns Flags, with the flag that turns the read cache off where KeepReadCache calls for it.
func (cfg *Config) flagsWithoutReadCache() map[string]string {
	const key = "read-cache-size"
	hasDevices := cfg.DevicePathPrefix != nil || cfg.Flags["device"] != ""
	if !hasDevices || cfg.KeepReadCache || cfg.Flags[key] != "" {
		return cfg.Flags
	}

	flags := map[string]string{}
	maps.Copy(flags, cfg.Flags)
	flags[key] = "0"
	return flags
}

// runNodeProgram runs a command of the node's program on a host, and returns up to maxBytes from the end of its output.
func runNodeProgram(ctx context.Context, a *host.Agent, name string, args []string, maxBytes int64) ([]byte, error) {
	if _, err := a.Start(ctx, host.Command{Name: name, Path: a.Paths[host.NodeProgram], Args: args}); err != nil {
		return nil, err
	}
	code, err := a.Wait(ctx, name)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit status %d", code)
	}

	out, logErr := a.Log(ctx, name, maxBytes)
	return out, cmp.Or(err, logErr)
}

// createHostNodes implements createNodes for Config.Fleet. The certificate authority stays on this
// machine, and each host receives only its own key.
func (c *Cluster) createHostNodes(ctx context.Context) error {
	fleet := c.cfg.Fleet
	ca := filepath.Join(c.cfg.Dir, "ca")
	var seeds []string
	for _, a := range fleet.Nodes {
		seeds = append(seeds, a.Addr())
	}
	if err := certs.InitCA(ca); err != nil {
		return err
	}

	for i, a := range fleet.Nodes {
		n := &node{
			name:       fmt.Sprint("node", i+1),
			addr:       a.Addr(),
			listenAddr: a.Addr(),
			httpAddr:   fmt.Sprint("127.0.0.1:", a.Port+1),
			host:       &hostedNode{Agent: a},
		}
		setup := nodeSetup{id: i + 1, seeds: seeds, dataDir: path.Join(a.Info.Dir, "data"), credentials: ClientCredentials(a)}
		for d := 0; c.cfg.DevicePathPrefix != nil && d < len(a.CheckResult.DeviceDirs); d++ {
			setup.devices = append(setup.devices, path.Join(a.CheckResult.DeviceDirs[d], n.name+".device"))
		}
		c.addNode(n, setup)
	}

	return host.ForEachAgent(fleet.AllAgents(), func(i int, a *host.Agent) (err error) {
		dir := filepath.Join(c.cfg.Dir, strconv.Itoa(i))
		if i < len(fleet.Nodes) {
			err = certs.IssueNode(ca, dir, cluster.NodeID(i+1), []string{a.Address})
		} else {
			err = certs.IssueClient(ca, dir, "generator"+strconv.Itoa(i-len(fleet.Nodes)))
		}
		if err != nil {
			return err
		}
		return a.PutDir(ctx, dir, credentialsDir)
	})
}

// nodeSetup holds the settings of a node that depend on its machine.
type nodeSetup struct {
	id                   int
	seeds, devices       []string
	dataDir, credentials string
}

// addNode adds n to the cluster and sets its command line.
func (c *Cluster) addNode(n *node, s nodeSetup) {
	n.rack = c.rackOfNode(len(c.nodes))
	n.args = []string{"run", "--node-id", strconv.Itoa(s.id), "--cluster-name", c.cfg.Name, "--listen", n.listenAddr,
		"--seed", strings.Join(s.seeds, ","), "--http", n.httpAddr, "--data-dir", s.dataDir, "--credentials", s.credentials}
	if n.site > 0 {
		n.args = append(n.args, "--advertise", n.addr, "--site", strconv.Itoa(n.site))
	}
	if n.rack > 0 {
		n.args = append(n.args, "--rack", strconv.Itoa(n.rack))
	}
	if c.cfg.Namespace != "" {
		n.args = append(n.args, "--namespace", c.cfg.Namespace)
	}

	var devices []string
	for _, file := range s.devices {
		prefix, ok := c.cfg.DevicePrefixByFile[filepath.Base(file)]
		if !ok {
			prefix = *c.cfg.DevicePathPrefix
		}
		devices = append(devices, prefix+file)
	}
	if devices != nil {
		n.args = append(n.args, "--device="+strings.Join(devices, ","))
	}

	n.args = append(n.args, flagArgs(c.cfg.Flags)...)
	c.nodes = append(c.nodes, n)
}

func (headroom) commands(c *Cluster, n *node) []host.Command {
	cmd := host.Command{Name: n.name, Path: c.cfg.Binary, Args: n.args}
	procs := c.cfg.GOMAXPROCS
	if n.host != nil {
		cmd.Path = n.host.Paths[host.NodeProgram]
		cmd.Args = c.withCurrentAddrs(n.args)
	} else {
		procs = cmp.Or(procs, max(1, Cores()/c.cfg.Nodes))
	}
	if procs > 0 {
		cmd.Env = []string{"GOMAXPROCS=" + strconv.Itoa(procs)}
	}
	return []host.Command{cmd}
}

func (headroom) formCluster(ctx context.Context, c *Cluster) error {
	if err := c.pollUntilReady(ctx, c.checkSingleView); err != nil {
		return err
	}
	if c.cfg.Flags["consistency"] == "strong" { // nodes of 0.10 choose no voters by themselves
		if out, err := c.setRoster(ctx); err != nil {
			return fmt.Errorf("set the roster: %w: %s", err, bytes.TrimSpace(out))
		}
	}
	return c.pollUntilReady(ctx, c.checkAvailable)
}

// checkAvailable returns nil when all Headroom nodes can serve every partition, and otherwise the reason.
func (c *Cluster) checkAvailable(ctx context.Context) error {
	for _, n := range c.nodes {
		s, err := n.status(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
		for _, ns := range s.Namespaces {
			if ns.Unavailable > 0 {
				return fmt.Errorf("%s: %d partitions of namespace %s are unavailable", n.name, ns.Unavailable, ns.Name)
			}
		}
	}
	return nil
}

func (headroom) status(ctx context.Context, n *node) (*Status, error) { return n.status(ctx) }

func (headroom) target(c *Cluster) (url, password string) {
	if c.cfg.RedisAddrs != nil {
		return "redis://" + strings.Join(c.cfg.RedisAddrs, ","), ""
	}
	return "quic://" + strings.Join(c.Addrs(), ","), ""
}

func (headroom) ports() []int { return nil }

// checkSingleView returns nil when all Headroom nodes are ready in one view, and otherwise the reason.
func (c *Cluster) checkSingleView(ctx context.Context) error {
	key := ""
	for _, n := range c.nodes {
		if _, err := n.httpGet(ctx, "/readyz?check=serving"); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
		s, err := n.status(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}

		disagrees := key != "" && s.ViewKey != key
		if len(s.Members) != len(c.nodes) || disagrees {
			return fmt.Errorf("%s is in View %q with %d members", n.name, s.ViewKey, len(s.Members))
		}
		key = s.ViewKey
	}
	return nil
}

// setRoster puts all nodes on the roster of a strong-consistency namespace. It returns the
// command's output if that fails.
func (c *Cluster) setRoster(ctx context.Context) (out []byte, err error) {
	args := []string{"roster", "set", "--nodes", "all", "--addr", c.nodes[0].addr, "--credentials"}
	if c.cfg.Fleet == nil {
		return exec.CommandContext(ctx, c.cfg.Binary, append(args, c.CredentialsDir())...).CombinedOutput()
	}
	a := c.cfg.Fleet.Generators[0]
	return runNodeProgram(ctx, a, "roster", append(args, ClientCredentials(a)), logTailBytes)
}
