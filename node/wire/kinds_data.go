package wire

// Kinds of frames. 1..31 are the control plane (kinds_control.go), 32..63
// travel between nodes, 64.. between client and node; a client's request
// keeps its kind when one node forwards it to another.
const (
	// These kinds are sent between nodes on replication connections. A response has the ID of its
	// request, and returns on the same stream.
	KindReplicate  Kind = 32 // Replicate -> KindReplicated
	KindReplicated Kind = 33 // a Status; StatusNotFound means that the sender has dropped its replica
	KindResolve    Kind = 34 // ResolveRequest -> KindResolved
	KindResolved   Kind = 35 // the payload is a ResolveReply
	KindAdopt      Kind = 36 // Replicate, sent to a new master by the old -> KindReplicated

	// These kinds are shorter forms of KindReplicate, for members of ShortFormsRelease. The body of a KindCompressed is the
	// crc32c of the record's body as a u32, and that body as package compression encodes it.
	KindChange     Kind = 50 // Change -> KindReplicated
	KindCompressed Kind = 51 // Replicate -> KindReplicated
	KindDictionary Kind = 52 // namespace u8 and a compression.File with the sender's dictionary; it has no response

	// KindConfirm asks whether the other node is still in a View. Its payload is a ViewKey, and
	// that of the response, KindConfirmed, is a Bool. Only strong-consistency namespaces need them.
	// Both may be sent as datagrams. Clients send KindConfirm too; see FlagUnconfirmed.
	KindConfirm   Kind = 37
	KindConfirmed Kind = 38

	// KindLinkProbe measures a link under load. Its payload is padding, which the response, KindLinkProbed, repeats.
	KindLinkProbe  Kind = 45
	KindLinkProbed Kind = 46

	// These kinds are sent between nodes on bulk connections. Each migration message is about one partition.
	KindMigrate Kind = 40 // Migrate, both requests and responses; see Migrate.Step. Flag 1 is reserved

	// These kinds are sent between nodes on control connections. 42 and 43 are reserved.
	KindProgress Kind = 41 // the payload is a Progress
	KindSeal     Kind = 44 // the payload is a Seal
	KindCutoffs  Kind = 47 // the payload is a Cutoffs

	// These kinds are sent between clients and nodes. The comments name the payload, and the response
	// after an arrow.
	KindHello      Kind = 64 // Hello -> KindMap, and another KindMap whenever the map changes
	KindMap        Kind = 65 // Map
	KindReply      Kind = 66 // Reply
	KindVoters     Kind = 67 // Voters; precedes the replies with FlagUnconfirmed to which it applies
	KindGet        Kind = 68 // Request
	KindGetHeader  Kind = 69 // Request: everything but the bins
	KindPut        Kind = 70 // Request with Body: replaces the record
	KindDelete     Kind = 71 // Request
	KindTouch      Kind = 72 // Request: new TTL, generation + 1
	KindOperate    Kind = 73 // Request with Ops
	KindBatchGet   Kind = 74 // Batch -> KindBatchReply
	KindBatchPut   Kind = 75 // Batch -> KindBatchReply
	KindBatchReply Kind = 76
	KindScan       Kind = 77 // Scan -> KindScanReply
	KindScanReply  Kind = 78
	KindAdmin      Kind = 79 // a text command, see node/internal/daemon/admin.go -> KindAdminReply, JSON
	KindAdminReply Kind = 80
	KindRemoved    Kind = 95 // a text that names the members; a removed node responds to a Hello with it
)

// IsConcurrent reports whether k is a client's request for records, a request for a vote, or a response to either.
// Such frames may change their order among themselves.
func (k Kind) IsConcurrent() bool {
	return k == KindReply || k == KindConfirm || k == KindConfirmed || (k >= KindGet && k <= KindScanReply)
}

// FlagForwarded marks a client request that a node has forwarded: it is not
// forwarded again.
const FlagForwarded uint8 = 1

// FlagStages on a read or write asks the node for a latency breakdown (Stages). On a reply, it means that the payload
// begins with the Stages. A different layout of Stages would need a new flag.
const FlagStages uint8 = 2

