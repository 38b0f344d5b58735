package program

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"headroom/node/status"
	"io"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"headroom/node/internal/daemon"
	"headroom/workloads/command"
)

// stopWritesPct is the percentage of memory-limit at which writes stop.
const stopWritesPct = 90

func setConfigCommand(f *pflag.FlagSet) command.RunFunc {
	a := newAdminFlags(f)
	namespace := f.String("namespace", "", "`NAME` of the namespace to change (default: all)")
	yes := f.Bool("yes", false, "on a terminal, do not ask before a limit is lowered below the present usage")
	execute := allNodesFlag(f, a)
	return func(_ context.Context, c *command.Invocation) error {
		var changes []settingChange
		for _, arg := range c.Args {
			key, value, ok := strings.Cut(arg, "=")
			if !ok {
				return command.Usagef("%q: expected KEY=VALUE", arg)
			}
			trial := settingChange{Key: key, Value: value}
			if _, _, err := trial.applyTo(daemon.Config{}, 0); err != nil && len(c.Args) > 1 {
				// Reject the arguments here, because the node would apply the earlier settings before it rejected
				// this one.
				return fmt.Errorf("%s: %w; nothing was changed", key, err)
			}
			changes = append(changes, settingChange{Namespace: *namespace, Key: key, Value: value})
		}
		all, _ := f.GetBool("all") // allNodesFlag has defined it
		mayPrompt := !*yes && !a.json && command.IsTerminal(os.Stdin) && command.IsTerminal(c.Out)
		if mayPrompt && !a.confirmLimits(changes, all, c) {
			return errors.New("nothing was changed")
		}

		var requests []string
		for _, change := range changes {
			b, err := json.Marshal(change)
			if err != nil {
				return err
			}
			requests = append(requests, adminSet+" "+string(b))
		}
		return execute(c.Out, requests...)
	}
}

// confirmLimits asks the user if the changes would stop writes or evict records. It reports whether to go on.
func (a *adminFlags) confirmLimits(changes []settingChange, all bool, c *command.Invocation) bool {
	var warnings strings.Builder
	check := func(a *adminFlags, _ string, out io.Writer) error {
		var s status.Status
		err := a.SendCommand(daemon.AdminStatus, &s)
		for i := range s.Namespaces {
			ns := &s.Namespaces[i]
			before, after := usageAfterChanges(ns, nil), usageAfterChanges(ns, changes)
			if after > max(before, 1) {
				fmt.Fprintf(out, "%s: namespace %s would be at %.0f %% of the usage at which it evicts or stops writes\n",
					s.Node, ns.Name, 100*after)
			}
		}
		return err
	}
	if all { // errors are ignored, because applying the change reports nodes that do not respond
		_ = a.forEachNode(&warnings, check)
	} else {
		_ = check(a, "", &warnings)
	}
	if warnings.Len() == 0 {
		return true
	}

	fmt.Fprint(c.Out, warnings.String(), "Continue? [y/N] ")
	var answer string
	_, _ = fmt.Scanln(&answer) // an empty line means no
	return strings.EqualFold(answer, "y") || strings.EqualFold(answer, "yes")
}

// usageAfterChanges returns a namespace's usage after the changes, as a multiple of the usage at which it evicts or stops writes.
func usageAfterChanges(ns *status.Namespace, changes []settingChange) (load float64) {
	cfg := daemon.NamespaceConfig{MemoryLimit: ns.Limits.MemoryLimitBytes, EvictUsed: ns.Limits.EvictUsedPct}
	for _, c := range changes {
		if c.Namespace == "" || c.Namespace == ns.Name {
			_ = namespaceSettings(&cfg).set(c.Key, c.Value) // the node reports an invalid change
		}
	}
	if cfg.MemoryLimit > 0 {
		load = 100 * float64(ns.Limits.MemoryUsedBytes) / float64(cfg.MemoryLimit) / float64(cmp.Or(cfg.EvictUsed, stopWritesPct))
	}
	if cfg.EvictUsed > 0 { // eviction also reacts to device usage, which UsedPct includes
		load = max(load, ns.UsedPct/float64(cfg.EvictUsed))
	}
	return load
}
