package member

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// MapPushDelay is how long the push of a partition map is delayed during a migration. The delay batches master changes, so
// that clients get at most 50 maps a second. The map of a new View is pushed immediately.
const MapPushDelay = 20 * time.Millisecond

// partitionMapHeader is the frame header of every partition map. Its flag announces that this node responds to View
// confirmation queries from clients.
var partitionMapHeader = wire.Header{Kind: wire.KindMap, Flags: wire.FlagUnconfirmed}

// clientRegistry holds the client connections to which the partition map is pushed.
type clientRegistry struct {
	hasReplicaSubscribers atomic.Bool // some client has subscribed to wire.Replicas

	mu                 sync.Mutex     // guards all below
	conns              []framing.Conn // in order of arrival, so that simulations are deterministic
	replicaSubscribers []framing.Conn // the subset of conns that receives wire.Replicas
	mapGeneration      uint64
	currentMap         framing.Encoded // the latest map; nil before the first View
	numberingEpoch     uint64          // the version of the namespace numbers in currentMap
}

// receiveHello registers a client and sends it the map.
func (n *Node) receiveHello(c framing.Conn, s *Session, flags uint8, payload []byte) {
	var h wire.Hello
	if err := h.Parse(payload); err != nil || h.Protocol != wire.ProtocolV1 {
		c.Close(framing.BadFrameError(err))
		return
	}

	if n.IsExcludedAsSlow() {
		c.Close(ErrExcluded)
		return
	}

	// The last map, if there is one, still leads the client to the members.
	if n.IsRemoved() {
		c.ReplyOrDrop(wire.Header{Kind: wire.KindRemoved}, new(framing.Encoded(n.RemovedReason())))
	}

	n.clients.mu.Lock()
	if !slices.Contains(n.clients.conns, c) {
		n.clients.conns = append(n.clients.conns, c)
		s.numberingEpoch = n.clients.numberingEpoch
	}
	subscribes := flags&wire.FlagReplica != 0
	if subscribes && !slices.Contains(n.clients.replicaSubscribers, c) {
		n.clients.replicaSubscribers = append(n.clients.replicaSubscribers, c)
		n.clients.hasReplicaSubscribers.Store(true)
	}
	current := n.clients.currentMap
	n.clients.mu.Unlock()

	if current != nil {
		c.ReplyOrDrop(partitionMapHeader, &current)
	}
	if subscribes {
		n.pushReplicaList(c)
	}
}

// ErrExcluded is the reason for closing the clients' connections while Node.IsExcludedAsSlow. The node's map may be of a View
// that it formed alone, and a client that follows it asks its seeds again only when it has no connection.
var ErrExcluded = errors.New("this node is excluded from its cluster because it is too slow")

// disconnectClients closes the connections of all clients.
func (n *Node) disconnectClients(reason error) {
	n.clients.mu.Lock()
	conns := slices.Clone(n.clients.conns)
	n.clients.mu.Unlock()
	for _, c := range conns {
		c.Close(reason)
	}
}

// ClientDisconnected forgets a client's connection.
func (n *Node) ClientDisconnected(c framing.Conn) {
	n.clients.mu.Lock()
	if i := slices.Index(n.clients.conns, c); i >= 0 {
		n.clients.conns = slices.Delete(n.clients.conns, i, i+1)
	}
	n.clients.replicaSubscribers = slices.DeleteFunc(n.clients.replicaSubscribers, func(o framing.Conn) bool { return o == c })
	n.clients.hasReplicaSubscribers.Store(len(n.clients.replicaSubscribers) > 0)
	n.clients.mu.Unlock()
}

// PushMap sends the current partition map to every client. The Host calls it in response to
// Host.PushMap: immediately if that call was urgent, otherwise after MapPushDelay.
func (n *Node) PushMap() {
	numbering := n.numbering.Load()
	m := n.buildMap(numbering)
	if m == nil {
		return
	}
	n.clients.mu.Lock()
	n.clients.mapGeneration++
	m.Generation = n.clients.mapGeneration
	current := framing.Encoded(m.Append(nil))
	n.clients.currentMap, n.clients.numberingEpoch = current, numbering.epoch
	conns, subscribers := slices.Clone(n.clients.conns), slices.Clone(n.clients.replicaSubscribers)
	n.clients.mu.Unlock()
	for _, c := range conns {
		c.ReplyOrDrop(partitionMapHeader, &current) // a client with a full buffer misses this map and gets the next
	}
	n.pushReplicaList(subscribers...)
}

// HasPartitionMap reports whether the node has assigned the partitions of its first View, which happens a moment after
// View returns that View.
func (n *Node) HasPartitionMap() bool { return n.numbering.Load() != nil }

// buildMap returns the partition map for the View of numbering. It returns nil before the first View, and while the
// next View is being installed.
func (n *Node) buildMap(numbering *namespaceNumbering) *wire.Map {
	if numbering == nil || numbering.View.Key != n.view.Load().Key {
		return nil
	}
	m := &wire.Map{View: numbering.View.Key, Cluster: n.cfg.Cluster, Members: make([]wire.MapMember, len(numbering.View.Members))}
	for i, o := range numbering.View.Members {
		m.Members[i] = wire.MapMember{Node: o.Node, Rack: o.Rack, Addr: o.Addr}
	}

	// The map lists the namespaces by number, so only the unused numbers at the end can be left out.
	count := len(numbering.NamesByNumber)
	for count > 0 && numbering.Namespaces[numbering.NamesByNumber[count-1]] == nil {
		count--
	}
	m.Namespaces = make([]wire.MapNamespace, count)
	for i := range m.Namespaces {
		numbering.fillMapEntry(i, &m.Namespaces[i])
	}
	return m
}

// fillMapEntry fills in the partition map's entry for a namespace number. An unused number has no name and no
// masters. If this node lacks the namespace, it cannot track the migrations, so the entry lists the final
// masters. The maps from the other nodes list the acting masters.
func (n *namespaceNumbering) fillMapEntry(number int, to *wire.MapNamespace) {
	committed := n.Namespaces[n.NamesByNumber[number]]
	ns := n.namespaces[number]
	if committed != nil {
		to.Name = n.NamesByNumber[number]
		to.RF = uint8(committed.Policy.RF)
	}

	for pid := range to.Masters {
		master, hasMaster := uint16(0), false
		if ns != nil {
			master, hasMaster = ns.Routes.Master(pid)
		} else if committed != nil {
			master, hasMaster = committed.Plan.Partitions[pid].FinalMaster, committed.Plan.Partitions[pid].Available
		}

		// The plan numbers only the members that have the namespace, but the map numbers all members.
		to.Masters[pid] = wire.NoMaster
		if hasMaster && int(master) < len(committed.ClusterIndex) {
			to.Masters[pid] = committed.ClusterIndex[master]
		}
	}
}
