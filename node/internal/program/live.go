package program

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/pflag"

	"headroom/node/server"
	"headroom/workloads/command"
)

// reloadableKeys are the settings that can change while a node runs.
var reloadableKeys = []string{"log-level", "migrate-rate", "migrate-fill-delay", "memory-limit", "evict-used", "compression"}

// The admin commands that the program adds to those of package server. adminSet takes a settingChange as JSON.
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

	mu        sync.Mutex        // guards all below
	initial   server.Config     // the configuration from the file and the flags at startup
	current   server.Config     // the current configuration, including runtime overrides
	overrides map[string]string // the runtime overrides as text
}

func newLiveConfig(g *configSource, cfg server.Config, level slog.Level) *liveConfig {
	l := &liveConfig{source: g, logLevel: new(slog.LevelVar), initial: cfg, current: cfg, overrides: map[string]string{}}
	l.logLevel.Set(level)
	return l
}

// handleAdmin handles set and reload. It has the signature of server.Config.Admin.
func (l *liveConfig) handleAdmin(n *server.Node, name, argument string) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := server.Outcome{Node: n.ID().String()}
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
func (l *liveConfig) applyChange(n *server.Node, c *settingChange) (string, error) {
	if !slices.Contains(reloadableKeys, c.Key) {
		return "", fmt.Errorf("%s cannot be changed at runtime (only %s can): change it in the configuration file and restart",
			c.Key, strings.Join(reloadableKeys, ", "))
	}
	next := l.current
	set := maps.Clone(l.overrides)
	name := c.Key
	level := l.logLevel.Level()
	var err error
	switch {
	case c.Key == "log-level":
		level, err = parseLogLevel(c.Value)
	case namespaceSettings.find(c.Key) != nil:
		next.Namespaces = slices.Clone(next.Namespaces)
		if len(next.Namespaces) == 0 {
			next.Namespaces = []server.NamespaceConfig{{Name: "default"}}
		}
		found := false
		for i := range next.Namespaces {
			if ns := &next.Namespaces[i]; c.Namespace == "" || c.Namespace == ns.Name {
				found = true
				err = errors.Join(err, namespaceSettings.set(ns, c.Key, c.Value))
			}
		}
		if !found {
			err = fmt.Errorf("there is no namespace %q", c.Namespace)
		}
		if c.Namespace != "" {
			name = c.Namespace + "." + c.Key
		} else { // a value for all namespaces replaces their individual overrides
			maps.DeleteFunc(set, func(k, _ string) bool { return strings.HasSuffix(k, "."+c.Key) })
		}
	default:
		err = nodeSettings.set(&next, c.Key, c.Value)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", c.Key, err)
	}
	set[name] = c.Value
	if err := n.Apply(next, set); err != nil {
		return "", err
	}
	l.logLevel.Set(level)
	l.current, l.overrides = next, set
	return fmt.Sprintf("set %s to %s until it restarts", name, c.Value), nil
}

// reload rereads the configuration file and discards the runtime overrides.
func (l *liveConfig) reload(n *server.Node) (string, error) {
	cfg, level, err := l.source.buildConfig()
	if err != nil {
		return "", err
	}
	if err := n.Apply(cfg, nil); err != nil {
		return "", err
	}
	done := "reloaded its configuration"
	if !reflect.DeepEqual(withoutLiveSettings(cfg), withoutLiveSettings(l.initial)) {
		done += fmt.Sprintf("; changes to keys other than %s need a restart", strings.Join(reloadableKeys, ", "))
	}
	l.logLevel.Set(level)
	l.current, l.overrides = cfg, map[string]string{}
	return done, nil
}

// withoutLiveSettings returns cfg without the settings that can change at runtime.
func withoutLiveSettings(cfg server.Config) server.Config {
	cfg.MigrateRate, cfg.MigrateFillDelay = 0, 0
	cfg.Namespaces = slices.Clone(cfg.Namespaces)
	for i := range cfg.Namespaces {
		ns := &cfg.Namespaces[i]
		ns.MemoryLimit, ns.EvictUsed, ns.Compression = 0, 0, false
	}
	return cfg
}

// allNodesFlag adds the flag --all. The returned function executes an admin command on one node or, with the flag, on
// every member.
func allNodesFlag(f *pflag.FlagSet, a *adminFlags) func(request string, out io.Writer) error {
	all := f.Bool("all", false, "apply to all nodes of the cluster")
	return func(request string, out io.Writer) error {
		if !*all {
			return a.execute(request, out)
		}
		return a.executeOnAll(request, out)
	}
}

// executeOnAll executes an admin command on every member. The error names the members on which it failed.
func (a *adminFlags) executeOnAll(request string, out io.Writer) error {
	return a.forEachMember(func(string) error { return a.execute(request, out) })
}

// forEachMember points a at each member of the cluster in turn, and calls f with the member's name.
func (a *adminFlags) forEachMember(f func(node string) error) error {
	var s server.Status
	if err := a.SendCommand(server.AdminStatus, &s); err != nil {
		return err
	}
	if len(s.Members) == 0 { // the node has no View yet
		return f(s.Node)
	}
	var errs []error
	for _, m := range s.Members {
		a.Addr = m.Addr
		if err := f(m.Node); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", m.Node, err))
		}
	}
	return errors.Join(errs...)
}

func setConfigCommand(f *pflag.FlagSet) command.Run {
	a := newAdminFlags(f)
	namespace := f.String("namespace", "", "`NAME` of the namespace to change (default: all)")
	execute := allNodesFlag(f, a)
	return func(_ context.Context, c *command.Call) error {
		for _, arg := range c.Args {
			key, value, ok := strings.Cut(arg, "=")
			if !ok {
				return command.Usagef("%q: expected KEY=VALUE", arg)
			}
			b, err := json.Marshal(settingChange{Namespace: *namespace, Key: key, Value: value})
			if err != nil {
				return err
			}
			if err := execute(adminSet+" "+string(b), c.Out); err != nil {
				return err
			}
		}
		return nil
	}
}

func reloadConfigCommand(f *pflag.FlagSet) command.Run {
	a := newAdminFlags(f)
	execute := allNodesFlag(f, a)
	return func(_ context.Context, c *command.Call) error { return execute(adminReload, c.Out) }
}
