package program

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"headroom/node/internal/admin/pod"
	"headroom/node/transport/certs"
	"headroom/workloads/command"
)

func initPodCommand(f *pflag.FlagSet) command.RunFunc {
	// The default directory of credentials lets commands in the pod work without flags.
	cfg := pod.Config{
		Credentials:    certs.DefaultDevDir,
		OutputPath:     filepath.Join(certs.DefaultDataDir, "node.yaml"),
		ServiceAccount: pod.ServiceAccountDir,
		APIServerAddr:  apiServerAddr(),
	}
	ca := caFlag(f)
	f.StringVar(&cfg.Name, "pod", "", "`NAME` of the pod; ordinal 0 becomes node1")
	f.StringVar(&cfg.ConfigPath, "config", "", "configuration `FILE` of all nodes")
	f.StringSliceVar(&cfg.Zones, "zones", nil, "`NAME,…` of the zones, which become racks 1, 2, …")
	f.StringVar(&cfg.Machine, "machine", "", "`NAME` of the Kubernetes node whose zone label is read")
	f.StringSliceVar(&cfg.Hosts, "hosts", nil, "`HOST,…`: further names to put in the certificate")

	return func(ctx context.Context, c *command.Invocation) error {
		cfg.CADir = *ca
		lacksMachine := len(cfg.Zones) > 0 && cfg.Machine == ""
		if cfg.Name == "" || cfg.ConfigPath == "" || lacksMachine {
			return command.Usagef("init-pod needs --pod and --config, and with --zones also --machine")
		}

		id, rack, err := pod.Prepare(ctx, cfg)
		if err != nil {
			return err
		}

		if rack > 0 {
			fmt.Fprintf(c.Out, "zone %s is rack %d\n", cfg.Zones[rack-1], rack)
		}
		_, err = fmt.Fprintf(c.Out, "credentials of %v in %s, configuration in %s\n", id, cfg.Credentials, cfg.OutputPath)
		return err
	}
}

// apiServerAddr returns the address of the API server, which Kubernetes passes to every container.
func apiServerAddr() string {
	return net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"))
}
