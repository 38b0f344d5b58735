package evict

// # Expired records
//
// A node frees its expired records before it evicts a live one. A record keeps its space until the next whole second.
// After a restart of the whole cluster, the nodes verify their clocks for ten minutes, and meanwhile an expired record
// may leave a tombstone.
//
// # The guard against typing errors
//
// A node holds back from evicting if it would have to evict more than half of its share while another member can hold
// twice as much. For a day after a member has left, every node whose usage exceeds twice its threshold holds back.
//
// # An LRU cache after failures
//
// After a failover or restart, eviction waits a second for new reads, unless a node runs out of space. Writes that have
// waited half a second for space end a long series of renewals early, which evicts records that were read.
//
// The cache prefers a miss to an old value. Package lineage implements the rules for merges (renewal.go and access.go):
//
//   - When a network partition heals, a record that was renewed meanwhile is dropped if a client of the other side has
//     written it, deleted it or missed it. For that, each node remembers 4,096 keys.
//   - If a node of the other side has exceeded that number or served a scan, a record stays only if that side holds a
//     renewal of it too, has renewed none of the records that it wrote during the partition, and has not been joined by
//     a third side.
//   - Any renewed record may be dropped if a node of the other side has truncated records, has restarted, is still
//     absent, or runs 0.9 or earlier. That also applies if the other side has found any record, and a node that was on
//     neither side is still absent or has restarted. A client may then have read an unfinished write of that node.
//   - The evictions of each side apply to the other side's replicas too. While the only current replica of a record is
//     absent, the others cannot renew it, so it may be evicted when it returns.
//   - A renewed record is also dropped if its replicas crash together, and return at different times.
//
// After a failover or restart, earlier reads protect only the records that were already renewed. Renewals continue
// while nodes are absent. After a clock was ahead, the cache may evict in the order of the writes, and ignore reads,
// until the true time has caught up.
//
// # Accuracy of the LRU policy
//
// On the trace web12, a Zipf load and a uniform load, the hit ratio is within a percentage point of an exact LRU's.
// They cause 0.20, 0.16 and 0.43 renewals per read. BenchmarkLRU in node/internal/sim counts these on three simulated
// nodes, with -tags partitions128.
