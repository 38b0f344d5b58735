package headroom

import (
	"slices"
	"sync"
	"sync/atomic"

	"headroom/loadgen/target"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// nodeCounters counts operations by node. A cluster has few nodes, so a list is faster than a map. The
// list only grows.
type nodeCounters struct {
	list atomic.Pointer[[]*nodeCounter]
	mu   sync.Mutex // held while the list grows
}

type nodeCounter struct {
	node  cluster.NodeID
	count atomic.Int64
}

func (n *nodeCounters) find(id cluster.NodeID) *nodeCounter {
	if list := n.list.Load(); list != nil {
		for _, c := range *list {
			if c.node == id {
				return c
			}
		}
	}
	return nil
}

// add counts one operation, unless id is zero.
func (n *nodeCounters) add(id cluster.NodeID) {
	if id == 0 {
		return
	}
	c := n.find(id)
	if c == nil {
		c = n.findOrAdd(id)
	}
	c.count.Add(1)
}

func (n *nodeCounters) findOrAdd(id cluster.NodeID) *nodeCounter {
	n.mu.Lock()
	defer n.mu.Unlock()
	if c := n.find(id); c != nil {
		return c
	}

	c := &nodeCounter{node: id}
	var list []*nodeCounter
	if old := n.list.Load(); old != nil {
		list = append(list, *old...)
	}
	list = append(list, c)
	n.list.Store(&list)
	return c
}

// NodeStates implements target.NodeLister, from the map that the nodes push. Scans and
// batches are not counted.
func (t *Target) NodeStates() (view string, nodes []target.NodeState) {
	m := t.client.Map()
	for i := range m.Members {
		s := target.NodeState{Name: m.Members[i].Node.String()}
		for _, client := range t.clients {
			if c := client.responses.find(m.Members[i].Node); c != nil {
				s.OpsServed += c.count.Load()
			}
		}
		nodes = append(nodes, s)
	}

	if int(t.namespaceID) < len(m.Namespaces) {
		for _, master := range m.Namespaces[t.namespaceID].Masters {
			if master != wire.NoMaster && int(master) < len(nodes) {
				nodes[master].MasterPartitions++
			}
		}
	}
	return m.View.String(), nodes
}

// Partitions implements target.RecordLocator.
func (t *Target) Partitions() int { return cluster.Partitions }

// Partition implements target.RecordLocator.
func (t *Target) Partition(key uint64) int {
	d, err := record.NewDigest(t.set, record.Int(int64(key)))
	if err != nil {
		return -1 // not expected: an invalid set name would have failed the first write
	}
	return d.Partition()
}

// Nodes implements target.RecordLocator. Nodes are ordered by their ids, ascending.
func (t *Target) Nodes() int { return len(t.client.Map().Members) }

// Node implements target.RecordLocator.
func (t *Target) Node(key uint64) int {
	m := t.client.Map()
	master, ok := t.masterOf(m, key)
	if !ok {
		return -1
	}

	rank := 0
	for i := range m.Members {
		if m.Members[i].Node < master {
			rank++
		}
	}
	return rank
}

func (t *Target) masterOf(m *wire.Map, key uint64) (_ cluster.NodeID, ok bool) {
	p := t.Partition(key)
	if p < 0 || int(t.namespaceID) >= len(m.Namespaces) || m.Namespaces[t.namespaceID].Masters[p] == wire.NoMaster {
		return 0, false
	}
	return m.Members[m.Namespaces[t.namespaceID].Masters[p]].Node, true
}

// Primaries implements target.Sharded. It uses the newest map, because a client at an isolated site gets no new one.
func (t *Target) Primaries() (names []string) {
	m := slices.MaxFunc(t.clients, func(a, b *session) int { return a.Map().View.Compare(b.Map().View) }).Map()
	for i, member := range m.Members {
		if int(t.namespaceID) < len(m.Namespaces) && slices.Contains(m.Namespaces[t.namespaceID].Masters[:], uint16(i)) {
			names = append(names, member.Node.String())
		}
	}
	return names
}

// PrimaryOf implements target.Sharded.
func (t *Target) PrimaryOf(key uint64) string {
	if master, ok := t.masterOf(t.client.Map(), key); ok {
		return master.String()
	}
	return ""
}
