package stream

import (
	"errors"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/target"
)

// MaxRedirects limits the redirects that an operation follows without a pause. A slot that is being migrated causes two.
const MaxRedirects = 5

// routerLane sends each operation to its server. It keeps a copy of each operation in flight, in order
// to resend it when a slot has moved.
type routerLane struct {
	router      *Router
	pool        target.Pool
	onComplete  func(*target.Result)
	maxInFlight int
	// rerouteMu is held by reroute, so that Close can wait for its completions.
	rerouteMu sync.Mutex

	mu           sync.Mutex // guards all below; taken before a pipe's own lock, and not held while onComplete is called
	servers      map[string]*serverLane
	requests     []*request // indexed by the low 32 bits of a token
	freeTokens   []uint32   // the indexes of the unused entries of requests
	heldRequests []heldRequest
	waiting      map[string][]*request // by server; see sendWaiting
	inFlight     int                   // operations in flight; a batch counts as one
	closed       bool
	// replicaReads and primaryReads count the read requests if pool.ReadReplicas is set.
	replicaReads, primaryReads int64
}

// request tracks an operation in flight, one server's part of a batch, or a redirected record of a batch.
// A batch as a whole also has a request. That request is never sent, and only collects the results of the
// parts.
type request struct {
	op             target.Op // a deep copy, whose Token identifies the request
	userToken      uint64    // the token of the submitted operation
	deadline       time.Time
	redirects      int
	addr           string        // the server to which the request was last sent
	toReplica      bool          // the request was sent to a replica on purpose
	mayHaveWritten bool          // some commands were executed, and op holds only the others
	batch          *request      // the batch that the request belongs to, or nil
	batchIndexes   []int         // the index in the batch of each record
	pendingParts   int           // the number of parts of a batch that are in flight
	result         target.Result // the merged results of the parts of a batch
}

// newRequestLocked returns a request with a new token. The low 32 bits of a token are an index into l.requests, and the
// high bits change whenever that request is reused.
func (l *routerLane) newRequestLocked() *request {
	if n := len(l.freeTokens); n > 0 {
		t := l.requests[l.freeTokens[n-1]]
		l.freeTokens = l.freeTokens[:n-1]
		t.op.Token += 1 << 32
		return t
	}
	t := &request{op: target.Op{Token: uint64(len(l.requests))}}
	l.requests = append(l.requests, t)
	return t
}

func (l *routerLane) freeLocked(t *request) {
	t.op.Token += 1 << 32 // a late reply must not match
	t.batch = nil
	l.freeTokens = append(l.freeTokens, uint32(t.op.Token))
}

// serverLocked returns the connections to a node.
func (l *routerLane) serverLocked(addr string) *serverLane {
	server := l.servers[addr]
	if server == nil {
		// The limit exceeds maxInFlight because each redirected record of a batch becomes a separate request.
		server = l.router.Server(addr).newLane(l.pool, 2*l.maxInFlight+64, l.onResult)
		l.servers[addr] = server
	}
	return server
}

// sendLocked sends a request to the server at addr. ask follows an ASK redirect.
func (l *routerLane) sendLocked(t *request, addr string, ask bool) error {
	t.addr = addr
	t.toReplica = false
	t.op.Asking = ask
	t.op.Timeout = time.Until(t.deadline)
	if t.op.Timeout <= 0 {
		return errOverdue
	}

	server := l.serverLocked(addr)
	if server.isDown() {
		l.router.Refresh("") // another node may have taken over
	}
	if ask && t.op.NumCommands > 1 {
		return server.submitUnlimited(withAsking(t.op))
	}
	return server.submitUnlimited(&t.op)
}

// errRerouted fails requests that waited for a server that has lost its slots.
var errRerouted = errors.New("redis: the slot's node is gone")

// reroute resends the requests that wait for servers that are not in m. It reports whether any request
// still waits.
func (l *routerLane) reroute(m *SlotMap) (waiting bool) {
	l.rerouteMu.Lock()
	defer l.rerouteMu.Unlock()
	waiting = l.resendHeld()

	l.mu.Lock()
	var gone []*pipe
	for addr, server := range l.servers {
		// Replicas are not in m.Nodes. If they serve reads, an unlisted server is gone only once it is down.
		isGone := !slices.Contains(m.Nodes, addr) && (!l.pool.ReadReplicas || server.isDown())
		for _, p := range server.pipes {
			if isGone {
				gone = append(gone, p)
			} else if p.waitsForConnection() {
				waiting = true
			}
		}
	}
	l.mu.Unlock()

	// Failing a request calls onResult, which takes l.mu and resends the request.
	for _, p := range gone {
		p.failUnsent(errRerouted)
	}
	return waiting
}

// ownerOf returns the current owner of a request's slot. That server redirects the records of a batch that it does not own.
func (l *routerLane) ownerOf(t *request) string {
	key := t.op.Key
	if len(t.op.Keys) > 0 {
		key = t.op.Keys[0]
	}
	return l.router.Slots.Load().serverFor(SlotOf(l.router.Spec.KeySpace, t.op.Kind, key))
}

