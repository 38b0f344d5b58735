package transport

import (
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
	receiver socketReceiver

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
func (s *socket) fill() error {
	in := &s.in
	if in.buf == nil {
		in.buf = borrowBuffer()
	} else if in.end == len(in.buf) && in.end < maxReadBuffer {
		in.buf = make([]byte, 2*in.end)
	}
	in.start, in.end = 0, 0
	return s.receive()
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
