package program

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/internal/daemon"
	"headroom/workloads/command"
)

// reloadableKeys are the settings that can change while a node runs.
var reloadableKeys = []string{"log-level", "migrate-rate", "migrate-fill-delay", "memory-limit", "evict-used", "compression"}

// The admin commands that the program adds to those of package daemon. adminSet takes a settingChange as JSON.
const (
	adminSet    = "set"
	adminReload = "reload"
)

// settingChange is a request to change one setting of a running node.
type settingChange struct {
	Namespace string `json:"namespace,omitempty"` // empty means all namespaces
	Key       string `json:"key"`
	Value     string `json:"value"`
}

// liveConfig holds the settings of a running node.
type liveConfig struct {
	source   *configSource
	logLevel *slog.LevelVar
	restart  restartWatch

	mu        sync.Mutex        // guards all below
	initial   daemon.Config     // the configuration from the file and the flags at startup
	current   daemon.Config     // the current configuration, including runtime overrides
	overrides []settingChange   // the runtime overrides
	unsaved   map[string]string // the overrides that a restart would lose, as the node reports them
}

func newLiveConfig(g *configSource, cfg daemon.Config, level slog.Level) *liveConfig {
	l := &liveConfig{source: g, logLevel: new(slog.LevelVar), initial: cfg, current: cfg}
	l.logLevel.Set(level)
	return l
}

// handleAdmin handles set and reload. It has the signature of daemon.Config.Admin.
func (l *liveConfig) handleAdmin(n *daemon.Node, name, argument string) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := daemon.Outcome{Node: n.ID().String()}
	var err error
	switch name {
	case adminSet:
		var c settingChange
		if err = json.Unmarshal([]byte(argument), &c); err == nil {
			o.Done, err = l.applyChange(n, &c)
		}
	case adminReload:
		o.Done, err = l.reload(n)
	default:
		return nil
	}
	if err != nil {
		o.Error = err.Error()
	}
	return o
}

// applyChange applies one setting.
func (l *liveConfig) applyChange(n *daemon.Node, c *settingChange) (string, error) {
	if !slices.Contains(reloadableKeys, c.Key) {
		return "", fmt.Errorf("%s cannot be changed at runtime (only %s can): change it in the configuration file and restart",
			c.Key, strings.Join(reloadableKeys, ", "))
	}
	next, level, err := c.applyTo(l.current, l.logLevel.Level())
	if err != nil {
		return "", fmt.Errorf("%s: %w", c.Key, err)
	}
	if namespaceKeys.find(c.Key) == nil {
		c.Namespace = ""
	}
	overrides := slices.DeleteFunc(slices.Clone(l.overrides), func(o settingChange) bool {
		return o.Key == c.Key && (c.Namespace == "" || o.Namespace == c.Namespace)
	})
	if err := l.apply(n, next, append(overrides, *c)); err != nil {
		return "", err
	}
	l.logLevel.Set(level)
	return fmt.Sprintf("set %s to %s until it restarts", c.name(), c.Value), nil
}

// apply passes cfg to the node, together with the subset of the overrides that a restart would lose.
func (l *liveConfig) apply(n *daemon.Node, cfg daemon.Config, overrides []settingChange) error {
	unsaved := l.findUnsaved(overrides)
	if err := n.Apply(cfg, unsaved); err != nil {
		return err
	}

	l.current = cfg
	l.overrides = overrides
	l.unsaved = unsaved
	return nil
}

// findUnsaved returns the overrides that differ from the configuration with which the node would restart.
func (l *liveConfig) findUnsaved(overrides []settingChange) map[string]string {
	unsaved := map[string]string{}
	if len(overrides) == 0 {
		return unsaved
	}
	saved := l.initial
	if info, err := os.Stat(expandHome(l.source.configPath)); err == nil && info.Mode().IsRegular() { // a pipe could block
		saved, _, _ = l.source.buildConfig() // after an error, saved holds only the settings that were read before it
	}
	for _, c := range overrides {
		next, level, err := c.applyTo(saved, l.source.logLevel)
		if err != nil || level != l.source.logLevel || !reflect.DeepEqual(next, withClonedNamespaces(saved)) {
			unsaved[c.name()] = c.Value
		}
	}
	return unsaved
}

