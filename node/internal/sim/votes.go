package sim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/roster"
)

// votesOf names the directory in which a node keeps its votes for a namespace.
type votesOf struct {
	node  cluster.NodeID
	space int
}

// votesDir is that directory as the next process finds it: without what the last one
// had not synced.
func (d *Data) votesDir(n *Node, space int) disk.Dir {
	at := votesOf{n.ID, space}
	dir := faulty.NewDir()
	if old := d.votes[at]; old != nil {
		dir = old.Crashed(func() bool { return d.rand.IntN(2) == 0 })
	}
	d.votes[at] = dir
	return dir
}

// strong reports whether a key is in a strong namespace; nil: a batch or scan, no.
func (d *Data) strong(k *key) bool { return k != nil && d.cfg.Spaces[k.space].Strong }

// found does what an operator does with new strong namespaces: it names those who
// vote, which are all nodes.
func (d *Data) found() error {
	for i := range d.cfg.Spaces {
		if !d.cfg.Spaces[i].Strong {
			continue
		}
		if err := d.Await("one View of all nodes", 10*time.Second, d.W.OneView); err != nil {
			return err
		}
		var all []cluster.NodeID
		for _, n := range d.W.Nodes {
			all = append(all, n.ID)
		}
		d.setRoster(i, all...)
	}
	return d.W.Err
}

func votersOf(voters []roster.Voter) (list []cluster.NodeID) {
	for _, v := range voters {
		list = append(list, v.Node)
	}
	return list
}

// setRoster is an operator's command.
func (d *Data) setRoster(space int, nodes ...cluster.NodeID) {
	principal := d.W.Node(d.W.Nodes[0].View().Principal())
	if _, err := principal.proc.core.SetRoster(spaceName(space), member.RosterChange{Nodes: nodes}); err != nil {
		d.W.fail("no roster: %v", err)
	}
	principal.turn()
	principal.plan()
}
