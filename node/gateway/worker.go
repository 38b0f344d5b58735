package gateway

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"headroom/node/gateway/message"
	"headroom/node/record"
	"headroom/node/wire"
)

// worker handles the requests of one connection at a time. Workers are pooled with their buffers.
type worker struct {
	gateway      *Gateway
	conn         *conn
	mayBlock     bool   // whether the worker may block; an event loop's worker returns errWouldBlock instead
	out          []byte // the responses that have not been sent yet
	recordBuf    []byte // scratch space for a record that Lookup reads
	body         []byte // scratch space for the bodies of translated requests
	request      message.Request
	ops          []record.Op
	bins         []record.Bin
	items        []batchItem
	inbox        replyInbox
	requestCount uint32    // counts single-record requests; starts at random, so that short connections are timed too
	startedAt    time.Time // when the current request began, if it is timed
	submitted    bool      // the current request has already been submitted to the node

	chargedBytes int // the bytes of the budget that the current request holds
}

// errWouldBlock means that a request cannot be completed without blocking. The remaining input that handleInput returns
// then starts with that request.
var errWouldBlock = errors.New("gateway: the response is not ready")

const (
	// flushThreshold is the size at which pending output is sent, even in the middle of a response.
	flushThreshold = 256 << 10
	// maxBytesBeforeLogin limits the size of a message from a client that has yet to log in.
	maxBytesBeforeLogin = 4 << 10
	// maxPooledBytes limits the buffers of a worker that is returned to the pool.
	maxPooledBytes = 1 << 20
	// defaultTimeout applies to a request without a timeout, and maxTimeout caps all others.
	defaultTimeout = time.Second
	maxTimeout     = time.Minute
	// timeoutGrace is the additional time that a worker waits for the node to report a timeout itself.
	timeoutGrace = 2 * time.Second
	// retryInterval is the pause before the retry of a request whose partition is temporarily
	// unavailable. A view change takes about 100 ms.
	retryInterval = 10 * time.Millisecond
)

func newWorker(g *Gateway) *worker {
	return &worker{gateway: g, requestCount: rand.Uint32(), inbox: replyInbox{allArrived: make(chan struct{}, 1), budget: g.cfg.Budget}}
}

// handleInput handles the complete requests in the input, in order, and appends the responses to
// w.out. It returns the remaining input. Any error except errWouldBlock ends the connection.
func (w *worker) handleInput(in []byte) (rest []byte, err error) {
	for len(in) >= message.FrameHeaderSize {
		if len(w.out) >= flushThreshold { // the client pipelines its requests
			if !w.mayBlock {
				return in, errWouldBlock
			}
			if err := w.flush(); err != nil {
				return in, err
			}
		}
		f, err := message.ParseFrameHeader(in)
		if err != nil {
			return in, err
		}
		if f.Size > maxBytesBeforeLogin && !w.conn.isAuthorized() {
			return in, fmt.Errorf("%w: %d bytes before a login", message.ErrFormat, f.Size)
		}
		end := message.FrameHeaderSize + f.Size
		if len(in) < end {
			break
		}
		if err := w.handleIfAdmitted(f.Type, in[message.FrameHeaderSize:end:end]); err != nil {
			return in, err
		}
		w.submitted = false
		w.gateway.stats.Requests.Add(1)
		in = in[end:]
	}
	return in, nil
}

func (w *worker) handleFrame(kind byte, b []byte) error {
	if kind != message.TypeRecord && !w.mayBlock { // other types are rare, and some take long
		return errWouldBlock
	}
	switch {
	case kind == message.TypeInfo:
		return w.handleInfo(b)
	case kind == message.TypeLogin:
		return w.handleLogin(b)
	case !w.conn.isAuthorized():
		w.appendResultCode(message.NotLoggedIn)
		return nil
	case kind == message.TypeCompressed:
		plain, err := message.Inflate(b)
		if err != nil {
			return err
		}
		b = plain
		w.chargedBytes += 2 * len(plain)
		w.gateway.cfg.Budget.Add(2 * len(plain))
	}
	if err := w.request.Parse(b); err != nil {
		return err
	}
	switch q := &w.request; {
	case q.Info1&message.FlagBatch != 0 || q.Batch != nil:
		return w.handleBatch(q)
	case q.Digest == nil && q.Info2 == 0:
		return w.handleScan(q)
	case q.Digest == nil: // a background job or a UDF
		w.appendEmptyStream(message.Unsupported)
		return nil
	default:
		return w.handleSingle(q)
	}
}

// appendResultCode appends a response that has only a result code.
func (w *worker) appendResultCode(res message.Result) {
	at := len(w.out)
	h := message.Head{Result: res}
	w.out = h.Append(message.BeginFrame(w.out))
	message.EndFrame(w.out, at, message.TypeRecord)
}

