//go:build !linux

package transport

// socketReceiver has no state, because only Linux polls sockets.
type socketReceiver struct{}

// readTCP reads and handles the frames of a TCP connection, until a read fails.
func (c *Conn) readTCP(buf *readBuffer) error { return c.readFrames(buf, false) }

// receive waits for input, and reads it into the empty input buffer.
func (s *socket) receive() (err error) {
	s.in.end, err = s.TCPConn.Read(s.in.buf)
	return err
}
