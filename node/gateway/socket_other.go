//go:build !linux

package gateway

import (
	"errors"
	"net"
)

// poller exists on Linux only; elsewhere each connection has a goroutine.
type poller struct{}

func newPoller(*Listener) (*poller, error) { return nil, nil }

func (*poller) close()  {}
func (*poller) unpark() {}
func (*poller) free()   {}

func (*poller) adopt(*Conn, net.Conn) error { return errors.ErrUnsupported }

// socket is a placeholder, because only Linux polls connections.
type socket struct{}

func (*socket) Read([]byte) (int, error)      { return 0, errors.ErrUnsupported }
func (*Conn) writeSocket([]byte) (int, error) { return 0, errors.ErrUnsupported }
func (*socket) release() bool                 { return false }
func (*socket) localAddr() string             { return "" }
func (*socket) shutdown(int)                  {}
func (*Conn) socketHasInput() bool            { return false }
func (*Conn) resume()                         {}
func (*socket) close()                        {}

// isInputAbandoned cannot know the input's age here, so the first input after a pause counts as too old, unless the
// connection is new.
func (c *Conn) isInputAbandoned() bool { return c.pausesAtLastRead != 0 && !c.Stale }
