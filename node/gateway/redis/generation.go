package redis

import (
	"fmt"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// intactSince returns the earliest View since which the cluster has certainly lost no keys, other than by truncation.
// old is the previous topology, or nil.
//
// Each truncation has a View of its own, which must not count as a loss in the other databases. Any other View may
// follow a loss, and so may one that this node has missed.
func intactSince(c *Cluster, old *topology) cluster.ViewKey {
	if old != nil && c.Epoch == old.Epoch {
		return old.intactSince
	}
	if old != nil && c.Epoch == old.Epoch+1 && c.IsSettled && slices.Equal(c.View.Members, old.View.Members) {
		return old.intactSince
	}
	return c.View.Key
}

// generationFields returns the section of INFO that describes the whole cluster, from which a copy learns whether it must
// compare a database again. A database's generation changes whenever it may have lost keys in bulk, on any node.
func (g *Gateway) generationFields() string {
	g.Refresh()
	t := g.topology.Load()

	var members []string
	for _, m := range t.View.Members {
		members = append(members, m.Addr)
	}

	fields := formatFields("headroom_max_record_bytes", t.MaxRecordBytes, "headroom_members", strings.Join(members, " "))
	for database := range uint8(record.RedisDatabases) {
		truncation := max(g.node.LastTruncation(record.RedisSet(database)), g.node.LastTruncation(""))
		fields += fmt.Sprintf("headroom_generation_db%d:%d.%d.%d\r\n", database, t.intactSince.Counter, t.intactSince.Inc, truncation)
	}
	return fields
}

// countWrite counts a command for the selected database, unless it only reads or comes from a copy.
func (w *worker) countWrite(c *redis.Command) {
	if (c.Writes || c.IsScript()) && w.session.name != redis.CopyClientName {
		w.gateway.node.CountWrite(w.session.database)
	}
}

// changeFields returns the sums of all members' wire.ChangeCounts, from which a copy learns whether single keys have changed.
// It returns nothing unless every member has responded.
func (w *worker) changeFields() string {
	t := w.gateway.topology.Load()
	var partitions []int // one of each member, to route its query
	for _, m := range t.View.Members {
		partitions = append(partitions, slices.Index(t.Masters[:], m.Node))
	}
	if len(partitions) == 0 || slices.Contains(partitions, -1) {
		return ""
	}

	w.beginRound(len(partitions))
	for i, p := range partitions {
		w.submitKeyQuery(i, p, wire.KeyQuery{Database: wire.CountChanges})
	}
	if w.awaitReplies(len(partitions)) != nil {
		return ""
	}

	var sum wire.ChangeCounts
	for i := range partitions {
		var counts wire.ChangeCounts
		if r := w.Inbox.Reply(i); r.Status != wire.StatusOK || counts.Parse(r.Bins) != nil {
			return ""
		}
		sum.Evictions += counts.Evictions
		for database, n := range counts.Writes {
			sum.Writes[database] += n
		}
	}

	fields := formatFields("headroom_evictions", sum.Evictions)
	for database, n := range sum.Writes {
		fields += fmt.Sprintf("headroom_writes_db%d:%d\r\n", database, n)
	}
	return fields
}
