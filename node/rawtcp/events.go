package rawtcp

import (
	"errors"
	"iter"
	"net"
	"os"
	"syscall"
	"time"
)

// Events waits for the input of a socket without reading it first.
//
// Go's poller is edge-triggered, and forgets earlier events at the start of each Read. A plain reader must therefore fail
// with EAGAIN before every wait, which adds a system call to each request. Within one call of RawConn.Read, no event is
// lost. A coroutine stays in that call for the life of the connection, and yields each event to the caller of Wait.
type Events struct {
	conn net.Conn
	next func() (error, bool)
	stop func()
}

// Init prepares to wait for conn, whose descriptor is raw. The caller must call Stop.
func (e *Events) Init(conn net.Conn, raw syscall.RawConn) {
	e.conn = conn
	e.next, e.stop = iter.Pull(func(yield func(error) bool) {
		// RawConn.Read begins with a call of onEvent, which stands in for the events that it has forgotten.
		onEvent := func(uintptr) (done bool) { return !yield(nil) }
		err := raw.Read(onEvent)
		for errors.Is(err, os.ErrDeadlineExceeded) { // see Interrupt
			_ = conn.SetReadDeadline(time.Time{})
			err = raw.Read(onEvent)
		}

		for err != nil && yield(err) { // every further Wait fails too
		}
	})
}

// Wait returns once there was an event or a call of Interrupt since it last returned. It may also return for no reason.
func (e *Events) Wait() error {
	err, _ := e.next()
	return err
}

// Stop ends the coroutine. Between the first Wait and Stop, the connection's Read and Close block.
func (e *Events) Stop() { e.stop() }

// Interrupt ends the current or the next wait. Any goroutine may call it. Setting a deadline fails only on a closed socket.
func (e *Events) Interrupt() { _ = e.conn.SetReadDeadline(time.Unix(1, 0)) }
