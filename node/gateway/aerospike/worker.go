package aerospike

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
	"headroom/node/gateway"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/gateway/logins"
	"headroom/node/internal/member/stats"
	"headroom/node/record"
	"headroom/node/wire"
)

// worker implements gateway.Handler.
type worker struct {
	*gateway.Worker
	gateway *Gateway
	body    []byte // scratch space for the bodies of translated requests
	request message.Request
	ops     []record.Op
	bins    []record.Bin
	items   []batchItem
	sampler stats.Sampler // starts at random, so that short connections are sampled too
}

const (
	// defaultTimeout applies to a request without a timeout, and maxTimeout caps all others.
	defaultTimeout = time.Second
	maxTimeout     = time.Minute
	// timeoutGrace is the additional time that a worker waits for the node to report a timeout itself.
	timeoutGrace = 2 * time.Second
	// retryInterval is the pause before the retry of a request whose partition is temporarily
	// unavailable. A view change takes about 100 ms.
	retryInterval = 10 * time.Millisecond
)

func newWorker(g *Gateway, w *gateway.Worker) *worker {
	own := &worker{Worker: w, gateway: g, sampler: stats.Sampler(rand.Uint32())}
	w.AddBuffers(&own.body)
	return own
}

// Reset implements gateway.Handler.
func (w *worker) Reset() {
	w.request = message.Request{}
	clear(w.items)
	clear(w.bins[:cap(w.bins)]) // bins and ops alias the input
	clear(w.ops[:cap(w.ops)])
}

// isAuthorized reports whether the client may do more than log in.
func (w *worker) isAuthorized() bool { return w.Conn.May(logins.Read) }

// HandleInput implements gateway.Handler.
func (w *worker) HandleInput(in []byte) (rest []byte, err error) {
	if w.Conn.Stale {
		return in, gateway.ErrStale
	}

	rest, err = w.handleFrames(in)
	if errors.Is(err, message.ErrFormat) {
		err = errors.Join(gateway.ErrMalformed, err)
	}
	return rest, err
}

func (w *worker) handleFrames(in []byte) (rest []byte, err error) {
	for len(in) >= message.FrameHeaderSize {
		if err := w.FlushIfFull(); err != nil { // the client pipelines its requests
			return in, err
		}

		f, err := message.ParseFrameHeader(in)
		if err != nil {
			return in, err
		}
		if f.Size > gateway.MaxBytesBeforeLogin && !w.isAuthorized() {
			return in, fmt.Errorf("%w: %d bytes before a login", message.ErrFormat, f.Size)
		}
		end := message.FrameHeaderSize + f.Size
		if len(in) < end {
			break
		}

		if err := w.handleIfAdmitted(f.Type, in[message.FrameHeaderSize:end:end]); err != nil {
			return in, err
		}
		w.gateway.Stats().Requests.Add(w.Conn.Stripe, 1)
		in = in[end:]
	}
	return in, nil
}

func (w *worker) handleFrame(kind byte, b []byte) error {
	switch {
	case kind == message.TypeInfo:
		return w.handleInfo(b)
	case kind == message.TypeLogin:
		return w.handleLogin(b)
	case !w.isAuthorized():
		w.appendResultCode(message.NotLoggedIn)
		return nil
	case kind == message.TypeCompressed:
		plain, err := message.Inflate(b)
		if err != nil {
			return err
		}
		b = plain

		// Charge for the inflated request and for its translated copy.
		w.Charge(2 * len(plain))
	}

	if err := w.request.Parse(b); err != nil {
		return err
	}

	switch q := &w.request; {
	case q.Info1&message.FlagBatch != 0 || q.Batch != nil:
		return w.handleBatch(q)
	case q.Digest == nil && q.Info2 == 0: // no key and no write flags
		return w.handleScan(q)
	case q.Digest == nil: // a background job or a UDF
		w.appendEmptyStream(message.Unsupported)
		return nil
	default:
		w.handleSingle(q)
		return nil
	}
}