// resendLocked sends a rerouted request to the owner of its slot.
func (l *routerLane) resendLocked(t *request) (*serverLane, bool) {
	addr := l.ownerOf(t)
	t.redirects++
	if t.redirects > MaxRedirects || l.closed || l.sendLocked(t, addr, false) != nil {
		return nil, false
	}
	return l.servers[addr], true
}

// Submit implements target.Lane.
func (l *routerLane) Submit(op *target.Op) error {
	l.mu.Lock()
	if l.closed || l.inFlight >= l.maxInFlight {
		defer l.mu.Unlock()
		if l.closed {
			return target.ErrClosed
		}
		return target.ErrFull
	}

	var err error
	if op.Kind == target.BatchRead || op.Kind == target.BatchWrite {
		err = l.sendBatchLocked(op)
	} else {
		err = l.sendSingleLocked(op)
	}
	l.mu.Unlock()

	if err == nil || err == target.ErrFull {
		return err
	}
	l.router.Refresh("")
	l.onComplete(&target.Result{Token: op.Token, Outcome: target.Failed, Err: err})
	return nil
}

// sendSingleLocked sends an operation on one record.
func (l *routerLane) sendSingleLocked(op *target.Op) error {
	to := l.routeLocked(l.router.Slots.Load(), op.Kind, op.Key)
	waits := len(l.waiting[to.addr]) > 0 || !l.hasCapacityLocked(to)
	if waits && !l.pool.Queues {
		return target.ErrFull
	}

	t := l.newRequestLocked()
	l.initRequestLocked(t, op)
	if waits {
		l.waiting[to.addr] = append(l.waiting[to.addr], t)
	} else if err := l.sendNewLocked(t, to); err != nil {
		l.freeLocked(t)
		return err
	}
	l.inFlight++
	return nil
}

// initRequestLocked initializes t with a copy of op.
func (l *routerLane) initRequestLocked(t *request, op *target.Op) {
	token := t.op.Token
	t.op.CopyFrom(op)
	t.op.Token = token
	t.userToken = op.Token
	t.redirects = 0
	t.mayHaveWritten = false
	t.batchIndexes = t.batchIndexes[:0]
	t.deadline = time.Now().Add(op.Timeout)
}

// sendBatchLocked sends each server its part of a batch. It returns an error if no part was sent.
func (l *routerLane) sendBatchLocked(op *target.Op) error {
	slots := l.router.Slots.Load()
	lacksCapacity := func(key uint64) bool { return !l.hasCapacityLocked(l.routeLocked(slots, op.Kind, key)) }
	if l.pool.Connections > 0 && slices.ContainsFunc(op.Keys, lacksCapacity) {
		return target.ErrFull
	}

	batch := l.newRequestLocked()
	batch.userToken = op.Token
	batch.pendingParts = 0
	batch.result = target.Result{Token: op.Token, Outcome: target.OK}
	parts := map[route]*request{}
	for i, key := range op.Keys {
		to := l.routeLocked(slots, op.Kind, key)
		part := parts[to]
		if part == nil {
			part = l.newRequestLocked()
			l.initRequestLocked(part, &target.Op{Kind: op.Kind, TTL: op.TTL, Timeout: op.Timeout})
			part.batch = batch
			parts[to] = part
			batch.pendingParts++
		}
		part.batchIndexes = append(part.batchIndexes, i)
		part.op.Keys = append(part.op.Keys, key)
		if op.Kind == target.BatchWrite {
			part.op.AddValue(op.Values[i])
		}
	}

	for to, part := range parts {
		if err := l.sendNewLocked(part, to); err != nil {
			batch.result.Merge(&target.Result{Outcome: target.Failed, Err: err})
			l.freeLocked(part)
			batch.pendingParts--
		}
	}

	if batch.pendingParts == 0 {
		l.freeLocked(batch)
		return batch.result.Err
	}
	l.inFlight++
	return nil
}

// onResult handles the results of all connections.
func (l *routerLane) onResult(r *target.Result) {
	l.mu.Lock()
	at := uint32(r.Token)
	if int(at) >= len(l.requests) || l.requests[at].op.Token != r.Token {
		l.mu.Unlock() // the reply to an operation that has timed out
		return
	}
	req := l.requests[at]

	// No server has executed a request that was rerouted, redirected or is held, so even a write can be sent again.
	if r.Err == errRerouted {
		if server, ok := l.resendLocked(req); ok {
			l.mu.Unlock()
			server.Flush()
			return
		}
	}
	if partial, ok := r.Err.(*PartialRejection); ok && l.router.isRetryable(r.Err) {
		keepCommands(&req.op, partial.Rejected)
		req.mayHaveWritten = req.op.Kind == target.Command
		r.Err = partial.Err
	}
	if l.router.isRetryable(r.Err) && l.retryLocked(req, r) {
		l.mu.Unlock()
		l.Flush()
		return
	}
	if (r.Outcome == target.Failed || r.Outcome == target.InDoubt) && !r.IsBatchItem {
		l.router.Refresh("") // perhaps a replica has taken over
	}

	out := *r
	out.Token = req.userToken
	out.Stages = nil
	out.InBurst = false
	out.ArrivedWithPrevious = false // the previous reply may have been a redirect
	out.FromReplica = req.toReplica
	if req.mayHaveWritten && out.Outcome == target.Failed {
		out.Outcome = target.InDoubt
	}
	if req.batch != nil {
		l.completePartLocked(req, &out)
		return
	}

	l.freeLocked(req)
	l.inFlight--
	hasWaiting := len(l.waiting[req.addr]) > 0
	l.mu.Unlock()

	l.onComplete(&out)
	if hasWaiting {
		l.Flush()
	}
}

