package headroom

import (
	"fmt"
	"strings"

	"headroom/node/record"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// writeRedisProtocol writes the settings for the application's Redis clients, if it has any.
func writeRedisProtocol(b *strings.Builder, r *requirements.Requirements) {
	a := &r.Application
	if a.Protocol == "" {
		return
	}

	b.WriteString("redis-protocol: 127.0.0.1:6379 # use the server's address, with client-protocol-tls and client-protocol-users\n")
	if len(r.Namespaces) > 1 {
		fmt.Fprintf(b, "redis-namespace: %s # Redis clients reach only this namespace\n", quoteYAML(r.Namespaces[0].Name))
	}
	if a.Protocol == requirements.RedisClusterProtocol {
		b.WriteString("redis-cluster: true\n")
	}
	if usesMulti(a) || r.Redundancy.StrongConsistency && a.MaySend("mset") {
		b.WriteString("redis-multi: per-key          # MULTI and MSET are atomic only for each key\n")
	}
}

// addRedisNotes adds the differences that the application's Redis clients would notice.
func addRedisNotes(d *store.Deployment, c *store.Cluster) {
	a := &c.Requirements.Application
	if a.Protocol == "" {
		return
	}

	if usesMulti(a) || a.MaySend("mset") {
		d.LostGuarantees = append(d.LostGuarantees, "MULTI and MSET are atomic only for each key; check that the application needs no more")
	}
	if a.LargestKey > record.MaxSize {
		d.LostGuarantees = append(d.LostGuarantees, "a key holds at most 1 MiB, so headroom-loadgen copy leaves larger ones behind, "+
			"and writing them fails; if application.largest-key is a group of keys with one hash tag, they share one partition, "+
			"whereas the plan assumes that all servers hold equal shares")
	}

	if a.Protocol == requirements.RedisProtocol && c.Nodes > 1 {
		warning := "forwarding is estimated, and verify does not test it"
		if len(a.CrossSlot) > 0 {
			warning += "; cluster clients would avoid it, but cannot use " + requirements.JoinList(a.CrossSlot) + " (application.cross-slot)"
		}
		d.Warnings = append(d.Warnings, warning)
		d.ExcludedCosts = append(d.ExcludedCosts, "a load balancer")
	}
}

func usesMulti(a *requirements.Application) bool {
	return a.Uses(requirements.Transactions) || a.MaySend("multi", "exec")
}
