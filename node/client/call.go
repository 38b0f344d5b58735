package client

import (
	"errors"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// Call is an asynchronous operation, intended for load generators. Set the request fields and
// Done, pass the Call to Submit, and do not touch it until Done is called. It can then be
// reused, even from within Done. An operation allocates no memory.
type Call struct {
	// The caller sets these request fields.
	Kind       wire.Kind     // KindGet, KindGetHeader, KindPut, KindDelete, KindTouch or KindOperate
	Namespace  uint8         // from Client.NamespaceIndex
	CheckGen   bool          // write only if the record's generation is Generation
	Generation uint16        // see CheckGen
	TTL        uint32        // seconds, or wire.TTLDefault, TTLNever, TTLKeep
	Digest     record.Digest // digest of the record's key
	Body       []byte        // encoded record for a put, or wire.AppendOps for an operate; may be resent, so keep it unchanged until Done
	Deadline   time.Duration // relative to Submit; zero means Config.Timeout
	Token      uint64        // for the caller's use; the client ignores it
	// Queued holds the request until Client.Flush, or for at most a few milliseconds, so that
	// many requests are sent together. See also Config.ManualFlush.
	Queued bool
	// Stages, if not nil, receives a latency breakdown before Done is called. Such a call
	// allocates.
	Stages *Stages
	// Done is called exactly once for each successful Submit, on a connection's reader goroutine
	// or on the client's timer goroutine. It must not block, because that delays all other
	// operations on the connection. It may call Submit.
	Done func(*Call)

	// The result, valid from the call of Done until the next Submit.
	Status    wire.Status
	Last      wire.Status     // the last status that a node returned
	Err       error           // nil, or one of the package's Err variables, unwrapped
	Gen       uint16          // the record's generation
	Expiry    uint32          // seconds since the Unix epoch; zero means never
	Bins      []byte          // record.Bins of a get, wire.ParseResults of an operate; valid during Done only
	Node      cluster.NodeID  // the last node that was tried; zero if none
	Attempts  uint32          // number of times that the request was sent
	Submitted cluster.Instant // time of Submit, on the clock of Client.Now
	Completed cluster.Instant // time of completion, on the same clock

	op         route.Op        // routing and retry state
	node       *node           // the node on whose connection the call was sent
	sentAt     cluster.Instant // when the last attempt was sent
	readOnly   bool            // the call is an operate that only reads
	rawPayload []byte          // the whole payload of a batch or scan request, which is sent only once
	flags      uint8           // frame flags of a batch or scan request; after completion, the reply's flags
}

// errNotConnected and errConnFull are the temporary reasons why a call could not be sent.
var (
	errNotConnected = errors.New("client: not connected to the node")
	errConnFull     = errors.New("client: in-flight table or send buffer of the connection is full")
)

// Submit sends call, or queues it while its partition has no reachable master. It does not
// block. If it returns an error (ErrClosed, ErrBusy, ErrNoNamespace, ErrTTL, ErrTooBig or ErrBadRequest),
// the call was not accepted and Done is not called. Unfinished calls may take effect in any order.
func (c *Client) Submit(call *Call) error {
	if call.Done == nil || call.Kind < wire.KindGet || call.Kind > wire.KindOperate {
		return ErrBadRequest
	}
	if _, body, _ := wire.CutRestored(call.Body); len(body) > record.MaxSize {
		return ErrTooBig
	}
	if err := checkTTL(call.Kind, call.TTL); err != nil {
		return err
	}
	call.rawPayload, call.flags = nil, 0
	c.resetCall(call)
	return c.route(call, call.Submitted, true)
}

// isStrong reports whether a namespace is known to use strong consistency. The client learns
// this when a node rejects a write for that reason, and then resends the write immediately.
func (c *Client) isStrong(namespace uint8) bool { return c.strongNamespaces[namespace].Load() }

// Strong reports whether a namespace is known to use strong consistency. The client learns this
// with its first write, or when it has many reads in flight.
func (c *Client) Strong(namespace string) bool {
	i, err := c.NamespaceIndex(namespace)
	return err == nil && c.isStrong(i)
}

// Flush sends the requests of Queued calls.
func (c *Client) Flush() {
	for _, n := range c.routes.Load().nodes {
		if cn := n.conn.Load(); cn != nil {
			cn.link.Flush()
		}
	}
}

// resetCall clears the result and the retry state of a call, and starts its timeout.
func (c *Client) resetCall(call *Call) {
	timeout := call.Deadline
	if timeout <= 0 {
		timeout = c.cfg.Timeout
	}
	now := c.Now()
	call.Submitted = now

	traits := route.OpTraits{Kind: call.Kind, CheckGen: call.CheckGen, ReadOnly: call.readOnly, Strong: c.isStrong(call.Namespace)}
	call.op = route.NewOp(traits, now.Add(timeout))
	call.op.CallerRetries = call.rawPayload != nil
	if call.op.Strong && call.op.IsReadOnly() {
		call.op.ReadSeq = c.votes.nextSeq()
	}

	call.Status = wire.StatusOK
	call.Last = wire.StatusOK
	call.Err = nil
	call.Bins = nil
	call.Gen = 0
	call.Expiry = 0
	call.Node = 0
	call.Attempts = 0
	call.node = nil
	if call.Stages != nil {
		*call.Stages = Stages{}
	}
}

// route sends a single-record call to the master of its partition, or parks it for a retry. On an error it did neither,
// and the caller still owns the call. first is set for the attempt within Submit, which returns ErrBusy for a full
// connection instead of parking the call.
func (c *Client) route(call *Call, now cluster.Instant, first bool) error {
	r := c.routes.Load()
	if int(call.Namespace) >= len(r.partitionMap.Namespaces) || r.partitionMap.Namespaces[call.Namespace].Name == "" {
		return ErrNoNamespace
	}

	n := r.master(call.Namespace, call.Digest.Partition())
	if n == nil {
		call.op.Master = 0
		call.op.AwaitsConnection = false
		call.Last = wire.StatusUnavailable
		return c.park(call, now)
	}
	call.op.Master = n.id

	// Only the first attempt may go to a nearby replica. Retries go to the master.
	if first && !c.cfg.ReadZone.IsZero() && c.sendNearby(r, call, now) {
		return nil
	}
	call.op.SentToReplica = false

	to := c.connFor(r, n)
	if to == nil {
		call.op.AwaitsConnection = true
		return c.park(call, now)
	}

	err := to.send(call, now, first && call.Queued)
	switch {
	case err == nil:
		c.recheckRoute(r)
		return nil
	case err == ErrBusy, first && err == errConnFull:
		return ErrBusy
	case err == ErrTooBig:
		return err
	}
	call.op.AwaitsConnection = err == errNotConnected
	return c.park(call, now)
}

// recheckRoute is called after a call was sent with the routing table r. If a new map has replaced r
// meanwhile, it wakes runTimer to reroute the call.
func (c *Client) recheckRoute(r *routes) {
	if c.routes.Load() != r {
		c.routesChanged.Store(true)
		c.wakeTimer()
	}
}

// connFor returns the connection to n, or to another member that can forward the request. It
// returns nil if the call must wait.
func (c *Client) connFor(r *routes, n *node) *conn {
	if cn := n.conn.Load(); cn != nil {
		return cn
	}
	if !route.ShouldRelay(n.wasConnected.Load(), n.dialFailures.Load()) {
		return nil
	}
	for _, o := range r.nodes {
		if cn := o.conn.Load(); cn != nil {
			return cn
		}
	}
	return nil
}

// resend resends or finishes a call that the caller has removed from an in-flight table or the parked list.
func (c *Client) resend(call *Call, now cluster.Instant) {
	if now >= call.op.Deadline {
		c.expireCall(call, now, false)
		return
	}
	if err := c.route(call, now, false); err != nil {
		c.fail(call, statusOf(err), err, now)
	}
}

// statusOf returns the status for err, the reason why a call could not be sent.
func statusOf(err error) wire.Status {
	switch err {
	case ErrNoNamespace:
		return wire.StatusNamespace
	case ErrBusy, errConnFull:
		return wire.StatusBusy
	case ErrTooBig:
		return wire.StatusTooBig
	}
	return wire.StatusUnavailable
}

// handleReply handles a node's response to a call that was removed from the in-flight table.
func (c *Client) handleReply(from *conn, call *Call, r *wire.Reply, now cluster.Instant) {
	call.Last = r.Status
	call.op.InDoubt = call.op.InDoubt || r.IsSuperseded()
	if r.Status == wire.StatusStrong {
		c.strongNamespaces[call.Namespace].Store(true)
	}

	var master cluster.NodeID // only a retry needs it, and the lookup is a likely cache miss
	if r.Status != wire.StatusOK {
		master = c.routes.Load().masterID(call)
	}

	step := call.op.HandleReply(r.Status, master)
	if step == route.Park {
		step = from.retry(call, r, now)
	}

	switch step {
	case route.Resend:
		call.node.stats.retries.Add(1)
		c.resend(call, now)
	case route.Park:
		call.node.stats.retries.Add(1)
		if err := c.park(call, now); err != nil {
			c.fail(call, r.Status, err, now)
		}
	default:
		if r.Status != wire.StatusBusy {
			call.Gen = r.Generation
		}
		if call.Kind == wire.KindGet {
			c.recordValueSize(call.Namespace, r)
		}
		call.Expiry = r.Expiry
		call.Bins = r.Bins
		st := route.FinalStatus(call.Kind, call.op.InDoubt, r.Status)
		c.finish(call, st, errorOfStatus(st), now)
	}
}

// handleLostCall handles a call whose node will never respond.
func (c *Client) handleLostCall(call *Call, now cluster.Instant) {
	step := call.op.HandleNodeLost()
	switch {
	case call.op.CallerRetries: // the call is part of a batch or scan, which does its own retries
		c.finish(call, wire.StatusUnavailable, ErrUnavailable, now)
	case c.closing.Load():
		c.fail(call, wire.StatusUnavailable, ErrClosed, now)
	case step == route.Resend:
		call.node.stats.failovers.Add(1)
		c.resend(call, now)
	default:
		c.finish(call, wire.StatusInDoubt, ErrInDoubt, now)
	}
}

// expireCall finishes a call whose deadline has passed. sent is true if the call was in flight.
func (c *Client) expireCall(call *Call, now cluster.Instant, sent bool) {
	call.op.MarkExpired(sent)
	c.fail(call, wire.StatusTimeout, ErrTimeout, now)
}

// fail finishes a call that got no final response. The result is in doubt if an attempt may have been
// applied. Otherwise the call ends with the status st and the error err.
func (c *Client) fail(call *Call, st wire.Status, err error, now cluster.Instant) {
	if s := call.op.FailureStatus(st); s != st {
		st, err = s, errorOfStatus(s)
	}
	c.finish(call, st, err, now)
}

func (c *Client) finish(call *Call, st wire.Status, err error, now cluster.Instant) {
	call.Status = st
	call.Err = err
	call.Completed = now
	call.Done(call)
}
