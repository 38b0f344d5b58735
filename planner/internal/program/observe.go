package program

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
	"headroom/planner/analysis"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/prometheus"
	"headroom/planner/internal/observe/redis"
	"headroom/planner/internal/observe/source"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store/registry"
	"headroom/workloads/command"
	"headroom/workloads/text"
)

// observeConfig turns the address of a system and the flags into a configuration.
func observeConfig(o *options, addr string) (cfg observe.Config, err error) {
	cfg.WatchDuration = o.watchDuration
	if isPrometheusAddress(addr) {
		cfg.Prometheus, err = prometheusConfig(o, addr)
		return cfg, err
	}
	if o.selector != "" || o.groupBy != "" || len(o.headers) > 0 {
		return cfg, errors.New("--selector, --group-by and --header are for the http:// address of a Prometheus server")
	}
	if cfg.Target, err = drivers.Parse(addr); err != nil {
		return cfg, err
	}
	cfg.Headroom = headroom.Config{Credentials: o.credentials, Insecure: o.insecure}
	return cfg, o.login.Apply(&cfg.Target, o.insecure)
}

// targetConfig returns the configuration for the system that the argument names.
func (o *options) targetConfig() (observe.Config, error) {
	cfg, err := observeConfig(o, o.args[0])
	return cfg, command.Usage(err)
}

// warnUnusedNodeFlags warns that the flags for a Headroom node have no effect. The caller has found that the target
// is not such a node.
func (o *options) warnUnusedNodeFlags(cfg *observe.Config) {
	usesTLS := cfg.Prometheus.TLS != nil || cfg.Target.TLS != nil
	if o.credentials != "" {
		o.warn("--credentials has no effect unless the target is a Headroom node")
	}
	if o.insecure && !usesTLS {
		o.warn("--insecure has no effect unless the target uses TLS or is a Headroom node")
	}
}

// observation is an observed system with its requirements.
type observation struct {
	*observe.Observation
	file         []byte // the requirements as YAML
	requirements *requirements.Requirements
}

// missingDataError returns an error if the requirements lack a part of the data.
func (o *observation) missingDataError() error {
	if o.MissingData == nil {
		return nil
	}
	return fmt.Errorf("the requirements lack a part of the data: %w", o.MissingData)
}

// observeResponding observes the system that cfg names. If some servers do not respond, the result covers the others;
// see missingDataError.
func (o *options) observeResponding(ctx context.Context, cfg observe.Config) (*observation, error) {
	cfg.SavePatterns = o.savePatterns
	seen, err := source.Run(ctx, &cfg)
	if node, ok := errors.AsType[*redis.NodeError](err); ok {
		seen, err = observeNode(ctx, cfg, node)
	} else if cfg.Prometheus.URL != "" || cfg.Target.ThirdParty {
		o.warnUnusedNodeFlags(&cfg)
	}
	if err != nil {
		return nil, fmt.Errorf("observe %s: %w", address.New(o.args[0]), err)
	}
	return newObservation(seen)
}

// observeNode observes the Headroom cluster behind a redis:// address.
func observeNode(ctx context.Context, cfg observe.Config, node *redis.NodeError) (*observe.Observation, error) {
	cfg.Target = target.Spec{Scheme: "quic", Addrs: []string{node.Addr}}
	seen, err := source.Run(ctx, &cfg)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", node, err)
	}
	seen.Application.Protocol = node.Protocol
	return seen, nil
}

func newObservation(seen *observe.Observation) (*observation, error) {
	file := seen.Requirements(time.Now())
	r, err := requirements.Parse("observed requirements", file)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, file)
	}
	return &observation{seen, file, r}, nil
}

// runObserve measures a running system and writes its requirements.
func runObserve(ctx context.Context, o *options, out io.Writer) error {
	cfg, err := o.targetConfig()
	if err != nil {
		return err
	}
	if err := checkWritable(o.output); err != nil {
		return err
	}
	seen, err := o.observeResponding(ctx, cfg)
	if several, ok := errors.AsType[*prometheus.SeveralSystemsError](err); ok {
		return o.listSystems(ctx, several, out)
	} else if err != nil {
		return err
	}

	var health *planfile.Health
	if h, err := analysis.CheckCurrentCluster(seen.Readings()); err != nil {
		o.warn("the checks could not run: " + err.Error())
	} else if h != nil {
		health = h.Health
	}

	if o.output == text.Stdin {
		_, err = out.Write(seen.file)
		printObservation(o.stderr, seen, health)
		return errors.Join(err, seen.missingDataError())
	}

	var footer strings.Builder
	if err := writeWithBackup(o.output, seen.file, &footer); err != nil {
		return err
	}
	fmt.Fprintf(&footer, "requirements: %s; next: headroom-planner plan %s%s", o.output, o.output, suggestedStores(&seen.CurrentCluster))
	printObservation(out, seen, health, footer.String())
	return seen.missingDataError()
}

// suggestedStores returns a --store flag, with a leading space, that compares today's store with the default store.
// If t has a System but no Store, Valkey takes the place of today's store. The system itself then comes first, if the
// planner can size it. The result is "" if the flag would list only one store.
func suggestedStores(t *requirements.CurrentCluster) string {
	names := []string{t.Store.OrDefault().Name}
	if t.Store.Name == "" && t.System != "" {
		names = []string{"valkey"}
		if system, _, _ := strings.Cut(t.System, " "); slices.Contains(registry.Names(), system) {
			names = slices.Insert(names, 0, system)
		}
	}
	names = slices.Compact(append(names, model.DefaultStore))
	if len(names) == 1 {
		return ""
	}
	return " --store " + strings.Join(names, ",")
}

// writeWithBackup writes a file. If a regular file at path has different contents, writeWithBackup first copies
// that file to path.bak and prints a note to out.
func writeWithBackup(path string, contents []byte, out io.Writer) error {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		old, err := os.ReadFile(path)
		if err == nil && bytes.Equal(old, contents) {
			return nil
		}
		if err == nil {
			err = os.WriteFile(path+".bak", old, info.Mode().Perm()|0o200)
		}
		if err != nil {
			fmt.Fprintf(out, "warning: replacing %s without a backup: %v\n", path, err)
		} else {
			fmt.Fprintf(out, "%s exists; its previous contents are kept in %[1]s.bak\n", path)
		}
	}
	return os.WriteFile(path, contents, 0o644)
}
