package member

import (
	"errors"
	"math"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/record"
	"headroom/node/wire"
)

// Frames identify a namespace by a one-byte number, and members may have different sets of namespaces.
//
// Between nodes, the number is the receiver's Namespace.ID, which the sender learns from the receiver's report.
// These frames carry the key of their View, so the receiver ignores them if it has restarted. Forwarded
// requests carry a hash of the namespace's name instead of the View key (forward.go).
//
// Clients use the positions in the partition map. All members of a View send the same positions, and a
// namespace keeps its position when others are added or removed. So a request that was encoded for an earlier map
// stays correct. A number is reassigned only after all 32 have been used, or when two merging clusters have used
// it for different namespaces. A connection that uses such a number is closed.

// noNamespaceID is an ID that no namespace has.
const noNamespaceID = math.MaxUint8

// idOnPeer returns the Namespace.ID of this namespace on another member of its View.
func (ns *Namespace) idOnPeer(peer cluster.NodeID) (id uint8, ok bool) {
	committed := ns.plan.Load()
	if committed == nil {
		return 0, false
	}
	i := committed.View.Index(peer)
	if i < 0 {
		return 0, false
	}
	if planted.Is(planted.NamespaceByPosition) {
		return ns.id, true
	}
	return committed.IDs[i], true
}

// releaseOf returns the release of a member of the namespace's View, or wire.UnsupportedRelease for another node.
func (ns *Namespace) releaseOf(peer cluster.NodeID) wire.Release {
	committed := ns.plan.Load()
	if committed == nil {
		return wire.UnsupportedRelease
	}
	i := committed.View.Index(peer)
	if i < 0 {
		return wire.UnsupportedRelease
	}
	return committed.Releases[i]
}

// readsShortForms reports whether peer is a member whose release reads the messages of wire.ShortFormsRelease.
func (ns *Namespace) readsShortForms(peer cluster.NodeID) bool {
	return ns.releaseOf(peer) >= wire.ShortFormsRelease
}

// readsBody returns false for a record that peer's release cannot read. Such a record exists only if the peer has joined
// a cluster that was already upgraded.
func (ns *Namespace) readsBody(peer cluster.NodeID, body []byte) bool {
	return len(body) <= record.MaxSizeOfRelease10 || ns.releaseOf(peer) >= wire.LargeRecordsRelease
}

// namespaceNumbering maps the namespace numbers that clients use to namespaces, for one View. It is
// immutable.
type namespaceNumbering struct {
	*viewplan.Cluster
	epoch           uint64                         // counts the Views of this process
	namespaces      [wire.MaxNamespaces]*Namespace // indexed by number; nil if this node lacks the namespace
	lastNames       [wire.MaxNamespaces]string     // the last name that each number had in this process
	reassignedEpoch [wire.MaxNamespaces]uint64     // the epoch in which the number was reassigned; zero if never
}

// installNamespaceNumbers publishes the namespace numbers of a View for use by clients.
func (nt *namespaceTable) installNamespaceNumbers(plans *viewplan.Cluster) {
	next := &namespaceNumbering{Cluster: plans, epoch: 1}
	if last := nt.numbering.Load(); last != nil {
		next.epoch = last.epoch + 1
		next.lastNames = last.lastNames
		next.reassignedEpoch = last.reassignedEpoch
	}

	for number, name := range plans.NamesByNumber {
		if name == "" {
			continue
		}
		if next.lastNames[number] != "" && next.lastNames[number] != name {
			next.reassignedEpoch[number] = next.epoch
		}
		next.lastNames[number] = name
		next.namespaces[number], _ = nt.namespaceByName(name) // nil if this node does not have it
	}
	nt.numbering.Store(next)
}

// HasPartitionMap reports whether the node has assigned the partitions of its first View, which happens a moment after
// View returns that View.
func (nt *namespaceTable) HasPartitionMap() bool { return nt.numbering.Load() != nil }

// ErrRenumbered is the reason for closing a client's connection on which a number could refer to
// two namespaces. The client reconnects and gets the current map.
var ErrRenumbered = errors.New("the namespaces have been renumbered; connect again")

// startsWithNamespace reports whether a client's frame begins with the number of a namespace.
func startsWithNamespace(k wire.Kind) bool {
	return (k >= wire.KindGet && k <= wire.KindBatchPut) || k == wire.KindScan || isXDRKind(k)
}

func isXDRKind(k wire.Kind) bool {
	return k == wire.KindShip || k == wire.KindSums || k == wire.KindOffer
}

// translateNamespaceNumber replaces the client's number at the start of payload by the Namespace.ID, or by
// noNamespaceID. It returns false if it has responded to the frame or closed the connection instead.
func (nt *namespaceTable) translateNamespaceNumber(c framing.Conn, s *Session, h wire.Header, payload []byte) bool {
	numbering, number := nt.numbering.Load(), int(payload[0])
	var retryStatus wire.Status
	payload[0] = noNamespaceID
	switch {
	case numbering == nil:
		retryStatus = wire.StatusUnavailable
	case number >= len(numbering.NamesByNumber): // the number is unknown
		return true
	case numbering.reassignedEpoch[number] > s.numberingEpoch:
		c.Close(ErrRenumbered)
		return false
	case numbering.namespaces[number] != nil:
		payload[0] = numbering.namespaces[number].id
		return true
	case numbering.Namespaces[numbering.NamesByNumber[number]] != nil:
		retryStatus = wire.StatusNotMaster // other members have the namespace
	default: // no member has it
		return true
	}

	if isXDRKind(h.Kind) { // an XDR frame cannot be answered with a KindReply
		return true
	}
	c.Reply(wire.Header{Kind: wire.KindReply, ID: h.ID}, &wire.Reply{Status: retryStatus})
	return false
}
