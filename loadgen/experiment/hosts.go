package experiment

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/drive"
	"headroom/loadgen/host"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/workloads/keys"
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
	h := &Hosts{Inventory: inv, Programs: &host.Programs{Paths: map[string]string{host.Loadgen: loadgen}}}
	if len(inv.Nodes) > 0 {
		node, err := testbed.FindNode()
		if err != nil {
			return nil, err
		}
		if h.Programs.Paths[host.Node], err = filepath.Abs(node); err != nil {
			return nil, err
		}
	}
	return h, nil
}

// Uniform returns the hosts as the planner's measurements need them: without racks, and with one
// device each.
func (h *Hosts) Uniform() *Hosts {
	inv := *h.Inventory
	inv.Nodes = slices.Clone(inv.Nodes)
	for i := range inv.Nodes {
		e := &inv.Nodes[i]
		e.Rack, e.Devices = "", e.Devices[:min(1, len(e.Devices))]
	}
	return &Hosts{Inventory: &inv, Programs: h.Programs}
}

// Survey runs the preflight check and returns the results of the node hosts, whose agents have ended.
func (h *Hosts) Survey(ctx context.Context, needs host.Needs) (nodes []*host.Agent, warnings []string, err error) {
	f := host.Connect(ctx, h.Inventory.WithVolumes(needs), h.Programs)
	warnings, err = f.Preflight(ctx, needs)
	return f.Nodes, warnings, errors.Join(err, f.Close())
}

// UseNodes is UseHosts, or UseLocalNodes if h is nil, for nodes that keep their records in memory.
func (o *Spec) UseNodes(h *Hosts, n int) error {
	if h == nil {
		return o.UseLocalNodes(n, "dram")
	}
	return o.UseHosts(h, n, "dram")
}

// UseHosts is UseLocalNodes for the first n node hosts of h, and runs the load on its generator
// hosts. With n zero it starts no node, and the caller sets the target.
func (o *Spec) UseHosts(h *Hosts, n int, device string) (err error) {
	inv := *h.Inventory
	if n > len(inv.Nodes) {
		return fmt.Errorf("%s, want %d", inv.DescribeNodes(), n)
	}
	inv.Nodes = slices.Clone(inv.Nodes[:n])
	if o.Hosts = (&Hosts{Inventory: &inv, Programs: h.Programs, Keep: h.Keep}); n == 0 {
		return nil
	}
	o.Nodes, o.Address, o.Binary = n, address.New(fmt.Sprintf("hosts:%d", n)), h.Programs.Paths[host.Node]
	if o.otherStore() && inv.Kubernetes != nil {
		return fmt.Errorf("--kubernetes starts only Headroom nodes; deploy %s yourself and give --target", o.Store)
	}
	if o.otherStore() {
		o.Binary, _ = testbed.FindStore(o.Store) // only the hosts must have it
		return o.useDevice(device)
	}
	o.Storage, err = h.ParseStorage(device, o.Binary)
	return err
}

// CheckHosts rejects what an experiment on hosts does not support.
func (o *Spec) CheckHosts() error {
	if o.Hosts == nil {
		return nil
	}
	generators, flag := len(o.Hosts.Inventory.Generators), o.Hosts.Inventory.Flag()
	switch {
	case o.Clusters > 1 || o.Sites != nil || o.Shard != nil:
		return errors.New(flag + " cannot be combined with --clusters, --sites or --shard")
	case o.NodeFlags["device"] != "":
		return fmt.Errorf("--set device: with %s, give --device file", flag)
	case o.Target.TLS != nil || o.Target.Scheme == "device":
		return errors.New(flag + " supports neither a device target nor TLS to Redis, memcached or Aerospike")
	case o.Closed > 0 && o.Closed < generators:
		return fmt.Errorf("--closed %d: want a client for each of the %d generators", o.Closed, generators)
	case o.Trace != nil && len(o.Trace) < generators:
		return fmt.Errorf("--trace: want an arrival for each of the %d generators", generators)
	}
	return nil
}

// LocalNodes returns the number of nodes that run on this machine, beside the generator.
func (o *Spec) LocalNodes() int {
	if o.Hosts != nil {
		return 0
	}
	return o.Nodes
}

// needs returns what the preflight check must find on the node hosts.
func (o *Spec) needs() host.Needs {
	const defaultDeviceSize = 1 << 30
	n := host.Needs{Devices: o.Storage.Prefix != nil, DeviceBytes: defaultDeviceSize,
		Firewall: slices.ContainsFunc(o.Faults, func(f testbed.Fault) bool { return f.Action == testbed.Cut })}
	if o.otherStore() && o.Nodes > 0 {
		n.Server = testbed.ServerNeeds(o.Store, o.Binary, o.layout())
	}
	if size, err := units.ParseBytes(o.NodeFlags["device-size"]); err == nil {
		n.DeviceBytes = int64(size)
	}
	return n
}