// FlagCompressedBatch on a KindMigrate means that the payload is compressed as one block in the S2 format. It is only for
// members of ShortFormsRelease.
const FlagCompressedBatch uint8 = 2

// FlagStamps on a scan requests the timestamp of each record. On the reply, it means that they are
// included.
const FlagStamps uint8 = 4

// FlagAtMostOnce on a write promises that the client retries it only if it was certainly not applied. A
// strong-consistency namespace rejects writes without the flag, with StatusStrong.
const FlagAtMostOnce uint8 = 8

// FlagUnconfirmed on a get means that the client can ask the voters of a strong-consistency
// namespace for confirmation itself. On the reply, it means that the client must do so; see Voters.
// A node sets the flag on each Map, because a client of 0.10 sends no KindConfirm otherwise.
const FlagUnconfirmed uint8 = 16

// FlagUnreadable on a scan includes unreadable records, without their contents. On the
// reply, it means that each record says whether it is unreadable. Without the flag,
// a page with such a record fails as unavailable.
const FlagUnreadable uint8 = 32

// FlagGateway on a forwarded request means that it comes from an Aerospike client; see txn.Request.
const FlagGateway uint8 = 128

// Status is the outcome of a request. For a caller, there are three classes: completed (OK,
// StatusNotFound), failed without effect, and in doubt.
type Status uint8

// The statuses. Retryable ones resolve by themselves within a view change;
// clients retry them inside the call's deadline.
const (
	StatusOK           Status = iota
	StatusNotFound            // the record certainly does not exist
	StatusUnavailable         // retryable: no member has a Full replica, or the request was queued for too long
	StatusNotMaster           // retryable: this node does not master the partition
	StatusBusy                // retryable: the node is overloaded; see Overloaded
	StatusInDoubt             // the write may or may not take effect
	StatusTimeout             // deadline passed, not applied
	StatusGeneration          // the record's generation differs from the one that the request requires
	StatusTooBig              // record beyond record.MaxSize, or beyond what a peer of release 0.10 can take
	StatusBinType             // operation does not fit the bin's type
	StatusStopWrites          // the node has no free space; reads and deletes still work
	StatusNamespace           // no such namespace
	StatusBadRequest          // the request does not parse, or exceeds a limit
	StatusStaleView           // between nodes: the message belongs to another View, and the sender must redo it
	StatusShuttingDown        // retryable: the node is leaving
	StatusExists              // the record exists, but the request required that it does not
	StatusOtherKey            // another key is stored with the record
	StatusNotAllowed          // the client's credentials do not allow it
	StatusStrong              // a write to a strong-consistency namespace lacks FlagAtMostOnce
	StatusNoBase              // between nodes: the replica cannot apply a KindChange, and needs the whole record
	StatusNoDictionary        // between nodes: the replica cannot expand a KindCompressed, and needs the whole record
	StatusUnchanged           // between nodes: the record has the get's HeldVersion, so the reply has no bins
	StatusExecuted            // between nodes: the bins are the response to the Redis commands of a get
	statusCount
)

var statusNames = [statusCount]string{
	"ok", "not found", "unavailable", "not master", "overloaded", "in doubt", "timeout",
	"generation mismatch", "record too big", "bin type mismatch", "stop writes", "unknown namespace", "bad request",
	"stale view", "shutting down", "exists", "other key", "not allowed", "strong namespace", "no base", "no dictionary",
	"unchanged", "executed",
}

// String names the status.
func (s Status) String() string {
	if s < statusCount {
		return statusNames[s]
	}
	return "unknown status"
}

// HasValue reports whether a read has found a record, and its reply has the requested part.
func (s Status) HasValue() bool { return s == StatusOK || s == StatusExecuted }

// Retryable reports whether the same request may succeed a moment later and
// was certainly not applied now.
func (s Status) Retryable() bool {
	return s == StatusUnavailable || s == StatusNotMaster || s == StatusBusy || s == StatusShuttingDown
}
