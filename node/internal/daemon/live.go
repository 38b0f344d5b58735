package daemon

import (
	"fmt"
	"maps"
)

// Apply updates the running node with these settings from cfg: migrate-rate, migrate-fill-delay,
// and each namespace's memory-limit, evict-used and compression. It ignores all others. set
// lists the overrides that are not in the node's configuration file, for Status.Set.
func (n *Node) Apply(cfg Config, set map[string]string) error {
	cfg = cfg.withDefaults()

	// Check every namespace first, so that a rejected configuration changes nothing.
	next := map[string]*NamespaceConfig{}
	for i := range cfg.Namespaces {
		next[cfg.Namespaces[i].Name] = &cfg.Namespaces[i]
	}
	for _, ns := range n.namespaces {
		c := next[ns.cfg.Name]
		if c == nil {
			return fmt.Errorf("namespace %q is missing from the configuration: removing a namespace requires a restart", ns.cfg.Name)
		}
		c.Strong, c.Available = ns.cfg.Strong, ns.cfg.Available // a new setting must fit the mode in which the namespace runs
	}
	if err := cfg.Validate(); err != nil {
		return err
	}

	n.governor.fixedRate.Store(cfg.MigrateRate)
	n.core.SetFillDelay(cfg.MigrateFillDelay)
	n.limits.apply(next)

	set = maps.Clone(set)
	n.overrides.Store(&set)
	n.log.Info("settings changed", "set", fmt.Sprint(set))
	return nil
}

// currentConfig returns the namespace's configuration, including runtime changes.
func (ns *namespace) currentConfig() *NamespaceConfig {
	if c := ns.changedCfg.Load(); c != nil {
		return c
	}
	return &ns.cfg
}
