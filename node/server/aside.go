package server

import (
	"errors"
	"strings"

	"headroom/node/internal/member"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// The arguments of AdminResolve that precede the namespace.
const (
	ResolveMerge = "merge"
	ResolveDrop  = "drop"
)

// StatusSetAside describes the replicas that a member keeps out of service, because they are too old
// to merge and may hold the only copy of some records.
type StatusSetAside struct {
	Node       string `json:"node"`
	Addr       string `json:"addr"`
	Partitions int    `json:"partitions"`
	Records    int64  `json:"records,omitempty"` // reported only by the member itself
}

// Advice tells an operator how to merge or drop the replicas.
func (a *StatusSetAside) Advice(namespace string) string {
	return member.SetAsideAdvice(namespace, a.Addr)
}

// replicasSetAside counts the replicas that all members have set aside.
func (s *StatusNamespace) replicasSetAside() (count int) {
	for _, a := range s.SetAside {
		count += a.Partitions
	}
	return count
}

// statusSetAside lists the members that have set replicas of the namespace aside.
func (n *Node) statusSetAside(ns *namespace, c *viewplan.Namespace) (list []StatusSetAside) {
	for i, count := range c.Plan.SetAside.Replicas {
		if count == 0 {
			continue
		}
		m := c.View.Members[i]
		a := StatusSetAside{Node: m.Node.String(), Addr: m.Addr, Partitions: count}
		if m.Node == n.id {
			a.Records = ns.SetAsideRecords()
		}
		list = append(list, a)
	}
	return list
}

// resolveSetAside handles AdminResolve.
func (n *Node) resolveSetAside(argument string) Outcome {
	switch action, name, _ := strings.Cut(argument, " "); action {
	case ResolveMerge:
		return n.newOutcome(n.core.ResolveSetAside(name, partition.Merge))
	case ResolveDrop:
		return n.newOutcome(n.core.ResolveSetAside(name, partition.Drop))
	}
	return n.newOutcome("", errors.New("resolve needs either merge or drop"))
}
