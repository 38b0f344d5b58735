package transport

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// pollFile is a file that Go's poller watches, so that a goroutine can wait for it.
type pollFile interface {
	io.ReadWriteCloser
	syscall.Conn
	SetReadDeadline(time.Time) error
}

// descriptor is the file descriptor of a TCP connection. While an event loop reads the connection, Go's poller does not
// watch it, because each request would then cause two events.
//
// Invariant: fd stays open, and does not change, while loop is not nil. The loop therefore reads fd without the lock.
type descriptor struct {
	mu      sync.Mutex // guards all below; never held while waiting
	fd      uintptr
	file    pollFile   // owns fd; may be nil while a loop reads fd
	loop    *eventLoop // the loop that reads fd, or nil if a goroutine does; only the reader changes it
	closed  bool
	onClose func() // called by the first close; nil if the connection counts against no limit
}

// control calls f with the descriptor, unless it is closed. f must not block.
func (d *descriptor) control(f func(fd uintptr) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return net.ErrClosed
	}
	return f(d.fd)
}

// blockingFile returns the descriptor as a file whose reads and writes wait.
func (d *descriptor) blockingFile() pollFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file == nil {
		d.file = os.NewFile(d.fd, "tcp")
	}
	return d.file
}

// setReadDeadline interrupts the reader at t. It wakes a loop at once for any deadline.
func (d *descriptor) setReadDeadline(t time.Time) error {
	return d.control(func(fd uintptr) error {
		switch {
		case d.loop == nil:
			return d.file.SetReadDeadline(t)
		case t.IsZero():
			return nil
		}
		return d.loop.wake(fd)
	})
}

// close sends the FIN at once, and closes the descriptor when the reader has stopped using it. If a loop reads the
// descriptor, close only wakes that loop, and the reader has to call close again after it has left.
func (d *descriptor) close() error {
	d.mu.Lock()
	first, inLoop := !d.closed, d.loop != nil
	d.closed = true
	if first {
		_ = shutDownSocket(d.fd) // fails only if the connection has ended already
	}
	d.mu.Unlock()
	if first && d.onClose != nil {
		d.onClose()
	}
	if inLoop {
		return nil
	}
	return d.blockingFile().Close()
}
