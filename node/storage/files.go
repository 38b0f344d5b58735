package storage

// These are the files of a node, each with the code that gives its layout in the notation of package wire. NAME is
// the namespace. Unless that code says otherwise, a file is 8 bytes of magic, a CRC-32C of the rest (u32), and the
// payload. A file in an unknown format is rejected, never converted silently.
//
//	a device           format.go                 two superblocks, each with a crashList, then write blocks
//	NAME.volume        log.go                    the state of the devices, and each partition's device
//	NAME.blocks        grow.go                   the size of a log that grows
//	NAME.absent        absent.go                 the devices that were missing at a start
//	NAME.index         snapshot.go               the index at a clean shutdown
//	NAME.dead          dead.go                   the bounds of removed records, and the eviction cutoffs
//	NAME.uptime        uptime.go                 how long the devices have been open
//	NAME.dictionaries  compression/file.go       the dictionaries, which NAME.dictionaries-copy repeats
//	NAME.copies        statefile/replicas.go     the replica states
//	NAME.provenance    statefile/provenance.go   the last views with a revival and with a delete
//	NAME.votes         roster/codec.go           the roster and this node's vote
//	NAME.truncations   truncate/marks.go         the truncation marks
//	NAME.successors    absence/successors.go     the nodes that must be back before a replica serves
//	NAME.origin        identity/files.go         the origin of the namespace
//	NAME.raid                                    the time of the last index cleanup, as plain text
//	NAME.records/      daemon/recordlog.go       without devices: the log, and the files above that describe it
//	node.cluster       identity/files.go         the origin of the cluster
//	node.meta          server/nodemeta.go        the node's ID, incarnation and committed views
//	node.times         nodetime/file.go          the safe time, absences and times of service; written every 10 s
//	node.members       statefile/members.go      the record of each present, absent or removed node
//	node.namespaces    statefile/namespaces.go   the namespace numbers that clients use
//	lock                                         empty; it keeps a second process out of the directory
//
// The files that change often have a preallocated spare, so that they can be updated on a full file system. An update
// overwrites the spare, syncs it, and swaps the two names.
