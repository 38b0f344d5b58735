package redis

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
)

// redirectDelay is how long a node still forwards the commands for a partition that it has given up. The new master
// learns of the change meanwhile, and does not send the client back.
const redirectDelay = 300 * time.Millisecond

// topology presents the members as a Redis Cluster of masters without replicas. It is immutable.
type topology struct {
	*Cluster
	owners       [cluster.Partitions]uint16    // the index in Members to which each partition's clients go
	forwardUntil [cluster.Partitions]time.Time // see redirectDelay
	scans        *scanMap
	intactSince  cluster.ViewKey
	// slotsReply is the reply to CLUSTER SLOTS, which some clients request for every connection. It has thousands of ranges.
	slotsReply func() []byte
}

// Refresh updates the Gateway's view of the cluster. It also runs periodically, and does nothing on a nil Gateway.
func (g *Gateway) Refresh() {
	if g == nil {
		return
	}
	g.refreshMu.Lock()
	defer g.refreshMu.Unlock()

	c, old := g.node.Cluster(), g.topology.Load()
	if old == nil || !c.equals(old.Cluster) {
		g.topology.Store(newTopology(c, old, time.Now()))
	}
}

func (c *Cluster) equals(o *Cluster) bool {
	return c.Epoch == o.Epoch && c.Masters == o.Masters && slices.Equal(c.Members, o.Members)
}

func newTopology(c *Cluster, old *topology, now time.Time) *topology {
	t := &topology{Cluster: c, intactSince: intactSince(c, old)}
	t.slotsReply = sync.OnceValue(t.encodeSlots)

	// Clients need an owner for every slot. The first member stands in for a master that is missing or has no Gateway.
	indexes := map[cluster.NodeID]uint16{}
	for i, m := range c.Members {
		indexes[m.ID] = uint16(i)
	}
	for p, master := range c.Masters {
		t.owners[p] = indexes[master]
		if old != nil && old.isOwn(p) {
			t.forwardUntil[p] = now.Add(redirectDelay)
		} else if old != nil {
			t.forwardUntil[p] = old.forwardUntil[p]
		}
	}
	t.scans = newScanMap(t, old, now)
	return t
}

// isOwn reports whether this node serves a partition's clients. Before it is a member, it has no node to send them to.
func (t *topology) isOwn(p int) bool {
	return len(t.Members) == 0 || t.Members[t.owners[p]].ID == t.Self
}

// partitionOf returns the partition of a slot. Four consecutive slots share a partition; see record.RedisDigest.
func partitionOf(slot int) int { return slot / 4 % cluster.Partitions }

// redirect returns the error for a command that belongs to another node, or to several. It records the key in e.
func (t *topology) redirect(c *redis.Command, args [][]byte, e *slotMapEvidence) resp.Error {
	slot := record.RedisSlot(args[0])
	n := argsPerKey(c, args)
	for i := n; i < len(args); i += n {
		if record.RedisSlot(args[i]) != slot {
			return "CROSSSLOT Keys in request don't hash to the same slot"
		}
	}

	p := partitionOf(int(slot))
	e.recordKey(t.scans, p)
	if t.isOwn(p) || time.Now().Before(t.forwardUntil[p]) {
		return ""
	}
	m := &t.Members[t.owners[p]]
	return errorf("MOVED %d %s:%d", slot, m.Host, m.Port)
}

type slotRange struct{ first, last, owner int }

func (t *topology) ranges() (list []slotRange) {
	for slot := range record.RedisSlots {
		owner := int(t.owners[partitionOf(slot)])
		if len(list) == 0 || list[len(list)-1].owner != owner {
			list = append(list, slotRange{first: slot, owner: owner})
		}
		list[len(list)-1].last = slot
	}
	return list
}

// nodeName returns the 40 hexadecimal digits by which clients know a node.
func nodeName(id cluster.NodeID) string { return fmt.Sprintf("%040x", uint64(id)) }

func (w *worker) cluster(out *resp.Writer, args [][]byte) resp.Error {
	t := w.gateway.topology.Load()
	sub := lower(args[0])
	if sub == "slots" || sub == "shards" {
		w.session.slotMap = t.scans.known()
	}

	switch {
	case !w.gateway.cfg.ClusterMode:
		return "ERR This instance has cluster support disabled"
	case sub == "keyslot" && len(args) == 2:
		out.Int(int64(record.RedisSlot(args[1])))
	case sub == "keyslot" || len(args) != 1:
		return redis.ArityError("cluster|" + sub)
	case sub == "myid":
		out.Value(nodeName(t.Self))
	case sub == "info":
		out.Text(t.info())
	case len(t.Members) == 0:
		return "CLUSTERDOWN the node has not joined its cluster yet"
	case sub == "slots":
		out.Buf = append(out.Buf, t.slotsReply()...)
	case sub == "shards":
		out.Value(t.shards(w.gateway.TLS()))
	case sub == "nodes":
		out.Text(t.nodes())
	}
	return ""
}

func (t *topology) encodeSlots() []byte {
	var out resp.Writer
	ranges := t.ranges()
	out.Array(len(ranges))
	for _, r := range ranges {
		m := &t.Members[r.owner]
		out.Value(resp.List{r.first, r.last, resp.List{m.Host, m.Port, nodeName(m.ID)}})
	}
	return out.Buf
}

func (t *topology) shards(tls bool) (shards resp.List) {
	slots := make([]resp.List, len(t.Members))
	for _, r := range t.ranges() {
		slots[r.owner] = append(slots[r.owner], r.first, r.last)
	}

	portField := "port"
	if tls {
		portField = "tls-port"
	}
	for i, m := range t.Members {
		node := resp.Pairs{
			"id", nodeName(m.ID), portField, m.Port, "ip", m.Host, "endpoint", m.Host,
			"role", "master", "replication-offset", 0, "health", "online",
		}
		shards = append(shards, resp.Pairs{"slots", slots[i], "nodes", resp.List{node}})
	}
	return shards
}

func (t *topology) nodes() string {
	slots := make([][]byte, len(t.Members))
	for _, r := range t.ranges() {
		slots[r.owner] = fmt.Appendf(slots[r.owner], " %d-%d", r.first, r.last)
	}

	var b strings.Builder
	for i, m := range t.Members {
		flags := "master"
		if m.ID == t.Self {
			flags = "myself,master"
		}
		fmt.Fprintf(&b, "%s %s:%d@0 %s - 0 0 %d connected%s\n", nodeName(m.ID), m.Host, m.Port, flags, t.Epoch, slots[i])
	}
	return b.String()
}

func (t *topology) info() string {
	failed := 0
	for slot := range record.RedisSlots {
		if t.Masters[partitionOf(slot)] == 0 {
			failed++
		}
	}

	// As with cluster-require-full-coverage no, the other slots keep serving.
	state := "ok"
	if failed == record.RedisSlots {
		state = "fail"
	}
	return formatFields(
		"cluster_state", state,
		"cluster_slots_assigned", record.RedisSlots,
		"cluster_slots_ok", record.RedisSlots-failed,
		"cluster_slots_pfail", 0,
		"cluster_slots_fail", failed,
		"cluster_known_nodes", len(t.Members),
		"cluster_size", len(t.Members),
		"cluster_current_epoch", t.Epoch,
		"cluster_my_epoch", t.Epoch,
	)
}
