package stream

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
	"syscall"

	"headroom/node/rawtcp"
)

// socket is the connection that Dial returns, either directly or wrapped in TLS. It is an ordinary
// net.Conn until newSender takes it over.
type socket struct {
	net.Conn
	raw syscall.RawConn

	// onIdle is called whenever Read is about to block. It is nil until newSender takes over the socket,
	// so it also selects the mode of Read and Write.
	onIdle func()

	// Only the reader uses these.
	fd       uintptr // stays open from a successful events.Wait until the next call of events
	events   rawtcp.Events
	receiver rawtcp.Receiver
	numReads uint64 // counts the calls of Read since newSender
	isEmpty  bool   // the last read has left neither data nor an EOF in the socket
	// isOwedReply makes Read check an empty socket again before it waits. A reset that came together with the last input
	// causes no further event, and only a read or a write reveals it.
	isOwedReply bool

	// The callback for raw is stored in a field to avoid allocating a closure on every call.
	tryWrite  func(fd uintptr)
	writeCall writeCall

	mu              sync.Mutex // guards unsentEncrypted; package tls also writes while it reads
	unsentEncrypted []byte     // the output of package tls that the kernel has not taken
}

// writeCall is the argument and the result of tryWrite.
type writeCall struct {
	buf []byte
	n   int
	err error
}

func newSocket(c net.Conn) (*socket, error) {
	raw, err := c.(syscall.Conn).SyscallConn()
	s := &socket{Conn: c, raw: raw}
	s.tryWrite = func(fd uintptr) {
		w := &s.writeCall
		w.n, w.err = rawtcp.TryWrite(fd, w.buf)
	}
	return s, err
}

// takeOver changes the mode of Read and Write. The reader must call events.Stop, because Close blocks until then.
func (s *socket) takeOver(onIdle func()) {
	s.onIdle = onIdle
	s.events.Init(s.Conn, s.raw)
	_ = s.raw.Control(func(fd uintptr) { // if the socket is closed, the first wait fails
		s.fd = fd
		s.receiver.Init(fd)
	})
}

func (s *socket) Read(b []byte) (int, error) {
	if s.onIdle == nil {
		return s.Conn.Read(b)
	}

	// The first read waits too, which secures fd and returns at once.
	mustWait := s.numReads == 0 || s.isEmpty && !s.isOwedReply
	s.numReads++
	for ; ; mustWait = true {
		if mustWait {
			s.onIdle()
			if err := s.events.Wait(); err != nil {
				return 0, err
			}
		}

		n, isEmpty, err := s.receiver.Receive(s.fd, b)
		s.isEmpty = isEmpty
		switch {
		case err == rawtcp.ErrNoInput:
		case err != nil:
			return 0, &net.OpError{Op: "read", Err: err}
		case n == 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
}

// Write buffers the encrypted output of package tls for the sender to flush, because a TLS connection has no
// non-blocking write. Until newSender takes over the socket, Write writes directly to the connection.
func (s *socket) Write(b []byte) (int, error) {
	if s.onIdle == nil {
		return s.Conn.Write(b)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsentEncrypted = append(s.unsentEncrypted, b...)
	return len(b), nil
}

// writeNonblocking returns the number of bytes that the kernel took without blocking.
func (s *socket) writeNonblocking(buf []byte) int {
	s.writeCall = writeCall{buf: buf}
	_ = s.raw.Control(s.tryWrite) // fails only on a closed connection
	if s.writeCall.err != nil {
		s.events.Interrupt() // the reader may have missed the reset; see isOwedReply
	}
	return s.writeCall.n
}

// sender is the non-blocking sending side of a connection. Calls of write must not overlap.
type sender struct {
	sock     *socket
	tls      *tls.Conn       // nil for a plain connection
	splitter RequestSplitter // may be nil
	// hasBacklog reports that encrypted bytes wait for the next write, which may be empty.
	hasBacklog bool
}

// newSender takes over a connection from Dial. Each later read of the connection calls idle before it
// blocks; see takeOver.
func newSender(c net.Conn, codec Codec, idle func()) *sender {
	s := new(sender)
	s.tls, _ = c.(*tls.Conn)
	if s.tls != nil {
		s.splitter, _ = codec.(RequestSplitter)
		c = s.tls.NetConn()
	}
	s.sock = c.(*socket)
	s.sock.takeOver(idle)
	return s
}

// write returns the number of bytes of buf that it accepted. The reader reports errors.
func (s *sender) write(buf []byte) int {
	if s.tls == nil {
		return s.sock.writeNonblocking(buf)
	}
	if s.hasBacklog && !s.flushEncrypted() {
		return 0
	}

	for rest := buf; len(rest) > 0; {
		n := len(rest)
		if s.splitter != nil {
			n = min(n, s.splitter.RequestLen(rest))
		}
		_, _ = s.tls.Write(rest[:n]) // fails only on a closed connection
		rest = rest[n:]
	}
	s.flushEncrypted()
	return len(buf)
}

// flushEncrypted writes the encrypted bytes, and reports whether the kernel took them all.
func (s *sender) flushEncrypted() bool {
	sock := s.sock
	sock.mu.Lock()
	defer sock.mu.Unlock()
	rest := sock.unsentEncrypted[sock.writeNonblocking(sock.unsentEncrypted):]
	sock.unsentEncrypted = append(sock.unsentEncrypted[:0], rest...)
	s.hasBacklog = len(rest) > 0
	return !s.hasBacklog
}
