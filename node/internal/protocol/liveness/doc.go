package liveness

// # What a slow node costs
//
// The table shows five nodes with default settings, from 3 to 18 s after the slowness began. Whole nodes and the SDK ran
// in virtual time, with 1 ms of latency and 50 calls a second. The calls' timeout was 1 s, and 1.5 s in the last row. With
// slow syncs, a quiesce forced a view change at the start. In that interval, no call failed and no view changed in any row.
// "go test ./node/internal/daemon -run ASlowNodeCosts -slow-table -v" prints the results.
//
//	nodes                                            p99 latency, AP / strong
//	one is dead                                      2 ms / 2 ms
//	one loses 30 % of its packets                    185 ms / 226 ms
//	one sends its packets 450 ms late                2 ms / 2 ms
//	the principal receives its packets 1.2 s late    2 ms / 2 ms
//	one receives only 4 kB each second               2 ms / 2 ms
//	one loses its network every other second         2 ms / 2 ms
//	one needs 400 ms for each fsync of its data-dir  2 ms / 2 ms
//	the principal needs 5 s for each fsync           2 ms / 2 ms
//	one needs 1.5 s for each request to its device   2 ms / 2 ms
//	all need 400 ms for each fsync, memory-only      2 ms / 438 ms
//	all send their packets 250 ms late               752 ms / 1053 ms
//
// A node that is just fast enough can become too slow at any later time, and that costs one failover.
//
// # Further rules
//
//   - The loss of more than 55 % of a node's packets excludes it too, a little later than a delay does. So does a
//     loss of more than 42 % that lasts for ten seconds or more.
//   - If a vote excludes a node, the votes against the remaining nodes are counted again without it.
//   - Ten minutes without a relapse reset the length of the probation.
//   - An excluded node returns at once when the cluster needs its replica or its vote, or after 10 s if it hears no
//     other node.
//   - A needed node is waited for if it is on probation, or took more than 5 s to join in the last ten minutes. If it
//     then falls silent for good, its failover takes 10 s longer. So does that of the only other member. A node that
//     has reported a longer pause is not waited for, so each of its outages causes two view changes.
//   - The peers probe a link together, with at most 64 KiB in all. That finds a link below about 1 Mbit/s, whose node then
//     stays out. If one of three nodes is quiesced, a wider link that the load saturates is treated like the link of a
//     cluster of two.
//   - The first link that the load saturates counts as slow, because only an exclusion shows whether the other links
//     are faster.
//   - A slow disk is noticed only when the node uses it.
//   - An excluded node counts as slow in the metric headroom_members, and as absent only when it has been silent for
//     ten seconds.
//
// # Slow nodes that stay
//
//   - The node has the last complete replica of a partition, or a strong-consistency namespace needs its vote, or a
//     partition is already unavailable. It goes nevertheless while its round trip exceeds the longest lease, about 10 s,
//     because no node could serve.
//   - Half of the nodes or more are slow. At most six are excluded at a time.
//   - The load has saturated the links of half of the nodes within two minutes.
//   - The cluster has two nodes and their link is slow, so nothing shows which end is at fault.
//   - Its device is overloaded, but completes each read in time. That does not count as slow.