// fleet is the state of a session on hosts. The session's Driver sends nothing: it holds the
// load of the next trial and the controller's clock.
type fleet struct {
	*host.Fleet
	profile  *pace.Profile // that the generators have
	audits   []result.Audit
	servers  []result.Server  // of a target, as the first generator saw them
	verdicts []result.Verdict // from the preflight check
	data     []result.Verdict // on a target's data
}

// openHosts is Open for Spec.Hosts.
func (b *Session) openHosts(ctx context.Context) (err error) {
	if err := b.checkReadFrom(ctx); err != nil { // the generators do not know the nodes' settings
		return err
	}
	o := b.Spec
	b.obs.Statusf("connecting to the hosts of %s", o.Hosts.Inventory.Path)
	f := &fleet{Fleet: host.Connect(ctx, o.Hosts.inventoryFor(&o.Storage).WithVolumes(o.needs()), o.Hosts.Programs), profile: o.Profile}
	b.fleet, o.sharedMachine = f, f.SharesMachine()
	ctx, cancel := f.Bind(ctx)
	defer cancel()
	warnings, err := f.Preflight(ctx, o.needs())
	for _, text := range warnings {
		b.obs.Logf("warning: %s", text)
		f.verdicts = append(f.verdicts, result.Verdict{Rule: ruleHost, Level: result.Warn, Text: text})
	}
	if err != nil {
		return err
	}
	if o.Nodes > 0 {
		if checked := &f.Nodes[0].Checked; o.Storage.Prefix != nil && o.Storage.Profile == "" {
			o.Storage.Class, o.Storage.Why = checked.Class, checked.ClassReason
		}
		if err := b.StartNodes(ctx); err != nil {
			return err
		}
		b.Watcher = b.Cluster.Watch(&b.tap)
	}
	cfg, small := b.config(), *o.Workload
	if small.Records = min(small.Records, 1000); small.Keys.Placed() {
		small.Keys.Distribution = keys.Hotspot
	}
	cfg.Workload, cfg.Target, cfg.NoAudit = &small, target.Null{}, true
	if b.Driver, err = drive.New(cfg); err != nil {
		return err
	}
	if err := b.openGenerators(ctx); err != nil {
		return err
	}
	b.DrainDevices(ctx)
	return nil
}

func (b *Session) openGenerators(ctx context.Context) error {
	o, f := b.Spec, b.fleet
	w := *o.Workload
	w.Faults = nil // the controller injects them
	spec := GeneratorSpec{Of: len(f.Generators), Workload: w.YAML(), Target: o.Address.Reveal(), KeySpace: string(o.Target.KeySpace), Namespace: o.Namespace,
		SentinelUser: o.Target.SentinelLogin.User, SentinelPassword: o.Target.SentinelLogin.Password.Reveal(),
		User: o.Target.User, Password: o.Target.Password.Reveal(), Insecure: o.Insecure, Overwrite: o.Overwrite, IgnoreCapacity: o.IgnoreCapacity, NoLoad: o.NoLoad,
		Audit: o.Audit, Precise: o.Precise, Closed: o.Closed, Lanes: o.Lanes, InFlight: o.InFlight, Waterfall: o.Waterfall, TargetCores: o.TargetCores,
		LinkSpeed: o.LinkSpeed, Profile: o.Profile, Trace: o.Trace, Arrivals: o.Arrivals, Burst: o.Burst, Think: o.Think, Warmup: o.Warmup, Duration: o.Duration,
		Deadline: o.Deadline, SLO: o.SLO, Seed: o.Seed, SharedMachine: o.sharedMachine, Clients: share(o.Clients, len(f.Generators)), ReadFrom: o.ReadFrom}
	if b.Cluster != nil {
		spec.Target, spec.Password = b.Cluster.Target()
		spec.OwnCluster, spec.Insecure = true, false
	}
	b.phase("load: %d records", w.Records)
	defer b.showBulk(ctx, "load")()
	opened := make([]Opened, len(f.Generators))
	err := host.Each(f.Generators, func(i int, a *host.Agent) error {
		spec := spec
		if spec.Index, spec.Dir = i, a.Info.Dir; spec.OwnCluster || o.Credentials != "" {
			spec.Credentials = testbed.ClientCredentials(a)
		}
		if !spec.OwnCluster && o.Credentials != "" {
			if err := putClientCredentials(ctx, a, o.Credentials); err != nil {
				return err
			}
		}
		return a.Call(ctx, "Generator.Open", spec, &opened[i])
	})
	if err != nil {
		return err
	}
	for _, r := range opened {
		b.LoadSec, b.MaxSendRate, f.audits = max(b.LoadSec, r.LoadSec), b.MaxSendRate+r.MaxSendRate, append(f.audits, r.Audit)
	}
	b.obs.Logf("generators ready: %d; loading the records took %.1f s", len(opened), b.LoadSec)
	return nil
}

