package tlsrecord

import (
	"bytes"
	"net"
)

// Conn is a connection whose reads end at record boundaries. It keeps no buffer between records.
type Conn struct {
	net.Conn
	records   Splitter
	readAhead []byte // input that has been read from the connection and not yet returned
}

// Read implements net.Conn. It is not safe for concurrent use.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.readAhead) > 0 {
		n := c.records.Next(c.readAhead[:min(len(c.readAhead), len(b))])
		copy(b, c.readAhead[:n])
		if c.readAhead = c.readAhead[n:]; len(c.readAhead) == 0 {
			c.readAhead = nil
		}
		return n, nil
	}
	read, err := c.Conn.Read(b)
	n := c.records.Next(b[:read])
	if n < read {
		c.readAhead = bytes.Clone(b[n:read])
		return n, nil // a later read returns the error again
	}
	return n, err
}

// HasInput reports whether Read can return without reading from the connection.
func (c *Conn) HasInput() bool { return len(c.readAhead) > 0 }
