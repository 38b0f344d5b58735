package sim

import (
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/roster"
)

// nodeNamespace identifies one namespace of one node.
type nodeNamespace struct {
	node           cluster.NodeID
	namespaceIndex int
}

// reopenStateDir returns the directory of a namespace's roster state, or of the node's own files,
// as the next process finds it. Unsynced changes of the last process may be lost.
func (d *DataPlane) reopenStateDir(n *Node, nsIndex int) disk.Dir {
	at := nodeNamespace{n.ID, nsIndex}
	dir := faulty.NewDir()
	if old := d.stateDirs[at]; old != nil {
		dir = old.CloneAfterCrash(func() bool { return d.rand.IntN(2) == 0 })
	}
	d.stateDirs[at] = dir
	return dir
}

// isStrong reports whether a key's namespace has strong consistency. It returns false if k is nil, as in a
// batch or scan.
func (d *DataPlane) isStrong(k *testKey) bool {
	return k != nil && !d.cfg.Namespaces[k.namespaceIndex].Available
}

func voterIDs(voters []roster.Voter) (list []cluster.NodeID) {
	for _, v := range voters {
		list = append(list, v.Node)
	}
	return list
}

// setRoster runs the admin command that sets a roster.
func (d *DataPlane) setRoster(nsIndex int, nodes ...cluster.NodeID) {
	principal := d.World.Node(d.World.Nodes[0].View().Principal())
	if _, err := principal.proc.core.SetRoster(namespaceName(nsIndex), quorum.RosterChange{Nodes: nodes}); err != nil {
		d.World.fail("cannot set the roster: %v", err)
	}
	principal.runControlTurn()
	principal.scheduleTick()
}
