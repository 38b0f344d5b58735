package sim

import (
	"log/slog"

	"headroom/node/client/route"
	"headroom/node/internal/member"
	"headroom/node/storage"
)

// configChanges holds an operator's changes to the nodes' configuration files.
type configChanges struct {
	removedNamespaces map[nodeNamespace]bool // namespaces that a node does not have from its next start on
	rfOverrides       map[nodeNamespace]int  // replication factors that differ from NamespaceConfig.RF
	// editNamespace, if set, changes the settings of a namespace whenever a node starts.
	editNamespace func(n *Node, c *member.NamespaceConfig)
	// converts means that the AP namespaces become strong during the run. NamespaceConfig.Available is cleared once the clients know it.
	converts bool
}

// nodeFilesNamespaceIndex is the pseudo namespace index under which DataPlane.stateDirs keeps the files that belong to
// no namespace.
const nodeFilesNamespaceIndex = -1

// SetHasNamespace adds a namespace to the configuration of a node, or removes it. It takes effect
// at the node's next start. The devices of a removed namespace stay as they are.
func (d *DataPlane) SetHasNamespace(n *Node, nsIndex int, has bool) {
	if d.removedNamespaces == nil {
		d.removedNamespaces = map[nodeNamespace]bool{}
	}
	d.removedNamespaces[nodeNamespace{n.ID, nsIndex}] = !has
}

// SetRF changes the replication factor in the configuration of a node.
func (d *DataPlane) SetRF(n *Node, nsIndex, rf int) {
	if d.rfOverrides == nil {
		d.rfOverrides = map[nodeNamespace]int{}
	}
	d.rfOverrides[nodeNamespace{n.ID, nsIndex}] = rf
}

// placeholderNamespace returns a stand-in for a namespace that a process does not have, so that the checks need
// no special case. The stand-in belongs to a member that never joins the cluster, so it is empty and serves
// nothing.
func placeholderNamespace(p *process, index int) *namespace {
	s := &namespace{p: p, id: index}
	s.store, _ = storage.Open(storage.Config{}) // cannot fail without devices
	idle := member.New(member.Config{
		Node: p.n.ID,
		Inc:  p.inc,
		Host: p,
		Rand: p.n.newRand,
		Log:  slog.New(slog.DiscardHandler),
	})
	// Open cannot fail, because the namespace has no files.
	s.Namespace, _ = idle.OpenNamespace(member.NamespaceConfig{Name: namespaceName(index), RF: 1, Store: s.store, Shards: 1})
	return s
}

// namespaceIndex returns the index of a namespace in the client's map, or -1.
func (c *Client) namespaceIndex(nsIndex int) int {
	m, name := c.partitionMaps.Map(), namespaceName(nsIndex)
	for i := 0; m != nil && i < len(m.Namespaces); i++ {
		if m.Namespaces[i].Name == name {
			return i
		}
	}
	return -1
}

// servesNamespace reports whether requests for a namespace can be sent on l, which may be nil.
func (l *clientLink) servesNamespace(nsIndex int) bool {
	if l == nil || l.dead {
		return false
	}
	i := l.c.namespaceIndex(nsIndex)
	return i >= 0 && i < len(l.namespaceNumbers) && l.namespaceNumbers[i] != route.NoNamespaceNumber
}
