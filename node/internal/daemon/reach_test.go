package daemon

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

// Between nodes 1 and 2 heartbeats pass and some of QUIC's packets do not. Records take
// several packets.

// putAll writes records until each has been acknowledged, and returns how long that took.
func (b *bubble) putAll(keys int) time.Duration {
	b.t.Helper()
	began := time.Now()
	for k := range keys {
		b.await("acknowledgement", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
			defer cancel()
			return b.c.Put(ctx, client.Key{Value: record.Int(int64(k))},
				[]record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 4000))}}) == nil
		})
	}
	return time.Since(began)
}

func between1And2(p *simnet.Packet) bool { return lastByte(p.From)+lastByte(p.To) == 3 }

func TestAConnectionThatHangsIsMadeAnew(t *testing.T) {
	inBubble(t, 3, func(b *bubble) {
		var mu sync.Mutex
		hangs, anew := false, false // a handshake has followed
		old := map[[4]byte]bool{}   // ids of connections, which follow the first byte of short packets
		lose := func(p *simnet.Packet) bool {
			if !between1And2(p) || p.Data[0]&0x40 == 0 {
				return false // a heartbeat
			}
			mu.Lock()
			defer mu.Unlock()
			if p.Data[0]&0x80 != 0 {
				anew = hangs
				return false
			}
			id := [4]byte(p.Data[1:])
			old[id] = old[id] || !anew
			return hangs && old[id]
		}
		b.net.lose.Store(&lose)
		b.putAll(30)
		b.await("full redundancy", b.settled)
		view := b.nodes[3].View().Key
		mu.Lock()
		hangs = true
		mu.Unlock()
		if took := b.putAll(30); took < time.Second || took > 3*time.Second { // each end notices by itself
			t.Errorf("30 records written after %v, want between one and three seconds", took)
		}
		if now := b.nodes[3].View().Key; now != view {
			t.Errorf("the View has changed from %v to %v", view, now)
		}
	})
}

func TestANodeThatNoLongDatagramReachesLeavesTheView(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 3, func(b *bubble) {
		b.putAll(30)
		b.await("full redundancy", b.settled)
		lose := func(p *simnet.Packet) bool { return between1And2(p) && len(p.Data) > 1000 }
		b.net.lose.Store(&lose)
		if took := b.putAll(30); took < time.Second || took > 8*time.Second {
			t.Errorf("30 records written after %v, want between one and eight seconds", took)
		}
		view := b.nodes[3].View()
		if len(view.Members) != 2 {
			t.Errorf("%v, want two members", view)
		}
		time.Sleep(40 * time.Second)
		if got := b.nodes[1].Status().BlockedPeers; !slices.Equal(got, []string{"node2"}) {
			t.Errorf("blocked peers of node 1: %v, want node2", got)
		}
		if now := b.nodes[3].View(); now.Key != view.Key {
			t.Errorf("%v after %v: it does not last", now, view)
		}
		b.net.lose.Store(nil)
		b.await("one View of all", func() bool { return b.agreed(3) })
		b.await("full redundancy", b.settled)
		b.putAll(30)
	})
}
