package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"headroom/node/status"
)

// lossySetting is a setting that can lose an acknowledged write, which strong consistency rules out.
type lossySetting struct{ name, problem string }

// lossySetting returns the namespace's first such setting, or the zero value.
func (n *NamespaceConfig) lossySetting() lossySetting {
	const evicts = "removes acknowledged writes: remove it, and give records a TTL instead"
	switch {
	case n.CommitMaster:
		return lossySetting{"commit: master", "acknowledges writes that only one node has: remove it"}
	case n.MissingFresh:
		return lossySetting{"missing-copies: fresh", "accepts data loss automatically: remove it, and use `headroom-node revive` when needed"}
	case n.EvictLRU:
		return lossySetting{"evict-policy lru", evicts}
	case n.EvictUsed != 0:
		return lossySetting{"evict-used", evicts}
	}
	return lossySetting{}
}

// whyAvailable names the setting that selects or implies AP mode for a namespace. If there is none, it returns "", and the
// namespace has strong consistency.
func (c *Config) whyAvailable(n *NamespaceConfig) string {
	includes := func(names []string) bool { return len(names) == 0 || slices.Contains(names, n.Name) }
	isShipped := slices.ContainsFunc(c.Links, func(l LinkConfig) bool { return includes(l.Namespaces) })
	isAccepted := slices.ContainsFunc(c.Accepts, func(a AcceptConfig) bool { return includes(a.Namespaces) })
	switch {
	case n.Available:
		return "consistency: available"
	case isShipped:
		return "xdr"
	case isAccepted:
		return "xdr-accept"
	case c.Number != 0 && len(c.Links)+len(c.Accepts) == 0: // XDR is being set up, or its last link was removed for a while
		return "cluster-number"
	case c.DataDir == "":
		return "a node without a data-dir"
	}
	return n.lossySetting().name
}

// validateStrong rejects settings that would break the guarantees of strong consistency.
func (n *NamespaceConfig) validateStrong() error {
	switch lossy := n.lossySetting(); {
	case n.Strong && n.Available:
		return fmt.Errorf("namespace %q: Strong and Available exclude each other", n.Name)
	case n.Strong && lossy.name != "":
		return fmt.Errorf("namespace %q: consistency: strong is incompatible with %s, which %s", n.Name, lossy.name, lossy.problem)
	case !n.Strong && n.Leased:
		return fmt.Errorf("namespace %q: reads: leased requires consistency: strong; remove it", n.Name)
	}
	return nil
}

// votesFileName returns the name of the file in data-dir that marks a namespace as strongly
// consistent.
func votesFileName(namespace string) string { return namespace + ".votes" }

// hasVotes reports whether data-dir has the votes file of a namespace.
func (c *Config) hasVotes(namespace string) bool {
	_, err := os.Stat(filepath.Join(c.DataDir, votesFileName(namespace)))
	return c.DataDir != "" && err == nil
}

// checkConsistency rejects a change from strong consistency to AP.
func (c *Config) checkConsistency() error {
	for i := range c.Namespaces {
		if ns := &c.Namespaces[i]; !ns.Strong && c.hasVotes(ns.Name) {
			return fmt.Errorf("namespace %q has strong consistency, but %s needs AP mode: change that setting. "+
				"The namespace cannot go back: copy the records to another namespace with `headroom-node backup` and `restore`, or, to discard them, remove %s",
				ns.Name, c.whyAvailable(ns), filepath.Join(c.DataDir, votesFileName(ns.Name)))
		}
	}
	return nil
}

// statusStrong returns the status of a strong-consistency namespace, or nil for any other.
func (ns *namespace) statusStrong() *status.Strong {
	state := ns.QuorumStatus()
	if state == nil {
		return nil
	}
	s := &status.Strong{
		Open:      state.Open,
		Why:       state.Reason,
		ChangedMS: state.OpenChangedAtMS,
		Votes:     state.Votes,
		Needed:    state.VotesNeeded,
		Strangers: []status.Stranger{},
		Served:    state.ServedPartitions,
		NoCopy:    state.MasterlessPartitions,
		LossMS:    state.LossAcceptedAtMS,
		Confirmed: state.ConfirmStats.Rounds,
		ConfirmUS: uint64(state.ConfirmStats.Time.Microseconds()),
		Refused:   state.ConfirmStats.Rejected,
	}
	for _, x := range state.InvalidVoters {
		s.Strangers = append(s.Strangers, status.Stranger{Node: x.Node.String(), Why: x.Why})
	}
	if r := state.Roster; r.Exists() {
		s.Roster = &status.Roster{Number: r.Number, Casting: r.TieBreaker.String(), MastersAt: uint8(r.MasterSite), Follows: state.FollowsMembers}
		for _, n := range state.CriticalVoters {
			s.Roster.Critical = append(s.Roster.Critical, n.String())
		}
		for _, v := range r.Voters {
			s.Roster.Nodes = append(s.Roster.Nodes, v.Node.String())
		}
	}
	return s
}

// logImpliedAP names each namespace that is AP although its consistency is not set.
func (c *Config) logImpliedAP(log *slog.Logger) {
	for i := range c.Namespaces {
		if ns := &c.Namespaces[i]; !ns.Strong && !ns.Available {
			log.Info("a setting implies consistency: available, so a network partition can lose acknowledged writes",
				"namespace", ns.Name, "setting", c.whyAvailable(ns))
		}
	}
}
