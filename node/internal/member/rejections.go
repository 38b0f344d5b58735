package member

import (
	"slices"
	"sync"
	"time"

	"headroom/node/cluster"
)

// rejectionKept is how long a node that could not join is reported. Its process exits at once, so
// only the members can explain its absence.
const rejectionKept = 10 * time.Minute

// Rejection describes a process that stopped because it conflicts with this node.
type Rejection struct {
	Node cluster.NodeID
	Why  string // the conflict, worded from this node's point of view
	at   cluster.Instant
}

// rejections holds the last Rejection of each node.
type rejections struct {
	mu   sync.Mutex // guards list
	list []Rejection
}

// noteRejection records that another node stops because of a conflict with this one.
func (n *Node) noteRejection(id cluster.NodeID, why string) {
	r := &n.rejections
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = slices.DeleteFunc(r.list, func(x Rejection) bool { return x.Node == id })
	r.list = append(r.list[max(0, len(r.list)-cluster.MaxMembers+1):], Rejection{id, why, n.host.Now()})
}

// forgetRejections removes the nodes that have joined v.
func (n *Node) forgetRejections(v *cluster.View) {
	r := &n.rejections
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = slices.DeleteFunc(r.list, func(x Rejection) bool { return v.Index(x.Node) >= 0 })
}

// Rejections returns the nodes that could not join within rejectionKept, and have not joined since.
func (n *Node) Rejections() []Rejection {
	r, now := &n.rejections, n.host.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.list), func(x Rejection) bool { return now.Sub(x.at) > rejectionKept })
}
