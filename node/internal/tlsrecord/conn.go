package tlsrecord

import (
	"bytes"
	"net"
)

// Conn is a connection whose reads end at record boundaries. It keeps no buffer between records.
type Conn struct {
	net.Conn
	records Splitter
	ahead   []byte // input that has been read from the connection and not yet returned
}

// Read implements net.Conn. It is not safe for concurrent use.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.ahead) > 0 {
		n := c.records.Next(c.ahead[:min(len(c.ahead), len(b))])
		copy(b, c.ahead[:n])
		if c.ahead = c.ahead[n:]; len(c.ahead) == 0 {
			c.ahead = nil
		}
		return n, nil
	}
	read, err := c.Conn.Read(b)
	n := c.records.Next(b[:read])
	if n < read {
		c.ahead = bytes.Clone(b[n:read])
		return n, nil // a later read returns the error again
	}
	return n, err
}
