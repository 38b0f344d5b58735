package daemon

import (
	"fmt"
	"headroom/node/status"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/partition"
)

// evenMasterSpread and evenReplicaSpread are the largest differences between the nodes' master counts and replica
// counts that count as even. Racks of equal size can always achieve them.
const (
	evenMasterSpread  = 1
	evenReplicaSpread = 2
)

func balanceOf(v *cluster.View, t *partition.Table) status.Balance {
	b := t.Balance()
	s := status.Balance{MasterSpread: b.MasterSpread, CopySpread: b.ReplicaSpread}

	nodesByRack := map[cluster.RackID]int{}
	active := 0
	for _, m := range v.Members {
		if !m.Quiesced {
			nodesByRack[m.Rack]++
			active++
		}
	}

	// Each node without a rack counts as a rack of its own.
	withoutRack := nodesByRack[0]
	delete(nodesByRack, 0)
	s.Racks = len(nodesByRack) + withoutRack
	smallest, largest := active, 0 // rack sizes, in nodes
	if withoutRack > 0 {
		smallest, largest = 1, 1
	}

	var rackTexts []string
	for rack, n := range nodesByRack {
		smallest, largest = min(smallest, n), max(largest, n)
		rackTexts = append(rackTexts, fmt.Sprintf("%s has %d", rackText(rack), n))
	}
	slices.Sort(rackTexts)

	isUneven := s.MasterSpread > evenMasterSpread || s.CopySpread > evenReplicaSpread
	switch replicas := min(t.RF(), active); {
	case len(rackTexts) > 0 && s.Racks < replicas:
		s.Note = fmt.Sprintf("only %d racks for %d replicas, so some replicas share a rack", s.Racks, replicas)
	case smallest < largest && isUneven:
		s.Note = fmt.Sprintf("racks differ in size (%s of %d nodes), so placing replicas in distinct racks makes the load uneven",
			strings.Join(rackTexts, ", "), active)
	}
	return s
}

// rackText formats a rack with the numbers that the node's configuration uses.
func rackText(r cluster.RackID) string {
	switch {
	case r.Site() == 0:
		return fmt.Sprintf("rack %d", r.Number())
	case r.Number() == 0:
		return fmt.Sprintf("site %d", r.Site())
	}
	return fmt.Sprintf("rack %d of site %d", r.Number(), r.Site())
}
