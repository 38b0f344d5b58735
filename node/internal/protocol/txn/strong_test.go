package txn

import (
	"testing"

	"headroom/node/wire"
)

func TestAStrongWriteWithoutReplicasNeedsAConfirmationOnlyIfItStoresNothing(t *testing.T) {
	w := newWorld(t, 1)
	c := w.nodes[1].core
	c.cfg.Strong = true
	w.commit(1, 1, 1)

	f := func(kind wire.Kind, encoded []byte, want bool) {
		t.Helper()
		c.HandleRequest(w.now, &Request{Kind: kind, Request: wire.Request{Digest: digest(7), Body: encoded}})
		if r := c.PendingEffects().Replies[0]; r.RevealsState != want {
			t.Errorf("kind %v with status %v: RevealsState is %v, want %v", kind, r.Reply.Status, r.RevealsState, want)
		}
		c.Reset()
	}
	f(wire.KindPut, body(1), false)
	f(wire.KindDelete, nil, false)
	f(wire.KindDelete, nil, true)

	if c.lastOpID != 0 {
		t.Errorf("%d writes took the slow path", c.lastOpID)
	}
}
