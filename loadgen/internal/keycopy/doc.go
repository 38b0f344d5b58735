// Package keycopy copies strings and hashes between servers that speak the Redis protocol, follows their changes, and
// checks the copy. Start reading at decide, then Run and copier.refresh.
//
// Invariant: a key of the target is replaced or deleted only while it has the version that both sides last shared. The one
// exception is a first copy with Config.Overwrite, which replaces keys but deletes none. A write carries the key's whole
// state, so repeating it is safe. No command names a key outside the scope, which is one database or all, and some patterns.
//
// # The ledger
//
// The ledger is a file with the last shared version of each key, as a fingerprint. Both directions use the same entry, so
// a first copy, its repetition and the way back are one three-way comparison.
//
// A fingerprint cannot tell a deleted key from a lost one. Each entry therefore also names the epochs of both sides. An
// epoch ends when a database may have lost keys: with a flush, a swap, a restart, a failover or an eviction. A swap,
// a restart or a failover can also bring older values back, so such a source replaces no value either. For example:
//
//  1. A copy from A to B records the keys x, y and z, with the epochs a1 and b1.
//  2. A client of B changes x and deletes y. A forgotten job changes z on A.
//  3. The way back finds B still in b1. It writes x and deletes y on A, and keeps z.
//  4. Had B been flushed, it would be in b2, and A would keep y. Had A been flushed, it would get x and z.
//
// While the source reports its changes, an eviction there does not end the epoch. Like expiry, it is the source's policy,
// and is reported like a deletion.
//
// # Passes
//
// Each database goes through three passes:
//
//	inspect -> write -> check -> done
//
// Servers report single changes by key name, but nothing names the keys of a bulk event. Such an event sets the affected
// databases back:
//
//	event                                                   stage
//	a flush, restart or failover of the target              write
//	a broken stream of changes, or resharding               write
//	a failover to a replica that has all that was copied    write
//	any other flush, restart or failover of the source      inspect, which stops the copy if a key is missing
//
// The state of the servers is read again between each read and its write, so a loss cannot pass for a deletion.
//
// The copy is complete when all databases are done, the check has listed as many keys as the source counts, and the source
// has stayed unchanged for a quiet period. See copier.finish.
package keycopy
