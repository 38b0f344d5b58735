package client

import (
	"sync"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// unconfirmed makes node 1 the master of a strong namespace that leaves it to clients to ask
// node 2. vote is what that answers; nil: nothing.
func (w *world) unconfirmed(vote *bool) {
	v := wire.Voters{View: w.m.View, Nodes: []cluster.NodeID{2}}
	var first sync.Once
	w.take(1, func(l *fakeLink, h wire.Header, p []byte) bool {
		if h.Kind == wire.KindGet {
			first.Do(func() { time.Sleep(time.Millisecond) }) // until all are there
		}
		if h.Kind != wire.KindGet || h.Flags&wire.FlagUnconfirmed == 0 {
			return false
		}
		var q wire.Request
		if err := q.Parse(p); err != nil {
			panic(err)
		}
		r := w.apply(l, h.Kind, &q)
		l.send(wire.KindVoters, 0, v.Append)
		l.sendHead(wire.Header{Kind: wire.KindReply, Flags: wire.FlagUnconfirmed, ID: h.ID}, r.Append)
		return true
	})
	w.take(2, func(l *fakeLink, h wire.Header, p []byte) bool {
		if h.Kind == wire.KindConfirm && vote != nil {
			l.send(wire.KindConfirmed, h.ID, func(b []byte) []byte { return wire.AppendBool(b, *vote) })
		}
		return h.Kind == wire.KindConfirm
	})
}

// Many reads at once are answered whatever the voter says. Without its word they are sent
// again, and the master has them confirmed.
func TestManyReadsOfAStrongNamespaceAskItsVoters(t *testing.T) {
	yes, no := true, false
	for name, vote := range map[string]*bool{"yes": &yes, "no": &no, "silent": nil} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 2, func(t *testing.T, w *world, c *Client) {
				w.unconfirmed(vote)
				k := w.keyOn(t, 1)
				if err := c.Put(t.Context(), k, bins(7)); err != nil {
					t.Fatal(err)
				}
				const many = 50
				begin := time.Now()
				var wg sync.WaitGroup
				for range many {
					wg.Go(func() {
						if r, err := c.Get(t.Context(), k); err != nil || len(r.Bins) == 0 {
							t.Errorf("get: %v, %v", r, err)
						}
					})
				}
				wg.Wait()
				if w.count(2, wire.KindConfirm) == 0 || !c.Strong("default") {
					t.Error("nobody asked the voter, or the client does not know that the namespace is strong")
				}
				if took := time.Since(begin); vote == &yes && took > time.Millisecond || took > 50*time.Millisecond {
					t.Errorf("the reads took %v", took)
				}
			})
		})
	}
}

// A busy node sends one frame after the other, so the client's input is never drained.
func TestAReadDoesNotWaitForTheEndOfTheInput(t *testing.T) {
	c, cn, l := bare(t, 0)
	cn.handleFrame(wire.Header{Kind: wire.KindVoters}, (&wire.Voters{View: cluster.ViewKey{Counter: 1}}).Append(nil))
	ended := false
	if err := c.Submit(&Call{Kind: wire.KindGet, Done: func(*Call) { ended = true }}); err != nil {
		t.Fatal(err)
	}
	h, err := wire.ParseHeader(l.frame)
	if err != nil {
		t.Fatal(err)
	}
	cn.handleFrame(wire.Header{Kind: wire.KindReply, Flags: wire.FlagUnconfirmed, ID: h.ID}, (&wire.Reply{}).Append(nil))
	for range maxFramesWhileHeld {
		if ended {
			t.Fatal("the read ended at once, want that it waits for others")
		}
		cn.handleFrame(wire.Header{Kind: wire.KindReply, ID: 1 << 40}, nil) // to a call that is gone
	}
	if !ended {
		t.Errorf("the read still waits when %d frames have come after its answer", maxFramesWhileHeld)
	}
}
