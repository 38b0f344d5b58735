// Package probe reads the state of servers: their topology, counters and settings. Each kind of server has one probe,
// which returns a snapshot. A probe sends only read-only commands, and leaves every verdict to its caller.
//
// The invariant to know: what a probe cannot read is unknown, never zero. A server that does not respond stays in the
// snapshot, with an error. A number is a Count, which says whether it is known. A text, a table or a role is unknown
// while it has its zero value, and a boolean is true only on positive evidence.
//
// # The Redis protocol
//
// OpenRedis finds the servers behind an address as a client does. Each Read then follows what those servers report:
//
//	Sentinels ──> their peers, the primary and its replicas
//	a node of a cluster ──> all other nodes
//	a primary ──> its replicas
//	a replica that the address names ──> its primary
//
// The probe remembers every address that it has seen. A check is therefore a function of two snapshots, even if the
// server of the first address has died in between:
//
//	p, err := probe.OpenRedis(ctx, spec, probe.RedisOptions{})
//	defer p.Close()
//	before := p.Read(ctx)
//	… // a primary is killed
//	after := p.Read(ctx) // has the old primary with Err set, and its replica with IsServing set
//
// An address does not identify a process, because a server can restart and a TCP proxy can switch to another server.
// Compare RedisServer.RunID.
//
// A caller that finds the servers itself reads each through a RedisConn.
//
// # Other protocols
//
// MemcachedConn reads a memcached server, and ReadAerospike a node of Aerospike. The snapshot of a Headroom node is its
// status, which status.Parse checks. Package node/health/poll collects it from a whole cluster, because the node's own
// commands need that too.
//
// Start reading at RedisProbe.Read, then RedisServer.
package probe
