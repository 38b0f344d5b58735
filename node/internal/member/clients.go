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
	*env
	*viewState
	*namespaceTable
	records  *memberRecords
	slowness *slowness

	hasReplicaSubscribers atomic.Bool // some client has subscribed to wire.Replicas

	mu                 sync.Mutex     // guards all below
	conns              []framing.Conn // in order of arrival, so that simulations are deterministic
	replicaSubscribers []framing.Conn // the subset of conns that receives wire.Replicas
	mapGeneration      uint64
	currentMap         framing.Encoded // the latest map; nil before the first View
	numberingEpoch     uint64          // the version of the namespace numbers in currentMap
}

// receiveHello registers a client and sends it the map.
func (cr *clientRegistry) receiveHello(c framing.Conn, s *Session, header wire.Header, payload []byte) {
	if err := wire.StatedRelease(header.ID).Check(); err != nil {
		c.Close(err)
		return
	}

	var h wire.Hello
	if err := h.Parse(payload); err != nil || h.Protocol != wire.ProtocolV1 {
		c.Close(framing.BadFrameError(err))
		return
	}

	if cr.slowness.IsExcludedAsSlow() {
		c.Close(ErrExcluded)
		return
	}

	// The last map, if there is one, still leads the client to the members.
	if cr.records.IsRemoved() {
		c.ReplyOrDrop(wire.Header{Kind: wire.KindRemoved}, new(framing.Encoded(cr.records.RemovedReason())))
	}

	cr.mu.Lock()
	if !slices.Contains(cr.conns, c) {
		cr.conns = append(cr.conns, c)
		s.numberingEpoch = cr.numberingEpoch
	}
	subscribes := header.Flags&wire.FlagReplica != 0
	if subscribes && !slices.Contains(cr.replicaSubscribers, c) {
		cr.replicaSubscribers = append(cr.replicaSubscribers, c)
		cr.hasReplicaSubscribers.Store(true)
	}
	current := cr.currentMap
	cr.mu.Unlock()

	if current != nil {
		c.ReplyOrDrop(partitionMapHeader, &current)
	}
	if subscribes {
		cr.pushReplicaList(c)
	}
}

// ErrExcluded is the reason for closing the clients' connections while Node.IsExcludedAsSlow. The node's map may be of a View
// that it formed alone, and a client that follows it asks its seeds again only when it has no connection.
var ErrExcluded = errors.New("this node is excluded from its cluster because it is too slow")

// disconnectClients closes the connections of all clients.
func (cr *clientRegistry) disconnectClients(reason error) {
	cr.mu.Lock()
	conns := slices.Clone(cr.conns)
	cr.mu.Unlock()
	for _, c := range conns {
		c.Close(reason)
	}
}

// ClientDisconnected forgets a client's connection.
func (cr *clientRegistry) ClientDisconnected(c framing.Conn) {
	cr.mu.Lock()
	if i := slices.Index(cr.conns, c); i >= 0 {
		cr.conns = slices.Delete(cr.conns, i, i+1)
	}
	cr.replicaSubscribers = slices.DeleteFunc(cr.replicaSubscribers, func(o framing.Conn) bool { return o == c })
	cr.hasReplicaSubscribers.Store(len(cr.replicaSubscribers) > 0)
	cr.mu.Unlock()
}

// PushMap sends the current partition map to every client. The Host calls it in response to
// Host.PushMap: immediately if that call was urgent, otherwise after at least MapPushDelay. It returns the bytes sent.
func (cr *clientRegistry) PushMap() (bytes int) {
	numbering := cr.numbering.Load()
	m := cr.buildMap(numbering)
	if m == nil {
		return 0
	}
	cr.mu.Lock()
	cr.mapGeneration++
	m.Generation = cr.mapGeneration
	current := framing.Encoded(m.Append(nil))
	cr.currentMap, cr.numberingEpoch = current, numbering.epoch
	conns, subscribers := slices.Clone(cr.conns), slices.Clone(cr.replicaSubscribers)
	cr.mu.Unlock()
	for _, c := range conns {
		c.ReplyOrDrop(partitionMapHeader, &current) // a client with a full buffer misses this map and gets the next
	}
	cr.pushReplicaList(subscribers...)
	return len(current) * len(conns)
}

// buildMap returns the partition map for the View of numbering. It returns nil before the first View, and while the
// next View is being installed.
func (cr *clientRegistry) buildMap(numbering *namespaceNumbering) *wire.Map {
	if numbering == nil || numbering.View.Key != cr.view.Load().Key {
		return nil
	}
	m := &wire.Map{View: numbering.View.Key, Cluster: cr.cfg.Cluster, Members: make([]wire.MapMember, len(numbering.View.Members))}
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
