package aerospike

import (
	"io"

	"headroom/node/gateway/aerospike/message"
	"headroom/node/internal/inflight"
)

// handleIfAdmitted handles a complete frame if the budget allows it. Info requests and logins never wait.
func (w *worker) handleIfAdmitted(kind byte, b []byte) error {
	isRequest := kind == message.TypeRecord || kind == message.TypeCompressed
	if isRequest && w.MustWait(0) && !w.Admit(0, 0) {
		w.appendEmptyStream(message.Overload)
		return nil
	}

	defer w.FreeBudget()
	return w.handleFrame(kind, b)
}

// AdmitPartial waits for the budget before the rest of a large request is read. The slice in holds the beginning of
// that request, and is returned with capacity for the whole request. A request that is not admitted is skipped and
// fails with an overload error.
func (w *worker) AdmitPartial(in []byte) ([]byte, error) {
	if w.gateway.cfg.Budget == nil || w.ChargedBytes > 0 || len(in) < message.FrameHeaderSize {
		return in, nil
	}
	f, err := message.ParseFrameHeader(in)
	total := message.FrameHeaderSize + f.Size
	if err != nil || total <= inflight.LargeRequestBytes {
		return in, err
	}
	if w.Admit(total, 2*total) { // charge for the request and for its translated copy
		return w.GrowInput(in, total), nil
	}
	if _, err := io.CopyN(io.Discard, w.Conn, int64(total-len(in))); err != nil {
		return nil, err
	}
	w.appendEmptyStream(message.Overload)
	return nil, w.Flush()
}
