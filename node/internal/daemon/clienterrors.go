package daemon

import (
	"encoding/binary"

	"headroom/node/internal/member/stats"
	"headroom/node/wire"
)

// nativeErrors counts the error replies to clients of the node's own protocol.
type nativeErrors struct{ stats.Errors[wire.Status] }

var nativeErrorKinds = map[wire.Status]stats.ErrorKind{
	wire.StatusUnavailable:  stats.Unavailable,
	wire.StatusBusy:         stats.Overloaded,
	wire.StatusTimeout:      stats.Timeout,
	wire.StatusInDoubt:      stats.InDoubt,
	wire.StatusStopWrites:   stats.OutOfSpace,
	wire.StatusBadRequest:   stats.BadRequest,
	wire.StatusNamespace:    stats.BadRequest,
	wire.StatusOtherKey:     stats.BadRequest,
	wire.StatusStrong:       stats.BadRequest,
	wire.StatusTooBig:       stats.BadRequest,
	wire.StatusBinType:      stats.WrongType,
	wire.StatusNotAllowed:   stats.NotAllowed,
	wire.StatusNotMaster:    stats.Redirected,
	wire.StatusShuttingDown: stats.Redirected,
	wire.StatusGeneration:   stats.ConditionFailed,
	wire.StatusExists:       stats.ConditionFailed,
}

// countFrame counts the errors in a frame that goes to a client. Replies have many origins, but all are encoded for the
// connection, and each begins with its status.
func (e *nativeErrors) countFrame(h wire.Header, payload []byte) {
	if h.Kind != wire.KindReply && h.Kind != wire.KindScanReply && h.Kind != wire.KindBatchReply {
		return
	}
	if h.Flags&wire.FlagStages != 0 {
		payload = payload[wire.StagesSize:]
	}
	if h.Kind != wire.KindBatchReply {
		e.countStatus(wire.Status(payload[0]))
		return
	}

	// In a reply that already has records, StatusTooBig is no error. It only tells the client to read the item
	// separately, because the frame is full.
	hasRecords := false
	for len(payload) > 0 {
		itemSize, prefixLen := binary.Uvarint(payload)
		hasRecords = hasRecords || itemSize > wire.ReplyHeaderSize
		if s := wire.Status(payload[prefixLen]); s != wire.StatusTooBig || !hasRecords {
			e.countStatus(s)
		}
		payload = payload[prefixLen+int(itemSize):]
	}
}

func (e *nativeErrors) countStatus(s wire.Status) {
	if s != wire.StatusOK && s != wire.StatusNotFound {
		e.Add(s)
	}
}
