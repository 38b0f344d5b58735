package wire

// # Notation
//
// A uvarint is the shortest base-128 encoding. The types string and bytes are a uvarint length followed by that many
// bytes. A view key is 24 bytes: counter u64 | proposer u64 | incarnation u64. A digest is 20 bytes.
//
// kinds_data.go and kinds_control.go list the frame kinds, flags and statuses. Some layouts are in other packages: a
// record's body and digest in record, signed datagrams in transport, member reports in partition, and cluster
// identities in origin.
//
// # Connections
//
// One UDP port carries QUIC and heartbeats. Clients, and replication with node-transport: tcp, can also use TCP on
// the same port number. All connections use TLS 1.3, with mutual authentication unless the node is insecure. A peer's
// identity is the role URI in its certificate: headroom://node/ID, headroom://client/NAME or
// headroom://limited/NAME?LIMITS. Host names are not checked.
//
// TLS protocol negotiation (ALPN) selects one of four connection classes. Package transport lists their names, in alpns.
//
// Each connection has one bidirectional stream. Both sides send the four bytes HDR1, followed by frames (see Header).
// A payload has at most MaxPayload bytes. A reply has the ID of its request, and replies come in any order. A large
// payload may travel in parts, and requests may then overtake each other too; see MaxPart.
//
// # Client requests
//
// A client starts by sending Hello. The node responds with a Map, and sends a new one whenever the partition map
// changes. The client sends each request to the acting master of the record's partition, which the low 12 bits of the
// digest's first u16 select. Another node would forward the request, at most once.
//
// A client must keep its side open until it has all responses. After a half-close, the node executes the requests
// that it has received, but discards their unsent responses.
//
// A namespace's number is its position in the most recent Map on the same connection. A node closes a connection if a
// number could otherwise refer to two different namespaces on it.
//
// Flags enable reads from replicas (replicas.go), and strongly consistent reads that the client confirms (voters.go).
// A voter confirms a view with a Confirmed frame, or with its reply to a later get that has FlagUnconfirmed. A write
// to a strong-consistency namespace needs FlagAtMostOnce, with which the client promises to resend it only if it was
// certainly not applied.
//
// # Messages between nodes
//
// A namespace's number is its position in the receiver's member report. In a forwarded request, the upper half of the
// frame ID is a 1 bit followed by bits 62 to 32 of the 64-bit FNV-1a hash of the namespace's name. The frame ID of
// Replicate, its shorter forms, Adopt and Resolve is transaction << 16 | namespace << 8 | shard, with the sender's own
// numbers, so that the response reaches the same txn core.
//
// A get that selects a part of its record, or carries the version of the sender's replica, is forwarded as a Read.
//
// A corrupt record is sent without a body, and with the version that record.Version.Damaged returns. A note is a
// signed datagram with one Confirm or Confirmed frame. It is not encrypted, and reveals only a view key.
//
// With multicast, a node also sends its heartbeats to the multicast group, with a TTL of one hop. They have no
// recipient, echo or peer list.
//
// # Changing a message
//
// A node communicates with the members, clients and XDR clusters of OldestRelease and later; see Release.Check. An older
// node must still get as far as a commit, because only its report reveals its release. An older client or link is served
// if it sends the same bytes as one of OldestRelease.
//
// Never reuse a kind, step or flag with a different meaning, and give a new layout a new kind, step or flag. A node
// ignores unknown flags in a frame's header. It rejects unknown kinds, and unknown flags in heartbeats, reports and record
// metadata.
//
// The pseudo-namespace of a report (partition/carrier.go) and the pseudo-endpoints of a heartbeat (pulse.go) are closed:
// add no list to the one, and no tag to the other. A new field goes at the end of one of these messages:
//
//	message                                 trailing bytes are ignored since
//	partition.Settings, of a member         0.10
//	the settings of each of its namespaces  0.10
//	Heartbeat                               0.11
//	Hello                                   0.11
//
// Release 0.10 rejects a longer Heartbeat or Hello. While it is supported, send a longer Heartbeat only to a member whose
// report states a later release, and extend a Hello only by the flags of its header.
