package adminclient

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"headroom/node/transport"
	"headroom/node/wire"
)

// line is a connection to one node, for questions in words, and its transport.Handler.
type line struct {
	addr string
	conn *transport.Conn

	mu    sync.Mutex // guards all below
	last  uint64
	waits map[uint64]chan []byte // by the id of the question
}

func dial(ctx context.Context, d *transport.Dialer, addr string) (*line, error) {
	l := &line{addr: addr, waits: map[uint64]chan []byte{}}
	var err error
	l.conn, err = d.Dial(ctx, addr, l)
	return l, err
}

func (l *line) Opened(*transport.Conn) {}

func (l *line) Drained(*transport.Conn) {}

func (l *line) Closed(*transport.Conn, error) {}

func (l *line) Frames(_ *transport.Conn, h wire.Header, payload []byte) {
	if h.Kind != wire.KindAdminReply {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if w := l.waits[h.ID]; w != nil {
		delete(l.waits, h.ID)
		w <- append([]byte(nil), payload...) // room for the one answer
	}
}

// ask sends an admin command and decodes the answer into v.
func (l *line) ask(ctx context.Context, question string, v any) error {
	w := make(chan []byte, 1)
	l.mu.Lock()
	l.last++
	id := l.last
	l.waits[id] = w
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		delete(l.waits, id)
		l.mu.Unlock()
	}()
	b := wire.AppendHeader(nil, wire.Header{Kind: wire.KindAdmin, Length: uint32(len(question)), ID: id})
	if err := l.conn.Send(append(b, question...)); err != nil {
		return fmt.Errorf("ask %s: %w", l.addr, err)
	}
	select {
	case p := <-w:
		return json.Unmarshal(p, v)
	case <-l.conn.Done():
		return fmt.Errorf("ask %s: %w", l.addr, l.conn.Err())
	case <-ctx.Done():
		return fmt.Errorf("ask %s: %w", l.addr, context.Cause(ctx))
	}
}
