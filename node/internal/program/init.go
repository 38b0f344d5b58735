package program

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"text/tabwriter"

	"github.com/goccy/go-yaml/ast"
	"github.com/spf13/pflag"

	"headroom/node/internal/admin/deployment"
	"headroom/node/internal/daemon"
	"headroom/workloads/command"
	"headroom/workloads/strict"
)

const initHelp = `It writes a directory for each server, the credentials of clients, a Prometheus configuration and Helm values. A later
run keeps the certificate authority, the passwords and the node IDs. The list of hosts looks like this:

  nodes:
    - {address: 10.0.0.1, zone: a, devices: [/dev/nvme1n1]}
    - {address: 10.0.0.2, zone: b, devices: [/mnt/flash/data], device-size: 400GiB}
    - {address: 10.0.0.3, zone: c, config: {witness: true}}    # only if the plan has a witness`

// initCommand writes the files that deploy a plan.
func initCommand(f *pflag.FlagSet) command.RunFunc {
	cfg := deployment.Config{CheckKeys: checkConfigKeys, Validate: validateConfigText}
	f.StringVar(&cfg.HostsPath, "hosts", "", "YAML `FILE` with the servers' addresses, zones and devices; Kubernetes needs none")
	f.StringVarP(&cfg.Dir, "out", "o", "", "`DIR` to create or update; its name is the default name of the cluster")
	f.BoolVar(&cfg.Renew, "renew", false, "replace all certificates (default: those that expire within 180 days)")
	return func(_ context.Context, c *command.Invocation) error {
		if cfg.Dir == "" {
			return command.Usagef("init needs --out")
		}
		cfg.PlanPath = c.Args[0]
		r, err := deployment.Write(cfg)
		if err != nil {
			return err
		}

		printDeployment(c.Out, cfg.Dir, r)
		for _, warning := range r.Warnings {
			fmt.Fprintln(c.Err, "warning:", warning)
		}
		return nil
	}
}

func checkConfigKeys(f *strict.File, block ast.Node) error {
	return applyConfigBlock(f, block, new(daemon.Config))
}

func validateConfigText(text string) error {
	f, err := strict.Read("node.yaml", []byte(text), configFileKind)
	if err != nil {
		return err
	}
	var cfg daemon.Config
	if err := applyConfigBlock(f, f.Body, &cfg); err != nil {
		return err
	}
	return usageIfConfigError(daemon.CheckSettings(cfg))
}

// printDeployment prints the files of a deployment, and the next steps.
func printDeployment(out io.Writer, dir string, r *deployment.Result) {
	fmt.Fprintf(out, "Cluster %s is in %s. Keep that directory, and keep it private.\n\n", r.ClusterName, dir)

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, s := range r.Servers {
		node := s.ID.String()
		if s.Zone != "" {
			node += " in zone " + s.Zone
		}
		if s.IsWitness {
			node += ", the witness"
		}
		fmt.Fprintf(table, "  %s\t%s: %s\n", filepath.Join(dir, s.Address), node, s.Change)
	}
	for _, client := range r.ChangedClients {
		fmt.Fprintf(table, "  %s\tnew credentials for SDK clients and commands\n", client)
	}
	fmt.Fprintf(table, "  %s\tthe passwords of Redis and Aerospike clients, which trust %s\n",
		filepath.Join(dir, "users"), filepath.Join(dir, "ca", "ca.crt"))
	fmt.Fprintf(table, "  %s\tfor prometheus --config.file\n", filepath.Join(dir, "prometheus.yml"))
	fmt.Fprintf(table, "  %s\tfor the Helm chart; its first lines have the commands\n", filepath.Join(dir, "values.yaml"))
	table.Flush()

	if len(r.ReadZones) > 0 {
		fmt.Fprintln(out, "\nThe plan assumes reads in the client's zone. SDK clients must set ReadZone for that:")
	}
	for i, zone := range r.ReadZones {
		fmt.Fprintf(out, "  in zone %s: client.Zone{Rack: %d}\n", zone, i+1)
	}

	if !r.WasVerified {
		fmt.Fprintln(out, "\nThe plan is not checked. `headroom-planner verify` tests it on real nodes.")
	}
	if slices.ContainsFunc(r.Servers, func(s deployment.Server) bool { return s.Change != deployment.Unchanged }) {
		fmt.Fprintln(out, "\nNext: copy each new or updated directory to its server, install the package, and run the directory's install.sh as root.")
	}
}
