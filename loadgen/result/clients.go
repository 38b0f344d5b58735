package result

import (
	"fmt"
	"strings"
)

// Clients describes the connections that carried a load. A server's cost per operation depends on them:
// it serves a few deeply pipelined connections far more cheaply than many with one request each.
type Clients struct {
	Connections int `json:"connections"` // the connections to each server
	// Pipeline is the most requests that one connection may have in flight; zero means no limit.
	Pipeline int `json:"pipeline"`
	// OnDemand reports that the client opened connections as it needed them. Connections is then their peak use.
	OnDemand bool `json:"on_demand,omitempty"`
	// ReconnectInterval is the number of requests after which a connection was replaced; zero means never.
	ReconnectInterval int  `json:"reconnect_interval,omitempty"`
	ReadReplicas      bool `json:"read_replicas,omitempty"` // reads were routed to replicas

	// The following counts include the warm-up. They are zero if the driver does not count.

	Servers           int   `json:"servers,omitempty"`       // the number of servers that the client connected to
	ConnectionsOpened int64 `json:"opened,omitempty"`        // the connections opened, including replacements
	Requests          int64 `json:"requests,omitempty"`      // the requests sent, including the warm-up
	SocketWrites      int64 `json:"writes,omitempty"`        // the socket writes that carried the requests
	ReplicaReads      int64 `json:"replica_reads,omitempty"` // reads that were sent to a replica
	PrimaryReads      int64 `json:"primary_reads,omitempty"` // reads for which no replica was reachable
}

// SumClients combines the clients of the shards or workers of one load. It returns nil if there
// are no parts, or if one is nil.
func SumClients(parts []*Clients) *Clients {
	var sum *Clients
	for _, c := range parts {
		if c == nil {
			return nil
		}
		if sum == nil {
			sum = new(*c)
			continue
		}

		if sum.Pipeline == 0 || c.Pipeline == 0 { // zero means unlimited
			sum.Pipeline = 0
		} else {
			sum.Pipeline = max(sum.Pipeline, c.Pipeline)
		}
		sum.Connections += c.Connections
		sum.ReconnectInterval = max(sum.ReconnectInterval, c.ReconnectInterval)
		sum.ReadReplicas = sum.ReadReplicas || c.ReadReplicas
		sum.Servers = max(sum.Servers, c.Servers)
		sum.ConnectionsOpened += c.ConnectionsOpened
		sum.Requests += c.Requests
		sum.SocketWrites += c.SocketWrites
		sum.ReplicaReads += c.ReplicaReads
		sum.PrimaryReads += c.PrimaryReads
	}
	return sum
}

// Meters returns the counts for meters.csv, or nothing for nil. Each name is "clients_" and the field's JSON name.
func (c *Clients) Meters() []Meter {
	if c == nil {
		return nil
	}
	return []Meter{
		{Name: "clients_connections", To: int64(c.Connections)},
		{Name: "clients_servers", To: int64(c.Servers)},
		{Name: "clients_opened", To: c.ConnectionsOpened},
		{Name: "clients_requests", To: c.Requests},
		{Name: "clients_writes", To: c.SocketWrites},
		{Name: "clients_replica_reads", To: c.ReplicaReads},
		{Name: "clients_primary_reads", To: c.PrimaryReads},
	}
}

// SetFromMeters is the inverse of Meters.
func (c *Clients) SetFromMeters(m map[string]Meter) {
	c.Connections, c.Servers = int(m["clients_connections"].To), int(m["clients_servers"].To)
	c.ConnectionsOpened, c.Requests, c.SocketWrites = m["clients_opened"].To, m["clients_requests"].To, m["clients_writes"].To
	c.ReplicaReads, c.PrimaryReads = m["clients_replica_reads"].To, m["clients_primary_reads"].To
}

// DescribeSettings describes the clients without the measured counts: "50 connections, pipeline 16".
// It returns "not recorded" for nil.
func (c *Clients) DescribeSettings() string { return c.describe(false) }

// String is like DescribeSettings, but adds the counts that show how the connections were used.
func (c *Clients) String() string { return c.describe(true) }

func (c *Clients) describe(counts bool) string {
	if c == nil {
		return "not recorded"
	}

	var b strings.Builder
	add := func(applies bool, format string, args ...any) {
		if applies {
			fmt.Fprintf(&b, format, args...)
		}
	}

	add(c.OnDemand, "connections on demand")
	add(c.OnDemand && counts && c.Connections > 0, " (at most %d in use)", c.Connections)
	add(!c.OnDemand, "%d connection", c.Connections)
	add(!c.OnDemand && c.Connections != 1, "s")
	add(counts && c.Servers > 1, " to each of %d servers", c.Servers)
	add(c.Pipeline > 0, ", pipeline %d", c.Pipeline)
	add(c.Pipeline == 0, ", pipeline unlimited")
	add(counts && c.Pipeline != 1 && c.SocketWrites > 0, " (%.1f requests per write)", float64(c.Requests)/float64(c.SocketWrites))
	add(c.ReconnectInterval > 0, ", reconnect interval %d", c.ReconnectInterval)
	add(counts && c.ReconnectInterval > 0 && c.Requests > 0, " (%d opened)", c.ConnectionsOpened)
	add(c.ReadReplicas, ", reads from replicas")
	add(counts && c.PrimaryReads > 0, " (%d of %d went to a primary)", c.PrimaryReads, c.PrimaryReads+c.ReplicaReads)
	return b.String()
}
