package transport

import (
	"cmp"
	"io"

	"headroom/node/internal/tlsrecord"
	"headroom/node/rawtcp"
)

// errNoInput is the result of reading a polled socket that has no input.
var errNoInput = rawtcp.ErrNoInput

// socketInput is the receiving side of a socket. Only the connection's reader uses it.
type socketInput struct {
	buf        []byte
	start, end int // buf[start:end] is the input that package tls has not read yet

	polled   bool // reads do not wait, because poll or a loop calls them
	drained  bool // the kernel has no further input, and has not reported any since
	receiver rawtcp.Receiver

	records      tlsrecord.Splitter
	hasPlaintext bool // package tls may hold data that it has decrypted and not yet returned
}

// readDecrypted reads from the TLS connection. It skips package tls if the result is known to be errNoInput.
func (s *socket) readDecrypted(b []byte) (int, error) {
	in := &s.in
	if in.polled && in.drained && in.start == in.end && !in.hasPlaintext {
		return 0, errNoInput
	}
	n, err := s.tls.Read(b)
	in.hasPlaintext = n == len(b) // a read that fills b may have left a part of the record behind
	return n, err
}

// Read implements net.Conn for package tls. It stops at the end of a record, so package tls never reads ahead.
func (s *socket) Read(b []byte) (int, error) {
	in := &s.in
	if in.start == in.end {
		if err := s.fill(); err != nil {
			return 0, err
		}
	}
	n := in.records.Next(in.buf[in.start:min(in.end, in.start+len(b))])
	in.start += copy(b, in.buf[in.start:in.start+n])
	return n, nil
}

// fill reads at least one byte. The buffer doubles if the previous read filled it.
func (s *socket) fill() (err error) {
	in := &s.in
	if in.buf == nil {
		in.buf = borrowBuffer()
	} else if in.end == len(in.buf) && in.end < maxReadBuffer {
		in.buf = make([]byte, 2*in.end)
	}
	in.start, in.end = 0, 0
	switch {
	case !in.polled:
		in.end, err = s.TCPConn.Read(in.buf)
	case in.drained:
		err = errNoInput
	default:
		in.end, in.drained, err = in.receiver.Receive(s.desc.fd, in.buf)
		if in.end == 0 && err == nil {
			err = io.EOF
		}
	}
	return err
}

// poll calls read now and whenever input arrives, until read returns an error other than errNoInput.
// While the callback runs, socket.Read returns errNoInput instead of blocking.
//
// Go's poller forgets earlier events at the start of each net.Conn.Read, so a plain reader must
// fail with EAGAIN before every wait. poll stays in one call of RawConn.Read, and needs one system call per request.
func (s *socket) poll(read func() error) (err error) {
	raw, err := s.desc.blockingFile().SyscallConn()
	if err != nil {
		return err
	}
	in := &s.in
	in.polled = false
	waitErr := raw.Read(func(fd uintptr) bool {
		if !in.polled {
			in.polled = true
			in.receiver.Init(fd)
		}
		in.drained = false
		err = read()
		in.returnIfEmpty()
		return err != errNoInput
	})
	return cmp.Or(waitErr, err)
}

// returnIfEmpty returns a small buffer to the pool, unless it holds input.
func (in *socketInput) returnIfEmpty() {
	if in.start == in.end && len(in.buf) == smallBufferSize {
		in.reset(returnIfSmall(in.buf))
	}
}

// reset replaces the buffer with one that holds no input.
func (in *socketInput) reset(buf []byte) {
	in.buf = buf
	in.start, in.end = 0, 0
}
