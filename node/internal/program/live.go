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

// liveKeys are the settings that can change while a node runs.
var liveKeys = []string{"log-level", "migrate-rate", "migrate-fill-delay", "memory-limit", "evict-used"}

// The admin commands of this file; a change follows setCommand.
const (
	setCommand    = "set"
	reloadCommand = "reload"
)

// change is what set asks a node for.
type change struct {
	Namespace string `json:"namespace,omitempty"` // empty: all
	Key       string `json:"key"`
	Value     string `json:"value"`
}

// live holds the settings of a running node.
type live struct {
	given *given
	level *slog.LevelVar

	mu   sync.Mutex        // guards all below
	file server.Config     // as file and flags said at the start
	now  server.Config     // with what was set since
	set  map[string]string // that, as text
}

func newLive(g *given, cfg server.Config, level slog.Level) *live {
	l := &live{given: g, level: new(slog.LevelVar), file: cfg, now: cfg, set: map[string]string{}}
	l.level.Set(level)
	return l
}

// admin answers set and reload; it fits server.Config.Admin.
func (l *live) admin(n *server.Node, name, argument string) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := server.Outcome{Node: n.ID().String()}
	var err error
	switch name {
	case setCommand:
		var c change
		if err = json.Unmarshal([]byte(argument), &c); err == nil {
			o.Done, err = l.change(n, &c)
		}
	case reloadCommand:
		o.Done, err = l.reload(n)
	default:
		return nil
	}
	if err != nil {
		o.Error = err.Error()
	}
	return o
}

// change applies one setting.
func (l *live) change(n *server.Node, c *change) (string, error) {
	if !slices.Contains(liveKeys, c.Key) {
		return "", fmt.Errorf("%s cannot be changed at runtime (only %s can): change it in the configuration file and restart", c.Key, strings.Join(liveKeys, ", "))
	}
	next, set, name := l.now, maps.Clone(l.set), c.Key
	level := l.level.Level()
	var err error
	switch {
	case c.Key == "log-level":
		level, err = logLevel(c.Value)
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
		} else { // it replaces what was set for one of them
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
	l.level.Set(level)
	l.now, l.set = next, set
	return fmt.Sprintf("set %s to %s until it restarts", name, c.Value), nil
}

// reload reads the configuration file again, and forgets what was set.
func (l *live) reload(n *server.Node) (string, error) {
	cfg, level, err := l.given.configure()
	if err != nil {
		return "", err
	}
	if err := n.Apply(cfg, nil); err != nil {
		return "", err
	}
	done := "reloaded its configuration"
	if !reflect.DeepEqual(still(cfg), still(l.file)) {
		done += fmt.Sprintf("; changes to keys other than %s need a restart", strings.Join(liveKeys, ", "))
	}
	l.level.Set(level)
	l.now, l.set = cfg, map[string]string{}
	return done, nil
}

// still is the part of a configuration that cannot change while a node runs.
func still(cfg server.Config) server.Config {
	cfg.MigrateRate, cfg.MigrateFillDelay = 0, 0
	cfg.Namespaces = slices.Clone(cfg.Namespaces)
	for i := range cfg.Namespaces {
		cfg.Namespaces[i].MemoryLimit, cfg.Namespaces[i].EvictUsed = 0, 0
	}
	return cfg
}

// everywhere adds --all: to tell a command to every member.
func everywhere(f *pflag.FlagSet, a *askFlags) func(question string, out io.Writer) error {
	all := f.Bool("all", false, "apply to all nodes of the cluster")
	return func(question string, out io.Writer) error {
		if !*all {
			return a.tell(question, out)
		}
		return a.tellAll(question, out)
	}
}

// tellAll tells a command to every member. The error names those that did not hear it.
func (a *askFlags) tellAll(question string, out io.Writer) error {
	return a.forEachMember(func(string) error { return a.tell(question, out) })
}

// forEachMember points a at each member of the cluster in turn, and calls f with the member's name.
func (a *askFlags) forEachMember(f func(node string) error) error {
	var s server.Status
	if err := a.Ask(server.AdminStatus, &s); err != nil {
		return err
	}
	if len(s.Members) == 0 { // it has not found others yet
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

func setVerb(f *pflag.FlagSet) command.Run {
	a := newAskFlags(f)
	namespace := f.String("namespace", "", "`NAME` of the namespace to change (default: all)")
	tell := everywhere(f, a)
	return func(_ context.Context, c *command.Call) error {
		for _, arg := range c.Args {
			key, value, ok := strings.Cut(arg, "=")
			if !ok {
				return command.Usagef("%q: expected KEY=VALUE", arg)
			}
			b, err := json.Marshal(change{Namespace: *namespace, Key: key, Value: value})
			if err != nil {
				return err
			}
			if err := tell(setCommand+" "+string(b), c.Out); err != nil {
				return err
			}
		}
		return nil
	}
}

func reloadVerb(f *pflag.FlagSet) command.Run {
	a := newAskFlags(f)
	tell := everywhere(f, a)
	return func(_ context.Context, c *command.Call) error { return tell(reloadCommand, c.Out) }
}
