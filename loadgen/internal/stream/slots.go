package stream

import (
	"net"
	"slices"

	"headroom/loadgen/target"
	"headroom/node/record"
)

// NumSlots is the number of hash slots of a Redis Cluster.
const NumSlots = record.RedisSlots

// SlotMap maps hash slots to primaries. It is immutable.
type SlotMap struct {
	Nodes []string        // host:port of the masters
	Owner [NumSlots]int16 // an index into Nodes, or -1 if the slot has no owner
	// ReadReplicas lists the replicas of each of Nodes. It may be nil without Spec.FindReplicas.
	ReadReplicas [][]string
	// The remaining fields are empty unless the map comes from CLUSTER SLOTS.
	Replicas  []string          // host:port
	IDs       []string          // node IDs of the masters
	Hostnames map[string]string // announced host names, by host:port
}

// Node returns the address of a slot's owner, or "" if it has none.
func (m *SlotMap) Node(slot uint16) string {
	if at := m.Owner[slot]; at >= 0 {
		return m.Nodes[at]
	}
	return ""
}

// serverFor returns the server for a slot's requests. If the map has a gap there, any node can name the owner, or report
// that the slot has none.
func (m *SlotMap) serverFor(slot uint16) string { return m.Nodes[max(m.Owner[slot], 0)] }

// serversUnderLoad returns the addresses of the primaries and, if replicas is set, of their replicas.
func (m *SlotMap) serversUnderLoad(replicas bool) []string {
	if !replicas {
		return m.Nodes
	}
	return slices.Concat(m.Nodes, slices.Concat(m.ReadReplicas...))
}

// replicasOf returns the replicas that can serve the reads of a slot.
func (m *SlotMap) replicasOf(slot uint16) []string {
	if at := int(m.Owner[slot]); at >= 0 && at < len(m.ReadReplicas) {
		return m.ReadReplicas[at]
	}
	return nil
}

// FillMissingHost returns addr. If its host is empty or "?", the host of the address from is substituted.
func FillMissingHost(addr, from string) string {
	host, port, err := net.SplitHostPort(addr)
	isMissing := host == "" || host == "?"
	if err != nil || !isMissing {
		return addr
	}
	host, _, _ = net.SplitHostPort(from)
	return net.JoinHostPort(host, port)
}

// SlotOf returns the slot of the key that an operation addresses. The key of a command operation already
// is its slot.
func SlotOf(k target.KeySpace, kind target.Kind, key uint64) uint16 {
	if kind.IsCommand() {
		return uint16(key)
	}
	var buf [96]byte
	return record.RedisSlot(k.AppendName(buf[:0], key, kind))
}
