package client

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"headroom/node/internal/buffers"
	"headroom/node/record"
	"headroom/node/wire"
)

// Record is the result of a read. The caller owns its memory.
type Record struct {
	Digest     record.Digest
	Set        string       // the stored set in a scan; otherwise the set of the requested key
	Key        record.Value // the stored key, if any, in a scan; otherwise the requested key
	Generation uint16       // incremented by each write
	Expiry     uint32       // seconds since the Unix epoch; zero means never
	Stamp      uint64       // write time as Unix milliseconds << 16, increasing with each write; set by scans with WithStamps
	Bins       record.Bins  // read with Bins.Get or Bins.All; nil for GetHeader and Operate
	Results    []record.Bin // set by Operate: one per read operation, in order; a missing bin has an absent value
}

// Get returns the value of a bin, and whether the bin exists.
func (r *Record) Get(bin string) (record.Value, bool) { return r.Bins.Get(bin) }

// Put creates the record, or replaces all its bins. Options: WithTTL, WithGeneration,
// WithStoredKey.
func (c *Client) Put(ctx context.Context, key Key, bins []record.Bin, opts ...Option) error {
	o := c.resolveOptions(opts)
	s := c.newCall(wire.KindPut, &o)
	var err error
	if s.body, err = record.AppendBody(s.body[:0], key.Set, storedKey(&key, &o), bins); err != nil {
		return c.reject(s, "put", err)
	}
	s.call.Body = s.body
	_, err = c.submitAndWait(ctx, "put", &key, s)
	return err
}

func storedKey(key *Key, o *callOptions) record.Value {
	if o.storeKey {
		return key.Value
	}
	return record.Value{}
}

// Get reads the record with all its bins.
func (c *Client) Get(ctx context.Context, key Key, opts ...Option) (Record, error) {
	o := c.resolveOptions(opts)
	return c.submitAndWait(ctx, "get", &key, c.newCall(wire.KindGet, &o))
}

// GetHeader reads the record's generation and expiry, without its bins.
func (c *Client) GetHeader(ctx context.Context, key Key, opts ...Option) (Record, error) {
	o := c.resolveOptions(opts)
	return c.submitAndWait(ctx, "get header", &key, c.newCall(wire.KindGetHeader, &o))
}

