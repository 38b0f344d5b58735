package transport

import (
	"cmp"
	"io"

	"headroom/node/rawtcp"
)

// socketReceiver reads a polled socket.
type socketReceiver = rawtcp.Receiver

// readTCP reads and handles the frames of a TCP connection, until a read fails or the connection has to join a loop.
func (c *Conn) readTCP(buf *readBuffer) error {
	return c.sock.poll(func() error { return c.readFrames(buf, true) })
}

// receive reads into the empty input buffer. It waits for input only if the socket is not polled.
func (s *socket) receive() (err error) {
	in := &s.in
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
