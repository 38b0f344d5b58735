// Package keycopy copies strings and hashes between servers that speak the Redis protocol, follows their changes, and
// checks the copy. Start reading at Run, then copier.work and copier.refresh.
//
// Invariant: a write replaces a key of the target with its whole state on the source. No command is replayed, so copying
// a key again is always safe. Only a deletion needs evidence, namely that the source has not lost the key by accident.
//
// # Scope
//
// The scope is one database or all of them, and a pattern. No command names a key outside it.
//
// Other clients may use the target, even within the scope. The copy therefore remembers the keys that it has seen on the
// source. Without Config.Overwrite, it deletes or replaces no others. With it, the copy may also delete the keys that the
// target had at the inspection, but none that appear later. copier.keepForeign decides that.
//
// # Units and generations
//
// A unit is one database on one shard, which is a set of hash slots. Servers report single changes by key name, but
// nothing names the keys of a flush, a swap, a restart or a failover. Instead, each unit has a generation on either side,
// which changes with such an event. The copy keeps a stage for each slot of each database, because the two sides are
// sharded differently. Each pass over a database advances its least advanced slots:
//
//	suspect -> inspect -> write -> check -> done
//
// A copy starts at inspect. A new generation sets the slots of its unit back, and no others:
//
//	event                                                               stage
//	any new generation on the target                                    write
//	a broken stream of changes, or resharding                           write
//	a failover to a replica that has all that was copied                write
//	any other new generation on the source                              suspect
//
// Nothing is written to a suspect slot. Its pass stops the copy if the target has a key that the source lacks, because
// that may be the last copy. The generations are read again between each read and its write, so a loss cannot pass for
// a deletion. An eviction is no loss in this sense: like expiry, it is the source's policy, and is reported like a deletion.
// If the source reports no deletions, an eviction puts all keys that it lacks in doubt.
//
// The copy is complete when all slots are done, and the generations have not changed since. A node does not name the keys
// that change, but counts them for its whole cluster. If a count has changed, copier.recheckUnreported repeats the check.
//
// For example, a source has the shards A and B, with 1,000 keys each in database 0, and none in database 1:
//
//  1. A client flushes database 1 on A. A does not say which database, but one that was emptied cannot have 1,000 keys
//     after a few changes. Only A's slots of database 1 become suspect, and the target has no key in them.
//  2. Two nodes of the target restart together. Its generations change, so all slots return to write, and the pass
//     restores the missing keys.
//  3. B fails over. The new primary took over at offset 700 of B's replication stream, and the copy last saw 650. It has
//     every key that was copied, so B's slots return to write, and A's stay done.
//  4. A restarts empty. Its slots are suspect, the pass finds one of their keys on the target, and the copy stops.
//
// # Going back
//
// The way back is a new copy with Config.Overwrite, as is the repetition of one that was interrupted. It learns of the
// earlier copy from the receipts that this has left on its target. They name its scope and the generations, so a loss
// invalidates them. copier.protect then keeps the keys that only the target has. It also keeps them wherever the
// two sides suggest that they never moved, and if a client has used them since the earlier copy ended. Each later scan
// reads the idle times again, because the clients that stayed on the target keep using keys.
package keycopy
