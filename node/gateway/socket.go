package gateway

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"headroom/node/internal/inflight"
	"headroom/node/rawtcp"
)

const (
	// lingerInterval is how long a client that has all responses must be silent before its socket is closed.
	lingerInterval = 250 * time.Millisecond
	// maxLinger limits the wait for a client that keeps sending, or does not read.
	maxLinger = 30 * time.Second
)

// socket is the TCP connection of a Conn, below TLS if that is in use. It belongs to the Conn's goroutine. Other
// goroutines may call only drain, abort and Close.
//
// A request or a pipeline costs one read and one write. Both bypass Go's scheduler, set no deadline and reuse their
// buffers. With each read, Linux reports whether data or an EOF remains (TCP_INQ). If neither does, and the response
// was written without an error, the goroutine waits for the poller before it reads again (rawtcp.Events). On other
// systems, a read that finds nothing precedes each wait.
type socket struct {
	*net.TCPConn
	raw      syscall.RawConn
	fd       uintptr // valid until release
	receiver rawtcp.Receiver
	events   rawtcp.Events
	owner    *Conn

	readAhead      []byte // input that arrived while a write was blocked
	mustNotWait    bool   // Read returns rawtcp.ErrNoInput instead of waiting
	bytesSinceWait int    // the input that was read since the goroutine last let others run

	wasEmptied bool // the last read has left neither data nor an EOF in the socket
	// isQuiet means that a write has succeeded since such a read. That rules out a reset which arrived with the data, and
	// so shared its event. Whatever the next read could return therefore has an event of its own.
	isQuiet bool

	isDraining atomic.Bool // Read returns io.EOF instead of waiting
	isAborted  atomic.Bool
}

func (s *socket) init(owner *Conn, tcp *net.TCPConn) {
	s.TCPConn = tcp
	s.owner = owner

	// These calls fail only without an open socket.
	s.raw, _ = tcp.SyscallConn()
	_ = s.raw.Control(func(fd uintptr) { s.fd = fd })
	s.receiver.Init(s.fd)
	s.events.Init(tcp, s.raw)
}

// Read implements net.Conn, but ignores deadlines.
func (s *socket) Read(b []byte) (n int, err error) {
	switch {
	case s.isAborted.Load():
		err = net.ErrClosed
	case len(s.readAhead) > 0:
		n = s.takeReadAhead(b)
	default:
		n, err = s.receive(b)
	}
	s.bytesSinceWait += n
	return n, err
}

// receive reads from the kernel, and waits for input if it may.
func (s *socket) receive(b []byte) (int, error) {
	mustWait := s.isQuiet && !s.mustNotWait && !s.isDraining.Load()
	for {
		if mustWait {
			s.bytesSinceWait = 0
			if err := s.events.Wait(); err != nil {
				return 0, err
			}
		}

		n, err := s.receiveOnce(b)
		switch {
		case s.isAborted.Load():
			return 0, net.ErrClosed
		case err != rawtcp.ErrNoInput || s.mustNotWait:
			return n, err
		case s.isDraining.Load():
			return 0, io.EOF
		}
		mustWait = true
	}
}

// receiveOnce reads from the kernel without waiting.
func (s *socket) receiveOnce(b []byte) (n int, err error) {
	s.isQuiet = false
	n, s.wasEmptied, err = s.receiver.Receive(s.fd, b)
	if n == 0 && err == nil {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (s *socket) Write(b []byte) (int, error) {
	sent, err := rawtcp.TryWrite(s.fd, b)
	if err != nil || sent == len(b) {
		s.isQuiet = s.wasEmptied && sent > 0
		return sent, err
	}

	n, err := s.writeBlocked(b[sent:])
	s.isQuiet, s.wasEmptied = false, false // writeBlocked may have consumed an event without a read
	return sent + n, err
}

// writeBlocked writes b, and reads ahead meanwhile. Many clients send a whole pipeline before they read any response.
// Once the socket buffers are full, both sides would otherwise wait for each other.
func (s *socket) writeBlocked(b []byte) (n int, err error) {
	written := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		n, err = s.TCPConn.Write(b)
		close(written)
		s.events.Interrupt()
	})

	s.readAheadUntil(written)
	writer.Wait()
	return n, err
}

// readAheadUntil buffers input until done is closed or the input ends.
func (s *socket) readAheadUntil(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		default:
		}

		// The last quarter of the budget remains for the small requests of others.
		if s.owner.listener.cfg.Budget.Exceeded(inflight.LargeRequestBytes) {
			select {
			case <-done:
			case <-time.After(tickInterval): // nothing announces space in the budget
			}
			continue
		}

		err := s.readAheadWith(s.receiveOnce)
		if err == rawtcp.ErrNoInput {
			err = s.events.Wait()
		}
		if err != nil {
			return
		}
	}
}

// readAheadWith buffers the input of one read.
func (s *socket) readAheadWith(read func([]byte) (int, error)) error {
	b := slices.Grow(s.readAhead, SmallReadSize)
	n, err := read(b[len(b):min(cap(b), len(b)+FlushThreshold)])
	s.owner.Hold(n)

	// A grown buffer is kept even if nothing was read, so that the next blocked write need not copy it again.
	if len(b)+n > 0 {
		s.readAhead = b[:len(b)+n]
	}
	return err
}

func (s *socket) takeReadAhead(b []byte) int {
	n := copy(b, s.readAhead)
	s.readAhead = s.readAhead[n:]
	if len(s.readAhead) == 0 {
		s.readAhead = nil
	}
	s.owner.Hold(-n)
	return n
}

// drain ends the input once all that has arrived is read. It does not shut the socket down for reading, because later
// input would then reset the connection.
func (s *socket) drain() {
	s.isDraining.Store(true)
	s.events.Interrupt()
}

// abort ends the connection at once. Buffered input stays unhandled, and responses may be lost. The shutdown wakes the
// Conn's goroutine, which releases the descriptor. It fails only if the connection has already ended.
func (s *socket) abort() {
	s.isAborted.Store(true)
	_ = s.CloseRead()
	_ = s.CloseWrite()
}

// Close implements net.Conn for package tls, which calls it from another goroutine when a handshake times out.
func (s *socket) Close() error {
	s.abort()
	return nil
}

// release closes the descriptor, once the client has all responses.
func (s *socket) release() {
	s.events.Stop()
	if !s.isAborted.Load() {
		s.linger()
	}
	s.TCPConn.Close()
}

// linger ends the output, and discards input until the socket can be closed. Input that is unread at the close or arrives
// later would reset the connection, and destroy the responses that are still on their way.
func (s *socket) linger() {
	if s.CloseWrite() != nil {
		return
	}

	for end := time.Now().Add(maxLinger); time.Now().Before(end); {
		_ = s.SetReadDeadline(time.Now().Add(lingerInterval))
		discarded, err := io.Copy(io.Discard, s.TCPConn)

		hasEnded := !errors.Is(err, os.ErrDeadlineExceeded)
		isDelivered := discarded == 0 && !s.hasUnackedOutput()
		if hasEnded || isDelivered || s.isAborted.Load() {
			return
		}
	}
}