// watchConfigFile keeps the node's unsaved overrides and its pending restart current, until ctx ends.
func (l *liveConfig) watchConfigFile(ctx context.Context, n *daemon.Node) {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		l.mu.Lock()
		l.updatePendingRestart()
		if !maps.Equal(l.findUnsaved(l.overrides), l.unsaved) {
			_ = l.apply(n, l.current, l.overrides) // the node has accepted this configuration before
		}
		l.mu.Unlock()
	}
}

func (c *settingChange) name() string { return strings.TrimPrefix(c.Namespace+"."+c.Key, ".") }

// applyTo returns cfg and level with the change.
func (c *settingChange) applyTo(cfg daemon.Config, level slog.Level) (_ daemon.Config, _ slog.Level, err error) {
	cfg = withClonedNamespaces(cfg)
	switch {
	case c.Key == "log-level":
		level, err = parseLogLevel(c.Value)
	case namespaceKeys.find(c.Key) != nil:
		err = fmt.Errorf("there is no namespace %q", c.Namespace) // replaced if one matches
		for i := range cfg.Namespaces {
			if ns := &cfg.Namespaces[i]; c.Namespace == "" || c.Namespace == ns.Name {
				err = namespaceSettings(ns).set(c.Key, c.Value)
			}
		}
	default:
		err = nodeSettings(&cfg).set(c.Key, c.Value)
	}
	return cfg, level, err
}

// withClonedNamespaces returns cfg with a copy of its namespaces, or with the default one.
func withClonedNamespaces(cfg daemon.Config) daemon.Config {
	cfg.Namespaces = slices.Clone(cfg.Namespaces)
	if len(cfg.Namespaces) == 0 {
		cfg.Namespaces = []daemon.NamespaceConfig{{Name: "default"}}
	}
	return cfg
}

// reload rereads the configuration file and the logins, and discards the runtime overrides.
func (l *liveConfig) reload(n *daemon.Node) (string, error) {
	l.updatePendingRestart()
	cfg, level, err := l.source.buildConfig()
	if err != nil {
		return "", err
	}
	if err := l.apply(n, cfg, nil); err != nil {
		return "", err
	}
	l.logLevel.Set(level)

	done := "reloaded its configuration"
	if cfg.ClientProtocolUsers != "" && l.initial.ClientProtocolUsers != "" {
		closed, err := n.ReloadLogins(cfg.ClientProtocolUsers)
		if err != nil {
			return "", err
		}
		done += fmt.Sprintf(" and logins; connections closed because their password was removed: %d", closed)
	}

	if err := n.ReloadCertificate(); err != nil {
		return "", fmt.Errorf("%s, but keeps its old certificate: %w", done, err)
	}

	if l.needsRestart(cfg) {
		done += fmt.Sprintf("; changes to keys other than %s need a restart", strings.Join(reloadableKeys, ", "))
	}
	return done, nil
}

// allNodesFlag adds the flag --all. The returned function executes admin commands on one node or, with the flag, on
// every node.
func allNodesFlag(f *pflag.FlagSet, a *adminFlags) func(out io.Writer, requests ...string) error {
	all := f.Bool("all", false, "apply to all nodes of the cluster")
	return func(out io.Writer, requests ...string) error {
		execute := func(a *adminFlags, _ string, out io.Writer) error {
			for _, request := range requests {
				if err := a.execute(request, out); err != nil {
					return err
				}
			}
			return nil
		}

		if *all {
			return a.forEachNode(out, execute)
		}
		return execute(a, "", out)
	}
}

func reloadConfigCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	execute := allNodesFlag(f, a)
	return func(_ context.Context, c *command.Invocation) error { return execute(c.Out, adminReload) }
}
