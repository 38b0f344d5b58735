package program

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/pflag"

	"headroom/loadgen/experiment"
	"headroom/loadgen/host"
	"headroom/loadgen/testbed"
	"headroom/workloads/command"
)

func loadHosts(file string) (*experiment.Hosts, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return experiment.LoadHosts(file, self)
}

// isRemote reports whether the generators run on other machines.
func (r *rawFlags) isRemote() bool { return r.hosts != "" || r.kubernetes.Namespace != "" }

// readHosts returns the hosts that --hosts or --kubernetes describes, or nil if neither flag is given. If nodes
// is positive, as for a matrix cell, it overrides the number of nodes in --pods.
func (r *rawFlags) readHosts(nodes int) (*experiment.Hosts, error) {
	inv, err := r.kubernetes.Inventory()
	switch {
	case err != nil || !r.isRemote():
		return nil, err
	case inv != nil && r.hosts != "":
		return nil, errors.New("give either --hosts or --kubernetes")
	case inv == nil:
		h, err := loadHosts(r.hosts)
		if err != nil {
			return nil, fmt.Errorf("--hosts: %w", err)
		}
		return h, nil
	}
	if k := inv.Kubernetes; r.target != "" {
		k.Nodes = 0
	} else if nodes > 0 {
		k.Nodes = min(nodes, testbed.MaxNodes)
	}
	return experiment.NewHosts(inv.Kubernetes.Inventory(), "")
}

// useHosts configures the run to start its generators on h. Without --target, the run also starts one node on
// each node host, unless a matrix has set the number of nodes.
func (o *options) useHosts(h *experiment.Hosts, r *rawFlags) error {
	switch flag := h.Inventory.Flag(); {
	case r.flags.Changed("local-nodes"):
		return fmt.Errorf("give either %s or --local-nodes", flag)
	case o.metricsAddr != "" || o.Metrics != nil:
		return fmt.Errorf("--metrics is not supported with %s", flag)
	case r.target != "":
		return o.UseHosts(h, 0, "")
	case len(h.Inventory.Nodes) == 0:
		return fmt.Errorf("%s lists no nodes: add `nodes: [HOST, …]`, or give --target", r.hosts)
	case o.Nodes == 0:
		o.Nodes = len(h.Inventory.Nodes)
	}
	h.Keep = r.leaveRunning
	o.LinkSpeed = int64(r.linkSpeed)
	return errors.Join(r.login.RejectIfSet(), o.UseHosts(h, o.Nodes, r.device))
}

// withFleet returns a command that connects to the hosts in the file named by its first argument, and then calls do.
func withFleet(do func(context.Context, *host.Fleet, *command.Invocation) error) command.RunFunc {
	return func(ctx context.Context, c *command.Invocation) error {
		h, err := loadHosts(c.Args[0])
		if err != nil {
			return command.Usage(err)
		}
		fleet := host.Connect(ctx, h.Inventory, h.Programs)
		defer fleet.Close()
		return do(ctx, fleet, c)
	}
}

func hostsCheckCommand(*pflag.FlagSet) command.RunFunc {
	return withFleet(func(ctx context.Context, f *host.Fleet, c *command.Invocation) error {
		warnings, err := f.Preflight(ctx, host.Needs{Devices: !f.Inventory.HasRawDevices})
		if f.Inventory.HasRawDevices {
			warnings = append(warnings, "the devices are for a deployment, and were not checked; to measure one, mount it and give --device file:DIR")
		}
		for _, a := range f.AllAgents() {
			hw, clock := &a.Info.Hardware, a.Clock()
			fmt.Fprintf(c.Out, "%s: %s, %s, %d cores, %.1f GiB, clock offset %+.1f ms (within %.1f ms)\n",
				a.Name, a.Address, hw.GOARCH, hw.Cores,
				float64(hw.MemBytes)/(1<<30), 1000*clock.Offset.Seconds(), 1000*clock.Error.Seconds())
		}
		for _, text := range warnings {
			fmt.Fprintln(c.Out, "warning:", text)
		}
		if err == nil {
			fmt.Fprintln(c.Out, "all hosts passed the check")
		}
		return err
	})
}

func hostsCleanCommand(*pflag.FlagSet) command.RunFunc {
	return withFleet(func(ctx context.Context, f *host.Fleet, c *command.Invocation) error {
		removed, err := f.Purge(ctx)
		fmt.Fprintf(c.Out, "kept or abandoned agents removed: %d\n", removed)
		return err
	})
}

func agentCommand(f *pflag.FlagSet) command.RunFunc {
	listen := f.String("listen", "", "as a pod's main process, serve one controller on the Unix socket `PATH`")
	connect := f.String("connect", "", "relay standard input and output to the agent at the Unix socket `PATH`")
	return func(ctx context.Context, c *command.Invocation) error {
		switch {
		case *listen != "" && *connect != "":
			return command.Usagef("give either --listen or --connect")
		case *listen != "":
			return experiment.ServePod(ctx, *listen)
		case *connect != "":
			return host.RelayToAgent(ctx, *connect, os.Stdin, c.Out)
		}
		return experiment.ServeAgent(ctx, os.Stdin, c.Out)
	}
}
