package transport

import (
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
)

// dialEcho returns both ends of a client connection to a node that echoes. drained runs in the node's Handler.
func dialEcho(t *testing.T, p Protocol, k *caller, drained func(*Conn)) (client, node *Conn) {
	dir, hd, opened := devDir(t, 1), echo(), make(chan *Conn, 1)
	hd.opened = func(c *Conn) { opened <- c }
	hd.drained = drained
	e := listen(t, nodeConfig(t, dir, 1, hd))
	client, err := newDialer(t, dir, p).Dial(testContext(t), e.Addr().String(), k.handler())
	if err != nil {
		t.Fatal(err)
	}
	return client, receive(t, opened, "connection")
}

func TestAnIdleClientKeepsNoGrownBufferAndNoFlusher(t *testing.T) {
	overBoth(t, func(t *testing.T, p Protocol) {
		k, readBytes := newCaller(), make(chan int, 1)
		client, node := dialEcho(t, p, k, func(c *Conn) {
			if c.BufferShare() > 0 {
				return
			}
			size := cap(c.readBuf.data)
			if c.sock != nil {
				size = max(size, cap(c.sock.in.buf))
			}
			if size <= smallBufferSize {
				select {
				case readBytes <- size:
				default:
				}
			}
		})
		for range 2 { // the connection works as before after it was idle
			for range 3 {
				mustEcho(t, k, client, strings.Repeat("x", 100<<10))
			}
			node.checkIdle()
			if node.BufferShare() == 0 {
				t.Fatal("idle at the first check after a request")
			}
			node.checkIdle()
			receive(t, readBytes, "small read buffers")
			eventually(t, "no flusher and no send buffers", func() bool {
				node.mu.Lock()
				defer node.mu.Unlock()
				return !node.flusherRunning && cap(node.pendingBuf)+cap(node.spareBuf) == 0
			})
		}
	})
}

func TestAnIdleClientReceivesALateResponse(t *testing.T) {
	overBoth(t, func(t *testing.T, p Protocol) {
		k, late := newCaller(), make(chan []byte, 1)
		k.waiting[7] = late
		_, node := dialEcho(t, p, k, nil)
		node.checkIdle()
		node.Reply(func(b []byte) []byte { return appendFrame(b, 7, flagReply, []byte("late")) })
		if got := receive(t, late, "response"); string(got) != "late" {
			t.Errorf("received %q, want late", got)
		}
	})
}

func TestFramesSurviveIdleChecksAtAnyMoment(t *testing.T) {
	testmark.Slow(t)
	overBoth(t, func(t *testing.T, p Protocol) {
		k := newCaller()
		client, node := dialEcho(t, p, k, nil)
		var callers, checker sync.WaitGroup
		done := make(chan struct{})
		checker.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(50 * time.Microsecond):
					node.checkIdle()
					node.checkIdle()
				}
			}
		})
		for seed := range uint64(3) {
			callers.Go(func() {
				r := rand.New(rand.NewPCG(seed, 2))
				for i := range 150 {
					size := r.IntN(1 << r.IntN(19))
					mustEcho(t, k, client, strings.Repeat(string(rune('a'+i%26)), size))
				}
			})
		}
		callers.Wait()
		close(done)
		checker.Wait()
	})
}

func TestLargeSendBufferIsFreedOnlyAfterSeveralSmallBatches(t *testing.T) {
	var c Conn
	buf := make([]byte, 4*maxIdleSendBuffer)
	for i := range 3 * maxSmallBatches {
		if c.shrinkBufferLocked(buf[:100]) == nil || c.shrinkBufferLocked(buf) == nil {
			t.Fatalf("the buffer is freed in round %d, although every second batch fills it", i)
		}
	}

	for range maxSmallBatches - 1 {
		c.shrinkBufferLocked(buf[:100])
	}
	if c.shrinkBufferLocked(buf[:100]) != nil {
		t.Errorf("the buffer is kept after %d small batches", maxSmallBatches)
	}
}