// appendResultCode appends a response that has only a result code.
func (w *worker) appendResultCode(res message.Result) {
	at := len(w.Out)
	w.Out = message.BeginFrame(w.Out)
	w.appendHead(message.Head{Result: res})
	message.EndFrame(w.Out, at, message.TypeRecord)
}

// handleSingle handles a single-record request, and times a sample of them.
func (w *worker) handleSingle(q *message.Request) {
	var startedAt cluster.Instant
	sampledIn := w.sample(q)
	if sampledIn != nil {
		startedAt = sampledIn.Now()
	}

	if !w.serveFromMemory(q) {
		w.body = w.body[:0]
		req, res := w.translate(q)
		if res != message.OK {
			w.appendResultCode(res)
			return
		}
		w.reply(q, w.submitAndWait(&req))
	}

	if sampledIn != nil {
		sampledIn.RecordLatency(startedAt, q.IsWrite())
	}
}

// reply appends the response to q in a frame of its own.
func (w *worker) reply(q *message.Request, r *wire.Reply) {
	at := len(w.Out)
	q.Timeout = 0 // only a batch response uses this field, for the item's index
	w.Out = message.BeginFrame(w.Out)
	w.appendReply(q, r)
	message.EndFrame(w.Out, at, message.TypeRecord)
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
	if q.IsWrite() || q.Digest == nil || isUnsupported(q) || checkReadOps(q) != message.OK {
		return r, false
	}
	nsIndex := w.gateway.namespaceIndex(q.Namespace)
	if nsIndex < 0 {
		return r, false
	}
	r, body, ok := w.gateway.node.Lookup(nsIndex, (*record.Digest)(q.Digest), w.RecordBuf[:0])
	w.RecordBuf = body[:0]
	return r, ok
}

// appendReply appends the response to q to w.Out, without a frame header. Every response about one record passes
// through it, whether it came from memory, a device or another node, so that every read can renew the record's TTL
// (read-touch). The read does not wait for the renewal.
func (w *worker) appendReply(q *message.Request, r *wire.Reply) {
	w.gateway.countResult(resultOf(r))
	w.Out = appendResponse(w.Out, q, r)

	// In a read, the TTL field holds a percentage. A value from 1 to 100 renews the record's TTL if at most that
	// percentage of the TTL is left.
	percent := q.TTL
	if percent < 1 || percent > 100 || q.IsWrite() || r.Status != wire.StatusOK || r.Expiry == 0 {
		return
	}
	if !w.Conn.May(logins.Write) {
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

// discardCaller is a gateway.Caller that ignores the reply.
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
// request. It retries temporary failures.
func (w *worker) submitAndWait(req *nodeRequest) *wire.Reply {
	left := effectiveTimeout(req.DeadlineMS)
	end := time.Now().Add(left)
	for wasApplied := false; ; {
		req.DeadlineMS = uint32(max(1, left.Milliseconds()))
		w.gateway.node.Submit(req.kind, &req.Request, &w.Inbox, w.Inbox.BeginRound(1))
		if !w.Inbox.Wait(left+timeoutGrace, w.gateway.Done()) {
			return &wire.Reply{Status: wire.StatusInDoubt}
		}

		r := w.Inbox.Reply(0)
		isBufferFull := r.Status == wire.StatusBusy && r.Queue() == wire.QueueNone
		wasApplied = wasApplied || r.IsSuperseded()
		if isBufferFull || !w.mayRetry(r, end) {
			return finalReply(r, wasApplied)
		}
		time.Sleep(w.RetryPause(retryInterval))
		left = time.Until(end)
	}
}

// finalReply returns r, unless that is a temporary failure of a write that an earlier attempt has applied.
func finalReply(r *wire.Reply, wasApplied bool) *wire.Reply {
	if wasApplied && r.Status.Retryable() {
		return &wire.Reply{Status: wire.StatusInDoubt}
	}
	return r
}

// mayRetry reports whether r is a temporary failure, and a retry can begin before end.
func (w *worker) mayRetry(r *wire.Reply, end time.Time) bool {
	return r.Status.Retryable() && w.MayRetry(r) && time.Until(end) > w.RetryPause(retryInterval)
}
