package daemon

import (
	"net"
	"testing"
	"time"

	"headroom/hack/testmark"
)

// A write that went with a connection is sent again with the next one, though nobody was
// taken for dead.
func TestAWriteOutlivesItsConnection(t *testing.T) {
	inBubble(t, 2, func(b *bubble) {
		b.fill(20)
		b.await("full redundancy", b.settled)
		view := b.nodes[1].View().Key
		cut := func(x, y byte) bool { return x <= 2 && y <= 2 }
		b.net.cut.Store(&cut)
		done := make(chan error)
		for k := range 20 {
			go func() { done <- b.put(k, k) }()
		}
		time.Sleep(400 * time.Millisecond)
		b.net.cut.Store(nil)
		b.nodes[1].net.endpoint.DropPeer(2)
		b.nodes[2].net.endpoint.DropPeer(1)
		back := time.Now()
		for range 20 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if took := time.Since(back); took > 100*time.Millisecond {
			t.Errorf("writes waited for %v with a connection, want at most 100 ms", took)
		}
		if b.nodes[1].View().Key != view {
			t.Error("the View has changed: nothing is proven")
		}
	})
}

// lasting is a port that the next process can take over.
type lasting struct{ net.PacketConn }

func (l lasting) Close() error { return l.SetReadDeadline(time.Now()) }

// A machine vanishes without a word, and before anybody misses it another process is at its
// address. No write waits for a connection with the old one to time out.
func TestAProcessTakesThePlaceOfOneThatVanished(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, func(_ byte, c *Config) { c.PacketConn = lasting{c.PacketConn} }, func(b *bubble) {
		b.fill(60)
		b.await("full redundancy", b.settled)
		cut := func(x, y byte) bool { return x == 2 || y == 2 }
		b.net.cut.Store(&cut)
		b.nodes[2].Close()
		time.Sleep(400 * time.Millisecond)
		if err := b.conns[2].SetReadDeadline(time.Time{}); err != nil {
			t.Fatal(err)
		}
		b.start(2, 2, 3)
		b.net.cut.Store(nil)
		for range 20 {
			for k := range 60 {
				began := time.Now()
				if err := b.put(k, k); err != nil || time.Since(began) > 500*time.Millisecond {
					t.Errorf("put %d: %v after %v", k, err, time.Since(began))
				}
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
}
