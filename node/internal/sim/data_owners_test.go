package sim

import (
	"headroom/node/cluster"
	"headroom/node/lineage"
	"headroom/node/partition"
)

// owners prints the number of masters and replicas on each node, and how many partitions have two
// replicas in one rack.
func (s *dataScript) owners() {
	for _, n := range s.d.World.Nodes {
		if !n.Up {
			continue
		}
		a := n.proc
		masters, copies := 0, 0
		a.namespaces[0].WithReplicaStates(func(r *partition.Report) {
			for pid, c := range r.Replicas {
				if m, ok := a.namespaces[0].Routes.Master(pid); ok && a.view().Members[m].Node == n.ID {
					masters++
				}
				if c.State != lineage.None {
					copies++
				}
			}
		})
		s.log("node%d masters %d, holds %d", n.ID, masters, copies)
	}
	for _, n := range s.d.World.Nodes {
		if n.Up {
			s.log("%d partitions have two copies in one rack", shareRack(n.proc))
			return
		}
	}
}

func shareRack(a *process) (count int) {
	parts := &a.namespaces[0].CommittedPlan().Plan.Partitions
	for pid := range parts {
		seen := map[cluster.RackID]bool{}
		for _, m := range parts[pid].Replicas {
			r := a.view().Members[m].Rack
			if r != 0 && seen[r] {
				count++
				break
			}
			seen[r] = true
		}
	}
	return count
}
