package member

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"headroom/node/internal/member/quorum"
	"headroom/node/partition"
)

// namespaceTable holds a node's namespaces, and finds them by ID, by name, or by the number that clients use (numbering.go).
type namespaceTable struct {
	namespaces []*Namespace                       // indexed by Namespace.ID; immutable after Join
	numbering  atomic.Pointer[namespaceNumbering] // nil before the first View
}

// Namespaces returns the namespaces in the order in which they were opened.
func (nt *namespaceTable) Namespaces() []*Namespace { return nt.namespaces }

func (nt *namespaceTable) namespaceByName(name string) (*Namespace, error) {
	for _, ns := range nt.namespaces {
		if ns.cfg.Name == name {
			return ns, nil
		}
	}
	return nil, fmt.Errorf("unknown namespace %q; this node has %s", name, strings.Join(nt.namespaceNames(), ", "))
}

// namespaceNames returns the names of this node's namespaces, in the order of their IDs.
func (nt *namespaceTable) namespaceNames() (names []string) {
	for _, ns := range nt.namespaces {
		names = append(names, ns.cfg.Name)
	}
	return names
}

// IsEmpty reports whether this node holds neither records nor tombstones.
func (nt *namespaceTable) IsEmpty() bool {
	return !slices.ContainsFunc(nt.namespaces, func(ns *Namespace) bool {
		st := ns.store.Stats()
		return st.Records+st.Tombstones > 0 || ns.MigrationProgress().Offline > 0
	})
}

// AllDevicesFailed reports whether all devices of all namespaces have failed.
func (nt *namespaceTable) AllDevicesFailed() bool {
	return len(nt.namespaces) > 0 && !slices.ContainsFunc(nt.namespaces, func(ns *Namespace) bool { return !ns.IsWithoutDevice() })
}

// Revive accepts the loss of the missing data of a namespace's unavailable partitions. Each
// restarts from the most complete remaining replica, or empty if there is none. This cannot be
// undone, but a node that returns later still merges its records or sets them aside.
//
// Revive returns a description of the action for the operator. On a node that is not the principal,
// the error is a *NotPrincipalError.
func (nt *namespaceTable) Revive(name string) (string, error) {
	ns, err := nt.namespaceByName(name)
	if err != nil {
		return "", err
	}
	return ns.revive()
}

// DataLossIfRevived returns the data of a strong-consistency namespace that Revive would lose. On a node that is not
// the principal, the error is a *NotPrincipalError.
func (nt *namespaceTable) DataLossIfRevived(name string) (partition.Loss, error) {
	ns, err := nt.namespaceByName(name)
	if err != nil {
		return partition.Loss{}, err
	}
	return ns.dataLossIfRevived()
}

// SetRoster starts a roster change and returns a description of it, or rejects it. The next View
// applies the change, with a majority of both the old and the new voters. Namespace.QuorumStatus reports the
// outcome. On a node that is not the principal, the error is a *NotPrincipalError.
func (nt *namespaceTable) SetRoster(name string, c quorum.RosterChange) (string, error) {
	ns, err := nt.namespaceByName(name)
	if err != nil {
		return "", err
	}
	return ns.setRoster(c)
}

// ResolveSetAside merges or drops the replicas of a namespace that this node has set aside. It returns a description
// of the action for the operator.
func (nt *namespaceTable) ResolveSetAside(name string, d partition.Disposal) (string, error) {
	ns, err := nt.namespaceByName(name)
	if err != nil {
		return "", err
	}
	return ns.resolveSetAside(d)
}
