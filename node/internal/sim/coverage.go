package sim

// # Faults
//
// The seed selects a scenario, and determines its sizes, rates, hardware and network conditions. "make sim" also runs
// each seed with strong consistency and with XDR, and some seeds in further scenarios. The seed sweeps use 128
// partitions instead of 4096, which halves their time. The scenarios inject these faults:
//
//   - Processes: crashes of a process or its host, fast restarts, pauses, slow nodes, graceful shutdowns and rolling
//     configuration changes.
//   - Disks: slow and hanging syncs, crashes around each sync, torn writes, bit flips, and full, failed, wiped or
//     rolled-back devices. Stalls, errors, and read-only or missing volumes also hit all nodes at once.
//   - Clocks: drift, jumps, and clocks that are wrong at boot by up to decades.
//   - Links: one-way failures, network partitions, flapping, congestion, hung connections, and links that drop only
//     large packets.
//   - Packets: loss, duplication, reordering and delay. Changes of large records are also lost, and repeated after later
//     writes and failovers.
//   - Load: bursts of up to ten times the capacity, and concurrent writes to one key.
//
// # Checks
//
//   - The view and lease invariants hold at every step, and at most one node serves a partition in each view.
//   - No read returns stale or invented data, or a write that was reported as not applied.
//   - Each key's history is linearizable (checked with Porcupine), except where the design allows a network partition
//     or a power loss to break linearizability.
//   - In the redis scenarios, the same holds for Redis counters and locks, which enter a node as they do from the
//     gateway. Even across a network partition, no command takes effect twice or after its rejection.
//   - Writes succeed while one replica is healthy and the nodes have space.
//   - When all nodes are back with intact disks, every partition is served without an operator.
//   - With the defaults, a partition is served whenever a majority and one of its replicas are connected.
//   - No temporary storage fault destroys the last copy of a record.
//   - Destroying a node that is safe to stop loses nothing.
//   - Removing nodes loses nothing, and a removed node serves nothing.
//   - An AP namespace becomes strong without a failed call. Its histories stay linearizable if a fault interrupts that.
//   - Nothing irreversible follows from a short absence or a minority's setting.
//   - Migrations finish and all replicas converge to the same bytes, also between clusters that XDR links.
//   - After a network partition the later write survives, and the discarded writes are counted.
//   - A run fails if it injected no faults or performed too few operations.
//
// # Liveness
//
// The other scenarios end their faults before they require service. The liveness scenarios leave nodes slow for up to
// ten minutes, with AP and with strong consistency. Afterwards the healed nodes must return, and the checks for
// linearizability and lost writes must pass. The requirement depends on which nodes are slow:
//
//   - A minority, which may include the principal: After 3 s, no call fails with the default timeout of 2 s, as if
//     the nodes were dead, and 99 % take less than 1 s. No healthy node is excluded, and at most ten view changes
//     occur.
//   - All: 98 % of the calls succeed. No node is excluded, unless its own traffic saturates its link. At most ten
//     view changes occur.
//   - The only replica of some partitions: 98 % of the calls succeed if the node is fast enough for their timeout.
//     Otherwise at most 2 % of the calls for other nodes' partitions fail.
//
// Each seed draws the slowness from a continuous range, because a protocol fails between its thresholds. A minority
// may have delays up to 5 s in either direction, 95 % packet loss, 2 kB/s of bandwidth, syncs of 20 s, a device
// latency of 8 s, a CPU that is 10,000 times slower, or repeated pauses of up to 5 s. Two kinds may combine, and the
// slowness may come and go. It may cost another failover, at most five times, if it returns after 3 s or more, if it
// has no effect before a view change, or when a node with a narrow link, or one of two slow nodes, returns. Like a
// crash, each exclusion may leave strong-consistency writes in doubt.
//
// Until its first late packet arrives, a node with a sudden long delay cannot tell that from a network partition, and
// may serve an AP namespace alone. It must stop by the end of the run, and the check for counted conflicts then
// replaces the one for linearizability.
//
// # Overload
//
// The clients of the other scenarios wait for each reply. The overload scenario, which "make sim" runs for every fourth
// seed, offers a rate instead. It draws three or four nodes, AP or strong consistency, a share of writes, and a
// bottleneck: the CPU, the links between the nodes, or devices with commit-to-device. A closed loop measures the
// capacity, which is a few hundred to a few thousand calls a second. Some clients have neither a window nor a retry budget,
// like the SDK of release 0.10.
//
// The load is 40 to 90 % of the capacity, with a burst of 1.2 to 10 times the capacity for 0.3 to 6 s. In half of the
// runs, a node is killed, joins or restarts gracefully, and the load refers to the capacity without that node. The checks are:
//
//   - No call fails before the burst, or later than 2 s after the burst or the failover.
//   - No view changes without a fault, and no other node is excluded.
//   - The rebuild ends under load, no acknowledged write is lost, and each key's history is linearizable.
//
// With clients of release 0.10, the load is at most 60 %, and the recovery may take 2 s longer. If a node joins or restarts,
// links are loaded to 40 %, or to 20 % with strong consistency.
//
// Migrations have a fixed share of the bottleneck, because the simulator lacks the governor of package daemon. The frames
// of clients count as small, so reads cannot saturate a link.
//
// # Times and traffic
//
// "make sim-figures" measures the following. The first three rows are from 1000 seeds with four nodes, and the others
// from one run per size.
//
//	metric                                                                                        result
//	p99 time to a common view after the last node starts, a node joins, or a failure is detected  254 ms, 62 ms, 46 ms
//	time to detect a silent node, p50 and p99                                                     559 ms, 608 ms
//	time to detect a killed process, p50 and p99                                                  46 ms, 105 ms
//	idle traffic from a node to each peer, with 4 to 128 nodes                                    1,402 to 1,442 bytes/s
//	128 nodes: time to a common view after a crash                                                56 ms
//	128 nodes: size of a commit, per namespace                                                    55.8 KB
