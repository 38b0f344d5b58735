package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxTrackedBytes bounds the memory for the names of changed keys. Each takes about trackedKeyOverhead besides its text.
	maxTrackedBytes    = 256 << 20
	trackedKeyOverhead = 64
	// pongTimeout is how long a server may take to deliver its pending notifications.
	pongTimeout = 10 * time.Second
)

// ErrNoTracking is wrapped by the error of Track if the server lacks or forbids CLIENT TRACKING.
var ErrNoTracking = errors.New("it does not report changes with CLIENT TRACKING")

// Tracker collects the names of the keys that change on one server, with CLIENT TRACKING. The server does not report the
// database of a key or of a flush, and does not report SWAPDB. Only one goroutine at a time may call its methods.
type Tracker struct {
	console *Console
	pongs   chan struct{} // buffers one reply to PING
	stopped chan struct{} // closed when readChanges has returned
	err     error         // the result of readChanges
	flushes atomic.Int64

	mu      sync.Mutex // guards all below
	changed map[string]bool
	bytes   int
}

// Track starts a Tracker on a connection of its own to the primary at addr. The context applies only to connecting.
func (p *Primaries) Track(ctx context.Context, addr string) (*Tracker, error) {
	c, err := p.connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	if err := subscribeToChanges(c); err != nil {
		c.Close()
		return nil, err
	}

	t := &Tracker{console: c, changed: map[string]bool{}, pongs: make(chan struct{}, 1), stopped: make(chan struct{})}
	go func() {
		defer close(t.stopped)
		t.err = t.readChanges()
	}()
	return t, nil
}

// subscribeToChanges redirects the notifications to c itself, because RESP2 delivers them only to a subscriber. The
// server's limit on a subscriber's output buffer then also protects it from a slow reader.
func subscribeToChanges(c *Console) error {
	id, err := c.DoAll([]string{"CLIENT", "ID"})
	if err == nil {
		_, err = c.DoAll([]string{"CLIENT", "TRACKING", "ON", "REDIRECT", id[0].Text, "BCAST"},
			[]string{"SUBSCRIBE", "__redis__:invalidate"})
	}

	if IsRejection(err) || errorClass(err) == classNoPerm {
		return fmt.Errorf("%w: %v", ErrNoTracking, err)
	}
	if err != nil {
		return err
	}
	return c.SetDeadline(time.Time{})
}

// readChanges records the notifications. It returns an error as soon as a change may have
// been missed.
func (t *Tracker) readChanges() error {
	for {
		limits := ReplyLimits{Items: maxTrackedBytes / trackedKeyOverhead, TextBytes: math.MaxInt}
		r, err := readReply(t.console.RW.Reader, maxReplyDepth, &limits)
		if err = cmp.Or(err, r.err); err != nil {
			return fmt.Errorf("the stream of changes broke: %w", err)
		}

		// A notification consists of "message", the channel and the keys. A shorter message is the reply
		// to a PING from Sync. After a flush, the list of keys is nil.
		switch {
		case len(r.elements) < 3:
			select {
			case t.pongs <- struct{}{}:
			default:
				return errors.New("the stream of changes has an unexpected reply")
			}
		case r.elements[2].elements == nil:
			t.flushes.Add(1)
		case !t.add(r.elements[2].elements):
			return errors.New("keys change faster than they are copied")
		}
	}
}

// add records changed keys, and reports whether there is space for more.
func (t *Tracker) add(keys []respReply) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, key := range keys {
		if !t.changed[key.text] {
			t.changed[key.text] = true
			t.bytes += len(key.text) + trackedKeyOverhead
		}
	}
	return t.bytes < maxTrackedBytes
}

// Sync waits until all changes from before the call have arrived. After an error, changes are missing, and the caller
// must close the Tracker.
func (t *Tracker) Sync() error {
	// A server notifies at the end of a turn of its event loop, so the first PING can overtake a change.
	for range 2 {
		if _, err := t.console.Write(appendCommand(nil, []string{"PING"})); err != nil {
			return fmt.Errorf("the stream of changes broke: %w", err)
		}

		select {
		case <-t.pongs:
		case <-t.stopped:
			return t.err
		case <-time.After(pongTimeout):
			t.console.Close() // a late reply would satisfy the next call too early
			<-t.stopped
			return errors.New("the stream of changes has stalled")
		}
	}
	return nil
}

// Flushes returns the number of flushes that have been reported.
func (t *Tracker) Flushes() int64 { return t.flushes.Load() }

// Take returns the keys that have changed since the previous call.
func (t *Tracker) Take() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	keys := slices.Collect(maps.Keys(t.changed))
	t.changed = map[string]bool{}
	t.bytes = 0
	return keys
}

// Close stops the tracking.
func (t *Tracker) Close() {
	t.console.Close()
	<-t.stopped
}