// share returns one of n parts of total, rounded up.
func share(total, n int) int { return (total + n - 1) / n }

// putClientCredentials uploads a client's files, and no other key that dir may hold.
func putClientCredentials(ctx context.Context, a *host.Agent, dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "client")); err == nil {
		dir = filepath.Join(dir, "client") // of a development cluster
	}
	files := map[string][]byte{}
	for _, name := range []string{"ca.crt", "client.crt", "client.key"} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return fmt.Errorf("--credentials: generators on other machines need those of a client: %w", err)
		}
		files[path.Join(path.Base(testbed.ClientCredentials(a)), name)] = data
	}
	return a.Call(ctx, "Agent.Put", files, nil)
}

// showBulk reports the generators' progress until the returned function is called.
func (b *Session) showBulk(ctx context.Context, step string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done, show := make(chan struct{}), b.obs.Bulk(step)
	go func() {
		defer close(done)
		for Sleep(ctx, time.Second) {
			var sum drive.BulkProgress
			for _, a := range b.fleet.Generators {
				p := new(drive.BulkProgress)
				if a.Call(ctx, "Generator.BulkProgress", struct{}{}, p) != nil {
					return
				}
				sum = drive.BulkProgress{Done: sum.Done + p.Done, Total: sum.Total + p.Total, Left: max(sum.Left, p.Left)}
			}
			if sum.Total > 0 {
				show(sum)
			}
		}
	}()
	return func() { cancel(); <-done }
}

func (b *Session) calibrateHosts(ctx context.Context) error {
	rates := make([]units.Rate, len(b.fleet.Generators))
	err := host.Each(b.fleet.Generators, func(i int, a *host.Agent) error {
		return a.Call(context.Background(), "Generator.Calibrate", share(CalibrationClients, len(rates)), &rates[i])
	})
	if err = errors.Join(err, ctx.Err()); err != nil { // it is short, and must not be running at Close
		return fmt.Errorf("calibration: %w", err)
	}
	b.ClosedLoopRate = 0
	for _, rate := range rates {
		b.ClosedLoopRate += rate
	}
	return nil
}

// stopGenerators ends the current trial or read-back. A lost generator is reported elsewhere.
func (f *fleet) stopGenerators() {
	_ = host.Each(f.Generators, func(_ int, a *host.Agent) error {
		return a.Call(context.Background(), "Generator.Stop", struct{}{}, nil)
	})
}

func (b *Session) readBackHosts(ctx context.Context) error {
	f := b.fleet
	defer b.showBulk(ctx, "read back")()
	defer context.AfterFunc(ctx, f.stopGenerators)()
	audits := make([]result.Audit, len(f.Generators))
	err := host.Each(f.Generators, func(i int, a *host.Agent) error {
		return a.Call(context.Background(), "Generator.ReadBack", b.Spec.ReadBack, &audits[i])
	})
	if err == nil {
		f.audits = audits
	}
	return err
}

// closeHosts ends the agents, which remove everything, unless the cluster is to be kept.
func (b *Session) closeHosts() {
	f := b.fleet
	if len(f.audits) > 0 && f.Err() == nil { // all generators are open and idle
		_ = host.Each(f.Generators, func(_ int, a *host.Agent) error {
			return a.Call(context.Background(), "Generator.Close", struct{}{}, nil)
		})
	}
	if !b.Spec.Hosts.Keep || b.Cluster == nil {
		if err := f.Close(); err != nil {
			b.obs.Logf("warning: %v", err)
		}
		return
	}
	words := f.RemoveCommand()
	for i := range words {
		words[i] = shellQuote(words[i])
	}
	defer b.obs.Logf("to remove the cluster, run: %s", strings.Join(words, " "))
	if err := f.Keep(); err != nil {
		b.obs.Logf("--keep failed, so only a part of the cluster may remain: %v", err)
		return
	}
	for i, a := range f.Nodes {
		b.obs.Logf("kept node%d at %s; its log is in %s:%s", i+1, a.CurrentAddr(), a.Name, a.Info.Dir)
	}
	if b.Spec.otherStore() {
		b.obs.Logf("the password is the value of requirepass in the .conf files there")
	} else {
		b.obs.Logf("client credentials are in %s:%s", f.Generators[0].Name, testbed.ClientCredentials(f.Generators[0]))
	}
}