// completePartLocked handles the result of a part of a batch, or of one of its records. It releases l.mu.
func (l *routerLane) completePartLocked(part *request, out *target.Result) {
	batch := part.batch
	endsPart := !out.IsBatchItem
	isRetriedRecord := part.op.Kind == target.Read || part.op.Kind == target.Write

	// The result of a part repeats the error of its records. A record with a retryable error completes on
	// its own, so that error must not fail the batch through the part.
	if l.router.isRetryable(out.Err) && endsPart && !isRetriedRecord {
		out.Outcome, out.Err = target.OK, nil
	}

	// The caller knows a record by its index in the whole batch.
	out.Token = batch.userToken
	if out.IsBatchItem || isRetriedRecord {
		out.ItemIndex = part.batchIndexes[out.ItemIndex]
		out.IsBatchItem = true
	}
	batch.result.Merge(out)

	if endsPart {
		l.freeLocked(part)
		batch.pendingParts--
	}

	// A record counts as a part while it is reported, so that no other goroutine can complete the batch before it.
	if out.IsBatchItem {
		batch.pendingParts++
		l.mu.Unlock()
		l.onComplete(out)
		l.mu.Lock()
		batch.pendingParts--
	}
	if batch.pendingParts > 0 {
		l.mu.Unlock()
		return
	}

	batchResult := batch.result // a copy, because batch can be reused once the lock is released
	l.freeLocked(batch)
	l.inFlight--
	l.mu.Unlock()
	l.onComplete(&batchResult)
}

// retryLocked retries a request that the server did not execute. If r is the result of one record of a batch, that record
// is retried as a separate request. If retryLocked returns false, the caller must complete the request.
func (l *routerLane) retryLocked(t *request, r *target.Result) bool {
	if !l.isAliveLocked(t) {
		return false
	}
	if !r.IsBatchItem {
		if t.op.Kind == target.BatchRead || t.op.Kind == target.BatchWrite {
			return false // its records were retried individually
		}
		l.redirectOrHoldLocked(t, r.Err)
		return true
	}

	one := l.newRequestLocked()
	op := target.Op{Kind: target.Read, Key: t.op.Keys[r.ItemIndex], TTL: t.op.TTL, Timeout: time.Until(t.deadline)}
	if t.op.Kind == target.BatchWrite {
		op.Kind, op.Value = target.Write, t.op.Values[r.ItemIndex]
	}
	l.initRequestLocked(one, &op)
	one.redirects = t.redirects
	one.addr = t.addr
	one.batch = t.batch
	one.batchIndexes = append(one.batchIndexes, t.batchIndexes[r.ItemIndex])
	t.batch.pendingParts++
	l.redirectOrHoldLocked(one, r.Err)
	return true
}

// isAliveLocked reports whether a request may still be sent.
func (l *routerLane) isAliveLocked(t *request) bool {
	return !l.closed && time.Now().Before(t.deadline)
}

// redirectOrHoldLocked follows the redirect in err, or else holds the request for resendHeld. Nodes redirect to each other
// until both know a slot's new owner, so a request is also held after MaxRedirects.
func (l *routerLane) redirectOrHoldLocked(t *request, err error) {
	if to, ok := err.(*Redirect); ok && t.redirects < MaxRedirects {
		addr := FillMissingHost(to.Addr, t.addr)
		if !to.Ask {
			l.router.Refresh(addr)
		}
		t.redirects++
		if l.sendLocked(t, addr, to.Ask) == nil {
			return
		}
	}

	t.redirects = 0
	l.heldRequests = append(l.heldRequests, heldRequest{t, err})
	l.router.Refresh("")
}

// Flush implements target.Lane.
func (l *routerLane) Flush() {
	if l.pool.Queues {
		l.sendWaiting()
	}

	var onStack [16]*serverLane // avoids an allocation for most clusters
	l.mu.Lock()
	servers := onStack[:0]
	for _, server := range l.servers {
		servers = append(servers, server)
	}
	l.mu.Unlock()
	for _, server := range servers {
		server.Flush()
	}
}

// Close implements target.Lane.
func (l *routerLane) Close() error {
	l.router.mu.Lock()
	l.router.lanes = slices.DeleteFunc(l.router.lanes, func(x *routerLane) bool { return x == l })
	l.router.mu.Unlock()

	l.mu.Lock()
	l.closed = true
	servers := l.servers
	l.mu.Unlock()
	l.sendWaiting()
	for _, server := range servers {
		_ = server.Close()
	}
	l.reroute(l.router.Slots.Load()) // fails the held requests
	return nil
}