// Exists reports whether the record exists.
func (c *Client) Exists(ctx context.Context, key Key, opts ...Option) (bool, error) {
	o := c.resolveOptions(opts)
	s := c.newCall(wire.KindGetHeader, &o)
	_, err := c.submitAndWait(ctx, "exists", &key, s)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Delete removes the record, or returns ErrNotFound if it does not exist. If the client had to
// resend the delete and the record is gone by then, Delete returns nil, because the first
// attempt may have removed it. Option: WithGeneration.
func (c *Client) Delete(ctx context.Context, key Key, opts ...Option) error {
	o := c.resolveOptions(opts)
	_, err := c.submitAndWait(ctx, "delete", &key, c.newCall(wire.KindDelete, &o))
	return err
}

// Touch makes the record expire ttl from now, or never if ttl is zero or negative. It counts as
// a write. Option: WithGeneration.
func (c *Client) Touch(ctx context.Context, key Key, ttl time.Duration, opts ...Option) error {
	o := c.resolveOptions(opts)
	o.ttl = ttlSeconds(ttl)
	_, err := c.submitAndWait(ctx, "touch", &key, c.newCall(wire.KindTouch, &o))
	return err
}

// Operate applies ops to one record, in order and atomically. The first writing operation
// creates the record if it does not exist. The results of reads are in Record.Results. Unless
// all ops are reads, the request is never resent, and a lost response results in ErrInDoubt. The
// options are those of Put.
func (c *Client) Operate(ctx context.Context, key Key, ops []record.Op, opts ...Option) (Record, error) {
	o := c.resolveOptions(opts)
	s := c.newCall(wire.KindOperate, &o)
	s.call.readOnly = true
	for i := range ops {
		s.call.readOnly = s.call.readOnly && ops[i].Kind == record.OpRead
	}
	var err error
	if s.body, err = wire.AppendOps(s.body[:0], key.Set, storedKey(&key, &o), ops); err != nil {
		return Record{}, c.reject(s, "operate", err)
	}
	s.call.Body = s.body
	rec, err := c.submitAndWait(ctx, "operate", &key, s)
	if err != nil {
		return rec, err
	}
	rec.Results, err = wire.ParseResults(rec.Bins)
	rec.Bins = nil
	return rec, err
}

// syncCall is a Call that a goroutine waits for.
type syncCall struct {
	client *Client
	call   Call
	body   []byte // the request's buffer, reused by the next call
	bins   []byte // a copy of the response's bins

	// ended is set by onDone, and by a waiter that stops waiting. If the waiter sets it first, onDone
	// frees the call. Otherwise the waiter does.
	ended atomic.Bool
	done  chan struct{} // capacity 1
	err   error         // why the request could not be built
}

func newSyncCall() any {
	s := &syncCall{done: make(chan struct{}, 1)}
	s.call.Done = s.onDone
	return s
}

// onDone wakes the waiter, or frees the call if the waiter has stopped waiting.
func (s *syncCall) onDone(call *Call) {
	s.bins = bytes.Clone(call.Bins)
	if s.ended.Swap(true) {
		s.client.freeCall(s)
		return
	}
	s.done <- struct{}{}
}

func (c *Client) freeCall(s *syncCall) {
	s.body = buffers.Release(s.body)
	s.call = Call{Done: s.call.Done}
	s.bins = nil
	s.err = nil
	s.ended.Store(false)
	c.syncCallPool.Put(s)
}

// newCall takes a call from the pool and applies the options o.
func (c *Client) newCall(kind wire.Kind, o *callOptions) *syncCall {
	s := c.syncCallPool.Get().(*syncCall)
	s.client = c
	s.call.Kind, s.call.TTL = kind, o.ttl
	s.call.CheckGen, s.call.Generation = o.checkGen, o.generation
	s.call.Namespace, s.err = c.NamespaceIndex(o.namespace)
	return s
}

// reject frees a call that was never submitted, and returns its error.
func (c *Client) reject(s *syncCall, op string, err error) error {
	c.freeCall(s)
	return &OpError{Op: op, Status: wire.StatusBadRequest, Err: translateLimitError(err)}
}

// translateLimitError turns record.ErrTooBig into ErrTooBig.
func translateLimitError(err error) error {
	if err == record.ErrTooBig {
		return ErrTooBig
	}
	return err
}

// submitAndWait submits s and waits for the outcome.
func (c *Client) submitAndWait(ctx context.Context, op string, key *Key, s *syncCall) (Record, error) {
	var err error
	if s.call.Digest, err = key.Digest(); err != nil {
		return Record{}, c.reject(s, op, err)
	}
	if s.err != nil {
		return Record{}, c.reject(s, op, s.err)
	}
	if s.call.Deadline, err = c.callTimeout(ctx); err != nil {
		return Record{}, c.reject(s, op, err)
	}
	if err := c.Submit(&s.call); err != nil {
		return Record{}, c.reject(s, op, err)
	}

	select {
	case <-s.done:
	case <-ctx.Done():
		if ctx.Err() == context.DeadlineExceeded {
			<-s.done // the call times out at the same deadline, and its error says more than the context's
			break
		}

		// After the Swap below, onDone may free the call, so read its fields first.
		began := s.call.Submitted
		reads := s.call.op.IsReadOnly()
		if !s.ended.Swap(true) {
			return Record{}, abandonedError(op, ctx.Err(), reads, c.Now().Sub(began))
		}
		<-s.done
	}
	defer c.freeCall(s)

	call := &s.call
	if call.Err != nil {
		return Record{}, call.opError(op, causeOf(ctx))
	}
	return Record{Digest: call.Digest, Set: key.Set, Key: key.Value, Generation: call.Gen, Expiry: call.Expiry, Bins: s.bins}, nil
}

// callTimeout returns how long a call under ctx may take.
func (c *Client) callTimeout(ctx context.Context) (time.Duration, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	left := c.cfg.Timeout
	if at, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(at))
	}
	return max(left, time.Millisecond), nil
}

// causeOf returns the reason why ctx ended. A deadline that has passed counts even if ctx has
// not noticed it yet, because the call has the same deadline and may expire first.
func causeOf(ctx context.Context) error {
	if at, ok := ctx.Deadline(); ok && ctx.Err() == nil && time.Until(at) <= 0 {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// opError returns the error for a failed call. cause is the context's error, or nil if the context has
// not ended.
func (call *Call) opError(op string, cause error) error {
	err := call.Err
	if cause != nil && (err == ErrTimeout || err == ErrInDoubt) {
		err = &contextError{cause, err}
	}
	return &OpError{
		Op:       op,
		Node:     call.Node,
		Status:   call.Status,
		Last:     call.Last,
		Attempts: int(call.Attempts),
		Elapsed:  call.Completed.Sub(call.Submitted),
		Err:      err,
	}
}

// abandonedError returns the error for a call whose context ended before the call completed.
func abandonedError(op string, cause error, reads bool, elapsed time.Duration) error {
	e := &OpError{Op: op, Status: wire.StatusInDoubt, Elapsed: elapsed, Err: &contextError{cause, ErrInDoubt}}
	if reads {
		e.Status, e.Err = wire.StatusTimeout, &contextError{cause, ErrTimeout}
	}
	return e
}

// contextError combines a context's error with the resulting outcome of the call.
type contextError struct{ cause, outcome error }

// Error returns the texts of both errors.
func (e *contextError) Error() string { return e.outcome.Error() + ": " + e.cause.Error() }

// Unwrap returns both errors.
func (e *contextError) Unwrap() []error { return []error{e.cause, e.outcome} }
