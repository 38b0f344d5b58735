package daemon

import (
	"fmt"
	"headroom/node/status"
	"log/slog"
	"os"
	"path/filepath"
)

// validateStrong rejects settings that would break the guarantees of strong consistency.
func (n *NamespaceConfig) validateStrong() error {
	if !n.Strong {
		if n.Leased {
			return fmt.Errorf("namespace %q: reads: leased requires consistency: strong; remove it", n.Name)
		}
		return nil
	}
	conflict := func(what string) error {
		return fmt.Errorf("namespace %q: consistency: strong is incompatible with %s", n.Name, what)
	}
	switch {
	case n.CommitMaster:
		return conflict("commit: master, which acknowledges writes that only one node has: remove it")
	case n.MissingFresh:
		return conflict("missing-copies: fresh, which accepts data loss automatically: remove it, and use `headroom-node revive` when needed")
	case n.EvictLRU:
		return conflict("evict-policy lru, which removes acknowledged writes: remove it, and give records a TTL instead")
	case n.EvictUsed != 0:
		return conflict("evict-used, which removes acknowledged writes: remove it, and give records a TTL instead")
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
			return fmt.Errorf("namespace %q has strong consistency, but the configuration says available: set consistency: strong. "+
				"It cannot go back: copy the records to another namespace with `headroom-node backup` and `restore`, or, to discard them, remove %s",
				ns.Name, filepath.Join(c.DataDir, votesFileName(ns.Name)))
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

// warnIfStrongNotDurable warns if a strong-consistency namespace is configured so that a crash can lose
// writes.
func (c *Config) warnIfStrongNotDurable(log *slog.Logger) {
	for i := range c.Namespaces {
		if ns := &c.Namespaces[i]; ns.Strong && !ns.CommitToDevice {
			log.Warn("this strong-consistency namespace loses acknowledged writes if all replicas crash at once; commit-to-device: true prevents that",
				"namespace", ns.Name)
		}
	}
}
