package daemon

import (
	"headroom/node/status"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/hack/testmark"
)

// discovering is a simulated socket on which QUIC runs path MTU discovery, because setting the
// Don't Fragment option seems to succeed.
type discovering struct{ net.PacketConn }

func (discovering) SyscallConn() (syscall.RawConn, error) { return acceptsOptions{}, nil }

type acceptsOptions struct{ syscall.RawConn }

func (acceptsOptions) Control(func(uintptr)) error { return nil }

func TestAFailoverCompletesAfterThePathMTUHasFallen(t *testing.T) {
	testmark.Slow(t)
	withDiscovery := func(_ byte, c *Config) { c.PacketConn = discovering{c.PacketConn} }
	inBubbleWith(t, 3, withDiscovery, func(b *bubble) {
		b.putAll(100)
		time.Sleep(30 * time.Second) // QUIC's keep-alives let idle connections discover the link's MTU, too
		lose := func(p *simnet.Packet) bool { return len(p.Data) > 1280-48 }
		b.net.lose.Store(&lose)
		b.nodes[3].Close()
		delete(b.nodes, 3)
		began := time.Now()
		b.await("View of two", func() bool { return b.agreed(2) })
		if took := time.Since(began); took > 800*time.Millisecond {
			t.Errorf("the failover took %v, want no more than with an unchanged MTU", took)
		}
		view := b.nodes[1].View().Key
		b.await("full redundancy", b.settled)
		b.putAll(100)
		for k := range 10 {
			b.await("a large response", func() bool { _, err := b.get(k); return err == nil })
		}
		if now := b.nodes[1].View().Key; now != view {
			t.Errorf("the View has changed from %v to %v", view, now)
		}
		hangs := b.nodes[1].Status().Hangs
		for _, want := range [][2]string{{"node2", "replication"}, {"clients", "client"}} {
			if !slices.ContainsFunc(hangs, func(h status.Hang) bool { return [2]string{h.Peer, h.Class} == want }) {
				t.Errorf("the status lists the hangs %+v, want one of %v", hangs, want)
			}
		}
	})
}

// Overloaded nodes handle heartbeats on time, on the goroutine that reads the socket, while the
// packets of their connections wait for the CPU.
func TestOverloadCausesNoReconnectsAndNoViewChanges(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 5, func(b *bubble) {
		b.fill(20)
		b.await("full redundancy", b.settled)
		view := b.nodes[1].View().Key
		delay := func(p *simnet.Packet) bool {
			if p.Data[0]&0x40 == 0 || lastByte(p.From) == 100 || lastByte(p.To) == 100 {
				return false // a heartbeat, or the client
			}
			time.AfterFunc(800*time.Millisecond, func() { _ = b.net.PerfectRouter.SendPacket(*p) })
			return true
		}
		b.net.lose.Store(&delay)
		for k := range 10 {
			if err := b.put(k, k); err != nil {
				t.Errorf("put %d: %v", k, err)
			}
		}
		b.net.lose.Store(nil)
		time.Sleep(5 * time.Second)
		for _, n := range b.nodes {
			if hung := n.net.endpoint.Stats().Hung.Load(); n.View().Key != view || hung > 0 {
				t.Errorf("%v has closed %d connections and is in %v, want none and %v", n.id, hung, n.View().Key, view)
			}
		}
	})
}
