package daemon

import "headroom/node/status"

import "headroom/node/internal/protocol/viewplan"

// The arguments of AdminResolve that precede the namespace.
const (
	ResolveMerge = "merge"
	ResolveDrop  = "drop"
)

// replicasSetAside counts the replicas that all members have set aside.
func replicasSetAside(s *status.Namespace) (count int) {
	for _, a := range s.SetAside {
		count += a.Partitions
	}
	return count
}

// statusSetAside lists the members that have set replicas of the namespace aside.
func (ns *namespace) statusSetAside(c *viewplan.Namespace) (list []status.SetAside) {
	for i, count := range c.Plan.SetAside.Replicas {
		if count == 0 {
			continue
		}
		m := c.View.Members[i]
		a := status.SetAside{Node: m.Node.String(), Addr: m.Addr, Partitions: count}
		if m.Node == ns.core.ID() {
			a.Records = ns.SetAsideRecords()
		}
		list = append(list, a)
	}
	return list
}
