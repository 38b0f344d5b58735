package transport

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"headroom/node/internal/inflight"
	"headroom/node/wire"
)

// pattern is the source of payloads. A frame's payload begins at the offset of its ID, so a misplaced part shows.
var pattern = sync.OnceValue(func() []byte {
	b := make([]byte, wire.MaxPayload+1000)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
})

func sendPattern(t *testing.T, c *Conn, kind wire.Kind, id uint64, size int) {
	t.Helper()
	frame := wire.AppendHeader(nil, wire.Header{Length: uint32(size), Kind: kind, ID: id})
	if err := sendWait(testContext(t), c, append(frame, pattern()[id:][:size]...)); err != nil {
		t.Error(err)
	}
}

// collectPatterns returns a handler that checks each payload, and reports the IDs in the order of arrival.
func collectPatterns(t *testing.T) (handler, <-chan uint64) {
	ids := make(chan uint64, 1000)
	return handler{frames: func(_ *Conn, h wire.Header, payload []byte) {
		if !bytes.Equal(payload, pattern()[h.ID:][:h.Length]) {
			t.Errorf("frame %d of %d bytes has the wrong payload", h.ID, h.Length)
		}
		ids <- h.ID
	}}, ids
}

// slowLink is a carrier whose first write lasts until during has returned.
type slowLink struct {
	carrier
	during func()
}

func (l slowLink) Write(b []byte) (int, error) {
	l.during()
	return l.carrier.Write(b)
}

func TestASmallFrameOvertakesALargeOneThatHasBegun(t *testing.T) {
	f := func(class Class, smallKind wire.Kind, size int, want ...uint64) {
		t.Helper()
		dir := devDir(t, 1, 2)
		hd, ids := collectPatterns(t)
		to := listen(t, nodeConfig(t, dir, 1, hd))
		from := listen(t, nodeConfig(t, dir, 2, handler{opened: func(c *Conn) {
			c.carrier = slowLink{c.carrier, sync.OnceFunc(func() { sendPattern(t, c, smallKind, 2, 100) })}
		}}))
		c, err := from.Dial(testContext(t), to.Addr().String(), class, 1)
		if err != nil {
			t.Fatal(err)
		}

		sendPattern(t, c, wire.KindReply, 1, size)
		if got := []uint64{receive(t, ids, "frame"), receive(t, ids, "frame")}; !slices.Equal(got, want) {
			t.Errorf("%v, kind %d after %d bytes: the order is %v, want %v", class, smallKind, size, got, want)
		}
	}
	f(ClassReplication, wire.KindReplicated, 100<<10, 2, 1)
	f(ClassReplication, wire.KindReplicate, wire.MaxPayload, 2, 1)
	f(ClassClient, wire.KindReply, 100<<10, 2, 1)
	f(ClassClient, wire.KindGet, wire.MaxPayload, 2, 1)
	f(ClassClient, wire.KindVoters, 100<<10, 1, 2)
	f(ClassBulk, wire.KindMigrate, 100<<10, 1, 2)
}

func TestOnlySmallConcurrentFramesOvertake(t *testing.T) {
	overBoth(t, func(t *testing.T, p Protocol) {
		for seed := range uint64(4) {
			testRandomFrames(t, p, seed)
		}
	})
}

func testRandomFrames(t *testing.T, p Protocol, seed uint64) {
	// With an odd seed, both ends behave as if one were of release 0.10.
	negotiate := func(c *Conn) {
		if seed%2 == 1 {
			c.maxPart = maxPartOf(alpns[ClassClient] + keepaliveOption)
		}
	}
	dir := devDir(t, 1)
	hd, ids := collectPatterns(t)
	hd.opened = negotiate
	e := listen(t, nodeConfig(t, dir, 1, hd))
	c, err := newDialer(t, dir, p).Dial(testContext(t), e.Addr().String(), handler{opened: negotiate})
	if err != nil {
		t.Fatal(err)
	}

	random := rand.New(rand.NewPCG(seed, 0))
	sizes := []int{0, 100, 100, 100, 5000, wire.MaxPart, wire.MaxPart + 1, 2 * wire.MaxPart, 2*wire.MaxPart + 1, 300_000}
	sent := make([]wire.Header, 200)
	for id := range sent {
		sent[id] = wire.Header{Kind: wire.KindPut, Length: uint32(sizes[random.IntN(len(sizes))])}
		if random.IntN(20) == 0 {
			sent[id].Kind = wire.KindMap
		}
		sendPattern(t, c, sent[id].Kind, uint64(id), int(sent[id].Length))
	}

	arrived := make([]bool, len(sent))
	for range sent {
		id := receive(t, ids, "frame")
		if arrived[id] {
			t.Fatalf("seed %d: frame %d arrived twice", seed, id)
		}
		arrived[id] = true

		mayOvertake := sent[id].Kind == wire.KindPut && sent[id].Length <= wire.MaxPart
		for earlier, h := range sent[:id] {
			if !arrived[earlier] && (!mayOvertake || h.Kind == wire.KindMap) {
				t.Fatalf("seed %d: frame %d (%+v) overtook frame %d (%+v)", seed, id, sent[id], earlier, h)
			}
		}
	}
}

