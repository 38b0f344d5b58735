package gateway

import (
	"context"
	"io"
	"slices"

	"headroom/node/gateway/message"
	"headroom/node/internal/inflight"
)

// admit waits until the node's in-flight budget admits a request, and adds charge bytes to the budget. It fails after
// maxRequestAge, because the client may have timed out by then and written the record elsewhere.
func (g *Gateway) admit(size, charge int) bool {
	if !g.cfg.Budget.WouldBlock(size) {
		g.cfg.Budget.Add(charge)
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxRequestAge)
	defer cancel()
	if g.cfg.Budget.Wait(size, charge, ctx.Done()) {
		return true
	}
	g.cfg.Budget.CountRejection()
	return false
}

// handleIfAdmitted handles a complete frame if the budget allows it. Info requests and logins never wait.
func (w *worker) handleIfAdmitted(kind byte, b []byte) error {
	isRequest := kind == message.TypeRecord || kind == message.TypeCompressed
	waits := !w.submitted && w.chargedBytes == 0 && isRequest && w.gateway.cfg.Budget.WouldBlock(0)
	switch {
	case waits && !w.mayBlock:
		return errWouldBlock
	case waits && !w.gateway.admit(0, 0):
		w.appendEmptyStream(message.Overload)
		return nil
	}
	err := w.handleFrame(kind, b)
	if err != errWouldBlock {
		w.releaseBudget()
	}
	return err
}

// releaseBudget releases the budget of the request that has ended.
func (w *worker) releaseBudget() {
	if w.chargedBytes > 0 {
		w.gateway.cfg.Budget.Add(-w.chargedBytes)
		w.chargedBytes = 0
	}
	if w.inbox.chargedBytes.Load() > 0 {
		w.inbox.beginRound(0)
	}
}

// admitLarge waits for the budget before the rest of a large request is read. The slice in holds the beginning of
// that request, and is returned with capacity for the whole request. A request that is not admitted is skipped and
// fails with an overload error.
func (w *worker) admitLarge(in []byte) ([]byte, error) {
	if w.gateway.cfg.Budget == nil || w.chargedBytes > 0 || len(in) < message.FrameHeaderSize {
		return in, nil
	}
	f, err := message.ParseFrameHeader(in)
	total := message.FrameHeaderSize + f.Size
	if err != nil || total <= inflight.LargeRequestBytes {
		return in, err
	}
	if charge := 2 * total; w.gateway.admit(total, charge) { // charge for the request and for its translated copy
		w.chargedBytes = charge
		return slices.Grow(in, total+smallReadSize-len(in)), nil
	}
	if _, err := io.CopyN(io.Discard, w.conn, int64(total-len(in))); err != nil {
		return nil, err
	}
	w.appendEmptyStream(message.Overload)
	return nil, w.flush()
}
