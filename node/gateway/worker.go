package gateway

import (
	"headroom/node/internal/buffers"
	"headroom/node/internal/inflight"
)

// Handler implements a protocol for one Worker.
type Handler interface {
	// HandleInput handles the complete requests of in, appends their responses to Worker.Out, and returns the remaining
	// input. An error closes the connection, after Worker.Out has been delivered.
	HandleInput(in []byte) (rest []byte, err error)
	// AdmitPartial is called before more of the incomplete request in is read, and returns the buffer to read into.
	AdmitPartial(in []byte) ([]byte, error)
	// Reset discards the state of unfinished requests.
	Reset()
}

const (
	// FlushThreshold is the size at which pending output is sent, even in the middle of a response.
	FlushThreshold = 256 << 10
	// MaxBytesBeforeLogin limits the size of a request from a client that has yet to log in.
	MaxBytesBeforeLogin = 4 << 10
	// maxPooledBytes limits the buffers of a Worker that is returned to the pool.
	maxPooledBytes = 1 << 20
)

// Worker serves one connection at a time. Workers are pooled with their buffers.
type Worker struct {
	Conn         *Conn
	Out          []byte // the responses that have not been sent yet
	RecordBuf    []byte // scratch space for a record
	Inbox        Inbox
	ChargedBytes int // the bytes of the budget that the current request holds
	// PendingReplies counts the responses that the Handler has yet to append to Out.
	PendingReplies inflight.Share

	listener     *Listener
	buffers      []*[]byte // see AddBuffers
	handler      Handler
	isOverBudget bool // the retry budget was spent at the last call of MayRetry
}

func newWorker(ls *Listener) *Worker {
	w := &Worker{listener: ls, Inbox: Inbox{allArrived: make(chan struct{}, 1), budget: ls.cfg.Budget}}
	w.AddBuffers(&w.Out, &w.RecordBuf)
	w.handler = ls.protocol.NewHandler(w)
	return w
}

// NewWorker returns a Worker for c, from the pool if possible.
func (ls *Listener) NewWorker(c *Conn) *Worker {
	w := ls.workers.Get().(*Worker)
	w.Conn = c
	return w
}

// AddBuffers registers scratch buffers of the Handler, which the Worker may release after Handler.Reset.
func (w *Worker) AddBuffers(list ...*[]byte) { w.buffers = append(w.buffers, list...) }

// free returns the Worker to the pool. If its buffers have grown too large, it shares them with the process instead.
func (w *Worker) free() {
	w.FreeBudget()
	w.Inbox.BeginRound(0) // ignore late replies
	w.Conn = nil
	w.Out = w.Out[:0]
	w.handler.Reset()

	size := 0
	for _, b := range w.buffers {
		size += cap(*b)
	}
	if size+w.Inbox.size() > maxPooledBytes {
		for _, b := range w.buffers {
			*b = buffers.Release(*b)
		}
	}
	if w.Inbox.size() <= maxPooledBytes {
		w.listener.workers.Put(w)
	}
}

// Flush sends the pending responses.
func (w *Worker) Flush() error {
	out := w.Out
	w.Out = w.Out[:0]
	return w.write(out, len(out)+cap(w.RecordBuf))
}

// Respond appends a response to Out. It sends a large one at once instead, which saves a copy. The response
// must count in PendingReplies.
func (w *Worker) Respond(response []byte) error {
	if len(response) < inflight.LargeRequestBytes {
		w.Out = append(w.Out, response...)
		return nil
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return w.write(response, 0)
}

// write sends out, and meanwhile charges the given bytes to the budget.
func (w *Worker) write(out []byte, charge int) (err error) {
	if len(out) == 0 {
		return nil
	}

	// The write blocks while the client does not read. Meanwhile the buffers are charged to the budget, and the
	// connection is a candidate for closeLargest.
	c, ls := w.Conn, w.listener
	var share inflight.Share
	share.Set(ls.cfg.Budget, charge)
	c.workerBytes.Store(int64(share.Bytes() + w.heldBytes()))
	since := c.awaitedSince.Load()

	for len(out) > 0 && err == nil {
		n := min(len(out), progressBytes)
		c.awaitedSince.Store(ls.tickTime())
		_, err = c.stream.Write(out[:n])
		out = out[n:]
	}

	share.Set(ls.cfg.Budget, 0)
	c.awaitedSince.Store(since)
	c.workerBytes.Store(0)
	c.lastActive.Store(ls.uptimeSeconds())
	return err
}

// FlushIfFull sends the pending responses if they have reached FlushThreshold.
func (w *Worker) FlushIfFull() error {
	if len(w.Out) < FlushThreshold {
		return nil
	}
	return w.Flush()
}
