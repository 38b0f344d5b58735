// Package adminconn sends admin commands to a node and matches the responses to them. It does not know the
// commands or the formats of their responses; package daemon defines those.
package adminconn

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"headroom/node/transport"
	"headroom/node/wire"
)

// Conn is a connection for admin commands to one node. It is safe for concurrent use.
type Conn struct {
	*transport.Conn
	addr string

	mu             sync.Mutex             // guards all below
	lastRequestID  uint64                 // the ID of the last request
	pendingReplies map[uint64]chan []byte // the requests that await a response, by ID
}

// Dial connects to the node at addr.
func Dial(ctx context.Context, d *transport.Dialer, addr string) (*Conn, error) {
	c := &Conn{addr: addr, pendingReplies: map[uint64]chan []byte{}}
	var err error
	if c.Conn, err = d.Dial(ctx, addr, handler{c}); err != nil {
		return nil, err
	}
	return c, nil
}

// Call sends a command and decodes its JSON response into v.
func (c *Conn) Call(ctx context.Context, command string, v any) error {
	response, err := c.RoundTrip(ctx, command)
	if err != nil {
		return fmt.Errorf("ask %s: %w", c.addr, err)
	}
	return json.Unmarshal(response, v)
}

// RoundTrip sends a command, and waits for the response until ctx or the connection ends.
func (c *Conn) RoundTrip(ctx context.Context, command string) ([]byte, error) {
	reply := make(chan []byte, 1)
	c.mu.Lock()
	c.lastRequestID++
	id := c.lastRequestID
	c.pendingReplies[id] = reply
	c.mu.Unlock()
	defer c.takePending(id)
	b := wire.AppendHeader(nil, wire.Header{Kind: wire.KindAdmin, Length: uint32(len(command)), ID: id})
	if err := c.Send(append(b, command...)); err != nil {
		return nil, err
	}
	select {
	case response := <-reply:
		return response, nil
	case <-c.Done():
		return nil, c.Err()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// takePending removes a request and returns the channel for its response, or nil if the request is not pending.
func (c *Conn) takePending(id uint64) chan []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	reply := c.pendingReplies[id]
	delete(c.pendingReplies, id)
	return reply
}

// handler implements transport.Handler.
type handler struct{ conn *Conn }

func (handler) Opened(*transport.Conn)        {}
func (handler) Drained(*transport.Conn)       {}
func (handler) Closed(*transport.Conn, error) {}

func (h handler) Frames(_ *transport.Conn, header wire.Header, payload []byte) {
	if header.Kind != wire.KindAdminReply {
		return
	}
	if reply := h.conn.takePending(header.ID); reply != nil {
		reply <- bytes.Clone(payload) // does not block: the channel has capacity 1
	}
}