// handleSingle handles a single-record request, and times a sample of them.
func (w *worker) handleSingle(q *message.Request) error {
	if !w.submitted { // if it was submitted, this call resumes a request that had to wait
		w.startedAt = time.Time{}
		w.requestCount++
		if w.requestCount*0x9E3779B9 < 1<<32/latencySampleRatio { // aperiodic, so that no pattern of requests is missed
			w.startedAt = time.Now()
		}
	}
	if !w.serveFromMemory(q) {
		w.body = w.body[:0]
		a, res := w.translate(q)
		if res != message.OK {
			w.appendResultCode(res)
			return nil
		}
		r, err := w.submitAndWait(&a)
		if err != nil {
			return err
		}
		w.reply(q, r)
	}
	if !w.startedAt.IsZero() {
		w.gateway.recordLatency(q, time.Since(w.startedAt))
	}
	return nil
}

// reply appends the response to q in a frame of its own.
func (w *worker) reply(q *message.Request, r *wire.Reply) {
	at := len(w.out)
	q.Timeout = 0 // only a batch response uses this field, for the item's index
	w.out = message.BeginFrame(w.out)
	w.appendReply(q, r)
	message.EndFrame(w.out, at, message.TypeRecord)
}

// serveFromMemory responds to a get from local memory, and reports whether that was possible.
func (w *worker) serveFromMemory(q *message.Request) bool {
	r, ok := w.lookup(q)
	if ok {
		w.reply(q, &r)
	}
	return ok
}

// lookup finds the record of a get in memory.
func (w *worker) lookup(q *message.Request) (r wire.Reply, ok bool) {
	if q.Info2&(message.Write|message.Delete) != 0 || q.Digest == nil || isUnsupported(q) || checkReadOps(q) != message.OK {
		return r, false
	}
	space := w.gateway.namespaceIndex(q.Namespace)
	if space < 0 {
		return r, false
	}
	r, body, ok := w.gateway.node.Lookup(space, (*record.Digest)(q.Digest), w.recordBuf[:0])
	w.recordBuf = body[:0]
	return r, ok
}

// appendReply appends the response to q to w.out, without a frame header. Every response about one record passes
// through it, whether it came from memory, a device or another node, so that every read can renew the record's TTL
// (read-touch). The read does not wait for the renewal.
func (w *worker) appendReply(q *message.Request, r *wire.Reply) {
	w.out = appendResponse(w.out, q, r)
	percent := q.TTL // in a read, 1 to 100 renews the TTL if at most that percentage is left (read-touch)
	if percent < 1 || percent > 100 || q.Info2&(message.Write|message.Delete) != 0 || r.Status != wire.StatusOK || r.Expiry == 0 {
		return
	}
	touch := wire.Request{
		Namespace:  uint8(w.gateway.namespaceIndex(q.Namespace)),
		Digest:     record.Digest(q.Digest),
		DeadlineMS: uint32(defaultTimeout.Milliseconds()),
	}
	touch.SetReadTouch(uint8(percent))
	w.gateway.node.Submit(wire.KindTouch, &touch, discardCaller{}, 0)
}

// discardCaller is a Caller that ignores the reply.
type discardCaller struct{}

func (discardCaller) Replied(uint64, *wire.Reply) {}

// effectiveTimeout returns the time allowed for a request with the given timeout.
func effectiveTimeout(timeoutMS uint32) time.Duration {
	if timeoutMS == 0 {
		return defaultTimeout
	}
	return min(time.Duration(timeoutMS)*time.Millisecond, maxTimeout)
}

// submitAndWait submits a request to the node and waits for the reply, which is valid until the next
// request. It retries while the partition is temporarily unavailable.
func (w *worker) submitAndWait(a *nodeRequest) (*wire.Reply, error) {
	left := effectiveTimeout(a.DeadlineMS)
	end := time.Now().Add(left)
	for {
		if !w.submitted {
			a.DeadlineMS = uint32(max(1, left.Milliseconds()))
			id := w.inbox.beginRound(1)
			w.submitted = true
			w.gateway.node.Submit(a.kind, &a.Request, &w.inbox, id)
		}
		if !w.inbox.wait(0, nil) {
			if !w.mayBlock {
				return nil, errWouldBlock
			}
			if !w.inbox.wait(left+timeoutGrace, w.gateway.done) {
				return &wire.Reply{Status: wire.StatusInDoubt}, nil
			}
		}
		r := &w.inbox.replies[0].Reply
		left = time.Until(end)
		if !r.Status.Retryable() || r.Status == wire.StatusBusy || left <= retryInterval {
			return r, nil
		}
		w.submitted = false
		if !w.mayBlock {
			return nil, errWouldBlock
		}
		time.Sleep(retryInterval)
	}
}
