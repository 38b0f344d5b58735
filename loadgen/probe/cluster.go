package probe

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/serverinfo"
)

// ClusterView is one node's view of its Redis Cluster. The views differ during a failover or a network partition.
type ClusterView struct {
	Nodes []ClusterNode    // nil if the node rejects CLUSTER NODES
	Info  serverinfo.Table // the reply to CLUSTER INFO; empty if the node rejects it
	Err   error            // the first of those rejections
}

// ClusterNode is a node in a ClusterView.
type ClusterNode struct {
	ID        string
	Addr      string // as the node announces it; empty if the host is unknown
	PrimaryID string // empty unless the node is a replica
	Epoch     int64  // a promoted replica gets a higher one than all other nodes

	HasSlots    bool
	HasOpenSlot bool // a slot is being migrated or imported; only the node itself shows that

	IsSelf, IsReplica bool
	IsSuspected       bool // the node of the view gets no reply from it
	HasFailed         bool // most primaries get no reply from it
	IsJoining         bool // its handshake is not complete, or it has no address
	RefusesFailover   bool // it has cluster-replica-no-failover
}

// HasUnservedSlots reports whether the node states that some slots have no working primary.
func (v *ClusterView) HasUnservedSlots() bool {
	return len(v.Info) > 0 && (v.Info["cluster_state"] != "ok" || v.Info.IntOrZero("cluster_slots_ok") < int64(stream.NumSlots))
}

// newestEpoch returns the highest epoch in the view, or -1 if the view is nil or empty.
func (v *ClusterView) newestEpoch() int64 {
	epoch := int64(-1)
	for _, n := range v.nodes() {
		epoch = max(epoch, n.Epoch)
	}
	return epoch
}

func (v *ClusterView) nodes() []ClusterNode {
	if v == nil {
		return nil
	}
	return v.Nodes
}

// ParseClusterNodes reads the reply to CLUSTER NODES. Its lines have the form
// "ID HOST:PORT@BUSPORT FLAGS PRIMARY PING PONG EPOCH LINK SLOT…".
func ParseClusterNodes(reply string) (nodes []ClusterNode) {
	const firstSlotField = 8
	for line := range strings.Lines(reply) {
		fields := strings.Fields(line)
		if len(fields) < firstSlotField {
			continue
		}

		flags := strings.Split(fields[2], ",")
		node := ClusterNode{
			ID:              fields[0],
			PrimaryID:       strings.Trim(fields[3], "-"),
			IsSelf:          slices.Contains(flags, "myself"),
			IsReplica:       slices.Contains(flags, "slave"),
			IsSuspected:     slices.Contains(flags, "fail?"),
			HasFailed:       slices.Contains(flags, "fail"),
			IsJoining:       slices.Contains(flags, "handshake") || slices.Contains(flags, "noaddr"),
			RefusesFailover: slices.Contains(flags, "nofailover"),
		}
		node.Epoch, _ = strconv.ParseInt(fields[6], 10, 64)

		addr, _, _ := strings.Cut(fields[1], "@")
		if at := strings.LastIndexByte(addr, ':'); at > 0 {
			node.Addr = net.JoinHostPort(addr[:at], addr[at+1:]) // Redis prints IPv6 without brackets
		}

		for _, slots := range fields[firstSlotField:] {
			isOpen := strings.HasPrefix(slots, "[")
			node.HasOpenSlot = node.HasOpenSlot || isOpen
			node.HasSlots = node.HasSlots || !isOpen
		}
		nodes = append(nodes, node)
	}
	return nodes
}
