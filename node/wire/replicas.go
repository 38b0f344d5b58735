package wire

import (
	"headroom/node/cluster"
	"headroom/node/record"
)

// KindReplicas follows each Map on a connection whose Hello had FlagReplica.
const KindReplicas Kind = 89

// FlagReplica on a Hello subscribes to Replicas messages. On a get or a batch of gets, it allows any node with a complete replica
// to respond. A node without a complete replica responds with StatusNotMaster instead of forwarding the request. In a
// strong-consistency namespace, the node has the master confirm its version instead (see Read).
const FlagReplica uint8 = 64

// Replicas lists the partitions for which a node serves reads with FlagReplica in one View.
// Layout: view key, count uvarint, and for each namespace its name string and 512 bytes, in which bit
// p%8 of byte p/8 stands for partition p.
type Replicas struct {
	View       cluster.ViewKey
	Namespaces []ReplicaSet
}

// Header returns the frame's header. Bit i of its ID is the IsStrong of namespace i.
func (rp *Replicas) Header() Header {
	h := Header{Kind: KindReplicas}
	for i := range rp.Namespaces {
		if rp.Namespaces[i].IsStrong {
			h.ID |= 1 << i
		}
	}
	return h
}

// ReplicaSet is a set of partitions of one namespace.
type ReplicaSet struct {
	Name     string
	IsStrong bool // a read from these replicas needs the master's confirmation
	bits     [cluster.Partitions / 8]byte
}

// Add adds a partition to the set.
func (s *ReplicaSet) Add(pid int) { s.bits[pid/8] |= 1 << (pid % 8) }

// Has reports whether the set contains a partition.
func (s *ReplicaSet) Has(pid int) bool { return s.bits[pid/8]&(1<<(pid%8)) != 0 }

// Append appends the payload to b.
func (rp *Replicas) Append(b []byte) []byte {
	b = AppendViewKey(b, rp.View)
	b = AppendUvarint(b, uint64(len(rp.Namespaces)))
	for i := range rp.Namespaces {
		b = AppendString(b, rp.Namespaces[i].Name)
		b = append(b, rp.Namespaces[i].bits[:]...)
	}
	return b
}

// Parse reads a frame.
func (rp *Replicas) Parse(h Header, p []byte) error {
	r := NewReader(p)
	rp.View = r.ViewKey()
	rp.Namespaces = make([]ReplicaSet, r.Count(MaxNamespaces, 1+cluster.Partitions/8))
	for i := range rp.Namespaces {
		rp.Namespaces[i].Name = r.String(record.MaxNamespace)
		rp.Namespaces[i].IsStrong = h.ID&(1<<i) != 0
		r.Fixed(rp.Namespaces[i].bits[:])
	}
	return r.Done()
}
