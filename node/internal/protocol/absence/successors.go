package absence

import (
	"maps"
	"math"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/wire"
)

// Successors are the nodes that may have newer records than this node's replica of a partition.
//
// A node that leaves may still have Full replicas, because the cluster has too few other nodes or it did
// not wait for the fills. The other replica nodes, its successors, go on taking writes. If the node then
// starts before them, no member knows of a later view, and its replicas would serve stale data. So it
// stores the successors of each replica, and its next process reports the replica as a Subset until
// they are back.
//
// A leaving node stores the members of the write set that stay. If one of them was the partition's master and was not
// shutting down, the replica remains a Subset even when they are all back. If the file system has no space for the
// list, the node stores a summary (EncodeSummary) in space that it has reserved.
type Successors struct {
	ViewCounter uint64 // the counter of the last view in which the replica received every write
	Nodes       []cluster.NodeID
	// MasterStayed is set if one of the nodes was the master, had stored the view and was not leaving.
	// The replica then never serves by itself, even if that node comes back without its data.
	MasterStayed bool
}

// AppliesTo reports whether k is the Full replica that these nodes have succeeded, and not one of a later view.
func (s *Successors) AppliesTo(k lineage.Replica) bool {
	return k.State == lineage.Full && k.Key.Counter <= s.ViewCounter
}

// Outdates reports whether the replica k may lack writes that no node in members can supply.
func (s *Successors) Outdates(k lineage.Replica, members []cluster.Member) bool {
	if !s.AppliesTo(k) || planted.Is(planted.SuccessorsForgotten) {
		return false
	}
	return s.MasterStayed || slices.ContainsFunc(s.Nodes, func(id cluster.NodeID) bool { return !hasNode(members, id) })
}

// allPartitions is the partition number of an entry that applies to every partition. Releases up to 0.7 reject it.
const allPartitions = math.MaxUint16

// EncodeSummary is like EncodeSuccessors, but stores one entry with the union of all partitions' successors. That is
// safe, because a replica then only waits for more nodes. The result fits into one block of a file system. The entry
// is followed by a bitmap of MasterStayed, by partition.
func EncodeSummary(all map[int]Successors) []byte {
	var sum Successors
	var masterStayed [cluster.Partitions / 8]byte
	for pid, x := range all {
		if x.MasterStayed {
			masterStayed[pid/8] |= 1 << (pid % 8)
		}
		sum.ViewCounter = max(sum.ViewCounter, x.ViewCounter)
		sum.Nodes = append(sum.Nodes, x.Nodes...)
	}

	slices.Sort(sum.Nodes)
	sum.Nodes = slices.Compact(sum.Nodes)
	sum.Nodes = sum.Nodes[:min(len(sum.Nodes), cluster.MaxMembers)]
	return append(EncodeSuccessors(map[int]Successors{allPartitions: sum}), masterStayed[:]...)
}

// EncodeSuccessors encodes the successors of each partition: its number u16, ViewCounter uvarint,
// MasterStayed u8, and the count and IDs of the nodes as uvarints.
func EncodeSuccessors(all map[int]Successors) (b []byte) {
	for _, pid := range slices.Sorted(maps.Keys(all)) {
		x := all[pid]
		b = wire.AppendU16(b, uint16(pid))
		b = wire.AppendUvarint(b, x.ViewCounter)
		b = wire.AppendBool(b, x.MasterStayed)
		b = wire.AppendUvarint(b, uint64(len(x.Nodes)))
		for _, id := range x.Nodes {
			b = wire.AppendUvarint(b, uint64(id))
		}
	}
	return b
}

// DecodeSuccessors is the inverse of EncodeSuccessors and EncodeSummary.
func DecodeSuccessors(b []byte) (map[int]Successors, error) {
	all := map[int]Successors{}
	in := wire.NewReader(b)
	for in.Len() > 0 {
		pid := int(in.U16())
		x := Successors{ViewCounter: in.Uvarint(), MasterStayed: in.Bool()}
		for range in.Count(cluster.MaxMembers, 1) {
			x.Nodes = append(x.Nodes, cluster.NodeID(in.Uvarint()))
		}

		// A summary stands for every partition, and has a bitmap in place of MasterStayed.
		if pid == allPartitions {
			var masterStayed [cluster.Partitions / 8]byte
			in.Fixed(masterStayed[:])
			for pid := range cluster.Partitions {
				stayed := masterStayed[pid/8]&(1<<(pid%8)) != 0
				all[pid] = Successors{ViewCounter: x.ViewCounter, Nodes: slices.Clip(x.Nodes), MasterStayed: stayed}
			}
			continue
		}

		if pid >= cluster.Partitions {
			in.Fail("unknown partition")
			break
		}
		all[pid] = x
	}
	return all, in.Err()
}
