package redis

import (
	"fmt"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/record"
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
		members = append(members, fmt.Sprintf("%v/%d/%s", m.Node, m.Inc, m.Addr))
	}
	fields := formatFields("headroom_members", strings.Join(members, ","), "headroom_max_record_bytes", t.MaxRecordBytes)

	for database := range uint8(record.RedisDatabases) {
		truncation := max(g.node.LastTruncation(record.RedisSet(database)), g.node.LastTruncation(""))
		fields += fmt.Sprintf("headroom_generation_db%d:%d.%d.%d\r\n", database, t.intactSince.Counter, t.intactSince.Inc, truncation)
	}
	return fields
}
