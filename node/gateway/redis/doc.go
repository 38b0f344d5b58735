package redis

// # INFO generation
//
// This section of INFO describes the whole cluster, so that a copy can tell when it must compare a database again.
// INFO all and transactions omit it. It has these fields:
//
//   - headroom_members lists the members' addresses, by which a copy finds its ledger through any node.
//   - headroom_generation_dbN changes with a flush of that database through any node, and with any failure that can
//     lose keys.
//   - headroom_evictions counts evictions.
//   - headroom_writes_dbN grows if a Redis client other than a copy has written or run a script since the last query,
//     or if a copy has run a script without keys.
//
// The last two are absent unless every member responds.
//
// # Device reads
//
// EXISTS reads no device, except in a key's last two seconds and shortly after a flush.
//
// # Scans in cluster mode
//
// As with Redis Cluster, a client must refresh an old slot map before it scans through new connections.