func TestAPartThatContinuesNoFrameIsMalformed(t *testing.T) {
	large := wire.Header{Kind: wire.KindPut, Length: wire.MaxPart + 10}
	f := func(headers ...wire.Header) {
		t.Helper()
		c := &Conn{maxPart: wire.MaxPart}
		for _, h := range headers {
			c.readBuf.data = append(wire.AppendHeader(c.readBuf.data, h), make([]byte, min(h.Length, wire.MaxPart))...)
		}
		c.readBuf.end = len(c.readBuf.data)
		if _, _, _, err := c.nextFrame(&c.readBuf); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("%+v: %v, want a malformed frame", headers, err)
		}
	}
	f(wire.Header{Kind: wire.KindPart, Length: 1})
	f(large, wire.Header{Kind: wire.KindPart, Length: 11})
	f(large, wire.Header{Kind: wire.KindPart})
	f(large, large)
}

func TestAReplicationConnectionThatCannotSendALargeFrameIsClosed(t *testing.T) {
	dir, resume := devDir(t, 1, 2), make(chan struct{})
	defer close(resume)
	to := listen(t, nodeConfig(t, dir, 1, handler{}))
	from := listen(t, nodeConfig(t, dir, 2, handler{opened: func(c *Conn) { c.carrier = slowLink{c.carrier, func() { <-resume }} }}))
	c, err := from.Dial(testContext(t), to.Addr().String(), ClassReplication, 1)
	if err != nil {
		t.Fatal(err)
	}
	sendPattern(t, c, wire.KindReplicate, 1, 100<<10)
	eventually(t, "a write", func() bool { return c.writeWaitSince.Load() != 0 })

	// Each part is accepted in time, but the frame as a whole is late.
	later := c.host.now() + stallTimeout + time.Second
	c.writeWaitSince.Store(int64(later))
	if c.checkStall(later); !errors.Is(c.Err(), ErrStalled) {
		t.Errorf("the connection ended with %v, want ErrStalled", c.Err())
	}
}

// A client that stops within a large request, or reads none of its large replies, holds its memory in the budget.
func TestStalledClientsWithLargeFramesStayWithinTheBudget(t *testing.T) {
	const clients, limit = 20, 8 * wire.MaxPayload
	f := func(name string, request []byte, repeats int, isStalled func(node *Conn) bool) {
		t.Helper()
		dir, opened, resume := devDir(t, 1), make(chan *Conn, 1), make(chan struct{})
		defer close(resume)
		cfg := nodeConfig(t, dir, 1, handler{
			opened: func(c *Conn) { opened <- c },
			frames: func(c *Conn, h wire.Header, _ []byte) {
				c.Reply(func(b []byte) []byte { return appendFrame(b, h.ID, flagReply, pattern()[:wire.MaxPayload]) })
			},
		})
		cfg.Budget = inflight.New(limit)
		e, d := listen(t, cfg), newDialer(t, dir, TCP)

		var nodes []*Conn
		for range clients {
			c, err := d.Dial(testContext(t), e.Addr().String(), handler{frames: func(*Conn, wire.Header, []byte) { <-resume }})
			if err != nil {
				t.Fatal(err)
			}
			node := receive(t, opened, "connection")
			nodes = append(nodes, node)
			if err := c.Send(bytes.Repeat(request, repeats)); err != nil {
				t.Fatal(err)
			}
			eventually(t, "a stalled connection", func() bool { return isStalled(node) })
		}

		held := 0
		for _, node := range nodes {
			node.mu.Lock()
			held += node.queue.bytes
			node.mu.Unlock()
			if node.receivingSince.Load() != 0 {
				held += wire.MaxPayload
			}
		}
		if held < limit/2 || held > limit+2*wire.MaxPayload {
			t.Errorf("%s: the connections hold %d bytes, with a budget of %d", name, held, limit)
		}

		for _, node := range nodes {
			node.Close(nil)
		}
		eventually(t, "an empty budget", func() bool { return cfg.Budget.Stats().Used == 0 })
	}

	isPaused := func(c *Conn) bool { return c.progress.paused.Load() }
	header := wire.AppendHeader(nil, wire.Header{Kind: wire.KindPut, Length: wire.MaxPayload})
	f("slow senders", header, 1, func(c *Conn) bool { return isPaused(c) || c.receivingSince.Load() != 0 })
	f("no readers", appendFrame(nil, 1, 0, nil), 100, isPaused)
}

func TestLargeResponsesLeaveSpaceForSmallOnes(t *testing.T) {
	f := func(responses, size int, wantSmall, wantLarge bool) {
		t.Helper()
		c := &Conn{host: new(host), maxPending: 8 << 20}
		for range responses {
			c.Reserve(size)
		}
		if small, large := c.Backlogged(); small != wantSmall || large != wantLarge {
			t.Errorf("%d responses of %d bytes: Backlogged = %v, %v, want %v, %v", responses, size, small, large, wantSmall, wantLarge)
		}
	}
	f(3, 8<<20, false, false)
	f(4, 8<<20, false, true)
	f(8, 8<<20, true, true)
	f(8<<10, 1<<10, true, true)
}
