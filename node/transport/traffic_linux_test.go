package transport

import (
	"strings"
	"testing"
)

func TestTrafficCountsBothDirectionsAndOutlivesTheConnection(t *testing.T) {
	overBoth(t, func(t *testing.T, p Protocol) {
		const calls, size = 100, 4000
		dir := devDir(t, 1)
		e, k := listen(t, nodeConfig(t, dir, 1, echo())), newCaller()
		d := newDialer(t, dir, p)
		c, err := d.Dial(testContext(t), e.Addr().String(), k.handler())
		if err != nil {
			t.Fatal(err)
		}
		for range calls {
			mustEcho(t, k, c, strings.Repeat("x", size))
		}
		c.Close(nil)
		got := d.Traffic()
		for _, n := range []uint64{got.Sent, got.Received} {
			if n < calls*(size+udpHeaderBytes) || n > 2*calls*size {
				t.Errorf("Traffic() = %+v after %d echoes of %d bytes", got, calls, size)
			}
		}
		if got.WithPeers != 0 {
			t.Errorf("%d bytes of a client count as traffic between nodes", got.WithPeers)
		}
	})
}
