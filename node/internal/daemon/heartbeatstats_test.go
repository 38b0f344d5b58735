package daemon

import (
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/node/cluster"
	"headroom/node/wire"
)

func TestVitalsForgetNodesThatAreGone(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var c heartbeatStats
		pulse := func(n cluster.NodeID, seq uint64) { c.recordHeartbeat(&wire.Heartbeat{Node: n, Inc: 1, Seq: seq}) }
		for n := range cluster.NodeID(cluster.MaxMembers) {
			pulse(n+1, 1)
		}
		time.Sleep(silentPeerRetention)
		pulse(1, 2)
		if got := len(c.list()); got != cluster.MaxMembers {
			t.Errorf("%d links, want %d", got, cluster.MaxMembers)
		}
		time.Sleep(time.Second)
		for _, seq := range []uint64{0, 1, 2, 4} { // the first is a call to a seed address
			pulse(1000, seq)
		}
		got := c.list()
		if len(got) != 2 || got[1].Sent != 4 || got[1].Heard != 3 {
			t.Errorf("links %+v, want those of two nodes, with 4 sent and 3 heard", got)
		}
	})
}
