package transport

import (
	"testing"

	"headroom/node/transport/certs"
)

// sharingClient is a Dialer with SharedLoops, and its connection to an echo server.
type sharingClient struct {
	dialer *Dialer
	caller *caller
	conn   *Conn
}

func newSharingClient(t *testing.T, dir string, e *Endpoint, loops *SharedLoops) *sharingClient {
	cr, err := certs.Load(certs.DevClientDir(dir))
	if err != nil {
		t.Fatal(err)
	}
	c := &sharingClient{caller: newCaller()}
	if c.dialer, err = NewDialer(DialerConfig{Credentials: cr, Protocol: TCP, Loops: loops}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.dialer.Close() })
	if c.conn, err = c.dialer.Dial(testContext(t), e.Addr().String(), c.caller.handler()); err != nil {
		t.Fatal(err)
	}
	return c
}

// echoAndFindLoop sends a request, and returns the loop that reads the connection afterwards, or nil.
func (c *sharingClient) echoAndFindLoop(t *testing.T) *eventLoop {
	mustEcho(t, c.caller, c.conn, "hello")
	desc := &c.conn.sock.desc
	desc.mu.Lock()
	defer desc.mu.Unlock()
	return desc.loop
}

// join sends requests until the connection is in a loop.
func (c *sharingClient) join(t *testing.T) (l *eventLoop) {
	for ctx := testContext(t); l == nil; l = c.echoAndFindLoop(t) {
		if ctx.Err() != nil || t.Failed() {
			t.Fatal("the connection has joined no loop")
		}
	}
	return l
}

func TestDialersShareALoopOnlyWhileItIsEnabled(t *testing.T) {
	dir := devDir(t, 1)
	e := listen(t, nodeConfig(t, dir, 1, echo()))
	loops := &SharedLoops{loops: eventLoops{cores: 1}}
	a, b := newSharingClient(t, dir, e, loops), newSharingClient(t, dir, e, loops)

	for range 2 {
		for range 2 * lightReadsToJoin {
			if a.echoAndFindLoop(t) != nil || b.echoAndFindLoop(t) != nil {
				t.Fatal("a disabled loop reads a connection")
			}
		}

		disable := loops.Enable()
		a.join(t)
		b.join(t)
		loops.loops.mu.Lock()
		if n := len(loops.loops.list); n > 1 {
			t.Errorf("%d loops for one core", n)
		}
		loops.loops.mu.Unlock()
		disable()
	}
}

func TestClosingADialerLeavesTheOthersInTheirLoop(t *testing.T) {
	dir := devDir(t, 1)
	e := listen(t, nodeConfig(t, dir, 1, echo()))
	loops := &SharedLoops{loops: eventLoops{cores: 1}}
	defer loops.Enable()()
	first, second := newSharingClient(t, dir, e, loops), newSharingClient(t, dir, e, loops)
	first.join(t)
	second.join(t)

	// The first Dialer has started the loop, and must not wait for its end.
	closed := make(chan error)
	go func() { closed <- first.dialer.Close() }()
	receive(t, closed, "end of the first Dialer")
	second.join(t)

	e.Close()
	receive(t, second.conn.Done(), "end of a connection whose node has closed")
	go func() { closed <- second.dialer.Close() }()
	receive(t, closed, "end of the second Dialer")
	if n := len(loops.loops.list); n != 0 {
		t.Errorf("%d loops remain", n)
	}
}
